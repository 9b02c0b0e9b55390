//! Both ends of the transfer of a snapshot.

use super::digests::report;
use super::rig::{A, C, Rig, Setup, first_entry, full, poisoned, push};
use super::storage::PLAN;
use crate::world::{MS, SECOND};
use bytes::Bytes;
use holdfast_consensus::event::Event;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::job::Call;
use holdfast_consensus::memory::{MemoryCommand, MemoryMachine};
use holdfast_consensus::message::{LENT, Message, TransferState};
use holdfast_consensus::traits::{DiskPlan, SnapshotSource, StateMachine};
use holdfast_consensus::{CorruptEntry, Entries, Index, LogId, SnapshotMeta, Term, TransferId};

fn is_offer(message: &Message) -> bool {
    matches!(message, Message::SnapshotOffer { .. })
}

fn ends(rig: &Rig) -> Vec<(u64, bool)> {
    let end = |(at, event): &(u64, Event)| match event {
        Event::TransferEnded { ok, .. } => Some((*at, *ok)),
        _ => None,
    };
    rig.events.iter().filter_map(end).collect()
}

/// A leader that has compacted 200 entries. [`C`] lacks them, and responds from its next heartbeat on, at time zero.
fn sender(plan: Option<DiskPlan>) -> Rig {
    let mut rig = Rig::leader(&[A], |config| {
        config.snapshot_entries = 200;
        config.kept_entries = 0;
    });
    rig.reports().plan = plan;
    rig.reports().has_segments = plan.is_some();
    rig.reports().available = Some(0);
    for value in 3..=200 {
        rig.call(Call::Propose { command: MemoryCommand::Push(value).encode() });
    }
    rig.run(10 * SECOND - 1);
    rig.responsive.push(C);
    rig.now += 1;
    rig.begin();
    rig.run(0);
    rig
}

/// Responds to the newest offer.
fn acknowledge(rig: &mut Rig, next: u64, state: TransferState) {
    let offer = rig.sent.iter().rfind(|it| is_offer(&it.2));
    let Some((_, _, Message::SnapshotOffer { term, transfer, .. })) = offer.cloned() else {
        panic!("no snapshot was offered");
    };
    rig.deliver(C, Message::SnapshotAck { term, transfer, next, state });
}

#[test]
fn a_transfer_ends_when_its_receiver_is_silent_makes_no_progress_or_is_done() {
    let cases: [(Setup, _, _); 4] = [
        (|rig| rig.responsive = vec![A], (5000, false), 10),
        (|_| (), (60_000, false), 120),
        (|rig| acknowledge(rig, 0, TransferState::Done), (0, true), 1),
        (|rig| acknowledge(rig, 0, TransferState::Failed), (0, false), 1),
    ];
    for (setup, end, offers) in cases {
        let mut rig = sender(None);
        setup(&mut rig);
        rig.run(end.0 * MS);
        assert_eq!(ends(&rig), [end]);
        assert_eq!(rig.times_sent(C, is_offer), Vec::from_iter((0..offers).map(|n| n * 500)));
    }
}

#[test]
fn each_rejection_doubles_the_pause_before_the_next_offer() {
    let mut rig = sender(None);
    for pause in [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000] {
        acknowledge(&mut rig, 0, TransferState::Failed);
        rig.begin();
        rig.run(pause * MS);
        assert_eq!(rig.times_sent(C, is_offer), [pause]);
    }
}

#[test]
fn chunks_follow_the_acknowledgements_and_go_back_after_a_repeated_one() {
    let mut rig = sender(None);
    for next in [0, 512, 512, 1024] {
        acknowledge(&mut rig, next, TransferState::Wanted);
        rig.run(300 * MS);
    }
    let chunk = |(at, _, message): &(u64, _, Message)| match message {
        Message::SnapshotChunk { offset, .. } => Some((*at, *offset)),
        _ => None,
    };
    assert_eq!(
        Vec::from_iter(rig.sent.iter().filter_map(chunk)),
        [(0, 0), (300, 512), (900, 1024)]
    );
    acknowledge(&mut rig, 1024, TransferState::Wanted);
    rig.begin();
    rig.run(1300 * MS);
    assert_eq!(Vec::from_iter(rig.sent.iter().filter_map(chunk)), [(1200, 1024)]);
}

#[test]
fn a_snapshot_is_written_for_a_peer_if_there_is_none_or_if_it_is_unreadable() {
    let on_demand = sender(Some(DiskPlan { snapshots_on_demand: true, ..PLAN }));
    let mut unreadable = sender(None);
    let mut disputed = sender(None);
    report(&mut disputed, A, 1);
    assert!(disputed.reports().standing.disputed_at.is_some());
    for rig in [&mut unreadable, &mut disputed] {
        rig.failing = Some((&["ship"], StoreFault::Snapshot("corrupt".into())));
        acknowledge(rig, 0, TransferState::Wanted);
    }
    for (mut rig, offers) in [(on_demand, 1), (unreadable, 2), (disputed, 2)] {
        rig.run(100 * MS);
        assert_eq!((rig.times("pin").len(), rig.times_sent(C, is_offer).len()), (1, offers));
    }
}

