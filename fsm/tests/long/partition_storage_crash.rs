//! Crashes partition storage at every disk operation, with every kind of power loss. A copy must be
//! intact either in place or in the trash, a cursor must be the old or the new one, and every
//! reported success must be durable.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::message::{Confirmation, Outcome};
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{MemberId, Term};
use holdfast_fsm::records::{CopyStamp, Stamp, VolumeId};
use holdfast_fsm::{Metastore, View};
use holdfast_log::MemDisk;
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::mem_disk::{KeepAll, LoseAll, PowerLoss, RandomLoss};
use holdfast_partitions::guard::{Claim, Guard, Keep, Permit};
use holdfast_partitions::plane::{Cursor, PartitionStorage, Place, PlaneError};

type Machine = Metastore<MemDisk>;

const VOLUME: VolumeId = VolumeId(1);

fn open(disk: &MemDisk) -> Result<PartitionStorage<MemDisk>, PlaneError> {
    PartitionStorage::open(disk.clone(), CLUSTER, "n1", VOLUME)
}

/// A power cut of this kind; `None` is a killed process.
fn loss(kind: u64) -> Option<Box<dyn PowerLoss>> {
    match kind {
        0 => None,
        1 => Some(Box::new(LoseAll)),
        2 => Some(Box::new(KeepAll)),
        seed => Some(Box::new(RandomLoss::new(seed))),
    }
}

/// The initial disk of a test, with its metadata.
struct Fixture {
    machine: Machine,
    copy: CopyStamp,
    child: Stamp,
    old: Stamp,
    new: Stamp,
    disk: MemDisk,
}

impl Fixture {
    fn view(&self) -> View {
        self.machine.view()
    }

    fn place(&self) -> Place {
        Place::of(&self.copy)
    }

    /// Gets a permit from a state in which the claim holds. That state may be older or newer than
    /// the fixture's.
    fn permit(&self, claim: Claim) -> Permit {
        let entries = match &claim {
            Claim::Current { attachment, .. } if *attachment == self.old => 3,
            Claim::Current { .. } => HISTORY,
            _ => HISTORY + 1,
        };
        let machine = history(entries);
        let view = machine.view();
        if claim.is_monotone() {
            return Guard::new().prove(claim, &view, &healthy_status(&view)).expect("proved");
        }
        let inquiry = Guard::new().inquire(claim, &view, &healthy_status(&view), 7).expect("asked");
        let question = inquiry.question().encode().expect("encodes");
        let (index, answer) = Machine::confirm(&view, &question).expect("answers");
        let confirmation = Confirmation { leader: MemberId(1), term: Term(1), index, answer };
        let outcome = Outcome::Confirmed(confirmation);
        Guard::new().conclude(inquiry, &outcome, &view, &healthy_status(&view)).expect("confirmed")
    }

    fn delete_permit(&self) -> Permit {
        self.permit(Claim::CopyGone(self.copy.clone()))
    }

    fn cursor(&self, attachment: &Stamp, next: u64) -> Cursor {
        Cursor { attachment: attachment.clone(), parent: self.copy.topic.clone(), next }
    }
}

/// The number of entries in the fixture's history. The next entry deletes topic `a`.
const HISTORY: usize = 6;

/// The state after the first `entries` entries of the shared history.
fn history(entries: usize) -> Machine {
    let mut machine = fresh();
    let all = [
        create("a"),
        create("b"),
        attach(("b", 2), ("a", 1), &[0; 3]),
        detach("b", None),
        attach(("b", 2), ("a", 1), &[9; 3]),
        assign(part("a", 1, 0), 1),
        delete("a", None),
    ];
    for command in &all[..entries] {
        apply_one(&mut machine, None, command);
    }
    verify_store(&machine.view());
    machine
}

/// Topic `a` is placed here, and `b` was attached to it twice. The storage has a copy of `a` with
/// one record, and the older attachment's cursor at offset 8. Everything is durable.
fn fixture() -> Fixture {
    let old = history(3).view().link("b").expect("read").value.expect("link");
    let machine = history(HISTORY);
    let new = machine.view().link("b").expect("read").value.expect("link").stamp;
    let row = machine.view().assignment("a", 0).expect("read").value.expect("placed");
    let copy = CopyStamp { volume: VOLUME, topic: row.topic, partition: 0, placed: row.stamp };
    let (child, old) = (old.child, old.stamp);
    let fixture = Fixture { machine, copy, child, old, new, disk: MemDisk::new() };
    let storage = open(&fixture.disk).expect("opens");
    let place = storage.create(&fixture.copy).expect("created");
    let file = fixture.disk.open(&format!("{}/records", place.dir()), Mode::CreateNew);
    let file = file.expect("create");
    file.write_at(0, b"precious").expect("write");
    file.sync().expect("sync");
    fixture.disk.sync_dir(&place.dir()).expect("sync dir");
    let anchor = Claim::Current { attachment: fixture.old.clone(), file: None };
    let to = fixture.cursor(&fixture.old, 8);
    storage
        .replace_cursor(
            fixture.permit(anchor),
            &fixture.view(),
            &fixture.copy,
            &fixture.child,
            None,
            &to,
        )
        .expect("anchored");
    fixture
}

