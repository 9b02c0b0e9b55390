//! Backups, restores and recoveries on a simulated disk, with a crash at each operation.

use super::*;
use bytes::Bytes;
use holdfast_consensus::bootstrap::first_epoch;
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{Body, Entries, Entry, LogId, MemberId, Seq};
use holdfast_durable::internal::mark_diverged;
use holdfast_durable::{App, Durable, View, encode, registry};
use holdfast_log::mem_disk::{LoseAll, RandomLoss};
use holdfast_log::restore::install_snapshot;
use holdfast_log::{LogOptions, MemDisk};
use serde::{Deserialize, Serialize};
use std::assert_matches;

const CLUSTER: ClusterId = ClusterId(9);
const TIME: u64 = 5_000_000;
const WORDS: [&str; 3] = ["first", "second", "third"];

#[derive(Default, Serialize, Deserialize)]
struct List(Vec<String>);

impl App for List {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, word: String) {
        self.0.push(word);
    }
}

fn real(disk: &MemDisk) -> RealDisk {
    RealDisk::simulated("data", disk.clone())
}

fn open(disk: &RealDisk, options: &HomeOptions) -> Result<HostDirectory, HostError> {
    HostDirectory::open(disk, options, |_| Ok(())).map(|(directory, ())| directory)
}

fn offline(member: u64) -> super::OpenOptions {
    super::OpenOptions { home: options(member), store: Default::default(), accept_loss: false }
}

fn options(member: u64) -> HomeOptions {
    HomeOptions {
        name: "n1".into(),
        fresh_member: MemberId(member),
        log: LogOptions { segment_bytes: 64 << 10 },
    }
}

fn voters(ids: &[u64]) -> Membership {
    Membership::of_voters(ids.iter().map(|id| (MemberId(*id), format!("n{id}"))))
}

/// A member whose log holds the words and then `extra`, none of them known to be committed, and the state after them.
fn survivor(extra: Option<Body>) -> (MemDisk, View<List>) {
    let (disk, first) = (MemDisk::new(), voters(&[1, 2, 3]));
    let mut home = DataDir::open(disk.clone(), &options(1)).unwrap();
    home.bootstrap(CLUSTER, 1, first.clone()).unwrap();
    let words = WORDS.map(|word| Body::Command(encode::<List>(&word.into(), 0).unwrap()));
    let bodies = [Body::Membership(first.into())].into_iter().chain(words).chain(extra);
    let entries: Vec<_> = bodies
        .zip(1..)
        .map(|(body, index)| Entry { id: LogId::new(1, index), time: TIME, body })
        .collect();
    let append = Entries::new(entries[1..].to_vec()).unwrap();
    home.log()
        .persist(&[Persist { seq: Seq(1), truncate_from: None, append, hard: None }])
        .unwrap();
    let mut machine = Durable::<List, _>::open(MemDisk::new()).unwrap();
    machine.apply(&Entries::new(entries).unwrap(), &mut Vec::new()).unwrap();
    (disk, machine.view())
}

fn backup() -> Vec<u8> {
    survivor(None).1.image().unwrap()
}

/// Interrupts `work` at each operation. `check` gets what a kill or a power loss leaves, and whether `work` succeeded.
fn crash_everywhere(
    start: &MemDisk,
    work: impl Fn(&RealDisk) -> bool,
    check: impl Fn(&MemDisk, bool),
) {
    for operations in 0.. {
        for loss in 0..3 {
            let disk = MemDisk::from_files(start.files());
            disk.set_fuse(Some(operations));
            let (is_done, is_blown) = (work(&real(&disk)), disk.is_blown());
            let left = match loss {
                0 => disk.kill(),
                1 => disk.crash(&mut LoseAll),
                _ => disk.crash(&mut RandomLoss::new(operations)),
            };
            check(&left, is_done);
            if !is_blown && loss == 2 {
                return assert!(
                    is_done && operations > 3,
                    "it ended after {operations} operations"
                );
            }
        }
    }
}

