//! Short sessions of the playground, without a browser.

use crate::common::playground::{events, last_look, looks, plan};
use holdfast_sim::campaign::{Source, Watch, run_source};
use holdfast_sim::playground::{Action, Plan, Playground};
use holdfast_sim::tape::Tape;
use serde_json::{Value, json};

#[test]
fn a_corrupt_entry_is_repaired() {
    use Action::*;
    let events = events(&plan(
        "on",
        5_000,
        &[(1_000, Put, 0, "k"), (3_000, Corrupt, 1, ""), (3_100, Start, 1, "")],
    ));
    assert!(looks(&events, 1).any(|look| look["corrupt"] == json!([2])));
    assert_eq!(last_look(&events, 1)["corrupt"], json!([]));
}

#[test]
fn a_forced_timeout_starts_a_pre_vote_that_the_others_reject() {
    let events = events(&plan("on", 1_030, &[(1_000, Action::Timeout, 1, "")]));
    let is_asking = |look: &Value| look["role"] == "pre-candidate" && look["votes"]["1"] == true;
    assert!(
        looks(&events, 1).any(|look| is_asking(&look) && look["at"].as_u64() <= Some(1_000_010))
    );
    assert!(events.iter().any(|it| it["kind"] == "PreVote reply" && it["accepts"] == false));
    assert_eq!(last_look(&events, 0)["role"], "leader");
}

fn has_note(events: &[Value], text: &str) -> bool {
    events.iter().any(|it| it["text"].as_str().is_some_and(|note| note.contains(text)))
}

#[test]
fn moves_say_what_became_of_them() {
    use Action::*;
    let cyrillic = "\u{436}".repeat(64);
    let cases: [(&[_], _); 7] = [
        (&[(500, Cut, 0, "n3")], "n1 loses its link to n3."),
        (&[(500, Put, 0, &cyrillic)], "is committed at index 3"),
        (&[(500, Put, 0, "k"), (500, PowerLoss, 0, "")], "cannot tell whether \"put k="),
        (&[(500, Read, 1, "k"), (500, Kill, 1, "")], "stops before it responds to a linearizable"),
        (&[(500, CreateTopic, 0, "t"), (500, Wipe, 0, "")], "whether \"create topic t\" succeeded"),
        (&[(500, Remove, 3, "")], "n4 is not a voter"),
        (&[(500, Kill, 3, ""), (500, Add, 3, ""), (600, Remove, 2, "")], "waits, because n4 has"),
    ];
    for (moves, text) in cases {
        assert!(has_note(&events(&plan("on", 1_500, moves)), text), "{text}");
    }
}

#[test]
fn a_wiped_voter_stays_in_the_quorum_until_it_is_added() {
    use Action::*;
    let moves =
        [(500, FillDisk, 1, ""), (500, Wipe, 1, ""), (600, Add, 3, ""), (2_000, Add, 1, "")];
    let before = events(&plan("on", 2_000, &moves[..3]));
    assert_eq!(last_look(&before, 1)["role"], "wiped");
    assert_eq!(last_look(&before, 0)["quorums"], json!([[0, 1, 2, 3]]));
    assert_eq!(last_look(&events(&plan("on", 3_500, &moves)), 1)["voter"], true);
}

#[test]
fn a_node_that_is_added_during_its_removal_keeps_its_disk() {
    let moves = [(550, Action::Remove, 2, ""), (601, Action::Add, 2, "")];
    let events = events(&plan("on", 1_500, &moves));
    assert!(has_note(&events, "n3 was removed first") && !has_note(&events, "empty disk"));
}

#[test]
fn invalid_requests_are_rejected_with_their_cause() {
    let rejected = |path: &str, body: &str, cause: &str| {
        let response = Playground::default().respond("POST", path, body.as_bytes());
        assert!(response.status == 400 && response.body.contains(cause), "{}", response.body);
    };
    let save = |plan: Plan, cause| rejected("/save", &json!(plan).to_string(), cause);
    save(plan("maybe", 1, &[]), "off, local");
    save(plan("on", 301_000, &[]), "300 virtual seconds");
    save(plan("on", 1, &[(2, Action::Kill, 0, "")]), "order of their times");
    save(plan("on", 1, &[(1, Action::Kill, 5, "")]), "n1, n2");
    save(plan("on", 1, &[(1, Action::Put, 0, &"k".repeat(65))]), "64 characters");
    save(plan("on", 1, &[(1, Action::Kill, 0, ""); 501]), "500 moves");
    rejected("/events", "{", "invalid");
    rejected("/open", "holdfast-tape 1\nprofile default\n", "not saved by the playground");
    rejected(
        "/open",
        "holdfast-tape 1\nscenario playground on\nact n1 explode 0: at=1\n",
        "explode",
    );
}

#[test]
fn a_replay_tells_the_results_of_requests_in_order() {
    let tape = "holdfast-tape 1\nscenario playground on\n\
        act session: seed=1 until=1500000\n\
        act n3 isolate 0: at=1000000\n\
        act n1 put 1: at=1100000 name=size value=large\n\
        act n3 read 2: at=1400000 name=size value=local\n";
    let run = run_source(&Source::Tape(Tape::parse(tape).expect("valid")), Watch::default());
    assert_eq!(run.summary.acked, 1);
    let line = |text| run.story.iter().position(|line| line.contains(text)).expect(text);
    assert!(["large", "is asked for", "is stale"].map(line).is_sorted(), "{:?}", run.story);
}
