use crate::host::{Host, SECOND, owner, voters};
use holdfast_consensus::{MemberId, Micros, Term};
use holdfast_controller::auto_membership::{AutoMembership, Change, Request};
use holdfast_controller::records::{Codec, Replaced, Rules};
use holdfast_controller::{Action, Event, Peer};
use std::assert_matches;

const REPLACE: &str = r#"{"replace_after_s":60}"#;
const VOTER: &str = r#"{"join":"voter"}"#;
const HOUR: Micros = 3600 * SECOND;

/// Returns a host to which empty nodes with the names of these nodes are connected.
fn host(rules: &'static str, empty: &[u64]) -> Host {
    let mut host = Host::new();
    host.put(Rules::KEY, rules);
    for (id, n) in (100..).zip(empty) {
        let peer = Peer {
            member: MemberId(id),
            owner: owner(*n),
            is_connected: true,
            is_empty: true,
            keeps_up: false,
        };
        host.observed.introduced.push(peer);
    }
    host
}

/// The same, and `n3` is lost.
fn without_n3(rules: &'static str, empty: &[u64]) -> Host {
    let mut host = host(rules, empty);
    host.set_peer(3, false, None);
    host
}

fn add_learner(host: &mut Host, id: u64, name: &str) {
    host.observed.membership.names.insert(MemberId(id), name.to_owned());
    host.observed.membership.learners.push(MemberId(id));
    host.set_peer(id, true, Some(0));
}

/// Returns the first change that the duty requests within this time.
fn run(host: &mut Host, duty: &mut AutoMembership, duration: Micros) -> Option<Change> {
    let mut first = None;
    host.run_with(duty, duration, |_, request| {
        if let Request::Change(change) = request {
            first.get_or_insert(change);
        }
    });
    first
}

fn change(mut host: Host) -> Option<Change> {
    run(&mut host, &mut AutoMembership::default(), 100 * SECOND)
}

fn replace(n: u64) -> Option<Change> {
    Some(Change::Replace { name: owner(n).node, lost: MemberId(n) })
}

