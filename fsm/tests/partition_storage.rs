//! Partition storage: creating copies, and the conditions for deleting copies, cursors and records.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::ClusterId;
use holdfast_consensus::message::{Confirmation, Outcome};
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{MemberId, Term};
use holdfast_fsm::records::{CopyStamp, Stamp, VolumeId};
use holdfast_fsm::{Metastore, View};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::mem_disk::{LoseAll, Op};
use holdfast_log::{MemDisk, RealDisk};
use holdfast_partitions::guard::{Claim, Guard, Keep, Permit};
use holdfast_partitions::plane::{Cursor, PartitionStorage, Place, PlaneError};
use std::assert_matches;

type Machine = Metastore<MemDisk>;

const VOLUME: VolumeId = VolumeId(1);

fn open_storage(disk: &MemDisk) -> PartitionStorage<MemDisk> {
    PartitionStorage::open(disk.clone(), CLUSTER, "n1", VOLUME).expect("the storage opens")
}

fn write_record<D: Disk>(disk: &D, place: &Place, text: &[u8]) {
    let path = format!("{}/records", place.dir());
    let file = disk.open(&path, Mode::CreateNew).expect("create");
    file.write_at(0, text).expect("write");
    file.sync().expect("sync");
    disk.sync_dir(&place.dir()).expect("sync dir");
}

/// Topic `a` (1) placed at node 1 (2), and its copy, with a record, on a disk of its own.
fn placed() -> (Machine, CopyStamp, MemDisk, PartitionStorage<MemDisk>) {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    apply_one(&mut machine, None, &assign(part("a", 1, 0), 1));
    let row = machine.view().assignment("a", 0).expect("read").value.expect("placed");
    let copy = CopyStamp { volume: VOLUME, topic: row.topic, partition: 0, placed: row.stamp };
    let disk = MemDisk::new();
    let storage = open_storage(&disk);
    let place = storage.create(&copy).expect("created");
    write_record(&disk, &place, b"precious");
    (machine, copy, disk, storage)
}

fn deleted() -> (Machine, CopyStamp, MemDisk, PartitionStorage<MemDisk>) {
    let (mut machine, copy, disk, storage) = placed();
    apply_one(&mut machine, None, &delete("a", None));
    verify_store(&machine.view());
    (machine, copy, disk, storage)
}

fn permit(claim: Claim, view: &View) -> Permit {
    Guard::new().prove(claim, view, &healthy_status(view)).expect("proved")
}

/// A permit from a later state in which topic `a` is deleted. The state of [`placed`] is older, as
/// it would be after a restore.
fn permit_from_later_state(copy: &CopyStamp) -> Permit {
    let (machine, same, _, _) = deleted();
    assert_eq!(same, *copy);
    permit(Claim::CopyGone(same), &machine.view())
}

/// A permit to create the cursor of the first attachment of [`attached`], obtained while that
/// attachment was current.
fn first_cursor_permit(attachment: &Stamp) -> Permit {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    apply_one(&mut machine, None, &create("b"));
    apply_one(&mut machine, None, &attach(("b", 2), ("a", 1), &[0; 3]));
    verify_store(&machine.view());
    let claim = Claim::Current { attachment: attachment.clone(), file: None };
    confirmed(claim, &machine.view()).expect("confirmed")
}

/// Gets the leader's confirmation. The leader has the same state as `view`.
fn confirmed(claim: Claim, view: &View) -> Result<Permit, Keep> {
    let inquiry = Guard::new().inquire(claim, view, &healthy_status(view), 7)?;
    let question = inquiry.question().encode()?;
    let (index, answer) = Machine::confirm(view, &question).expect("answers");
    let confirmation = Confirmation { leader: MemberId(1), term: Term(1), index, answer };
    Guard::new().conclude(inquiry, &Outcome::Confirmed(confirmation), view, &healthy_status(view))
}

fn has_record(disk: &MemDisk, dir: &str) -> bool {
    disk.files().get(&format!("{dir}/records")).is_some_and(|bytes| bytes == b"precious")
}

#[test]
fn copy_is_created_with_stamp_and_listed() {
    let (_machine, copy, disk, storage) = placed();
    let place = storage.create(&copy).expect("making it again is fine");
    assert!(has_record(&disk, &place.dir()), "and changes nothing");
    let found = storage.list().unwrap();
    assert_eq!(found.len(), 1);
    assert_eq!((&found[0].place, &found[0].stamp), (&place, &Ok(copy.clone())));
    let other = CopyStamp { volume: VolumeId(9), ..copy.clone() };
    assert_matches!(storage.create(&other), Err(PlaneError::Foreign(_)));
    let mut other = copy;
    other.topic.cluster = ClusterId(9);
    assert_matches!(storage.create(&other), Err(PlaneError::Foreign(_)));
}

