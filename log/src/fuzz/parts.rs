//! Fuzz entry points for single records, file headers and the read-only tools.

use crate::disk::Mode;
use crate::format::record::{
    BatchHead, Content, Header, Item, Kind, RECORD_HEADER, WritePosition, encode_batch, record_crc,
    shared_entry,
};
use crate::format::segment::{HEADER_LEN, SegmentHeader};
use crate::format::side_index::{self, SideIndex};
use crate::fuzz::{files_from_input, sample_files};
use crate::identity::Identity;
use crate::inspect;
use crate::mem_disk::MemDisk;
use crate::snapshot_files;
use bytes::Bytes;
use holdfast_consensus::fault::LogFault;
use std::collections::BTreeMap;

/// The unique id under which records are checked here.
const UNIQUE: u64 = 1;

/// Decodes one record. If the first byte is odd, the record's checksum is corrected first so that
/// the fuzzer gets past it.
///
/// # Panics
/// If what decodes does not survive being encoded and decoded again.
pub fn fuzz_record(data: &[u8]) {
    let Some((mode, rest)) = data.split_first() else { return };
    let mut bytes = rest.to_vec();
    let size = match Header::parse(&bytes) {
        Ok(header) => usize::try_from(header.size()).unwrap_or(usize::MAX),
        Err(_) => return,
    };
    if bytes.len() < size {
        return;
    }
    bytes.truncate(size);
    if mode % 2 == 1 {
        let crc = record_crc(UNIQUE, 0, &bytes);
        bytes[28..RECORD_HEADER].copy_from_slice(&crc.to_le_bytes());
    }
    let Ok(header) = Header::parse(&bytes) else { return };
    if !header.verifies(UNIQUE, 0, &bytes) {
        return;
    }
    let content = Content::decode(&header, &bytes);
    if header.kind == Kind::Index {
        let mut parts = SideIndex::new();
        side_index::decode(&bytes[RECORD_HEADER..RECORD_HEADER + header.len], &mut parts).ok();
    }
    if header.kind != Kind::Entry {
        return;
    }
    let entry = shared_entry(&Bytes::from(bytes));
    assert!(content.is_ok() || entry.is_err(), "recovery accepts every readable entry");
    let Ok(entry) = entry else { return };
    assert!(entry.id == header.id, "an entry has the identity of its record");
    let Ok(item) = Item::entry(&entry) else { return };
    let (mut again, place) = (Vec::new(), WritePosition { unique: UNIQUE, origin: 0, chain: 0 });
    let (offsets, _) = encode_batch(&mut again, place, &BatchHead::default(), &[item]);
    let at = offsets.first().and_then(|at| usize::try_from(*at).ok()).unwrap_or(usize::MAX);
    let same = again.get(at..).map(|record| shared_entry(&Bytes::copy_from_slice(record)));
    assert!(same == Some(Ok(entry)), "an entry survives a round trip");
}

/// Decodes a segment header, an identity file or a snapshot file, as selected by the first byte.
/// From 128 upwards, a segment header's checksum is corrected first.
///
/// # Panics
/// If what decodes does not survive being encoded and decoded again.
pub fn fuzz_header(data: &[u8]) {
    let Some((mode, rest)) = data.split_first() else { return };
    match mode % 3 {
        0 => {
            let mut bytes = [0; HEADER_LEN];
            let len = rest.len().min(HEADER_LEN);
            bytes[..len].copy_from_slice(&rest[..len]);
            if *mode >= 128 {
                let crc = crc32c::crc32c(&bytes[..HEADER_LEN - 4]);
                bytes[HEADER_LEN - 4..].copy_from_slice(&crc.to_le_bytes());
            }
            if let Ok(header) = SegmentHeader::decode(&bytes) {
                let again = SegmentHeader::decode(&header.encode());
                assert!(again == Ok(header), "a header survives a round trip");
            }
        }
        1 => {
            if let Ok(identity) = Identity::decode(rest) {
                let again = identity.encode().and_then(|bytes| Identity::decode(&bytes));
                assert!(again == Ok(identity), "an identity survives a round trip");
            }
        }
        _ => {
            let path = "snap/00000000000000000001-00000000000000000001.snap".to_owned();
            let files = BTreeMap::from([(path, rest.to_vec())]);
            let disk = MemDisk::from_files(files.clone());
            let found = snapshot_files::verify_all(&disk);
            assert!(found.is_ok_and(|all| all.len() == 1), "a bad snapshot file is no error");
            assert!(disk.files() == files, "inspection does not write");
        }
    }
}

/// Runs every read-only tool on a log built from arbitrary bytes. The input format is that of
/// [`crate::fuzz_recover`].
///
/// # Panics
/// If a tool modifies the log, reports more records than can fit, or reports as healthy a log that
/// startup rejects.
pub fn fuzz_dump(data: &[u8]) {
    let Some(files) = files_from_input(data) else { return };
    let room = files.values().map(Vec::len).sum::<usize>() / RECORD_HEADER + files.len();
    let disk = MemDisk::from_files(files.clone());
    if let Ok(records) = inspect::records(&disk) {
        assert!(records.take(2 * room + 2).count() <= 2 * room + 1, "a listing comes to an end");
    }
    let report = inspect::verify(&disk);
    let proved = inspect::proved(&disk);
    assert!(disk.files() == files, "inspection does not write");
    if let Ok(report) = &report
        && report.fault.is_none()
    {
        let fenced = !proved.as_ref().is_ok_and(|found| found.fenced.is_none());
        let refused = !matches!(
            proved,
            Err(LogFault::Unopened { .. } | LogFault::Poisoned { .. } | LogFault::Full { .. })
        );
        assert!(!(fenced && refused), "{proved:?} after {report:?}");
    }
}

/// Returns named valid records, headers and files, as seeds for the `record` and `header` fuzz
/// targets.
#[must_use]
pub fn sample_parts() -> [Vec<(String, Vec<u8>)>; 2] {
    let disk = MemDisk::from_files(sample_files());
    let (mut records, mut headers) = (Vec::new(), Vec::new());
    let mut kinds: BTreeMap<&str, u32> = BTreeMap::new();
    for info in inspect::records(&disk).into_iter().flatten().flatten() {
        let seen = kinds.entry(info.kind).or_default();
        *seen += 1;
        let name = format!("{}-{seen}", info.kind);
        let Some(bytes) = piece(&disk, &info.file, info.offset, info.len) else { continue };
        // The fuzzer need not carry the long payloads of the sample.
        if info.kind == "header" && *seen <= 2 {
            headers.push((name, [&[0], bytes.as_slice()].concat()));
        } else if info.ok && *seen <= 2 && bytes.len() <= 512 {
            records.push((name.clone(), [&[0], bytes.as_slice()].concat()));
            records.push((format!("{name}-open"), [&[1], bytes.as_slice()].concat()));
        }
    }
    [records, headers]
}

fn piece(disk: &MemDisk, path: &str, offset: u64, len: u64) -> Option<Vec<u8>> {
    use crate::disk::{Disk, DiskFile};
    let mut bytes = vec![0; usize::try_from(len.max(HEADER_LEN as u64)).ok()?];
    disk.open(path, Mode::Read).ok()?.read_at(offset, &mut bytes).ok()?;
    bytes.truncate(usize::try_from(if len == 0 { HEADER_LEN as u64 } else { len }).ok()?);
    Some(bytes)
}
