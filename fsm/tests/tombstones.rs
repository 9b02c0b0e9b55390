//! Garbage collection of tombstones.
#![forbid(unsafe_code)]

use crate::common::timed::apply_at;
use crate::common::*;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Index, MemberId, Micros};
use holdfast_fsm::Metastore;
use holdfast_fsm::reap::{self, PATIENCE_MS, REAPED_MAX, Reap, ReapAnswer};
use holdfast_fsm::records::{Stamp, TableId};
use holdfast_log::MemDisk;

const KEEP_MS: u64 = 1000;
const LATER: Micros = 5_000_000;

fn members(machine: &mut Metastore<MemDisk>, count: u64) {
    let index = machine.applied().last.index.0 + 1;
    let change = entry(index, Body::Membership(voters(count).into()));
    machine.apply(&run(vec![change]), &mut Vec::new()).expect("the entry applies");
}

/// Creates and deletes a topic. Returns its stamp and the index of the deletion.
fn create_and_delete(machine: &mut Metastore<MemDisk>, name: &str) -> (Stamp, Index) {
    apply_one(machine, None, &create(name));
    let stamp = machine.view().topic(name).expect("read").value.expect("it exists").stamp;
    apply_one(machine, None, &delete(name, None));
    (stamp, machine.applied().last.index)
}

fn report(machine: &mut Metastore<MemDisk>, member: u64, through: Index) {
    apply_one(machine, None, &reap::report(MemberId(member), through));
}

/// Applies a `Reap` of these stamps at this log time. Returns how many tombstones it removed.
fn reaped(machine: &mut Metastore<MemDisk>, time: Micros, stamps: &[&Stamp]) -> u32 {
    let stamps = stamps.iter().map(|stamp| (*stamp).clone()).collect();
    let command = Reap { keep_ms: KEEP_MS, stamps }.encode(1).expect("it encodes");
    match ReapAnswer::decode(&apply_at(machine, time, command)).expect("a response") {
        ReapAnswer::Deleted(count) => count,
        other => panic!("{other:?}"),
    }
}

#[test]
fn tombstone_is_removed_when_old_and_cleared_by_all_members() {
    let mut machine = fresh();
    members(&mut machine, 2);
    let ((first, at), (second, later)) =
        (create_and_delete(&mut machine, "a"), create_and_delete(&mut machine, "a"));
    report(&mut machine, 1, later);
    assert_eq!(reaped(&mut machine, LATER, &[&first]), 0, "the second member has not reported");
    report(&mut machine, 2, Index(at.0 - 1));
    assert_eq!(reaped(&mut machine, LATER, &[&first]), 0, "it needs this one");
    report(&mut machine, 2, at);
    let old_enough = at.0 * 1000 + KEEP_MS * 1000;
    assert_eq!(reaped(&mut machine, old_enough - 1, &[&first]), 0);
    let other_epoch = Stamp { epoch: first.epoch + 1, ..first.clone() };
    assert_eq!(reaped(&mut machine, old_enough, &[&other_epoch]), 0);
    assert_eq!(reaped(&mut machine, old_enough, &[&first, &first]), 1);
    assert_eq!(reaped(&mut machine, LATER, &[&second]), 0);
    let view = machine.view();
    let is_there = |stamp| view.tombstone(stamp).expect("read").value.is_some();
    assert_eq!([&first, &second].map(is_there), [false, true]);
    view.verify_digest().expect("digest and counts are those of the rows");
}

#[test]
fn new_member_delays_removal_until_timeout() {
    let mut machine = fresh();
    members(&mut machine, 1);
    let (stamp, at) = create_and_delete(&mut machine, "a");
    report(&mut machine, 1, at);
    let found = machine.view().reapable(KEEP_MS, LATER, None).expect("read").value;
    assert_eq!(found.reap.stamps, std::slice::from_ref(&stamp));
    members(&mut machine, 2);
    let timeout_at = at.0 * 1000 + PATIENCE_MS * 1000;
    assert_eq!(reaped(&mut machine, timeout_at - 1, &[&stamp]), 0);
    let kept_longer = machine.view().reapable(2 * PATIENCE_MS, timeout_at, None).expect("read");
    assert_eq!(kept_longer.value.reap.stamps, []);
    assert_eq!(reaped(&mut machine, timeout_at, &[&stamp]), 1);
}

#[test]
fn tombstones_are_scanned_in_pages() {
    let mut machine = fresh();
    members(&mut machine, 1);
    let all: Vec<_> =
        (0..=REAPED_MAX).map(|n| create_and_delete(&mut machine, &format!("t{n}"))).collect();
    report(&mut machine, 1, all[REAPED_MAX].1);
    let too_many = Reap { keep_ms: 0, stamps: all.into_iter().map(|(stamp, _)| stamp).collect() };
    let reply = apply_at(&mut machine, LATER, too_many.encode(1).expect("it encodes"));
    assert_eq!(ReapAnswer::decode(&reply).expect("a response"), ReapAnswer::Undecodable);
    let (mut after, mut pages) = (None, Vec::new());
    loop {
        let found = machine.view().reapable(KEEP_MS, 0, after.as_ref()).expect("read").value;
        pages.push(reaped(&mut machine, LATER, &found.reap.stamps.iter().collect::<Vec<_>>()));
        after = found.last;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(pages, [128, 1, 0]);
    assert_eq!(machine.counts().of(TableId::Tombstones), 0);
}