#[test]
fn records_are_durable_after_an_interrupted_creation() {
    let (_, copy, ..) = placed();
    for operations in 1..10 {
        let disk = MemDisk::new();
        let storage = open_storage(&disk);
        disk.set_fuse(Some(operations));
        assert!(storage.create(&copy).is_ok() || disk.is_blown());
        let disk = disk.kill();
        disk.set_fuse(None);
        let storage = open_storage(&disk);
        if storage.list().expect("a listing").is_empty() {
            storage.create(&copy).expect("created");
        }
        write_record(&disk, &Place::of(&copy), b"precious");
        assert!(
            has_record(&disk.crash(&mut LoseAll), &Place::of(&copy).dir()),
            "killed after {operations} operations"
        );
    }
}

#[test]
fn copy_paths_are_unique_ignoring_case() {
    let (_machine, copy, _disk, _storage) = placed();
    let path = |copy: &CopyStamp| Place::of(copy).dir().to_ascii_lowercase();
    let changed = |change: &dyn Fn(&mut CopyStamp)| {
        let mut copy = copy.clone();
        change(&mut copy);
        copy
    };
    let mut paths = vec![
        path(&copy),
        path(&changed(&|c| c.topic.incarnation = 2)),
        path(&changed(&|c| c.topic.epoch = 2)),
        path(&changed(&|c| c.topic.group = 2)),
        path(&changed(&|c| c.partition = 2)),
        path(&changed(&|c| c.placed.incarnation = 3)),
        path(&changed(&|c| c.placed.epoch = 3)),
    ];
    let all = paths.len();
    paths.sort();
    paths.dedup();
    assert_eq!(paths.len(), all);
    let upper = changed(&|c| c.topic.name = "A".to_owned());
    assert_eq!(Place::of(&upper), Place::of(&copy), "the path ignores the name's case");
    let long = changed(&|c| c.topic.name = "n".repeat(249));
    assert!(Place::of(&long).to_string().len() <= 200);
}

#[test]
fn deleted_topic_is_trashed_with_reason_then_reaped() {
    let (machine, copy, disk, storage) = deleted();
    let view = machine.view();
    let claim = || Claim::CopyGone(copy.clone());
    let place = storage.trash(permit(claim(), &view), &view).expect("trashed");
    assert!(!has_record(&disk, &place.dir()) && storage.list().unwrap().is_empty());
    assert!(has_record(&disk, &format!("data/trash/{place}")), "nothing is lost yet");
    let trashed = storage.trashed().unwrap();
    let reason = trashed[0].reason.clone().unwrap();
    assert_eq!((trashed[0].copy.clone(), reason.claim), (Some(Ok(copy.clone())), claim()));
    assert!(reason.proof.contains("deleted by entry i3"), "{}", reason.proof);
    let reap = |now| storage.reap(permit(claim(), &view), &view, now, 60);
    assert_eq!(reap(100).unwrap_err(), Keep::TooYoung { age: 0, delay: 60 });
    assert_eq!(reap(159).unwrap_err(), Keep::TooYoung { age: 59, delay: 60 });
    reap(160).expect("old enough");
    let left: Vec<String> = disk.files().into_keys().collect();
    assert_eq!(left, ["data/volume"]);
}

#[test]
fn wrong_permit_deletes_nothing() {
    let (machine, copy, disk, storage) = deleted();
    let view = machine.view();
    let records = permit(Claim::Gone(copy.topic.clone()), &view);
    assert_eq!(storage.trash(records, &view), Err(Keep::WrongPermit));
    let copies = permit(Claim::CopyGone(copy.clone()), &view);
    let rejected = storage.discard(copies, &view, &copy.topic, 1, b"");
    assert_eq!(rejected, Err(Keep::WrongPermit));
    assert!(has_record(&disk, &Place::of(&copy).dir()));
}

