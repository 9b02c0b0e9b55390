//! Bit rot in the store's file. Whichever byte changes, the store is either unaffected or rejected
//! as untrusted, so that startup sets it aside. Nothing panics, and no wrong data is served.
#![forbid(unsafe_code)]

use crate::common::rot::{APPLIED, Detection, FILE, digests, read, store, untrusted};
use crate::common::*;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_fsm::start::{StoreFacts, facts};
use holdfast_fsm::{DISTRUST_FILE, Metastore, OpenError, ReadError, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_log::disk::Disk;
use holdfast_log::mem_disk::LoseAll;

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
