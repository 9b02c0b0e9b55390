//! Segment headers, open segment files, and a scanner for their records.
//!
//! The first 4096 bytes contain the header, of which 224 bytes are used. The next 4096 bytes
//! contain a second copy of the header. Batches follow, each aligned to 4096 bytes. A *copied tail*
//! consists of records that recovery copied into this segment, because nothing showed that they had
//! been synced.
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 8 | magic |
//! | 8 | 4 | version |
//! | 12 | 4 | header length, 224 |
//! | 16 | 8 | unique id, a counter that orders the segments |
//! | 24 | 8 | member id |
//! | 32 | 8 | group |
//! | 40 | 16 | cluster id |
//! | 56 | 8 | recovery epoch |
//! | 64 | 8 | first index |
//! | 72 | 16 | term and index of the preceding entry |
//! | 88 | 16 | end of the previous segment: unique id, offset |
//! | 104 | 16 | for a copied tail: the source's unique id and offset |
//! | 120 | 16 | for a copied tail: its end offset in this segment, and its last index |
//! | 136 | 4 | CRC of the last record before this segment |
//! | 140 | 4 | for a copied tail: CRC of its last record |
//! | 144 | 8 | file length |
//! | 152 | 8 | start counter of the process that created the segment |
//! | 160 | 44 | copied from the previous segment's header: first index, preceding entry (term, index), and the end of its own predecessor (unique id, offset, CRC) |
//! | 204 | 4 | 1 if the file was recycled from another segment, otherwise 0 |
//! | 208 | 12 | zero |
//! | 220 | 4 | CRC-32C of bytes 0..220 |

use crate::disk::DiskFile;
use crate::format::position::{BLOCK, BLOCK_BYTES, Position, align_up};
use crate::format::record::{BATCH_RECORD, Content, Header, Kind, RECORD_HEADER, u32_at, u64_at};
use crate::sync::{Boundary, Mutex};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId};
use std::io;
use std::sync::PoisonError;

const MAGIC: [u8; 8] = *b"HFLOGSEG";
/// The format version that this build reads and writes. Version 1 was never released.
pub(crate) const FORMAT: u32 = 2;
/// Bytes of the header that are used; the rest of its block is zero.
pub(crate) const HEADER_LEN: usize = 224;
/// The offset of the header's second copy, which has its own block.
pub(crate) const HEADER_COPY: u64 = BLOCK;
/// Offset of the first batch.
pub(crate) const FIRST_BATCH: u64 = 2 * BLOCK;

/// The owner of a log, recorded in every segment header.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    /// The member id. It is lost together with the log, so a member that lost its votes never
    /// returns under the same id.
    pub member: MemberId,
    /// The Raft group.
    pub group: u64,
    /// The cluster; zero until one is formed.
    pub cluster: ClusterId,
    /// The recovery epoch. It changes with each recovery by an operator, so that logs from two
    /// recoveries never mix.
    pub epoch: u64,
}

/// The link to the previous segment. It alone determines where that segment's content ends.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Join {
    /// Unique id of the previous segment; zero for the very first.
    pub(crate) unique: u64,
    /// Offset at which the previous segment ends.
    pub(crate) end: u64,
    /// CRC of the last record before the end.
    pub(crate) chain: u32,
}

/// Describes the log tail that recovery copied into this segment.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Copied {
    /// The start of the copied range in the source.
    pub(crate) source: Position,
    /// Where the copy ends in this segment.
    pub(crate) end: u64,
    /// Index of the last entry of the copy.
    pub(crate) last: Index,
    /// CRC of the last record of the copy.
    pub(crate) crc: u32,
}

/// Fields repeated from the previous segment's header. Recovery uses them if that header is corrupt
/// or its file is missing.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Previous {
    pub(crate) first: Index,
    pub(crate) prev: LogId,
    pub(crate) join: Join,
}

/// The header of a segment.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The segment id. Ids increase and are never reused.
    pub(crate) unique: u64,
    pub(crate) owner: Owner,
    /// Index of the first entry that the segment can hold.
    pub(crate) first: Index,
    /// The entry before `first`.
    pub(crate) prev: LogId,
    pub(crate) join: Join,
    pub(crate) copied: Option<Copied>,
    /// Length of the file when it was made.
    pub(crate) bytes: u64,
    /// The boot counter at creation. It survives here even if the meta records are corrupt.
    pub(crate) boot: u64,
    /// From the header of the segment that `join` names.
    pub(crate) previous: Previous,
    /// True if the file is recycled, so that stale records may follow this segment's end. They
    /// never verify, because their checksums cover a different segment id.
    pub(crate) reused: bool,
}