/// The stamp is read again under the per-name lock.
#[test]
fn directory_with_changed_stamp_is_kept() {
    let (machine, copy, disk, storage) = deleted();
    let view = machine.view();
    let stamp = format!("{}/stamp", Place::of(&copy).dir());
    let granted = permit(Claim::CopyGone(copy.clone()), &view);
    let other = CopyStamp { partition: 1, ..copy.clone() };
    let there = storage.create(&other).unwrap();
    let bytes = disk.files().remove(&format!("{}/stamp", there.dir())).unwrap();
    let file = disk.open(&stamp, Mode::Write).unwrap();
    file.write_at(0, &bytes).unwrap();
    assert_eq!(storage.trash(granted, &view), Err(Keep::StampChanged));
    let listed = storage.list().unwrap();
    assert!(listed.iter().any(|f| matches!(&f.stamp, Err(Keep::BadStamp(_)))), "{listed:?}");
    file.write_at(20, b"rot").unwrap();
    let granted = permit(Claim::CopyGone(copy.clone()), &view);
    assert_matches!(storage.trash(granted, &view), Err(Keep::BadStamp(_)));
    disk.unlink(&stamp).unwrap();
    let granted = permit(Claim::CopyGone(copy.clone()), &view);
    assert_matches!(storage.trash(granted, &view), Err(Keep::BadStamp(_)));
    let swept = storage.sweep(Guard::new(), &view, &healthy_status(&view)).unwrap();
    assert!(
        swept
            .kept
            .iter()
            .any(|(place, keep)| { *place == Place::of(&copy) && keep.is_quarantine() })
    );
    assert!(has_record(&disk, &Place::of(&copy).dir()));
}

/// The state is checked again under the per-name lock.
#[test]
fn trash_fails_when_state_is_unreadable() {
    let (machine, copy, disk, storage) = deleted();
    let view = machine.view();
    let granted = permit(Claim::CopyGone(copy.clone()), &view);
    drop(machine);
    let kept = storage.trash(granted, &view).unwrap_err();
    assert_eq!(kept.code(), "unreadable");
    assert!(has_record(&disk, &Place::of(&copy).dir()));
}

/// No write may be acknowledged after its directory was removed.
#[test]
fn trash_waits_for_writers_and_blocks_new_ones() {
    let (machine, copy, _disk, storage) = deleted();
    let view = machine.view();
    let lease = storage.lease(&copy).unwrap();
    let inside = lease.enter().unwrap();
    let claim = || Claim::CopyGone(copy.clone());
    assert_eq!(storage.trash(permit(claim(), &view), &view), Err(Keep::InUse));
    assert_matches!(lease.enter(), Err(PlaneError::Closed(_)), "closed from the first try on");
    assert_matches!(storage.lease(&copy), Err(PlaneError::Closed(_)));
    drop(inside);
    storage.trash(permit(claim(), &view), &view).expect("empty now");
    assert_matches!(lease.enter(), Err(PlaneError::Closed(_)), "it stays closed");
    assert_matches!(storage.lease(&copy), Err(PlaneError::Missing(_)));
}

#[test]
fn failed_rename_keeps_and_reopens_copy() {
    let (machine, copy, disk, storage) = deleted();
    let view = machine.view();
    let lease = storage.lease(&copy).unwrap();
    disk.fail_next(Op::Rename, "data/topics");
    let kept = storage.trash(permit(Claim::CopyGone(copy.clone()), &view), &view).unwrap_err();
    assert_eq!(kept.code(), "disk");
    assert!(has_record(&disk, &Place::of(&copy).dir()));
    drop(lease.enter().expect("writers continue"));
    storage.trash(permit(Claim::CopyGone(copy), &view), &view).expect("the next pass");
}

#[test]
fn live_copy_is_restored_from_trash() {
    let (mut machine, copy, disk, storage) = placed();
    verify_store(&machine.view());
    let view = machine.view();
    storage
        .trash(permit_from_later_state(&copy), &view)
        .expect("the state that proved it was ahead");
    assert_matches!(storage.create(&copy), Err(PlaneError::InTrash(_)), "it is not recreated");
    let kept = Guard::new().prove(Claim::CopyGone(copy.clone()), &view, &healthy_status(&view));
    assert_eq!(kept.unwrap_err().code(), "live", "reaping proves again");
    let place = storage.put_back(&copy, &view).expect("put back");
    assert!(has_record(&disk, &place.dir()) && storage.trashed().unwrap().is_empty());
    drop(storage.lease(&copy).unwrap().enter().expect("and is written again"));
    storage.trash(permit_from_later_state(&copy), &view).expect("again");
    apply_one(&mut machine, None, &delete("a", None));
    assert!(storage.put_back(&copy, &view).is_err(), "a deleted copy stays in the trash");
}