/// Crashes `act` after each number of disk operations, with every kind of loss, and runs `check`
/// after the restart. The last argument of `check` is whether `act` had succeeded.
fn crash_at_every_step(
    prepare: impl Fn(&Fixture),
    act: impl Fn(&Fixture, &PartitionStorage<MemDisk>) -> Result<(), Keep>,
    check: impl Fn(&Fixture, &MemDisk, &PartitionStorage<MemDisk>, bool),
) {
    let mut crashes = 0;
    for fuse in 0.. {
        let mut blown = false;
        for kind in 0..10 {
            let fixture = fixture();
            prepare(&fixture);
            let storage = open(&fixture.disk).expect("opens");
            fixture.disk.set_fuse(Some(fuse));
            let done = act(&fixture, &storage).is_ok();
            blown = fixture.disk.is_blown();
            let after = match loss(kind) {
                None => fixture.disk.kill(),
                Some(mut loss) => fixture.disk.crash(loss.as_mut()),
            };
            let storage = open(&after).expect("the next process opens the storage");
            assert!(after.list("data/tmp").expect("list").is_empty());
            check(&fixture, &after, &storage, done);
        }
        if !blown {
            break;
        }
        crashes += 1;
    }
    assert!(crashes >= 3, "only {crashes} operations");
}

/// True if the copy is in the directory. Panics if it is incomplete.
fn has_intact_copy(fixture: &Fixture, disk: &MemDisk, dir: &str) -> bool {
    let files = disk.files();
    let prefix = format!("{dir}/");
    let here: Vec<_> = files.keys().filter(|path| path.starts_with(&prefix)).collect();
    if here.is_empty() {
        return false;
    }
    assert_eq!(files.get(&format!("{dir}/records")).map(Vec::as_slice), Some(&b"precious"[..]));
    assert!(files.contains_key(&format!("{dir}/stamp")), "{} of {here:?}", fixture.place());
    true
}

fn trash_dir(fixture: &Fixture) -> String {
    format!("data/trash/{}", fixture.place())
}

#[test]
fn interrupted_open_is_resumed() {
    for fuse in 0.. {
        let mut blown = false;
        for kind in 0..10 {
            let disk = MemDisk::new();
            disk.set_fuse(Some(fuse));
            let done = open(&disk).is_ok();
            blown = disk.is_blown();
            let after = match loss(kind) {
                None => disk.kill(),
                Some(mut loss) => disk.crash(loss.as_mut()),
            };
            let again =
                PartitionStorage::open(after, CLUSTER, "n1", VolumeId(7)).expect("opens again");
            let volume = again.volume().volume;
            assert!(volume == VOLUME || volume == VolumeId(7) && !done, "cut at {fuse}");
        }
        if !blown {
            break;
        }
    }
}

#[test]
fn create_is_atomic() {
    let other = |fixture: &Fixture| CopyStamp { partition: 1, ..fixture.copy.clone() };
    crash_at_every_step(
        |_| {},
        |fixture, storage| match storage.create(&other(fixture)) {
            Ok(_) => Ok(()),
            Err(e) => Err(Keep::Disk(e.to_string())),
        },
        |fixture, disk, storage, done| {
            let place = Place::of(&other(fixture));
            let found = storage.list().expect("list");
            let created = found.iter().find(|found| found.place == place);
            assert!(created.is_some() || !done);
            // A stamp that names another directory is still complete.
            assert!(created.is_none_or(|created| !matches!(&created.stamp, Err(Keep::Disk(_)))));
            assert_eq!(
                disk.files().contains_key(&format!("{}/stamp", place.dir())),
                created.is_some()
            );
            assert!(has_intact_copy(fixture, disk, &fixture.place().dir()));
            storage.create(&other(fixture)).expect("the next try makes it, or finds it");
        },
    );
}

#[test]
fn trash_is_atomic() {
    crash_at_every_step(
        |_| {},
        |fixture, storage| storage.trash(fixture.delete_permit(), &fixture.view()).map(drop),
        |fixture, disk, storage, done| {
            let live = has_intact_copy(fixture, disk, &fixture.place().dir());
            let trashed = has_intact_copy(fixture, disk, &trash_dir(fixture));
            assert!(live != trashed, "in exactly one location");
            assert!(trashed || !done, "a reported success is durable");
            let listed = storage.trashed().expect("list");
            assert_eq!(listed.len(), usize::from(trashed));
            assert!(listed.iter().all(|entry| entry.reason.is_ok()), "with its reason");
            if live {
                storage.trash(fixture.delete_permit(), &fixture.view()).expect("the next pass");
            }
        },
    );
}