#[test]
fn a_follower_lends_its_snapshot_only_without_a_leader_and_for_a_compacted_entry() {
    for (has_leader, index, is_lent) in [(false, 16, true), (false, 17, false), (true, 16, false)] {
        let mut rig = Rig::follower(|config| {
            config.snapshot_entries = 20;
            config.kept_entries = 0;
        });
        rig.append(19);
        if !has_leader {
            lose_leader(&mut rig);
        }
        let wants = vec![CorruptEntry { index: Index(index), known: None }];
        rig.deliver(C, Message::Repair { ask: 1, wants });
        let lent = rig.times_sent(C, |it| matches!(it, Message::SnapshotOffer { term: LENT, .. }));
        assert_eq!(lent.len(), usize::from(is_lent), "{has_leader} {index}");
    }
}

fn lose_leader(rig: &mut Rig) {
    let last = LogId::default();
    rig.deliver(C, Message::Vote { term: Term(2), pre: false, last, transfer: true });
}

/// A follower that has accepted the offer of a snapshot at entry 9, and the content of that snapshot.
fn receiver() -> (Rig, Bytes) {
    let mut machine = MemoryMachine::new();
    let entries = Entries::new([first_entry()].into_iter().chain((2..=9).map(push)).collect());
    machine.apply(&entries.expect("they are ordered"), &mut Vec::new()).expect("they apply");
    let (meta, mut image) = machine.pin().expect("it pins");
    let content = image.next_chunk().expect("it is readable").expect("it has one chunk");
    let meta = SnapshotMeta { bytes: content.len() as u64, ..meta };
    let mut rig = Rig::follower(|_| ());
    rig.deliver(A, Message::SnapshotOffer { term: Term(1), transfer: TransferId(1), meta });
    (rig, content)
}

fn chunk(transfer: u64, offset: u64, bytes: Bytes) -> Message {
    Message::SnapshotChunk { term: Term(1), transfer: TransferId(transfer), offset, bytes }
}

/// The offsets that the receiver has asked for.
fn requests(rig: &Rig) -> Vec<u64> {
    let next = |(_, _, message): &(_, _, Message)| match message {
        Message::SnapshotAck { next, state: TransferState::Wanted, .. } => Some(*next),
        _ => None,
    };
    rig.sent.iter().filter_map(next).collect()
}

#[test]
fn only_the_next_chunk_of_the_current_transfer_is_written() {
    let rest = receiver().1.len() - 10;
    let cases: [(_, _, _, _, &[u64]); 7] = [
        (A, 1, 10, 5, &[15]),
        (A, 1, 9, 5, &[10]),
        (A, 1, 11, 5, &[10]),
        (A, 1, 10, 0, &[]),
        (A, 1, 10, rest + 1, &[]),
        (A, 2, 10, 5, &[]),
        (C, 1, 10, 5, &[]),
    ];
    for (from, transfer, offset, len, expected) in cases {
        let (mut rig, content) = receiver();
        rig.deliver(A, chunk(1, 0, content.slice(..10)));
        assert_eq!(requests(&rig), [0, 10]);
        rig.begin();
        rig.deliver(from, chunk(transfer, offset, vec![0; len].into()));
        assert_eq!(requests(&rig), expected, "{from} {transfer} {offset} {len}");
    }
}

#[test]
fn a_receiver_waits_longer_for_a_sender_that_still_leads() {
    let cases: [(Setup, _); 3] =
        [(|_| (), 60_000), (lose_leader, 10_000), (|rig| rig.append(8), 10_000)];
    for (setup, expected) in cases {
        let (mut rig, _) = receiver();
        setup(&mut rig);
        rig.run(100 * SECOND);
        assert_eq!(ends(&rig), [(expected, false)]);
    }
}

#[test]
fn a_failure_before_the_reset_ends_the_transfer_and_a_later_one_repeats_the_install() {
    // The job that fails once, its fault, the result of the transfer, and the time of the install.
    let cases: [(&[_], _, _, &[u64]); 7] = [
        (&[], poisoned(), true, &[0]),
        (&["receive"], poisoned(), false, &[]),
        (&["publish"], full(), false, &[]),
        (&["restore"], poisoned(), true, &[100]),
        (&["restore-copy"], poisoned(), true, &[100]),
        (&["restore-copy"], StoreFault::Snapshot("corrupt".into()), true, &[100]),
        (&["adopt"], poisoned(), true, &[100]),
    ];
    for (failing, fault, is_received, installs) in cases {
        let (mut rig, content) = receiver();
        let is_full = fault == full();
        rig.failing = Some((failing, fault));
        rig.deliver(A, chunk(1, 0, content));
        rig.failing = None;
        rig.run(SECOND);
        assert_eq!(ends(&rig), [(0, is_received)], "{failing:?}");
        assert_eq!(rig.times_observed(|it| matches!(it, Event::Installed { .. })), installs);
        assert_eq!([rig.status().no_space.is_some(), rig.times("give-room") == [0]], [is_full; 2]);
        assert_eq!(rig.reports().standing.is_copy, is_received);
        rig.append(1);
        assert_eq!((rig.status().not_ready, rig.status().no_space), (None, None), "{failing:?}");
    }
}

#[test]
fn an_idle_replica_recovers_from_an_install_that_failed_after_replacing_the_store() {
    let (mut rig, content) = receiver();
    rig.held = "adopt";
    rig.deliver(A, chunk(1, 0, content));
    rig.fail_held_at_the_end(&super::rig::poisoned());
    let has_failed = |rig: &Rig| rig.status().not_ready.is_some_and(|why| why.contains("injected"));
    assert!(has_failed(&rig));
    rig.run(10 * SECOND);
    assert_eq!(rig.status().applied.last.index, Index(9));
    assert!(!has_failed(&rig));
}
