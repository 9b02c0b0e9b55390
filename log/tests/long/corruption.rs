//! Corrupts every part of a small log. Recovery must never return a wrong entry or silently lose an
//! acknowledged one. Corruption is reported, fences the member or is harmless, and crashes do not
//! change that verdict.
#![expect(clippy::unwrap_used, reason = "tests may panic on unexpected errors")]

use bytes::Bytes;
use holdfast_consensus::damage::corrupt_at;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{
    Body, Entries, Entry, HardState, Index, LogId, MemberId, Membership, Recovered, Seq, Term,
};
use holdfast_log::inspect::records;
use holdfast_log::mem_disk::{KeepAll, LoseAll, PowerLoss, RandomLoss};
use holdfast_log::{Disk, DiskFile, Log, LogOptions, MemDisk, Mode, Owner};
use std::collections::BTreeMap;

const OPTIONS: LogOptions = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };

fn open(disk: &MemDisk) -> Result<Log<MemDisk>, LogFault> {
    Log::open(disk.clone(), Owner { member: MemberId(7), ..Owner::default() }, OPTIONS)
}

fn entry(term: u64, index: u64) -> Entry {
    let body = match index % 7 {
        0 => Body::Blank,
        3 => {
            let name = (MemberId(7), format!("n{index}"));
            Body::Membership(Membership::of_voters([name]).into())
        }
        _ => Body::Command(Bytes::from(vec![index.to_le_bytes()[0]; 40])),
    };
    Entry { id: LogId::new(term, index), time: index, body }
}

/// What was acknowledged.
#[derive(Clone, Debug, Default)]
struct Acknowledged {
    entries: Vec<Entry>,
    hard: HardState,
}

/// Builds a log with restarts, truncations, several segments and a final watermark.
fn history() -> (MemDisk, Acknowledged) {
    let (disk, mut expected) = (MemDisk::new(), Acknowledged::default());
    let mut log = open(&disk).unwrap();
    for seq in 1..=17u64 {
        if seq % 8 == 0 {
            drop(log);
            log = open(&disk).unwrap();
        }
        let last = expected.entries.len() as u64;
        // One of the two truncations goes below its segment's first index.
        let cut = match seq {
            7 => Some(last),
            13 => Some(last - 6),
            _ => None,
        };
        let first = cut.unwrap_or(last + 1);
        let term = 1 + seq / 6;
        expected.entries.truncate(usize::try_from(first - 1).unwrap());
        expected.hard = HardState { term: Term(term), voted_for: Some(MemberId(seq % 2)) };
        if seq % 6 != 0 {
            expected.hard.voted_for = Some(MemberId(1));
        } else {
            expected.hard.voted_for = None;
        }
        let append: Vec<Entry> = (first..first + 3).map(|index| entry(term, index)).collect();
        expected.entries.extend(append.iter().cloned());
        let append = Entries::new(append).unwrap();
        let batch = Persist {
            seq: Seq(seq),
            truncate_from: cut.map(Index),
            append,
            hard: Some(expected.hard),
        };
        log.persist(&[batch]).unwrap();
    }
    log.watermark(Index(9)).unwrap();
    log.watermark(Index(9)).unwrap();
    let newest = records(&disk).unwrap().map(Result::unwrap).filter(|r| r.ok).last();
    assert_eq!(newest.map(|r| r.kind), Some("watermark"), "the last batch is marked durable");
    (disk, expected)
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    known: u64,
    unknown: u64,
    fenced: u64,
    rejected: u64,
    harmless: u64,
}