/// Checks that the member starts with the words after a power loss. Returns its epoch and configuration.
fn assert_restored(disk: &MemDisk) -> (u64, Membership) {
    let disk = real(&disk.crash(&mut LoseAll));
    let (_, identity, log) = open(&disk, &options(99)).unwrap().home.into_parts();
    let (recovered, mut machine) = (log.recovered(), Durable::<List, _>::open(disk).unwrap());
    install_snapshot(&log, &recovered.snapshot.unwrap(), &mut machine).unwrap();
    assert_eq!(machine.view().read(|list| list.0.clone()), WORDS);
    assert_eq!((recovered.last, recovered.time), (machine.applied().last, TIME));
    assert!(recovered.last.index.0 > 1 << 40 && recovered.fenced.is_none());
    assert_eq!((identity.cluster, identity.state), (CLUSTER, IdentityState::Formed));
    assert!(machine.view().membership().is_voter(identity.member));
    (identity.epoch, machine.view().membership())
}

#[test]
fn interrupted_backup_leaves_the_old_or_the_new_file() {
    let (view, new) = (survivor(None).1, backup());
    let start = MemDisk::from_files([("backup".to_owned(), b"old".to_vec())].into());
    crash_everywhere(
        &start,
        |disk| export(&view, disk, "backup", &Default::default()).is_ok(),
        |disk, is_done| {
            let found = &disk.files()["backup"];
            assert!(*found == new || !is_done && found == b"old");
        },
    );
}

#[test]
fn interrupted_restore_leaves_an_empty_or_a_restored_member() {
    let (bytes, first) = (backup(), voters(&[1, 2, 3]));
    let restore = |disk: &RealDisk| -> Result<bool, HostError> {
        let mut directory = open(disk, &options(1))?;
        if directory.is_formed() {
            return Ok(false);
        }
        let Recovered { last, snapshot, .. } = directory.recovered();
        assert_eq!((last, snapshot), (LogId::default(), None));
        directory.backup =
            Some(Backup::load::<List>(Box::new(std::io::Cursor::new(bytes.clone()))).unwrap());
        directory.create(CLUSTER, first_epoch(CLUSTER, &first), first.clone()).map(|()| true)
    };
    let check = |disk: &MemDisk, is_done: bool| {
        let is_repeated = restore(&real(disk)).unwrap();
        assert!(!(is_done && is_repeated));
        let (epoch, membership) = assert_restored(disk);
        assert_eq!(membership, first);
        assert_ne!(epoch, first_epoch(CLUSTER, &first), "peers must not write a first entry");
    };
    // The second directory was interrupted just before its identity was written, so the undoing crashes too.
    let interrupted = MemDisk::new();
    drop(open(&real(&interrupted), &options(1)).unwrap());
    interrupted.fail_next(holdfast_log::mem_disk::Op::Create, "identity");
    assert!(restore(&real(&interrupted)).is_err() && interrupted.files().contains_key(INCOMPLETE));
    for start in [MemDisk::new(), interrupted] {
        crash_everywhere(&start, |disk| restore(disk).is_ok(), check);
    }
}

#[test]
fn interrupted_recovery_loses_nothing_and_can_be_repeated() {
    let work = |disk: &RealDisk| recover::<List>(disk, &offline(7), 70, 0).is_ok();
    crash_everywhere(&survivor(None).0, work, |disk, is_done| {
        if !is_done {
            match open(&real(disk), &options(99)) {
                Ok(mut started) => assert!(started.recovered().last >= LogId::new(1, 4)),
                Err(error) => assert!(error.to_string().contains("unfinished recovery"), "{error}"),
            }
            recover::<List>(&real(disk), &offline(8), 80, 0).unwrap();
        }
        let source: crate::rivals::Source =
            serde_json::from_slice(&disk.files()[holdfast_log::layout::RESTORED]).unwrap();
        let (epoch, membership) = assert_restored(disk);
        assert_eq!((source.epoch, epoch), (1, if is_done { 70 } else { 80 }));
        assert_eq!(membership.names.len(), 1);
    });
}

