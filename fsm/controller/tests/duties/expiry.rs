use crate::host::{Host, SECOND};
use holdfast_consensus::Micros;
use holdfast_controller::expiry::Expiry;
use holdfast_controller::{Action, Duty, Event, Proposal};
use holdfast_fsm::expire::{EXPIRED_MAX, Expire};
use holdfast_fsm::transaction::{Operation, Transaction};
use holdfast_fsm::{Command, rows_scanned};
use std::assert_matches;

fn put_with_ttl(host: &mut Host, key: &str, ttl_ms: u64) {
    let put =
        Operation::Put { key: key.to_owned().into(), value: "v".into(), ttl_ms: Some(ttl_ms) };
    let transaction = Transaction { then: vec![put], ..Transaction::default() };
    host.commit(transaction.encode(None, 0).expect("encodes"));
}

fn run(host: &mut Host, expiry: &mut Expiry, duration: Micros) {
    host.run_with(expiry, duration, |host, entry| {
        assert_eq!(entry.index, host.observed.applied.index);
    });
}

#[test]
fn a_key_is_never_proposed_early_and_is_deleted_within_one_poll() {
    let (mut host, mut expiry) = (Host::new(), Expiry::default());
    // These need more than one entry.
    let keys: Vec<String> = (0..=EXPIRED_MAX).map(|n| format!("k{n}")).collect();
    keys.iter().for_each(|key| put_with_ttl(&mut host, key, 3000));
    put_with_ttl(&mut host, "later", 3001);
    run(&mut host, &mut expiry, 3 * SECOND);
    assert_eq!(host.proposed, []);
    run(&mut host, &mut expiry, Expiry::POLL);
    assert!(keys.iter().all(|key| host.get(key).is_none()));
    assert!(host.get("later").is_some());
    assert_eq!(host.proposed.len(), 2);
}

#[test]
fn a_poll_does_not_step_over_deleted_keys() {
    let costs = [10, 1000].map(|keys| {
        let mut host = Host::new();
        put_with_ttl(&mut host, "k", 60_000);
        host.write([Command::KvDelete { key: "k".into() }]);
        for key in (0..keys).map(|n| format!("app/{n}")) {
            host.put(key.clone(), "v");
            host.write([Command::KvDelete { key: key.into() }]);
        }
        let before = rows_scanned();
        host.step(&mut Expiry::default(), Event::Timer);
        rows_scanned() - before
    });
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn only_an_unfenced_leader_proposes_and_it_backs_off_after_a_failure() {
    let (mut host, mut expiry) = (Host::new(), Expiry::default());
    put_with_ttl(&mut host, "k", 1);
    for (is_leader, is_fenced) in [(false, false), (true, true)] {
        (host.observed.is_leader, host.observed.is_fenced) = (is_leader, is_fenced);
        run(&mut host, &mut expiry, SECOND);
        assert_eq!(host.proposed, []);
    }
    (host.observed.is_fenced, host.has_quorum) = (false, false);
    run(&mut host, &mut expiry, 3 * SECOND);
    assert_eq!(host.proposed.len(), 3);
}

#[test]
fn an_idle_leader_records_log_time_only_while_a_key_has_a_ttl() {
    let (mut host, mut expiry) = (Host::new(), Expiry::default());
    run(&mut host, &mut expiry, 60 * SECOND);
    put_with_ttl(&mut host, "k", 3_600_000);
    run(&mut host, &mut expiry, 11 * SECOND);
    assert_eq!(host.proposed, vec![Proposal::Expire(Expire::default()); 2]);
}

#[test]
fn a_key_that_was_proposed_by_an_estimate_that_ran_ahead_is_still_deleted_on_time() {
    let (mut host, mut expiry) = (Host::new(), Expiry::default());
    put_with_ttl(&mut host, "k", 3000);
    run(&mut host, &mut expiry, 2 * SECOND);
    host.observed.log_time += SECOND;
    let Action::Propose(early) = host.step(&mut expiry, Event::Timer) else { panic!("it is due") };
    // Log time had stopped for a second.
    host.observed.log_time -= SECOND;
    let replies = early.into_iter().map(|it| host.propose(it)).collect();
    assert!(host.get("k").is_some());
    let next = host.step(&mut expiry, Event::Proposed(replies));
    assert_matches!(next, Action::Wait(Expiry::POLL));
    run(&mut host, &mut expiry, SECOND + Expiry::POLL);
    assert!(host.get("k").is_none());
}