/// Why a header cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BadHeader {
    /// Every byte of the header is zero.
    Zero,
    /// A newer build wrote it.
    Newer(u32),
    /// A build from before the first release wrote it.
    Older(u32),
    /// It does not verify.
    Damaged(&'static str),
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> [u8; HEADER_LEN] {
        let copied = self.copied.unwrap_or_default();
        let mut out = [0; HEADER_LEN];
        out[0..8].copy_from_slice(&MAGIC);
        out[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        out[12..16].copy_from_slice(&224u32.to_le_bytes());
        out[40..56].copy_from_slice(&self.owner.cluster.0.to_le_bytes());
        for (at, field) in [
            (16, self.unique),
            (24, self.owner.member.0),
            (32, self.owner.group),
            (56, self.owner.epoch),
            (64, self.first.0),
            (72, self.prev.term.0),
            (80, self.prev.index.0),
            (88, self.join.unique),
            (96, self.join.end),
            (104, copied.source.segment),
            (112, copied.source.offset),
            (120, copied.end),
            (128, copied.last.0),
            (144, self.bytes),
            (152, self.boot),
            (160, self.previous.first.0),
            (168, self.previous.prev.term.0),
            (176, self.previous.prev.index.0),
            (184, self.previous.join.unique),
            (192, self.previous.join.end),
        ] {
            out[at..at + 8].copy_from_slice(&field.to_le_bytes());
        }
        out[136..140].copy_from_slice(&self.join.chain.to_le_bytes());
        out[140..144].copy_from_slice(&copied.crc.to_le_bytes());
        out[200..204].copy_from_slice(&self.previous.join.chain.to_le_bytes());
        out[204..208].copy_from_slice(&u32::from(self.reused).to_le_bytes());
        let crc = crc32c::crc32c(&out[..HEADER_LEN - 4]);
        out[HEADER_LEN - 4..].copy_from_slice(&crc.to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8; HEADER_LEN]) -> Result<Self, BadHeader> {
        if bytes.iter().all(|b| *b == 0) {
            return Err(BadHeader::Zero);
        }
        if bytes[0..8] != MAGIC {
            return Err(BadHeader::Damaged("not a segment header"));
        }
        // Check the version first, because a newer format may have a different layout.
        match u32_at(bytes, 8) {
            FORMAT => {}
            newer if newer > FORMAT => return Err(BadHeader::Newer(newer)),
            older => return Err(BadHeader::Older(older)),
        }
        if crc32c::crc32c(&bytes[..HEADER_LEN - 4]) != u32_at(bytes, HEADER_LEN - 4) {
            return Err(BadHeader::Damaged("the header's checksum does not match"));
        }
        let word = |at| u64_at(bytes, at);
        let copied = Copied {
            source: Position::new(word(104), word(112)),
            end: word(120),
            last: Index(word(128)),
            crc: u32_at(bytes, 140),
        };
        let mut cluster = [0; 16];
        cluster.copy_from_slice(&bytes[40..56]);
        Ok(Self {
            unique: word(16),
            owner: Owner {
                member: MemberId(word(24)),
                group: word(32),
                cluster: ClusterId(u128::from_le_bytes(cluster)),
                epoch: word(56),
            },
            first: Index(word(64)),
            prev: LogId::new(word(72), word(80)),
            join: Join { unique: word(88), end: word(96), chain: u32_at(bytes, 136) },
            copied: (copied.end != 0).then_some(copied),
            bytes: word(144),
            boot: word(152),
            previous: Previous {
                first: Index(word(160)),
                prev: LogId::new(word(168), word(176)),
                join: Join { unique: word(184), end: word(192), chain: u32_at(bytes, 200) },
            },
            reused: u32_at(bytes, 204) != 0,
        })
    }

    /// The two blocks at the start of a segment, with a copy of the header in each.
    pub(crate) fn blocks(&self) -> Vec<u8> {
        let (mut blocks, header) = (vec![0; 2 * BLOCK_BYTES], self.encode());
        for block in blocks.as_chunks_mut::<BLOCK_BYTES>().0 {
            block[..HEADER_LEN].copy_from_slice(&header);
        }
        blocks
    }

    /// Returns the fields that the next segment's header repeats.
    pub(crate) const fn repeated(&self) -> Previous {
        Previous { first: self.first, prev: self.prev, join: self.join }
    }
}

/// An open segment, shared by the writer and the readers.
#[derive(Debug)]
pub(crate) struct Segment<F> {
    pub(crate) header: SegmentHeader,
    pub(crate) path: String,
    pub(crate) file: F,
    /// Bytes below are acknowledged and never written again. Published after the sync.
    published: Boundary,
    /// Bytes before this offset were verified with positioned reads since the log was opened. Only
    /// they are served from the memory map, where an I/O error would kill the process.
    verified: Boundary,
    cursor: Mutex<Cursor>,
}

impl<F: DiskFile> Segment<F> {
    /// Creates a segment whose bytes before `cursor` are already verified.
    pub(crate) fn new(
        header: SegmentHeader,
        path: String,
        file: F,
        published: u64,
        cursor: Cursor,
    ) -> Self {
        let (published, verified) = (Boundary::new(published), Boundary::new(cursor.offset));
        Self { header, path, file, published, verified, cursor: Mutex::new(cursor) }
    }

    pub(crate) fn published(&self) -> u64 {
        self.published.observe()
    }

    /// Everything below `end` is durable and will never change.
    pub(crate) fn publish(&self, end: u64) {
        self.published.publish(end);
    }

    /// Verifies the remaining records before `end` with positioned reads.
    pub(crate) fn verify_to(&self, end: u64) -> Result<(), String> {
        if end <= self.verified.observe() {
            return Ok(());
        }
        let published = self.published();
        assert!(end <= published, "readers request only published bytes");
        let mut cursor = self.cursor.lock().unwrap_or_else(PoisonError::into_inner);
        let mut scanner = Scanner::new(&self.file, self.header.unique, *cursor, published);
        while scanner.cursor.offset < end {
            match scanner.step().map_err(|e| e.to_string())? {
                Step::Record(_) => {}
                Step::End(offset) | Step::Blank(offset) => {
                    return Err(format!("{} offset {offset}: nothing is there", self.path));
                }
                Step::Unchained(offset) => {
                    let why = "a record that does not follow its predecessor";
                    return Err(format!("{} offset {offset}: {why}", self.path));
                }
                Step::Bad(offset, why) => {
                    return Err(format!("{} offset {offset}: {why}", self.path));
                }
            }
        }
        *cursor = scanner.cursor;
        self.verified.publish(cursor.offset);
        Ok(())
    }
}

/// The position of a [`Scanner`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    /// The next record, or the end of a batch (not yet aligned).
    pub(crate) offset: u64,
    /// CRC of the record before.
    pub(crate) chain: u32,
    /// End of the batch that `offset` is in; `offset` itself between batches.
    pub(crate) batch_end: u64,
}