/// Each copy is checked separately, by its incarnation.
#[test]
fn sweep_trashes_only_the_old_incarnation() {
    let (mut machine, old, disk, storage) = deleted();
    apply_one(&mut machine, None, &create("a"));
    apply_one(&mut machine, None, &assign(part("a", 4, 0), 1));
    let row = machine.view().assignment("a", 0).unwrap().value.unwrap();
    let new = CopyStamp { volume: VOLUME, topic: row.topic, partition: 0, placed: row.stamp };
    let place = storage.create(&new).unwrap();
    write_record(&disk, &place, b"precious");
    let unknown = Stamp { incarnation: 99, ..new.topic.clone() };
    let stray = storage.create(&CopyStamp { topic: unknown, ..new.clone() }).unwrap();
    let view = machine.view();
    let swept = storage.sweep(Guard::new(), &view, &healthy_status(&view)).unwrap();
    assert_eq!(swept.trashed, [Place::of(&old)]);
    let kept: Vec<_> = swept.kept.iter().map(|(place, keep)| (place, keep.code())).collect();
    assert_eq!(kept, [(&place, "live"), (&stray, "unknown")]);
    assert!(has_record(&disk, &place.dir()));
}

/// Topics `a` (1) and `b` (2), attached (5, after 3 was detached), and the copy of `a`.
fn attached() -> (Machine, CopyStamp, MemDisk, PartitionStorage<MemDisk>, [Stamp; 3]) {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    apply_one(&mut machine, None, &create("b"));
    apply_one(&mut machine, None, &attach(("b", 2), ("a", 1), &[0; 3]));
    let old = machine.view().link("b").expect("read").value.expect("link");
    apply_one(&mut machine, None, &detach("b", None));
    apply_one(&mut machine, None, &attach(("b", 2), ("a", 1), &[9; 3]));
    let new = machine.view().link("b").expect("read").value.expect("link").stamp;
    apply_one(&mut machine, None, &assign(part("a", 1, 0), 1));
    verify_store(&machine.view());
    let row = machine.view().assignment("a", 0).expect("read").value.expect("placed");
    let copy = CopyStamp { volume: VOLUME, topic: row.topic, partition: 0, placed: row.stamp };
    let disk = MemDisk::new();
    let storage = open_storage(&disk);
    storage.create(&copy).expect("created");
    (machine, copy, disk, storage, [old.child, old.stamp, new])
}

fn cursor(attachment: &Stamp, copy: &CopyStamp, next: u64) -> Cursor {
    Cursor { attachment: attachment.clone(), parent: copy.topic.clone(), next }
}

/// A cursor that is reset under the wrong attachment skips records permanently.
#[test]
fn cursor_only_advances_unless_replaced_with_permit() {
    let (machine, copy, _disk, storage, [child, old, new]) = attached();
    let view = machine.view();
    let none = storage.advance_cursor(&copy, &child, &cursor(&old, &copy, 1));
    assert_eq!(none, Err(Keep::Changed), "there is nothing to advance");
    storage
        .replace_cursor(
            first_cursor_permit(&old),
            &view,
            &copy,
            &child,
            None,
            &cursor(&old, &copy, 5),
        )
        .expect("anchored");
    storage.advance_cursor(&copy, &child, &cursor(&old, &copy, 8)).expect("forwards");
    assert_eq!(storage.advance_cursor(&copy, &child, &cursor(&old, &copy, 7)), Err(Keep::Changed));
    assert_eq!(storage.advance_cursor(&copy, &child, &cursor(&new, &copy, 9)), Err(Keep::Changed));
    let seen = storage.cursor(&copy, &child).unwrap().unwrap();
    assert_eq!(seen.cursor.next, 8);
    let claim = || Claim::Current { attachment: new.clone(), file: Some(old.clone()) };
    let to = cursor(&new, &copy, 20);
    let granted = confirmed(claim(), &view).unwrap();
    storage.advance_cursor(&copy, &child, &cursor(&old, &copy, 9)).expect("it moved meanwhile");
    let raced = storage.replace_cursor(granted, &view, &copy, &child, Some(&seen), &to);
    assert_eq!(raced, Err(Keep::Changed), "the cursor changed after it was read");
    let seen = storage.cursor(&copy, &child).unwrap().unwrap();
    let granted = confirmed(claim(), &view).unwrap();
    let blind = storage.replace_cursor(granted, &view, &copy, &child, None, &to);
    assert_eq!(blind, Err(Keep::WrongPermit), "the permit is for the file of the old one");
    let granted = confirmed(claim(), &view).unwrap();
    let mut wrong = to.clone();
    wrong.parent.incarnation = 77;
    let stale = storage.replace_cursor(granted, &view, &copy, &child, Some(&seen), &wrong);
    assert_matches!(stale, Err(Keep::BadStamp(_)), "offsets of another parent");
    let granted = confirmed(claim(), &view).unwrap();
    storage.replace_cursor(granted, &view, &copy, &child, Some(&seen), &to).expect("replaced");
    assert_eq!(storage.cursor(&copy, &child).unwrap().unwrap().cursor, to);
    let note = storage.trashed().unwrap().remove(0);
    let reason = note.reason.unwrap();
    assert_eq!(reason.claim, Claim::Gone(old.clone()));
    assert!(!reason.content.is_empty(), "the old cursor is recorded");
    let granted = permit(Claim::Gone(old), &view);
    assert_eq!(
        storage.reap_note(granted, &note.name, &view, 0, 9).unwrap_err().code(),
        "too-young"
    );
}

