//! What a core shows of its state, and what a stopped one still does.

use super::rig::*;
use holdfast_consensus::core::{Applying, Core, Weights};
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::io::{Effect, Input};
use holdfast_consensus::types::*;
use std::collections::BTreeSet;

type Step = fn(&mut Rig);

fn read(rig: &mut Rig) {
    rig.step(Input::ReadIndex { ticket: Ticket(9), deadline: Micros::MAX });
}

fn leader() -> Rig {
    let mut rig = Rig::leader(3, 2, &[(1, 1)]);
    rig.deliver(B, ack(2, 1, (2, 2)));
    rig
}

#[test]
fn a_stopped_core_rejects_every_call_and_ignores_all_else() {
    let mut rig = Rig::follower(3, 1, &[(1, 1)]);
    for second_leader in [B, C] {
        rig.deliver(second_leader, append(1, 1, (1, 1), 1, &[]));
    }
    let batch = || vec![(Ticket(1), "command".into())];
    let rejected = || vec![Effect::Refused { ticket: Ticket(1), why: Refusal::Stopping }];
    for (input, expected) in [
        (Input::Propose { batch: batch() }, rejected()),
        (Input::Free { batch: batch() }, rejected()),
        (Input::ReadIndex { ticket: Ticket(1), deadline: Micros::MAX }, rejected()),
        (Input::Message { from: B, message: vote_request(5, false, (5, 5), true) }, Vec::new()),
    ] {
        assert_eq!((rig.step(input), rig.core.next_deadline()), (expected, None));
    }
}

#[test]
fn a_fingerprint_tells_states_apart_that_can_behave_differently() {
    let of_follower: [Step; 8] = [
        |_| (),
        |rig| _ = rig.expire(),
        |rig| _ = rig.deliver(B, append(1, 1, (1, 1), 1, &[(1, 2)])),
        |rig| _ = rig.step(Input::Headroom { low: true }),
        |rig| rig.core.report_applying(Applying::Slow),
        |rig| rig.core.set_lease_duration(1),
        |rig| rig.core.restore_lease_grant(1),
        |rig| _ = rig.step(Input::PersistFailed { at: Seq(1), fault: full() }),
    ];
    let of_leader: [Step; 6] = [
        |_| (),
        read,
        |rig| _ = rig.deliver(C, ack(2, 2, (2, 2))),
        |rig| _ = rig.step(Input::Transfer { to: B }),
        |rig| _ = rig.step(Input::Transfer { to: C }),
        |rig| _ = rig.step(Input::PeerReset { peer: B }),
    ];
    let after = |mut rig: Rig, step: Step| {
        step(&mut rig);
        rig.core
    };
    let followers = of_follower.map(|step| after(Rig::follower(3, 1, &[(1, 1)]), step));
    let cores = [&followers[..], &of_leader.map(|step| after(leader(), step))].concat();
    for hash in [Core::fingerprint, Core::fingerprint_without_counts] {
        assert_eq!(BTreeSet::from_iter(cores.iter().map(hash)).len(), cores.len());
    }
    let later = after(leader(), |rig| _ = rig.after(1));
    assert_eq!(later.fingerprint(), leader().core.fingerprint());
    let after_heartbeat = after(leader(), |rig| _ = rig.after(50_000));
    let after_two = after(leader(), |rig| (0..2).for_each(|_| _ = rig.after(50_000)));
    assert_ne!(after_heartbeat.fingerprint(), after_two.fingerprint());
    assert_eq!(
        after_heartbeat.fingerprint_without_counts(),
        after_two.fingerprint_without_counts()
    );
}

fn full() -> holdfast_consensus::fault::LogFault {
    holdfast_consensus::fault::LogFault::Full { detail: String::new() }
}

#[test]
fn the_status_shows_the_campaign_the_peers_and_the_memory() {
    let mut rig = Rig::follower(3, 1, &[(1, 1)]);
    assert_eq!((rig.core.votes(), rig.core.election_timer()), (None, rig.core.next_deadline()));
    rig.expire();
    rig.deliver(B, vote(2, true, 2, true));
    assert_eq!((rig.core.durable_term(), rig.core.election_timer()), (Term(1), None));
    rig.sync();
    assert_eq!((rig.core.durable_term(), rig.core.votes()), (Term(2), Some(&[(ME, true)].into())));

    let mut rig = leader();
    rig.propose(1..3);
    read(&mut rig);
    assert_eq!([B, C, D].map(|it| rig.core.next_index(it)), [Some(Index(5)), Some(Index(2)), None]);
    let commands = 2 * Entry::command_weight(100);
    let expected = Weights {
        cached: entry(2, 2).weight() + commands,
        unsettled: commands,
        uncommitted: commands,
        flight_bytes: commands,
        flight_messages: 1,
        reads: 1,
        waiting: 0,
    };
    assert_eq!(rig.core.weights(), expected);
}

#[test]
fn a_removal_is_certain_only_once_it_is_committed() {
    let without = |removed| {
        Membership::of_voters(voters(3).names.into_iter().filter(|(member, _)| *member != removed))
    };
    for (removed, commit, leaving, named_at) in
        [(C, 1, vec![C], 2), (C, 2, vec![], 2), (ME, 1, vec![], 1)]
    {
        let mut stored = recovered(in_term(1), &voters(3), &[(1, 1), (1, 2)]);
        stored.memberships.push((Index(2), without(removed)));
        stored.commit = Index(commit);
        let core = Rig::with(holdfast_consensus::io::CoreConfig::new(ME), stored).core;
        assert_eq!(Vec::from_iter(core.leaving().into_keys()), leaving);
        assert_eq!(core.named_at(), Index(named_at));
    }
}