impl Cursor {
    /// At the first batch of a segment.
    pub(crate) const fn start(header: &SegmentHeader) -> Self {
        Self { offset: FIRST_BATCH, chain: header.join.chain, batch_end: FIRST_BATCH }
    }
}

/// A decoded record and its offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) offset: u64,
    pub(crate) header: Header,
    pub(crate) content: Content,
}

/// The result of [`Scanner::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A record that verifies and continues the chain.
    Record(Record),
    /// The scanner reached its limit between two batches.
    End(u64),
    /// Nothing was ever written here (zeros where a batch would begin).
    Blank(u64),
    /// A record that verifies but does not continue the chain.
    Unchained(u64),
    /// Something that does not verify.
    Bad(u64, String),
}

/// Iterates over the records of a segment with positioned reads.
pub(crate) struct Scanner<'f, F> {
    window: Window<'f, F>,
    unique: u64,
    limit: u64,
    pub(crate) cursor: Cursor,
}

impl<'f, F: DiskFile> Scanner<'f, F> {
    /// Scans from `cursor` up to the file offset `limit`.
    pub(crate) fn new(file: &'f F, unique: u64, cursor: Cursor, limit: u64) -> Self {
        Self { window: Window::new(file, limit), unique, limit, cursor }
    }

    /// Makes it bypass the system's cache.
    pub(crate) fn on_device(mut self) -> Self {
        self.window.read = F::read_from_device;
        self
    }

    /// Reads the next record. The cursor advances only for [`Step::Record`].
    pub(crate) fn step(&mut self) -> io::Result<Step> {
        let mut at = self.cursor;
        let opening = at.offset == at.batch_end;
        if opening {
            at.offset = align_up(at.offset);
            if at.offset >= self.limit {
                return Ok(Step::End(at.offset));
            }
        }
        let bound = if opening { self.limit } else { at.batch_end };
        let (header, content) = match self.record_at(at.offset, bound)? {
            Ok(found) => found,
            Err(None) if opening => return Ok(Step::Blank(at.offset)),
            Err(None) => return Ok(Step::Bad(at.offset, "no record".into())),
            Err(Some(why)) => return Ok(Step::Bad(at.offset, why)),
        };
        if header.chain != at.chain {
            return Ok(Step::Unchained(at.offset));
        }
        if opening != (header.kind == Kind::Batch) {
            return Ok(Step::Bad(at.offset, "a batch starts at the wrong offset".into()));
        }
        let offset = at.offset;
        at.offset += header.size();
        at.chain = header.crc;
        if let Content::Batch(batch) = &content {
            let len = batch.len;
            let Some(end) = offset.checked_add(len).filter(|end| *end <= self.limit) else {
                return Ok(Step::Bad(offset, "the batch is longer than its segment".into()));
            };
            if len < BATCH_RECORD as u64 || len % 8 != 0 {
                return Ok(Step::Bad(offset, "the batch has an impossible length".into()));
            }
            at.batch_end = end;
        }
        self.cursor = at;
        Ok(Step::Record(Record { offset, header, content }))
    }

