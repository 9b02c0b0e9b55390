//! Corrupts many places of the store's file. Each change is harmless or detected.

use crate::common::rot::{APPLIED, Detection, FILE, digests, read, store, untrusted};
use crate::common::*;
use holdfast_consensus::Entries;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::startup::decision::StoreFacts;
use holdfast_fsm::startup::open::facts;
use holdfast_fsm::{Metastore, OpenError};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::LoseAll;
use std::collections::BTreeMap;

const PAGE: usize = 4096;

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
