//! Many combinations of writes that do not fit into one segment.

use crate::common::entries::{batch, command, open};
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Index, Seq};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::LoseAll;

#[test]
fn one_write_takes_any_mix_of_small_and_oversized_entries() {
    for mix in 0..81 {
        let sizes = [1, 3, 9, 27].map(|digit| [100, 70_000, 200_000][mix / digit % 3]);
        let batches = Vec::from_iter((1..).zip(sizes).map(|(at, size)| batch(at, at, at, size)));
        let disk = MemDisk::new();
        assert_eq!(open(&disk).unwrap().persist(&batches), Ok(Seq(4)), "{sizes:?}");
        let log = open(&disk.crash(&mut LoseAll)).unwrap();
        assert_eq!(log.reader().read(Index(1), Index(4), usize::MAX).unwrap().len(), 4);
    }
}

#[test]
fn one_write_can_roll_truncate_and_append_an_oversized_entry() {
    for from in 30..=80 {
        let replace = Persist { truncate_from: Some(Index(from)), ..batch(2, from, from, 200_000) };
        let disk = MemDisk::new();
        assert_eq!(open(&disk).unwrap().persist(&[batch(1, 1, 80, 1500), replace]), Ok(Seq(2)));
        let log = open(&disk.crash(&mut LoseAll)).unwrap();
        let read = log.reader().read(Index(from), Index(from), usize::MAX).unwrap();
        assert_eq!(read.as_slice(), [command(1, from, 200_000)]);
    }
}