/// Opens a corrupt log and compares it with the acknowledged state. Returns `None` if the log is
/// rejected or fenced.
fn check_recovery(
    disk: &MemDisk,
    expected: &Acknowledged,
    counts: &mut Counts,
    what: &str,
) -> Option<Recovered> {
    let before = disk.files();
    let log = match open(disk) {
        Ok(log) => log,
        Err(LogFault::Fenced { .. } | LogFault::Refused(_)) => {
            assert_eq!(disk.files(), before, "{what}");
            counts.rejected += 1;
            return None;
        }
        Err(other) => panic!("{what}: {other}"),
    };
    let found = log.recovered();
    let mut at = found.first;
    while at <= found.last.index {
        match log.reader().read(at, at, 1 << 20) {
            Ok(read) => {
                let want = usize::try_from(at.0 - 1).ok().and_then(|n| expected.entries.get(n));
                // A fenced log ends at the corruption, so it may show entries that were later
                // truncated.
                if found.fenced.is_none() {
                    assert_eq!(Some(&read.as_slice()[0]), want, "{what}: a wrong entry");
                }
            }
            Err(LogFault::Damaged { .. }) => {
                let corrupt =
                    corrupt_at(&found.corrupt, at).unwrap_or_else(|| panic!("{what}: {at}"));
                let want = &expected.entries[usize::try_from(at.0 - 1).unwrap()];
                let right = want.identity().unwrap();
                assert!(corrupt.known.is_none_or(|known| known == right), "{what}: {corrupt:?}");
            }
            Err(other) => panic!("{what}: {other}"),
        }
        at = at.next();
    }
    if found.fenced.is_some() {
        assert_eq!(disk.files(), before, "{what}: a fenced log is not modified");
        counts.fenced += 1;
        return None;
    }
    assert_eq!(found.last, expected.entries.last().unwrap().id, "{what}: acknowledged and lost");
    assert_eq!(found.hard, expected.hard, "{what}");
    match found.corrupt.iter().any(|corrupt| corrupt.known.is_none()) {
        true => counts.unknown += 1,
        false if found.corrupt.is_empty() => counts.harmless += 1,
        false => counts.known += 1,
    }
    Some(found)
}

/// Repairs every corrupt entry, and checks the entire log before and after a restart.
fn repair_all(disk: &MemDisk, expected: &Acknowledged, recovered: &Recovered, what: &str) {
    let mut log = open(disk).unwrap();
    let entries: Vec<Entry> = (recovered.corrupt.iter())
        .map(|corrupt| expected.entries[usize::try_from(corrupt.index.0 - 1).unwrap()].clone())
        .collect();
    let repaired = log.repair(&entries).unwrap_or_else(|e| panic!("{what}: {e}"));
    assert_eq!(repaired.len(), entries.len(), "{what}");
    for round in 0..2 {
        let found = log.recovered();
        assert_eq!((&found.corrupt, &found.fenced), (&vec![], &None), "{what}: round {round}");
        let mut all = Vec::new();
        while all.len() < expected.entries.len() {
            let from = Index(all.len() as u64 + 1);
            let piece = log.reader().read(from, found.last.index, 1 << 20).unwrap();
            all.extend(piece.iter().cloned());
        }
        assert_eq!(all, expected.entries, "{what}: round {round}");
        let configurations = expected.entries.iter().filter_map(|e| match &e.body {
            Body::Membership(m) => Some((e.id.index, m.as_ref().clone())),
            _ => None,
        });
        assert_eq!(found.memberships, configurations.collect::<Vec<_>>(), "{what}");
        drop(log);
        log = open(&disk.crash(&mut LoseAll)).unwrap();
    }
}

type Files = BTreeMap<String, Vec<u8>>;

fn segments(files: &Files) -> Vec<String> {
    files.keys().filter(|name| name.starts_with("log/0")).cloned().collect()
}

/// The bytes to corrupt: all bytes of records and headers, and a sample of the padding.
fn positions(disk: &MemDisk) -> Vec<(String, usize)> {
    let mut wanted: BTreeMap<String, Vec<bool>> = BTreeMap::new();
    for (name, bytes) in disk.files().into_iter().filter(|(name, _)| name.starts_with("log/0")) {
        let mut marks: Vec<bool> = (0..bytes.len()).map(|at| at % 509 == 0).collect();
        marks[..224].fill(true);
        marks[4096..4096 + 224].fill(true);
        wanted.insert(name, marks);
    }
    for record in records(disk).unwrap().map(Result::unwrap).filter(|r| r.kind != "header") {
        let from = usize::try_from(record.offset).unwrap();
        let to = from + usize::try_from(record.len).unwrap();
        wanted.get_mut(&record.file).unwrap()[from..to].fill(true);
    }
    let all = wanted.into_iter().flat_map(|(name, marks)| {
        let corrupted = marks.into_iter().enumerate().filter(|(_, wanted)| *wanted);
        corrupted.map(move |(at, _)| (name.clone(), at)).collect::<Vec<_>>()
    });
    all.collect()
}

