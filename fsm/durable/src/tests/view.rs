//! What readers, observers and the host see of each entry.

use super::evolution::new;
use super::gate::{Counter, member, start};
use super::{Machine, apply, transfer};
use crate::application::{Context, RequestId};
use crate::entry::{self, encode_named, named_capture, named_compare, upgrade};
use crate::internal::{Observer, Progress};
use crate::schema::Schema;
use bytes::Bytes;
use holdfast_consensus::Index;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::verdict::Verdict;
use holdfast_disk::MemDisk;
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

fn command(id: Option<RequestId>) -> Bytes {
    encode_named::<Counter<1>>(&0, id, 0).unwrap()
}

fn capture() -> Bytes {
    named_capture(Schema::of::<Counter<1>>().fingerprint, 0)
}

fn to_version_1() -> Bytes {
    upgrade::<Counter<1>>(&Schema::of::<Counter<1>>(), 0)
}

#[test]
fn the_summary_follows_the_entries() {
    let verdict = |at| entry::verdict(Index(at), Verdict::Agreed(0));
    let positional = crate::encode::<Counter<1>>(&0, 0).unwrap();
    let differing = |at| named_compare(Index(at), 1, 0);
    // The entries, the version, whether the state is compared, and the replay floor.
    for (entries, version, is_compared, floor) in [
        (vec![], None, false, u64::MAX),
        (vec![positional.clone(), start::<1>()], None, false, 0),
        (vec![positional.clone(), entry::compare(0)], None, true, 0),
        (vec![positional.clone(), to_version_1()], Some(1), false, 2),
        (vec![start::<0>(), start::<1>()], Some(0), false, 0),
        (vec![start::<0>(), to_version_1(), to_version_1()], Some(1), false, 2),
        (vec![start::<1>(), positional], Some(1), false, 2),
        (vec![start::<1>(), entry::compare(0)], Some(1), false, 0),
        (vec![start::<1>(), capture(), verdict(1)], Some(1), false, 0),
        (vec![start::<1>(), capture(), verdict(2)], Some(1), true, 0),
        (vec![start::<1>(), capture(), command(None), verdict(2)], Some(1), false, 0),
        (vec![start::<1>(), capture(), differing(1)], Some(1), false, 0),
        (vec![start::<1>(), capture(), differing(2)], Some(1), true, 3),
    ] {
        let view = member(&entries).view();
        let summary = view.summary();
        let found = (summary.version(), summary.is_compared, Machine::replay_floor(&view).0);
        assert_eq!(found, (version, is_compared, floor), "{entries:?}");
        assert_eq!(summary.is_upgrading(), version == Some(0), "{entries:?}");
        assert_eq!(view.needs_initial(), entries.is_empty());
    }
}

#[test]
fn a_capture_is_a_comparison_or_a_trial_for_the_members_with_its_types() {
    let foreign = named_capture(1, 0);
    for (first, capture, takes_part, is_trial) in [
        (start::<1>(), capture(), true, false),
        (start::<0>(), capture(), true, true),
        (start::<1>(), foreign, false, false),
    ] {
        let mut machine = member(&[first, command(None)]);
        let examiner = machine.view().examiner().clone();
        examiner.attach(&MemDisk::new(), true, |_, job| job()).unwrap();
        let hash = machine.view().read(crate::hash::named_hash);
        apply(&mut machine, &[capture, command(None)]).unwrap();
        let expected = if takes_part { Progress::Done(Ok(hash)) } else { Progress::Abstains };
        assert_eq!(examiner.progress(Index(3)), expected);
        assert_eq!(examiner.last_trial().is_some(), is_trial);
    }
}

/// Reports the index of each command, and unsubscribes at this one.
struct Until(u64, mpsc::Sender<u64>);

impl Observer for Until {
    fn executed(&mut self, context: Context, _: &[u8], _: &Bytes) -> bool {
        self.1.send(context.index()).is_ok() && context.index() < self.0
    }

    fn is_closed(&self) -> bool {
        self.0 == 0
    }
}

#[test]
fn an_observer_sees_each_execution_until_the_state_is_replaced() {
    let once = command(Some("key".into()));
    let other = command(Some("other key".into()));
    for (entries, until, seen, is_dropped) in [
        (vec![once.clone(), once, capture(), other], 9, vec![2, 5], false),
        (vec![command(None); 3], 3, vec![2, 3], true),
        (vec![command(None), to_version_1(), command(None)], 9, vec![2], true),
    ] {
        let mut machine = member(&[start::<0>()]);
        let (sender, indexes) = mpsc::channel();
        machine.view().observe(Until(until, sender));
        // Closed observers make room for later ones, without displacing the first.
        (0..9).for_each(|_| machine.view().observe(Until(0, mpsc::channel().0)));
        assert!(machine.view().observers().len() <= 4);
        apply(&mut machine, &entries).unwrap();
        assert_eq!(Vec::from_iter(indexes.try_iter()), seen);
        assert_eq!(indexes.try_recv() == Err(TryRecvError::Disconnected), is_dropped);
    }
}

#[test]
fn a_reader_gets_nothing_while_the_state_is_locked_or_has_gone_back() {
    let mut machine = member(&[start::<1>()]);
    let view = machine.view();
    let is_served = || view.try_read_within(Duration::ZERO, |state| state.is_some()).unwrap();
    let status = || (view.is_applying(), view.read_now(|_| ()).is_ok(), is_served());
    assert_eq!(status(), (false, true, true));
    let writer = view.lock_mut().unwrap();
    assert_eq!(status(), (true, false, false));
    drop(writer);
    machine.reopen().unwrap();
    assert_eq!(status(), (false, true, false));
    apply(&mut machine, &[start::<1>()]).unwrap();
    assert_eq!(status(), (false, true, true));
}

#[test]
fn a_snapshot_keeps_the_types_and_makes_the_state_a_copy() {
    let mut leader = member(&[start::<0>(), to_version_1(), capture()]);
    let mut machine = new::<Counter<1>>();
    let restore = transfer(&mut leader, &mut machine);
    machine.adopt(restore).unwrap();
    let view = machine.view();
    let summary = view.summary();
    assert_eq!((summary.is_current(), summary.captured_at), (true, Index(3)));
    assert_eq!(Machine::checkpoint_bytes(&view), view.image().unwrap().len() as u64);
    assert_eq!([leader, machine].map(|it| it.standing().is_copy), [false, true]);
}