#[test]
fn cursor_drop_requires_permit_for_its_attachment() {
    let (mut machine, copy, disk, storage, [child, old, new]) = attached();
    let anchor = Claim::Current { attachment: new.clone(), file: None };
    let granted = confirmed(anchor, &machine.view()).unwrap();
    let to = cursor(&new, &copy, 9);
    storage.replace_cursor(granted, &machine.view(), &copy, &child, None, &to).expect("anchored");
    let view = machine.view();
    let cleanup = permit(Claim::Gone(old), &view);
    assert_eq!(storage.drop_cursor(cleanup, &view, &copy, &child), Err(Keep::WrongPermit));
    apply_one(&mut machine, None, &detach("b", None));
    let gone = || permit(Claim::Gone(new.clone()), &view);
    storage.drop_cursor(gone(), &view, &copy, &child).expect("dropped");
    assert_eq!(storage.cursor(&copy, &child), Ok(None));
    let note = storage.trashed().unwrap().remove(0).name;
    let wrong = permit(Claim::Gone(new.clone()), &view);
    assert_eq!(storage.reap_note(wrong, "volume", &view, 0, 0), Err(Keep::WrongPermit));
    storage.reap_note(gone(), &note, &view, 0, 0).expect("reaped");
    assert!(storage.trashed().unwrap().is_empty());
    assert!(!disk.files().keys().any(|path| path.contains("cursor")));
}

#[test]
fn unreadable_cursor_is_not_treated_as_absent() {
    let (machine, copy, disk, storage, [child, old, new]) = attached();
    let view = machine.view();
    let to = cursor(&old, &copy, 5);
    storage.replace_cursor(first_cursor_permit(&old), &view, &copy, &child, None, &to).unwrap();
    let path = disk.files().into_keys().find(|path| path.contains("cursor")).unwrap();
    disk.open(&path, Mode::Write).unwrap().write_at(16, b"rot").unwrap();
    assert_matches!(storage.cursor(&copy, &child), Err(Keep::BadStamp(_)));
    let claim = Claim::Current { attachment: new.clone(), file: None };
    let granted = confirmed(claim, &view).unwrap();
    let to = cursor(&new, &copy, 20);
    let kept = storage.replace_cursor(granted, &view, &copy, &child, None, &to);
    assert_matches!(kept, Err(Keep::BadStamp(_)));
}

/// A crash between the verdict and the checkpoint must leave the records or the reason.
#[test]
fn discard_is_durable_before_it_returns() {
    let (machine, copy, disk, storage) = deleted();
    let view = machine.view();
    let gone = || permit(Claim::Gone(copy.topic.clone()), &view);
    let again = Stamp { incarnation: 4, ..copy.topic.clone() };
    let other = storage.discard(gone(), &view, &again, 2, b"two");
    assert_eq!(other, Err(Keep::WrongPermit), "records of another incarnation");
    disk.fail_next(Op::Sync, "data/tmp");
    assert_eq!(storage.discard(gone(), &view, &copy.topic, 2, b"two").unwrap_err().code(), "disk");
    let verdict = storage.discard(gone(), &view, &copy.topic, 2, b"two").unwrap();
    assert_eq!((verdict.topic(), verdict.count()), (&copy.topic, 2));
    let after = reopen_after_power_loss(&disk);
    let note = after.trashed().unwrap().remove(0).reason.unwrap();
    assert_eq!((note.count, note.content.as_slice()), (2, b"two".as_slice()));
    let large = vec![0; holdfast_partitions::plane::DISCARD_MAX + 1];
    assert_eq!(after.discard(gone(), &view, &copy.topic, 1, &large).unwrap_err().code(), "disk");
}

