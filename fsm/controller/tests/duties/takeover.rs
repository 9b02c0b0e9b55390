use crate::host::{Host, SECOND, owner};
use holdfast_controller::takeover::{Request, Response, Takeover};
use holdfast_controller::{Action, Event};
use serde_json::{Value, json};

/// Moves a partition from `n2` to `n1`, and returns whether `n1` takes it over. `alter` changes a
/// listing in which `n2` reports the source as empty, or withholds it.
fn takes_over(has_directory: bool, alter: impl Fn(Value) -> Option<Value>) -> bool {
    let mut host = Host::new();
    host.place("t", 1, 2, Some(1));
    let row = json!({
        "here": { "owns": true, "empty": true },
        "moving": { "move": host.observed.applied.index.0 },
    });
    let listing = alter(json!({ "told_by": "n2", "partitions": [row] }));
    host.run_with(&mut Takeover::default(), 10 * SECOND, |_, request| match request {
        Request::FindDirectories(rows) => {
            Response::Directories(rows.into_iter().filter(|_| has_directory).collect())
        }
        Request::AskOwners(owners) => {
            Response::Listings(owners.into_iter().zip(listing.clone()).collect())
        }
    });
    host.spread() == [1, 0, 0]
}

#[test]
fn a_move_completes_only_if_its_owner_reports_it_empty_and_the_directory_exists() {
    assert!(takes_over(true, Some));
    assert!(!takes_over(false, Some));
    assert!(!takes_over(true, |_| None));
    for (field, value) in [
        ("/told_by", json!("n3")),
        ("/partitions/0/here/empty", json!(false)),
        ("/partitions/0/here/owns", json!(false)),
        ("/partitions/0/moving/move", json!(1)),
    ] {
        let alter = |mut listing: Value| {
            *listing.pointer_mut(field).expect("the field exists") = value.clone();
            Some(listing)
        };
        assert!(!takes_over(true, alter), "{field}");
    }
}

#[test]
fn incoming_moves_are_found_after_more_than_a_page_of_owned_partitions() {
    let mut host = Host::new();
    host.place("a", 1100, 1, None);
    host.place("b", 1, 1, Some(2));
    host.place("c", 1100, 2, Some(1));
    let action = host.step(&mut Takeover::default(), Event::Timer);
    let Action::Request(Request::FindDirectories(rows)) = action else { panic!("{action:?}") };
    assert!(rows.iter().all(|row| row.owner == owner(2)));
    assert!(rows.iter().map(|row| row.partition).eq(0..1000));
}

#[test]
fn a_pass_has_at_most_a_thousand_moves_wherever_the_pages_end() {
    for (owned, incoming, expected) in [(0, 999, 999), (0, 1001, 1000), (600, 1200, 1000)] {
        let mut host = Host::new();
        host.place("a", owned + 1, 1, None);
        host.place("b", incoming, 2, Some(1));
        let action = host.step(&mut Takeover::default(), Event::Timer);
        let Action::Request(Request::FindDirectories(rows)) = action else { panic!("{action:?}") };
        assert_eq!(rows.len(), expected);
    }
}

#[test]
fn the_pause_doubles_while_no_move_completes_and_follows_the_time_of_a_scan() {
    let mut host = Host::new();
    let mut takeover = Takeover::default();
    for pause_ms in [400, 800, 1600, 3200, 5000, 5000] {
        let action = host.step(&mut takeover, Event::Proposed(Vec::new()));
        assert_eq!(action, Action::Wait(pause_ms * 1000));
    }
    for (took, pause) in [(0, SECOND / 10), (SECOND, 4 * SECOND)] {
        let mut takeover = Takeover::default();
        assert_eq!(host.step(&mut takeover, Event::Timer), Action::Wait(0));
        host.advance(took);
        assert_eq!(host.step(&mut takeover, Event::Timer), Action::Wait(pause));
    }
}
