//! Bit rot in the store's file. Whichever byte changes, the store is either unaffected or rejected
//! as untrusted, so that startup sets it aside. Nothing panics, and no wrong data is served.
#![forbid(unsafe_code)]

use crate::common::rot::{APPLIED, Detection, FILE, digests, read, store, untrusted};
use crate::common::*;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_fsm::startup::decision::StoreFacts;
use holdfast_fsm::startup::open::facts;
use holdfast_fsm::{DISTRUST_FILE, Metastore, OpenError, ReadError, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::mem_disk::LoseAll;
use std::assert_matches;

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
fn corruption_found_in_use_marks_file_across_restarts() {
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
    assert_matches!(facts(&disk, &options()), Ok(StoreFacts::Untrusted(_)));
    let rejected = Metastore::open(disk.clone(), options()).err();
    assert_matches!(rejected, Some(OpenError::Untrusted(_)));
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
fn marked_file_is_used_again_only_once_all_of_it_verifies() {
    let disk = MemDisk::from_files(store().0);
    let uncached = StoreOptions { cache_bytes: 0, ..options() };
    let mut machine = Metastore::open(disk.clone(), uncached).expect("opens");
    let expected = machine.applied();
    let intact = disk.files()[FILE].clone();
    flip_values(&disk);
    assert!(machine.view().verify_digest().is_err());
    assert!(untrusted(machine.begin_checkpoint(), "an idle checkpoint").is_err());
    for _ in 0..3 {
        assert!(untrusted(machine.reopen(), "reopen").is_err());
    }
    // The storage returns the right bytes again.
    disk.open(FILE, Mode::Write).and_then(|file| file.write_at(0, &intact)).expect("written");
    assert_eq!(machine.reopen(), Ok(expected));
    assert!(!disk.files().contains_key(DISTRUST_FILE));
}

fn scrub(machine: &Metastore<MemDisk>) -> Result<(), ReadError> {
    let mut offset = 0;
    while let Some(next) = machine.view().scrub(offset)? {
        offset = next;
    }
    Ok(())
}

#[test]
fn scrub_finds_a_flipped_bit_that_the_cache_hides() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    apply_one(&mut machine, None, &put("key", &"v".repeat(1000)));
    machine.checkpoint().expect("checkpoints");
    assert_eq!(scrub(&machine), Ok(()));
    machine.view().verify_digest().expect("it is intact");
    flip_values(&disk);
    machine.view().verify_digest().expect("the cache is intact");
    let found = scrub(&machine);
    assert_matches!(found, Err(ReadError::Store(StoreFault::Untrusted(_))));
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
        assert_matches!(found, Some(ReadError::Store(StoreFault::Untrusted(_))));
        assert!(untrusted(machine.begin_checkpoint(), "an idle checkpoint").is_err());
    }
}
