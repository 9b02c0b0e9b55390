//! Writes that do not fit into one segment.

use crate::common::entries::{append, batch, command, open};
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Index, Seq};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::LoseAll;

#[test]
fn an_entry_larger_than_a_segment_gets_one_of_its_own() {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    append(&mut log, 1, 1, 1);
    assert_eq!(log.persist(&[batch(2, 2, 3, 200_000)]), Ok(Seq(2)));
    append(&mut log, 3, 4, 4);
    drop(log);
    let log = open(&disk.crash(&mut LoseAll)).unwrap();
    let read = log.reader().read(Index(1), Index(4), usize::MAX).unwrap();
    assert_eq!(read.as_slice()[2], command(1, 3, 200_000));
    assert_eq!(read.len(), 4);
}

#[test]
fn a_batch_larger_than_a_segment_is_split_over_several() {
    let disk = MemDisk::new();
    let mut log = open(&disk).unwrap();
    assert_eq!(log.persist(&[batch(1, 1, 100, 2000)]), Ok(Seq(1)));
    drop(log);
    let log = open(&disk.crash(&mut LoseAll)).unwrap();
    assert_eq!(log.reader().read(Index(1), Index(100), usize::MAX).unwrap().len(), 100);
}
