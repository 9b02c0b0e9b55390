//! The entry point of the fuzz target: recovery from arbitrary bytes.

pub(crate) mod parts;

use crate::disk::Disk;
use crate::format::segment::Owner;
use crate::log::Log;
use crate::mem_disk::MemDisk;
use crate::options::LogOptions;
use bytes::Bytes;
use holdfast_consensus::damage::corrupt_at;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{
    Body, Entries, Entry, HardState, Index, LogId, MemberId, Membership, Seq, Term,
};
use std::collections::BTreeMap;
use std::sync::OnceLock;

const OPTIONS: LogOptions = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
const OWNER: Owner =
    Owner { member: MemberId(7), group: 0, cluster: holdfast_consensus::ClusterId(0), epoch: 0 };

/// Returns the files of a small valid log with several segments, as a seed corpus.
#[must_use]
pub fn sample_files() -> BTreeMap<String, Vec<u8>> {
    static FILES: OnceLock<BTreeMap<String, Vec<u8>>> = OnceLock::new();
    FILES.get_or_init(|| sample().unwrap_or_default()).clone()
}

fn sample() -> Result<BTreeMap<String, Vec<u8>>, LogFault> {
    let disk = MemDisk::new();
    let mut log = Log::open(disk.clone(), OWNER, OPTIONS)?;
    let names = [(MemberId(7), "a".to_owned()), (MemberId(8), "b".to_owned())];
    for seq in 1..=10u64 {
        let from = log.recovered().last.index.0 + 1;
        let cut = (seq == 6).then_some(Index(from - 1));
        let from = cut.map_or(from, |cut| cut.0);
        let entry = |index: u64| Entry {
            id: LogId::new(seq.div_ceil(3), index),
            time: index,
            body: match index {
                1 => Body::Membership(Membership::of_voters(names.clone()).into()),
                2 => Body::Blank,
                _ => Body::Command(Bytes::from(vec![seq.to_le_bytes()[0]; 3000])),
            },
        };
        let append = Entries::new((from..from + 2).map(entry).collect()).unwrap_or_default();
        let hard = Some(HardState { term: Term(seq.div_ceil(3)), voted_for: None });
        log.persist(&[Persist { seq: Seq(seq), truncate_from: cut, append, hard }])?;
        log.watermark(Index(from.saturating_sub(4)))?;
    }
    Ok(disk.files())
}

/// Opens a log built from arbitrary bytes. The first byte selects how the rest is used: as the
/// content of a single segment, or as corruptions of a valid log (5 bytes each: file, two for the
/// offset, kind, value).
///
/// # Panics
/// If recovery modified a log that it rejected, or if the recovered log cannot be read, appended to
/// and recovered again.
pub fn fuzz_recover(data: &[u8]) {
    let Some(files) = files_from_input(data) else { return };
    let disk = MemDisk::from_files(files.clone());
    let log = match Log::open(disk.clone(), OWNER, OPTIONS) {
        Ok(log) => log,
        Err(LogFault::Damaged { .. } | LogFault::Fenced { .. } | LogFault::Refused(_)) => {
            assert!(disk.files() == files, "a rejected log is not modified");
            return;
        }
        Err(_) => return,
    };
    if log.recovered().fenced.is_some() {
        read_all(&log);
        assert!(disk.files() == files, "a fenced log is not modified");
        return;
    }
    check_append(&disk, log);
}

/// Builds the log files that a fuzz input describes.
pub(crate) fn files_from_input(data: &[u8]) -> Option<BTreeMap<String, Vec<u8>>> {
    let (mode, rest) = data.split_first()?;
    if mode % 2 == 0 {
        let path = "log/00000000000000000001-0000000001".to_owned();
        return Some(BTreeMap::from([(path, rest.to_vec())]));
    }
    let mut files = sample_files();
    for mutation in rest.as_chunks::<5>().0 {
        corrupt(&mut files, mutation);
    }
    Some(files)
}

fn corrupt(files: &mut BTreeMap<String, Vec<u8>>, mutation: &[u8]) {
    let count = files.len();
    let Some(file) = files.values_mut().nth(usize::from(mutation[0]) % count.max(1)) else {
        return;
    };
    let place = usize::from(u16::from_le_bytes([mutation[1], mutation[2]])) * 8;
    match mutation[3] % 4 {
        0 => {
            if let Some(byte) = file.get_mut(place + usize::from(mutation[3] / 4 % 8)) {
                *byte ^= mutation[4];
            }
        }
        1 => {
            let start = place / 512 * 512;
            let end = (start + 512).min(file.len());
            file.get_mut(start..end).into_iter().for_each(|sector| sector.fill(mutation[4]));
        }
        2 => file.truncate(place.max(1)),
        _ => {
            let (from, to) = (place / 4096 * 4096, usize::from(mutation[4] % 8) * 4096);
            if from + 4096 <= file.len() && to + 4096 <= file.len() {
                file.copy_within(from..from + 4096, to);
            }
        }
    }
}

/// Checks that the recovered log can be read, appended to and recovered again.
fn check_append<D: Disk>(disk: &D, mut log: Log<D>) {
    let found = log.recovered();
    read_all(&log);
    let term = found.hard.term.max(found.last.term);
    if term.0 == u64::MAX || found.last.index.0 > u64::MAX - 4 || found.time > u64::MAX - 4 {
        return;
    }
    let id = LogId { term, index: found.last.index.next() };
    let entry = Entry { id, time: found.time + 1, body: Body::Blank };
    let append = Entries::new(vec![entry]).unwrap_or_default();
    let hard = Some(HardState { term, voted_for: None }).filter(|h| h.term > found.hard.term);
    let batch = Persist { seq: Seq(1), truncate_from: None, append, hard };
    assert!(log.persist(&[batch]).is_ok(), "a recovered log takes another entry");
    drop(log);
    let again = Log::open(disk.clone(), OWNER, OPTIONS).map(|log| log.recovered());
    assert!(
        again.as_ref().is_ok_and(|r| {
            (r.last, r.base) == (id, found.base) && r.corrupt == found.corrupt && r.fenced.is_none()
        }),
        "what was acknowledged is found again: {again:?} after {found:?}"
    );
}

/// Checks that every entry is readable unless recovery reported it as corrupt.
fn read_all<D: Disk>(log: &Log<D>) {
    let found = log.recovered();
    let mut from = found.first;
    while from <= found.last.index {
        if corrupt_at(&found.corrupt, from).is_some() {
            from = from.next();
            continue;
        }
        let piece = log.reader().read(from, found.last.index, 1 << 20);
        let last = piece.ok().and_then(|p| p.last());
        assert!(last.is_some(), "what recovery reports can be read");
        from = last.map_or(from, |id| id.index).next();
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