#[test]
fn unsuitable_survivor_is_rejected_and_unchanged() {
    let (fenced, diverged) = (survivor(None).0, survivor(None).0);
    holdfast_log::home::fence(&fenced, "it was rolled back").unwrap();
    mark_diverged(&diverged, "its state differs");
    let removed = survivor(Some(Body::Membership(voters(&[2, 3]).into()))).0;
    for (disk, cause) in [
        (fenced, "it was rolled back"),
        (diverged, "its state differs"),
        (removed, "does not list it"),
        (MemDisk::from_files([("lock".to_owned(), Vec::new())].into()), "holds no member"),
    ] {
        let before = disk.files();
        let error = recover::<List>(&real(&disk), &offline(7), 70, 0).unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("restore a backup"), "{error}");
        assert!(disk.files() == before, "{cause}");
    }
}

#[test]
fn fenced_corrupt_or_removed_survivor_is_recovered_only_with_consent() {
    let fenced = survivor(None).0;
    holdfast_log::home::fence(&fenced, "it was rolled back").unwrap();
    let removed = survivor(Some(Body::Membership(voters(&[2, 3]).into()))).0;
    let corrupt = survivor(Some(Body::Command(encode::<List>(&"fourth".into(), 0).unwrap()))).0;
    // The next open makes the entries durable, so that a bad one is corrupt and not torn.
    drop(DataDir::open(corrupt.clone(), &options(1)).unwrap());
    for (path, bytes) in corrupt.files() {
        if let Some(at) = bytes.windows(6).position(|window| window == b"fourth") {
            corrupt.flip_bit(&path, at as u64, 0).unwrap();
        }
    }
    for (disk, cause) in [
        (fenced, "it was rolled back"),
        (removed, "does not list it"),
        (corrupt, "i5 to i5 are corrupt"),
    ] {
        let error = last_entry::<List>(&real(&disk), &offline(7)).unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("accept_loss"), "{error}");
        let consent = super::OpenOptions { accept_loss: true, ..offline(7) };
        let last = last_entry::<List>(&real(&disk), &consent).unwrap();
        assert_eq!(recover::<List>(&real(&disk), &consent, 70, 0).unwrap(), last);
        assert_restored(&disk);
    }
}

#[test]
fn rejected_state_leaves_the_directory_unchanged() {
    let disk = survivor(None).0;
    let before = disk.files();
    let reject = |_: &Identity| Err::<(), _>(HostError::Machine("it is corrupt".into()));
    let error = HostDirectory::open(&real(&disk), &options(1), reject).err();
    assert_matches!(error, Some(HostError::Machine(_)));
    assert!(disk.files() == before);
}

#[test]
fn additional_groups_are_rejected() {
    let (disk, view) = survivor(Some(Body::Command(registry::replace(4, None, Bytes::new(), 0))));
    let (before, bytes) = (disk.files(), view.image().unwrap());
    for error in [
        export(&view, &real(&disk), "backup", &Default::default()).unwrap_err().to_string(),
        recover::<List>(&real(&disk), &offline(7), 70, 0).unwrap_err().to_string(),
        Backup::load::<List>(Box::new(std::io::Cursor::new(bytes))).err().unwrap().message,
    ] {
        assert!(error.contains("additional Raft groups"), "{error}");
    }
    assert!(disk.files() == before);
}

#[test]
fn interrupted_set_aside_keeps_every_file_in_one_folder() {
    let mut before = survivor(None).0.files();
    before.extend(["groups/4/identity", "held", "data/records"].map(|it| (it.to_owned(), vec![1])));
    let work = |disk: &RealDisk| files::set_aside(disk).is_ok();
    crash_everywhere(&MemDisk::from_files(before.clone()), work, |disk, is_done| {
        let repeated = files::set_aside(&real(disk)).unwrap();
        assert!(!is_done || repeated.is_none());
        let (after, names) = (disk.files(), disk.list("").unwrap());
        let folder = names.iter().rfind(|name| name.starts_with("before-")).unwrap();
        for (path, bytes) in &before {
            let stays = path == "lock" || path == "data/records";
            assert!(
                after[&if stays { path.clone() } else { format!("{folder}/{path}") }] == *bytes
            );
        }
        let renamed = HomeOptions { name: "n9".into(), ..options(9) };
        assert!(!open(&real(disk), &renamed).unwrap().is_formed());
    });
}
