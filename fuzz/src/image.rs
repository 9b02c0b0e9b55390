//! Target `image`: an exported image, as `verify`, `import` and a store read it.
//!
//! The input is checked as it is, and again with correct checksums, digests and counts. All readers
//! must agree with each other, and with the simple parser here.

use crate::commands::{self, Failed, OPTIONS};
use bytes::Bytes;
use holdfast_consensus::traits::{SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::{ClusterId, MemberId, codec};
use holdfast_fsm::backup::{BackupError, Contents, RestoredIdentity, Rows, Verifier, restore};
use holdfast_fsm::digest::record_hash;
use holdfast_fsm::header::Header;
use holdfast_fsm::records::{Counts, TableId};
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::{HomeOptions, LogOptions, MemDisk};

const HEADER: u8 = 1;
const RECORDS: u8 = 2;
const FOOTER: u8 = 3;

/// A kind and a payload.
type Frame<'a> = (u8, &'a [u8]);

fn frames(mut image: &[u8]) -> Vec<Frame<'_>> {
    let next = || {
        let head = image.split_off(..9)?;
        let length = u32::from_le_bytes(*head[1..].first_chunk()?) as usize;
        Some((head[0], image.split_off(..length.min(image.len()))?))
    };
    std::iter::from_fn(next).collect()
}

fn rows(state: &[Frame<'_>]) -> Vec<(u8, Bytes, Bytes)> {
    let mut rows = Vec::new();
    for &(_, mut payload) in state.iter().filter(|(kind, _)| *kind == RECORDS) {
        while let Ok((row, used)) = codec::decode_prefix("row", payload) {
            rows.push(row);
            payload = &payload[used..];
        }
    }
    rows
}

/// Encodes a state with correct checksums, digests and counts.
fn seal(state: &[Frame<'_>]) -> Vec<u8> {
    let (mut digest, mut counts, mut out) = (0_u128, Counts::default(), Vec::new());
    for (table, key, value) in rows(state) {
        digest = digest.wrapping_add(record_hash(table, &key, &value));
        TableId::from_number(table).into_iter().for_each(|table| counts.0[table.position()] += 1);
    }
    let header = |payload: &[u8]| {
        let (magic_and_version, header) = payload.split_at_checked(6)?;
        let header = Header { digest, counts, ..codec::decode("header", header).ok()? };
        Some([magic_and_version, &codec::encode("header", &header).ok()?].concat())
    };
    for &(kind, payload) in state {
        let corrected = match kind {
            HEADER => header(payload),
            FOOTER => codec::encode("footer", &(digest, counts)).ok(),
            _ => None,
        };
        let payload = corrected.as_deref().unwrap_or(payload);
        let length = (payload.len() as u64).to_le_bytes();
        let checksum = crc32c::crc32c(&[&[kind][..], &length, payload].concat());
        out.extend([&[kind], &length[..4], &checksum.to_le_bytes(), payload].concat());
    }
    out
}

fn verify(image: &[u8], chunk: usize) -> Option<Contents> {
    let mut verifier = Verifier::default();
    image.chunks(chunk).try_for_each(|bytes| verifier.take(bytes)).ok()?;
    verifier.finish().ok()
}

fn import(image: &[u8]) -> Result<Contents, BackupError> {
    restore(image, |_| {
        let log = LogOptions { segment_bytes: 65_536 };
        let options = HomeOptions { name: "n1".into(), fresh_member: MemberId(7), log };
        let identity = RestoredIdentity { cluster: ClusterId(2), epoch: 3, state_epoch: 4 };
        Ok((MemDisk::new(), options, identity))
    })
}

fn export(machine: &mut Metastore<MemDisk>) -> Result<Vec<u8>, Failed> {
    let (mut source, mut image) = (machine.pin()?.1, Vec::new());
    while let Some(chunk) = source.next_chunk()? {
        image.extend_from_slice(&chunk);
    }
    Ok(image)
}

/// Runs one input.
///
/// # Panics
/// If a corrupt image is accepted, or its readers disagree.
pub fn check(data: &[u8]) {
    let frames = frames(data);
    let states: Vec<_> = frames.split_inclusive(|(kind, _)| *kind == FOOTER).map(seal).collect();
    let image = states.concat();
    assert!(data == image || verify(data, usize::MAX).is_none(), "a corrupt image verifies");
    let contents = verify(&image, usize::MAX);
    assert_eq!(contents, verify(&image, 1 + data.len() % 251));
    match import(&image) {
        Ok(imported) => assert_eq!(Some(imported), contents),
        // Only an import decodes the rows that it rewrites.
        Err(why) => assert!(matches!(why, BackupError::Image(_)), "{why}"),
    }
    if let Some((contents, metadata)) = contents.zip(states.last()) {
        assert_eq!(states.len(), 1 + usize::from(contents.streams.is_some()));
        compare_rows(&image, metadata, &contents).expect("a verified image is readable");
    }
}

fn compare_rows(image: &[u8], metadata: &[u8], contents: &Contents) -> Result<(), Failed> {
    let (expected, header) = (rows(&frames(metadata)), &contents.metadata);
    assert!(expected.is_sorted_by(|a, b| (a.0, &a.1) < (b.0, &b.1)));
    let (mut reader, mut read, mut keys) = (Rows::open(image)?, Vec::new(), 0);
    while let Some((table, key, value)) = reader.next_row()? {
        keys += u64::from(table == TableId::Kv && !key.starts_with(KV_RESERVED));
        read.push((table as u8, key, value));
    }
    assert_eq!((reader.header(), &read, keys), (header, &expected, contents.keys));
    // An installation is slow, so only some states get one. A store ignores a state at index zero.
    if header.last.index.0 > 0 && crc32c::crc32c(metadata).is_multiple_of(4) {
        let options = StoreOptions::small(header.cluster, header.epoch);
        let mut machine = Metastore::open(MemDisk::new(), options)?;
        let mut restored = machine.restore(&header.label())?;
        restored.put_chunk(0, metadata)?;
        machine.adopt(restored)?;
        assert_eq!(rows(&frames(&export(&mut machine)?)), expected);
    }
    Ok(())
}

/// The state of a group after the first entries of an input of the target `commands`.
fn state(group: u64, input: &[u8], entries: usize) -> Result<Vec<u8>, Failed> {
    let mut machine = Metastore::look(MemDisk::new(), StoreOptions { group, ..OPTIONS })?;
    let entries = commands::entries(input).into_iter().take(entries).map(|(_, entry)| entry);
    commands::apply(&mut machine, entries.collect(), &mut Vec::new())?;
    export(&mut machine)
}

/// The images of the seeds of the target `commands`, by file name.
///
/// # Panics
/// If one of them cannot be imported.
#[must_use]
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let image = |(name, input): (String, Vec<u8>)| {
        let state = |group, entries| state(group, &input, entries).expect("a seed applies");
        // Most of those seeds end by deleting what they have created.
        let image = match name.as_str() {
            "streams" => [state(1, 4), state(0, usize::MAX)].concat(),
            "history" | "repetitions" => state(0, 6),
            _ => state(0, 4),
        };
        import(&image).expect("an exported image is valid");
        (name, image)
    };
    commands::seeds().into_iter().map(image).collect()
}