#[test]
fn nothing_is_done_that_was_not_allowed() {
    assert_eq!(change(without_n3("{}", &[3, 4])), None);
    assert_eq!(change(without_n3(VOTER, &[3])), None, "its name is taken");
    assert_eq!(change(without_n3(REPLACE, &[2, 4])), None, "n2 responds");
    assert_eq!(change(without_n3(REPLACE, &[3, 3])), None, "the name is ambiguous");
    assert_eq!(change(without_n3(r#"{"replace_after_s":101}"#, &[3])), None);
    let mut joint = without_n3(REPLACE, &[3]);
    joint.observed.membership.outgoing = vec![MemberId(1), MemberId(2)];
    assert_eq!(change(joint), None);
}

#[test]
fn a_member_that_responds_or_is_connected_is_never_replaced() {
    for (is_connected, silent) in [(true, Some(0)), (false, Some(59 * SECOND)), (true, None)] {
        let mut host = host(REPLACE, &[3]);
        host.set_peer(3, is_connected, silent);
        assert_eq!(change(host), None, "{is_connected} {silent:?}");
    }
}

#[test]
fn a_lost_member_is_replaced_by_the_empty_node_of_its_name_and_that_goes_on_under_any_leader() {
    let (mut host, mut duty) = (without_n3(REPLACE, &[3]), AutoMembership::default());
    assert_eq!(run(&mut host, &mut duty, 60 * SECOND), None);
    let at_ms = host.observed.wall_ms;
    assert_eq!(run(&mut host, &mut duty, SECOND), replace(3));
    assert_eq!(
        host.get(Replaced::KEY),
        Some(Replaced { member: 3, at_ms, survivors: vec![1, 2] }.encode())
    );
    // The replacement is half done when a new term starts. Silence counts from the election.
    add_learner(&mut host, 100, "n3");
    host.observed.term = Term(2);
    assert_eq!(run(&mut host, &mut duty, 60 * SECOND), None);
    assert_eq!(run(&mut host, &mut duty, SECOND), replace(3));
    host.set_peer(3, true, Some(0));
    assert_eq!(change(host), None, "the member has returned");
}

fn replaced(at_ms: u64, survivors: &[u64]) -> Replaced {
    Replaced { member: 9, at_ms, survivors: survivors.to_vec() }
}

#[test]
fn a_series_of_replacements_continues_while_the_others_respond_and_one_predates_it() {
    let next = |survivors: &[u64], n2_responds| {
        let mut host = without_n3(REPLACE, &[3]);
        host.set_peer(2, n2_responds, Some(0));
        host.put(Replaced::KEY, replaced(host.observed.wall_ms, survivors).encode());
        run(&mut host, &mut AutoMembership::default(), 61 * SECOND)?;
        Some(Replaced::decode(&host.get(Replaced::KEY)?).expect("valid").survivors)
    };
    assert_eq!(next(&[1, 3], true), Some(vec![1]));
    assert_eq!(next(&[1, 3], false), None);
    assert_eq!(next(&[3, 8], true), None, "the other survivor has left");
    assert_eq!(next(&[], true), None, "an older build wrote the record");
}

#[test]
fn the_last_survivor_of_a_series_is_not_replaced_within_an_hour() {
    let after = |record: fn(u64) -> Replaced| {
        let mut host = without_n3(REPLACE, &[3]);
        host.put(Replaced::KEY, record(host.observed.wall_ms).encode());
        change(host)
    };
    assert_eq!(after(|now| replaced(now - 1_800_000, &[3])), None);
    assert_eq!(after(|now| replaced(now - 3_600_000, &[3])), replace(3));
    assert_eq!(after(|now| replaced(now + 3_600_000, &[3])), None);
    let mut invalid = without_n3(REPLACE, &[3]);
    invalid.put(Replaced::KEY, "?");
    assert_eq!(change(invalid), None);
    // A node that saw the record change counts the hour itself, whatever date the record has.
    let (mut host, mut duty) = (without_n3(REPLACE, &[3]), AutoMembership::default());
    run(&mut host, &mut duty, SECOND);
    host.put(Replaced::KEY, replaced(0, &[3]).encode());
    assert_eq!(run(&mut host, &mut duty, HOUR), None);
    assert_eq!(run(&mut host, &mut duty, SECOND), replace(3));
}

#[test]
fn a_replacement_needs_a_barrier_unchanged_conditions_and_a_stored_record() {
    let at_barrier = || {
        let (mut host, mut duty) = (without_n3(REPLACE, &[3]), AutoMembership::default());
        host.has_quorum = false;
        assert_eq!(run(&mut host, &mut duty, 100 * SECOND), None);
        assert_eq!(host.proposed, []);
        host.step(&mut duty, Event::Timer);
        assert_eq!(host.step(&mut duty, Event::Response(())), Action::Barrier);
        (host, duty)
    };
    let meanwhile: [fn(&mut Host); 2] =
        [|host| host.put(Rules::KEY, "{}"), |host| host.set_peer(3, true, Some(0))];
    for change in meanwhile {
        let (mut host, mut duty) = at_barrier();
        change(&mut host);
        assert_matches!(host.step(&mut duty, Event::Confirmed), Action::Wait(_));
    }
    let (mut host, mut duty) = at_barrier();
    assert_matches!(host.step(&mut duty, Event::Confirmed), Action::Propose(_));
    let failed = Event::Proposed(vec![Err("no quorum".to_owned())]);
    assert_matches!(host.step(&mut duty, failed), Action::Wait(_));
}

#[test]
fn an_empty_node_joins_as_a_learner_and_is_promoted_while_all_voters_keep_up() {
    for rules in [r#"{"join":"learner"}"#, VOTER] {
        assert_eq!(change(without_n3(rules, &[4])), Some(Change::Join("n4".into())));
    }
    let with_learner = |mut host: Host| {
        add_learner(&mut host, 9, "n9");
        change(host)
    };
    assert_eq!(with_learner(host(VOTER, &[])), Some(Change::Promote("n9".into())));
    assert_eq!(with_learner(host(r#"{"join":"learner"}"#, &[])), None);
    assert_eq!(with_learner(without_n3(VOTER, &[])), None);
    let mut lagging = host(VOTER, &[]);
    lagging.observed.introduced[0].keeps_up = false;
    assert_eq!(with_learner(lagging), None);
    let mut seven = host(VOTER, &[]);
    seven.configure(voters(1..=7));
    (4..=7).for_each(|n| seven.set_peer(n, true, Some(0)));
    assert_eq!(with_learner(seven), None);
}