#[test]
fn put_back_is_atomic() {
    crash_at_every_step(
        |fixture| {
            let storage = open(&fixture.disk).expect("opens");
            storage.trash(fixture.delete_permit(), &fixture.view()).expect("trashed");
        },
        |fixture, storage| storage.put_back(&fixture.copy, &fixture.view()).map(drop),
        |fixture, disk, storage, done| {
            let live = has_intact_copy(fixture, disk, &fixture.place().dir());
            assert!(
                live != has_intact_copy(fixture, disk, &trash_dir(fixture)),
                "in exactly one location"
            );
            assert!(live || !done, "a reported success is durable");
            if !live {
                storage.put_back(&fixture.copy, &fixture.view()).expect("the next try");
            }
            assert!(storage.trashed().expect("list").is_empty());
        },
    );
}

#[test]
fn reap_is_atomic() {
    crash_at_every_step(
        |fixture| {
            let storage = open(&fixture.disk).expect("opens");
            storage.trash(fixture.delete_permit(), &fixture.view()).expect("trashed");
        },
        |fixture, storage| storage.reap(fixture.delete_permit(), &fixture.view(), 0, 0).map(drop),
        |fixture, disk, storage, done| {
            assert!(!has_intact_copy(fixture, disk, &fixture.place().dir()), "it never comes back");
            let trashed = has_intact_copy(fixture, disk, &trash_dir(fixture));
            assert!(!trashed || !done, "a reported success is durable");
            assert_eq!(storage.trashed().expect("list").len(), usize::from(trashed));
            if trashed {
                storage
                    .reap(fixture.delete_permit(), &fixture.view(), 0, 0)
                    .expect("the next pass");
            }
            assert!(!disk.files().keys().any(|path| path.contains("records")));
        },
    );
}

#[test]
fn cursor_replacement_is_atomic_and_recorded() {
    crash_at_every_step(
        |_| {},
        |fixture, storage| {
            let seen = storage.cursor(&fixture.copy, &fixture.child)?;
            let (attachment, file) = (fixture.new.clone(), Some(fixture.old.clone()));
            let permit = fixture.permit(Claim::Current { attachment, file });
            let to = fixture.cursor(&fixture.new, 20);
            let (view, copy) = (fixture.view(), &fixture.copy);
            storage.replace_cursor(permit, &view, copy, &fixture.child, seen.as_ref(), &to)
        },
        |fixture, _, storage, done| {
            let now = storage.cursor(&fixture.copy, &fixture.child).expect("it reads");
            let now = now.expect("it is there").cursor;
            let replaced = now == fixture.cursor(&fixture.new, 20);
            assert!(replaced || !done && now == fixture.cursor(&fixture.old, 8), "{now:?}");
            let notes = storage.trashed().expect("list");
            assert!(!replaced || notes.iter().any(|note| note.reason.is_ok()), "it is noted");
        },
    );
}

#[test]
fn cursor_drop_is_recorded_first() {
    crash_at_every_step(
        |_| {},
        |fixture, storage| {
            let permit = fixture.permit(Claim::Gone(fixture.old.clone()));
            storage.drop_cursor(permit, &fixture.view(), &fixture.copy, &fixture.child)
        },
        |fixture, _, storage, done| {
            let there = storage.cursor(&fixture.copy, &fixture.child).expect("it reads").is_some();
            assert!(!there || !done);
            let notes = storage.trashed().expect("list");
            assert!(there || notes.iter().any(|note| note.reason.is_ok()), "it is noted");
        },
    );
}

#[test]
fn cursor_advance_is_atomic() {
    crash_at_every_step(
        |_| {},
        |fixture, storage| {
            storage.advance_cursor(&fixture.copy, &fixture.child, &fixture.cursor(&fixture.old, 9))
        },
        |fixture, _, storage, done| {
            let now = storage.cursor(&fixture.copy, &fixture.child).expect("it reads");
            let next = now.expect("it is there").cursor.next;
            assert!(next == 9 || !done && next == 8, "{next}");
        },
    );
}

#[test]
fn reported_discard_is_durable() {
    crash_at_every_step(
        |_| {},
        |fixture, storage| {
            let topic = &fixture.copy.topic;
            let permit = fixture.permit(Claim::Gone(topic.clone()));
            storage.discard(permit, &fixture.view(), topic, 3, b"three").map(drop)
        },
        |_, _, storage, done| {
            let notes = storage.trashed().expect("list");
            let noted = notes
                .iter()
                .any(|note| note.reason.as_ref().is_ok_and(|reason| reason.content == b"three"));
            assert!(noted || !done);
            assert!(notes.iter().all(|note| note.reason.is_ok()), "no note is incomplete");
        },
    );
}