#[test]
fn bit_flip_causes_no_silent_loss() {
    let (disk, expected) = history();
    let files = disk.files();
    assert!(segments(&files).len() > 3, "{:?}", segments(&files));
    let mut counts = Counts::default();
    let positions = positions(&disk);
    for (n, (name, at)) in positions.iter().enumerate() {
        let mut corrupted = files.clone();
        corrupted.get_mut(name).unwrap()[*at] ^= 1 << (n % 8);
        let disk = MemDisk::from_files(corrupted);
        let what = format!("{name} byte {at}");
        if let Some(found) = check_recovery(&disk, &expected, &mut counts, &what)
            && n % 16 == 0
        {
            repair_all(&disk, &expected, &found, &what);
        }
    }
    println!("{} flips: {counts:?}", positions.len());
    assert!(counts.known > 1000 && counts.harmless > 1000, "{counts:?}");
    // One flipped bit leaves either the record or the side index.
    assert_eq!((counts.unknown, counts.fenced, counts.rejected), (0, 0, 0), "{counts:?}");
}

#[test]
fn one_or_two_lost_blocks_cause_no_silent_loss() {
    let (disk, expected) = history();
    let files = disk.files();
    let blocks: Vec<(String, usize)> = segments(&files)
        .into_iter()
        .flat_map(|name| (0..files[&name].len() / 4096).map(move |block| (name.clone(), block)))
        .filter(|(name, block)| {
            // Skip empty blocks. The loop below also skips pairs with the final watermark, because
            // without it the last batch is not known to be durable.
            files[name][block * 4096..(block + 1) * 4096].iter().any(|b| *b != 0)
        })
        .collect();
    let newest = blocks.last().unwrap().clone();
    let (mut one, mut two) = (Counts::default(), Counts::default());
    for (n, first) in blocks.iter().enumerate() {
        for second in &blocks[n..] {
            if first != second && (*first == newest || *second == newest) {
                continue;
            }
            for fill in [0, 0xEE] {
                let mut corrupted = files.clone();
                for (name, block) in [first, second] {
                    corrupted.get_mut(name).unwrap()[block * 4096..(block + 1) * 4096].fill(fill);
                }
                let disk = MemDisk::from_files(corrupted);
                let what = format!("{first:?} {second:?} {fill}");
                let counts = if first == second { &mut one } else { &mut two };
                if let Some(found) = check_recovery(&disk, &expected, counts, &what) {
                    repair_all(&disk, &expected, &found, &what);
                }
            }
        }
    }
    println!("{} blocks, one lost: {one:?}; two lost: {two:?}", blocks.len());
    assert_eq!((one.fenced, one.rejected), (0, 0), "{one:?}");
    assert!(one.known > 0 && two.unknown > 0, "{one:?} {two:?}");
}

#[test]
fn missing_or_short_file_causes_no_silent_loss() {
    let (disk, expected) = history();
    let files = disk.files();
    let names = segments(&files);
    let mut counts = Counts::default();
    // Skip the oldest segment, whose loss looks like compaction.
    for name in &names[1..] {
        let mut corrupted = files.clone();
        corrupted.remove(name);
        let disk = MemDisk::from_files(corrupted);
        if let Some(found) = check_recovery(&disk, &expected, &mut counts, name) {
            repair_all(&disk, &expected, &found, name);
        }
    }
    for name in &names {
        for blocks in 0..files[name].len() / 4096 {
            let mut corrupted = files.clone();
            corrupted.get_mut(name).unwrap().truncate(blocks * 4096 + 100);
            let (disk, what) = (MemDisk::from_files(corrupted), format!("{name} {blocks} blocks"));
            if let Some(found) = check_recovery(&disk, &expected, &mut counts, &what) {
                repair_all(&disk, &expected, &found, &what);
            }
        }
    }
    println!("lost and shortened files: {counts:?}");
    assert!(counts.fenced > 0, "{counts:?}");
}

/// A log with two corrupt entries, and its acknowledged state.
fn corrupt_log() -> (MemDisk, Acknowledged) {
    let (disk, expected) = history();
    for index in [4, 20] {
        let all: Vec<_> = records(&disk).unwrap().map(Result::unwrap).collect();
        let live =
            |r: &&holdfast_log::inspect::RecordInfo| r.kind == "entry" && r.index == Index(index);
        let last = all.iter().rfind(live).unwrap();
        let file = disk.open(&last.file, Mode::Write).unwrap();
        let mut byte = [0];
        file.read_at(last.offset + 33, &mut byte).unwrap();
        file.write_at(last.offset + 33, &[byte[0] ^ 9]).unwrap();
        file.sync().unwrap();
    }
    (disk, expected)
}

