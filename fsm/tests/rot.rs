//! Bit rot in the store's file. Whichever byte changes, the store is either unaffected or rejected
//! as untrusted, so that startup sets it aside. Nothing panics, and no wrong data is served.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_fsm::start::{StoreFacts, facts};
use holdfast_fsm::{DISTRUST_FILE, Metastore, OpenError, ReadError, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_log::disk::Disk;
use holdfast_log::mem_disk::LoseAll;
use std::collections::BTreeMap;

const FILE: &str = "store/meta.redb";
const PAGE: usize = 4096;
const APPLIED: usize = 250;

type Files = BTreeMap<String, Vec<u8>>;

/// A checkpointed store, as after kill -9, with its whole history.
fn store() -> (Files, Entries) {
    let all = random_history(7, 400);
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    feed(&mut machine, &all.take(APPLIED), 20);
    machine.checkpoint().expect("checkpoints");
    (disk.crash(&mut LoseAll).files(), all)
}

/// Digests after [`APPLIED`] entries and after all of them.
fn digests(all: &Entries) -> [u128; 2] {
    let mut machine = fresh();
    feed(&mut machine, &all.take(APPLIED), 20);
    let then = machine.applied().digest;
    feed(&mut machine, &all.starting_at(holdfast_consensus::Index(APPLIED as u64 + 1)), 20);
    [then, machine.applied().digest]
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Detection {
    /// The store is unaffected.
    Harmless,
    /// Detected at open, before any write.
    AtOpen,
    /// Detected by a read or a scan.
    ByRead,
    /// Detected by a write.
    ByWrite,
}

fn untrusted<T>(result: Result<T, StoreFault>, what: &str) -> Result<T, Detection> {
    result.map_err(|fault| match fault {
        StoreFault::Untrusted(_) => Detection::ByWrite,
        other => panic!("{what}: {other:?}"),
    })
}

fn read<T>(result: Result<T, ReadError>, what: &str) -> Result<T, Detection> {
    result.map_err(|error| match error {
        ReadError::Store(StoreFault::Untrusted(_)) => Detection::ByRead,
        other => panic!("{what}: {other:?}"),
    })
}

/// Uses the corrupt file as a member would.
fn exercise(disk: &MemDisk, all: &Entries, digests: [u128; 2]) -> Result<(), Detection> {
    let before = disk.files();
    match facts(disk, &options()).expect("the disk is healthy") {
        StoreFacts::Holds(last) => assert_eq!(last.index.0, APPLIED as u64),
        StoreFacts::Untrusted(_) => {
            assert_eq!(disk.files(), before, "a rejected store is unmodified");
            return Err(Detection::AtOpen);
        }
        other => panic!("{other:?}"),
    }
    let mut machine = match Metastore::open(disk.clone(), options()) {
        Ok(machine) => machine,
        Err(OpenError::Untrusted(_)) => return Err(Detection::AtOpen),
        Err(other) => panic!("{other:?}"),
    };
    let digest = read(machine.view().verify_digest(), "the first scan")?.value;
    assert_eq!(digest, digests[0]);
    let mut replies = Vec::new();
    let mut left = all.starting_at(holdfast_consensus::Index(APPLIED as u64 + 1));
    while let Some(last) = left.take(20).last().map(|id| id.index) {
        untrusted(machine.apply(&left.take(20), &mut replies), "apply")?;
        untrusted(machine.checkpoint(), "checkpoint")?;
        left = left.starting_at(last.next());
    }
    let digest = read(machine.view().verify_digest(), "the scan at the end")?.value;
    assert_eq!(digest, digests[1], "the scan passed, but the state differs");
    drop(machine);
    let again =
        Metastore::open(disk.crash(&mut LoseAll), options()).map_err(|_| Detection::AtOpen)?;
    assert_eq!(read(again.view().verify_digest(), "the scan after a restart")?.value, digests[1]);
    Ok(())
}

fn sweep(corruptions: impl Iterator<Item = (String, Vec<u8>)>) -> BTreeMap<Detection, usize> {
    let (files, all) = store();
    let digests = digests(&all);
    let mut seen = BTreeMap::new();
    for (what, bytes) in corruptions {
        let mut files = files.clone();
        files.insert(FILE.to_owned(), bytes);
        let disk = MemDisk::from_files(files);
        let trial = std::panic::AssertUnwindSafe(|| exercise(&disk, &all, digests));
        let found = std::panic::catch_unwind(trial).unwrap_or_else(|_| panic!("{what}: a panic"));
        *seen.entry(found.err().unwrap_or(Detection::Harmless)).or_default() += 1;
    }
    seen
}

/// The pages that are not all zeros.
fn pages(bytes: &[u8]) -> impl Iterator<Item = usize> + '_ {
    (0..bytes.len() / PAGE).filter(|page| bytes[page * PAGE..][..PAGE].iter().any(|b| *b != 0))
}

#[test]
fn bit_flips_are_harmless_or_detected() {
    let bytes = store().0[FILE].clone();
    let offsets = || (0..32).chain((32..PAGE).step_by(331));
    let positions: Vec<_> =
        pages(&bytes).flat_map(|p| offsets().map(move |o| p * PAGE + o)).collect();
    let seen = sweep(positions.iter().map(|position| {
        let mut bytes = bytes.clone();
        bytes[*position] ^= 1 << (position % 8);
        (format!("{FILE}:{position}:{}", position % 8), bytes)
    }));
    println!("{} flips: {seen:?}", positions.len());
    assert!(seen.contains_key(&Detection::AtOpen), "no flip was ever found: {seen:?}");
}

#[test]
fn overwritten_pages_are_harmless_or_detected() {
    let bytes = store().0[FILE].clone();
    let pages: Vec<_> = pages(&bytes).collect();
    let seen = sweep(pages.iter().flat_map(|page| {
        let at = page * PAGE;
        let with = |content: &[u8], what: &str| {
            let mut bytes = bytes.clone();
            bytes[at..at + PAGE].copy_from_slice(content);
            (format!("page {page}: {what}"), bytes)
        };
        let other = pages[(page + 3) % pages.len()] * PAGE;
        [
            with(&[0; PAGE], "zeros"),
            with(&[0xff; PAGE], "ones"),
            with(&bytes[other..other + PAGE], "another page"),
        ]
    }));
    println!("{} pages: {seen:?}", pages.len() * 3);
    assert!(seen.contains_key(&Detection::AtOpen), "no corrupt page was detected: {seen:?}");
}

/// Changes a byte in every copy of the values of the script, live and old.
fn flip_values(disk: &MemDisk) {
    let bytes = disk.files()[FILE].clone();
    let begins = |at: &usize| bytes[*at..][..16] == [b'v'; 16] && bytes[at - 1] != b'v';
    let runs: Vec<_> = (1..bytes.len() - 16).filter(begins).collect();
    assert!(!runs.is_empty());
    for at in runs {
        disk.flip_bit(FILE, at as u64 + 8, 0).expect("there");
    }
}

#[test]
fn corruption_found_in_use_marks_file_permanently() {
    let (files, all) = store();
    let disk = MemDisk::from_files(files);
    let uncached = StoreOptions { cache_bytes: 0, ..options() };
    let mut machine = Metastore::open(disk.clone(), uncached).expect("opens");
    flip_values(&disk);
    let found = machine.view().verify_digest().map(|_| ()).map_err(|e| read::<()>(Err(e), "scan"));
    assert_eq!(found, Err(Err(Detection::ByRead)));
    let next = all.starting_at(holdfast_consensus::Index(APPLIED as u64 + 1)).take(5);
    assert!(untrusted(machine.apply(&next, &mut Vec::new()), "apply").is_err());
    assert!(untrusted(machine.reopen(), "reopen").is_err(), "reopening does not help");
    drop(machine);
    // Undo the corruption. The file stays untrusted, because it could fail again.
    flip_values(&disk);
    let disk = disk.crash(&mut LoseAll);
    assert!(disk.files().contains_key(DISTRUST_FILE));
    assert!(matches!(facts(&disk, &options()), Ok(StoreFacts::Untrusted(_))));
    let rejected = Metastore::open(disk.clone(), options()).err();
    assert!(matches!(rejected, Some(OpenError::Untrusted(_))), "{rejected:?}");
    let read_only = Metastore::look(disk.clone(), options()).expect("a fenced member starts");
    assert!(read_only.header().is_empty(), "and does not read from it");
    drop(read_only);
    // Startup renames the file. A new store replaces it, and the marker is removed.
    disk.rename(FILE, "store/stale-1.redb").expect("renames");
    let mut machine = open(&disk);
    assert!(!disk.files().contains_key(DISTRUST_FILE));
    feed(&mut machine, &all, 20);
    assert_eq!(machine.applied().digest, digests(&all)[1]);
}

#[test]
fn flipped_value_is_neither_served_nor_copied() {
    for is_copied in [false, true] {
        let (disk, uncached) = (MemDisk::new(), StoreOptions { cache_bytes: 0, ..options() });
        let mut machine = Metastore::open(disk.clone(), uncached).expect("opens");
        for key in 0..50 {
            apply_one(&mut machine, None, &put(&format!("k{key}"), &"v".repeat(1000)));
        }
        machine.checkpoint().expect("checkpoints");
        flip_values(&disk);
        let found = if is_copied {
            let mut image = machine.pin().expect("pins").1;
            std::iter::from_fn(|| image.next_chunk().transpose())
                .find_map(Result::err)
                .map(ReadError::Store)
        } else {
            machine.view().kv_get(b"k25").err()
        };
        assert!(matches!(found, Some(ReadError::Store(StoreFault::Untrusted(_)))), "{found:?}");
        assert!(untrusted(machine.begin_checkpoint(), "an idle checkpoint").is_err());
    }
}