fn reopen_after_power_loss(disk: &MemDisk) -> PartitionStorage<MemDisk> {
    open_storage(&disk.crash(&mut LoseAll))
}

#[test]
fn foreign_or_unowned_storage_is_rejected_unmodified() {
    let (_machine, _copy, disk, storage) = placed();
    assert_eq!(storage.volume().volume, VOLUME);
    drop(storage);
    let before = disk.files();
    let rejected = |cluster, node| {
        let error = PartitionStorage::open(disk.clone(), cluster, node, VolumeId(5)).unwrap_err();
        assert_matches!(&error, PlaneError::Foreign(why) if why.message.contains("nothing was changed"));
        assert_eq!(disk.files(), before);
    };
    rejected(CLUSTER, "n2");
    rejected(ClusterId(9), "n1");
    let again = PartitionStorage::open(disk.clone(), CLUSTER, "n1", VolumeId(5)).unwrap();
    assert_eq!(again.volume().volume, VOLUME, "the volume keeps its id");
    drop(again);
    disk.open("data/volume", Mode::Write).unwrap().write_at(16, b"rot").unwrap();
    assert_matches!(
        PartitionStorage::open(disk.clone(), CLUSTER, "n1", VolumeId(5)),
        Err(PlaneError::Foreign(_))
    );
    disk.unlink("data/volume").unwrap();
    let unowned = PartitionStorage::open(disk.clone(), CLUSTER, "n1", VolumeId(5)).unwrap_err();
    assert_matches!(&unowned, PlaneError::Foreign(why) if why.message.contains("missing"));
}

#[test]
fn storage_works_on_real_disk() {
    let (machine, copy, _, _) = deleted();
    let view = machine.view();
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(dir.path()).unwrap();
    let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", VOLUME).unwrap();
    let place = storage.create(&copy).unwrap();
    write_record(&disk, &place, b"precious");
    storage.trash(permit(Claim::CopyGone(copy.clone()), &view), &view).unwrap();
    drop(storage);
    let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", VOLUME).unwrap();
    assert_eq!(storage.trashed().unwrap().len(), 1);
    storage.reap(permit(Claim::CopyGone(copy), &view), &view, 0, 0).unwrap();
    assert!(disk.list("data/trash").unwrap().is_empty());
    assert!(disk.list("data/tmp").unwrap().is_empty());
}

/// Every use of a permit checks the state again under the per-name lock.
#[test]
fn no_permit_works_when_state_is_unreadable() {
    let (machine, copy, _disk, storage, [child, old, new]) = attached();
    let view = machine.view();
    let first = first_cursor_permit(&old);
    storage.replace_cursor(first, &view, &copy, &child, None, &cursor(&old, &copy, 5)).unwrap();
    let seen = storage.cursor(&copy, &child).unwrap();
    let claim = Claim::Current { attachment: new.clone(), file: Some(old.clone()) };
    let replace = confirmed(claim, &view).unwrap();
    let cleanup = permit(Claim::Gone(old), &view);
    drop(machine);
    let to = cursor(&new, &copy, 20);
    let kept = storage.replace_cursor(replace, &view, &copy, &child, seen.as_ref(), &to);
    assert_eq!(kept.unwrap_err().code(), "unreadable");
    let kept = storage.drop_cursor(cleanup, &view, &copy, &child);
    assert_eq!(kept.unwrap_err().code(), "unreadable");
    let (machine, copy, _disk, storage) = deleted();
    let view = machine.view();
    storage.trash(permit(Claim::CopyGone(copy.clone()), &view), &view).unwrap();
    let records = || permit(Claim::Gone(copy.topic.clone()), &view);
    let (discard, note) = (records(), records());
    drop(storage.discard(records(), &view, &copy.topic, 1, b"one").unwrap());
    let name = storage.trashed().unwrap().into_iter().find(|entry| entry.copy.is_none());
    let name = name.unwrap().name;
    let reap = permit(Claim::CopyGone(copy.clone()), &view);
    drop(machine);
    let kept = storage.discard(discard, &view, &copy.topic, 1, b"");
    assert_eq!(kept.unwrap_err().code(), "unreadable");
    assert_eq!(storage.reap(reap, &view, 0, 0).unwrap_err().code(), "unreadable");
    assert_eq!(storage.reap_note(note, &name, &view, 0, 0).unwrap_err().code(), "unreadable");
    assert_eq!(storage.trashed().unwrap().len(), 2);
}