#[test]
fn crash_during_recovery_keeps_corruption_verdicts() {
    let (disk, expected) = corrupt_log();
    let files = disk.files();
    let named = |found: &Recovered| found.corrupt.iter().map(|h| h.index.0).collect::<Vec<_>>();
    let mut rng = SplitMix64::new(5);
    for fuse in 0..40 {
        for choice in 0..3 {
            let mut disk = MemDisk::from_files(files.clone());
            for _ in 0..3 {
                disk.set_fuse(Some(fuse + rng.next_u64() % 3));
                open(&disk).map(drop).ok();
                let seed = rng.next_u64();
                let mut loss: Box<dyn PowerLoss> = match choice {
                    0 => Box::new(LoseAll),
                    1 => Box::new(KeepAll),
                    _ => Box::new(RandomLoss::new(seed)),
                };
                disk = disk.crash(loss.as_mut());
            }
            let what = format!("fuse {fuse} choice {choice}");
            let found = check_recovery(&disk, &expected, &mut Counts::default(), &what).unwrap();
            assert_eq!(named(&found), [4, 20], "{what}");
        }
    }
}

#[test]
fn repair_is_crash_safe() {
    let (disk, expected) = corrupt_log();
    let files = disk.files();
    let (mut unrepaired, mut repaired) = (0, 0);
    for fuse in 0..30 {
        for seed in 0..6 {
            let disk = MemDisk::from_files(files.clone());
            disk.set_fuse(Some(fuse));
            let acknowledged = open(&disk).is_ok_and(|mut log| {
                log.repair(&[expected.entries[3].clone(), expected.entries[19].clone()]).is_ok()
            });
            let disk = disk.crash(&mut RandomLoss::new(seed));
            let what = format!("fuse {fuse} seed {seed}");
            let found = check_recovery(&disk, &expected, &mut Counts::default(), &what).unwrap();
            assert!(!acknowledged || found.corrupt.is_empty(), "{what}");
            if found.corrupt.is_empty() {
                repaired += 1;
            } else {
                unrepaired += 1;
                repair_all(&disk, &expected, &found, &what);
            }
        }
    }
    assert!(unrepaired > 10 && repaired > 10, "{unrepaired} {repaired}");
}

/// A configuration must stay known when its entry is corrupted, repaired and then compacted.
#[test]
fn repaired_configuration_survives_compaction() {
    // A segment repeats the configuration only if it was created before the corruption.
    repair_configuration_after(18, Some(Index(3)));
    repair_configuration_after(4, None);
}

/// Corrupts the configuration in entry 3 after `written` entries. `known` is the configuration
/// index that recovery should then report.
fn repair_configuration_after(written: u64, known: Option<Index>) {
    let disk = MemDisk::new();
    let command =
        |index: u64| Entry { body: Body::Command(Bytes::from(vec![7; 40])), ..entry(1, index) };
    let append = |log: &mut Log<MemDisk>, indexes: std::ops::RangeInclusive<u64>| {
        let one = |index| if index == 3 { entry(1, 3) } else { command(index) };
        for batch in indexes.collect::<Vec<_>>().chunks(2) {
            let append = Entries::new(batch.iter().copied().map(one).collect()).unwrap();
            let (seq, hard) = (Seq(batch[0]), Some(HardState { term: Term(1), voted_for: None }));
            log.persist(&[Persist { seq, truncate_from: None, append, hard }]).unwrap();
        }
        log.watermark(Index(written)).unwrap();
        log.watermark(Index(written)).unwrap();
    };
    let mut log = open(&disk).unwrap();
    append(&mut log, 1..=written);
    drop(log);
    let record = records(&disk).unwrap().map(Result::unwrap);
    let record = record.filter(|r| r.kind == "entry" && r.index == Index(3)).last().unwrap();
    disk.flip_bit(&record.file, record.offset + 60, 1).unwrap();
    let mut log = open(&disk).unwrap();
    assert_eq!(log.recovered().memberships.last().map(|(at, _)| *at), known);
    append(&mut log, written + 1..=40);
    assert_eq!(log.repair(&[entry(1, 3)]).unwrap(), [Index(3)]);
    append(&mut log, 41..=80);
    let mut compactions = 0;
    for through in 1..=80 {
        let before = log.recovered().first;
        compactions += u64::from(log.compact(Index(through)).unwrap() > before);
        let found = open(&MemDisk::from_files(disk.files())).unwrap().recovered();
        assert_eq!(found.memberships, log.recovered().memberships, "through {through}");
        assert_eq!(found.memberships.last().map(|(at, _)| *at), Some(Index(3)), "{through}");
    }
    assert!(compactions >= 3, "{compactions}");
}