    /// Searches the rest of the current batch for a valid record. Moves there and returns true only
    /// if it is an entry, because an entry's index shows where the log continues.
    pub(crate) fn resync_in_batch(&mut self) -> io::Result<bool> {
        let end = self.cursor.batch_end;
        let mut offset = self.cursor.offset + 8;
        while self.cursor.offset < end && offset < end {
            if let Ok((header, _)) = self.record_at(offset, end)?
                && header.kind != Kind::Batch
            {
                if header.kind != Kind::Entry {
                    return Ok(false);
                }
                self.cursor = Cursor { offset, chain: header.chain, batch_end: end };
                return Ok(true);
            }
            offset += 8;
        }
        Ok(false)
    }

    /// Moves to the next block that starts with a valid batch header, ignoring the checksum chain.
    /// Such a header is evidence for the durable position even if its batch is later discarded.
    pub(crate) fn resync(&mut self) -> io::Result<bool> {
        let mut offset = align_up(self.cursor.offset + 1);
        while offset < self.limit {
            if let Ok((header, Content::Batch(_))) = self.record_at(offset, self.limit)? {
                self.cursor = Cursor { offset, chain: header.chain, batch_end: offset };
                return Ok(true);
            }
            offset += BLOCK;
        }
        Ok(false)
    }

    /// Reads and verifies one record, ignoring the chain. `Err(None)` means that its header is all
    /// zeros.
    pub(crate) fn record_at(
        &mut self,
        offset: u64,
        bound: u64,
    ) -> io::Result<Result<(Header, Content), Option<String>>> {
        let room = bound.min(self.limit).saturating_sub(offset);
        if room < RECORD_HEADER as u64 {
            return Ok(Err(Some("no room for a record".into())));
        }
        let head = self.window.get(offset, RECORD_HEADER)?;
        if head.iter().all(|b| *b == 0) {
            return Ok(Err(None));
        }
        let header = match Header::parse(head) {
            Ok(header) if header.size() <= room => header,
            Ok(_) => return Ok(Err(Some("the record is longer than its place".into()))),
            Err(why) => return Ok(Err(Some(why.into()))),
        };
        let size = RECORD_HEADER + header.len.next_multiple_of(8);
        let record = self.window.get(offset, size)?;
        if !header.verifies(self.unique, offset, record) {
            return Ok(Err(Some(format!(
                "the checksum of the {} does not match",
                header.kind.word()
            ))));
        }
        Ok(match Content::decode(&header, record) {
            Ok(content) => Ok((header, content)),
            Err(why) => Err(Some(format!("undecodable {}: {why}", header.kind.word()))),
        })
    }
}

/// A buffer over positioned reads.
struct Window<'f, F> {
    file: &'f F,
    read: fn(&F, u64, &mut [u8]) -> io::Result<()>,
    limit: u64,
    start: u64,
    buffer: Vec<u8>,
}

impl<'f, F: DiskFile> Window<'f, F> {
    const AHEAD: u64 = 256 << 10;

    fn new(file: &'f F, limit: u64) -> Self {
        Self { file, read: F::read_at, limit, start: 0, buffer: Vec::new() }
    }

    /// `len` bytes at `offset`; the caller has checked that they are before the limit.
    fn get(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        let inside =
            offset >= self.start && offset + len as u64 <= self.start + self.buffer.len() as u64;
        if !inside {
            let want = (len as u64).max(Self::AHEAD).min(self.limit - offset);
            let want = usize::try_from(want).map_err(io::Error::other)?;
            // `resize` would copy the old content, and fill byte by byte in an unoptimised build.
            if self.buffer.len() < want {
                self.buffer = vec![0; want];
            }
            self.buffer.truncate(want);
            // A later call must not mistake the partly filled buffer for file content.
            if let Err(e) = (self.read)(self.file, offset, &mut self.buffer) {
                self.buffer.clear();
                return Err(e);
            }
            self.start = offset;
        }
        let at = usize::try_from(offset - self.start).map_err(io::Error::other)?;
        Ok(&self.buffer[at..at + len])
    }
}
