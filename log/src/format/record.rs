//! The records that follow a segment's header. The byte layout is pinned by golden tests.
//!
//! ```text
//!  0  magic 0xB7    1  kind    2  flags u16    4  body length u32 (without padding)
//!  8  term u64     16  index u64              24  CRC of the previous record u32
//! 28  CRC-32C over the segment's unique id, the record's offset in it, bytes 0..28, body and padding
//! 32  body, padded with zeros to a multiple of 8
//! ```
//!
//! All numbers are little-endian. The CRC covers the segment id and the offset, so recycled bytes,
//! misdirected writes and log bytes inside a command never verify. The chained CRC detects
//! reordered or missing records, including across segments.
//!
//! The kinds are 1 batch, 2 entry, 3 truncate, 4 watermark, 5 base, 6 meta, 7 seal, 8 index and 9
//! repair.
//!
//! | record | body |
//! |---|---|
//! | batch | Starts every synced batch; see the next table. The record's term field holds the current term. |
//! | entry | A second CRC over only the term, index and content (4 bytes), a tag (1 byte: 0 blank, 1 command, 2 configuration), 3 zero bytes, the log time (8 bytes) and the payload. |
//! | index | The side index (`side_index.rs`) for the preceding batches that are not indexed yet. It never shares a sector with them. |
//! | repair | The same layout as the corrupt entry record that it replaces. |
//!
//! | offset | bytes | field of a batch record's body |
//! |---|---|---|
//! | 0 | 24 | the position known to be durable when the batch was issued: segment, offset, sequence number |
//! | 24 | 8 | the id of the member that was voted for, or 0 |
//! | 32 | 8 | the batch's length |
//! | 40 | 8 | the highest sequence number in the batch |
//! | 48 | 4 | the number of records after this one |
//! | 52 | 4 | CRC-32C of the entries' CRCs |
//! | 56 | 16 | term and index of the last entry before the batch |

use crate::format::position::Position;
use bytes::Bytes;
use holdfast_consensus::codec;
use holdfast_consensus::damage::entry_crc;
use holdfast_consensus::{
    Body, Entry, HardState, Index, LogId, MemberId, Membership, Micros, SnapshotMeta, Term,
};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Bytes of a record header.
pub(crate) const RECORD_HEADER: usize = 32;
/// Bytes of an entry's body before its payload.
pub(crate) const ENTRY_PREFIX: usize = 16;
/// Bytes of a batch header's body.
pub(crate) const BATCH_BODY: usize = 72;
/// Bytes of a whole batch header record.
pub(crate) const BATCH_RECORD: usize = RECORD_HEADER + BATCH_BODY;
/// The maximum body length. It is checked before reading or allocating.
pub(crate) const BODY_MAX: usize = 64 << 20;

const MAGIC: u8 = 0xB7;
/// The tag of a command entry.
const COMMAND: u8 = 1;
const HAS_VOTE: u16 = 1;
const SUFFIX_KEPT: u16 = 1;

/// Kind of a record.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Batch = 1,
    Entry = 2,
    Truncate = 3,
    Watermark = 4,
    Base = 5,
    Meta = 6,
    Seal = 7,
    /// The side index of the preceding batches.
    Index = 8,
    /// A replacement for a corrupt entry.
    Repair = 9,
}

impl Kind {
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Batch,
            2 => Self::Entry,
            3 => Self::Truncate,
            4 => Self::Watermark,
            5 => Self::Base,
            6 => Self::Meta,
            7 => Self::Seal,
            8 => Self::Index,
            9 => Self::Repair,
            _ => return None,
        })
    }

    /// A stable lower-case word.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Batch => "batch",
            Self::Entry => "entry",
            Self::Truncate => "truncate",
            Self::Watermark => "watermark",
            Self::Base => "base",
            Self::Meta => "meta",
            Self::Seal => "seal",
            Self::Index => "index",
            Self::Repair => "repair",
        }
    }
}

/// The highest values seen from a peer, for rollback detection. Reserved: it is part of the format,
/// but is never written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerMemory {
    pub(crate) member: MemberId,
    pub(crate) boot: u64,
    pub(crate) term: Term,
    pub(crate) last: LogId,
    pub(crate) commit: Index,
    pub(crate) epoch: u64,
}

/// The log's state at the header's `prev` entry. Every segment starts with it, so that the segment
/// can be replayed after older ones are compacted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Meta {
    /// The boot counter of the process that wrote this record.
    pub(crate) boot: u64,
    /// Reserved and always zero. The lease duration is stored by [`crate::promise`].
    pub(crate) promise: Micros,
    /// Reserved and always empty.
    pub(crate) peers: Vec<PeerMemory>,
    /// Commit index known when this was written.
    pub(crate) commit: Index,
    /// Log time of the header's previous entry.
    pub(crate) time: Micros,
    /// Configuration in effect at the header's previous entry.
    pub(crate) membership: Option<(Index, Membership)>,
}

/// A record to write.
#[derive(Clone, Debug)]
pub(crate) enum Item<'a> {
    Entry {
        id: LogId,
        time: Micros,
        tag: u8,
        /// Borrowed if possible. Cloning `Bytes` would cost two atomic operations per entry.
        payload: Cow<'a, [u8]>,
        crc: u32,
        weight: u32,
        /// Boxed to keep items small. They are moved several times, and most are commands.
        membership: Option<Box<Membership>>,
    },
    /// Removes the entries from `from` onwards, provided that the next `needs` entries are present.
    /// A truncation and its replacement must be atomic, or a crash between them would lose
    /// acknowledged entries.
    Truncate {
        from: Index,
        needs: u32,
    },
    Watermark {
        at: Position,
        commit: Index,
    },
    Base {
        last: LogId,
        kept: bool,
        meta: Box<SnapshotMeta>,
        encoded: Bytes,
    },
    Meta(Bytes),
    Seal {
        last: LogId,
    },
    /// The encoded side index of the preceding batches.
    Index(Bytes),
    /// A replacement for a corrupt entry. It always wraps an [`Item::Entry`].
    Repair(Box<Item<'a>>),
}

/// A value that cannot be written.
#[derive(Debug)]
pub(crate) struct TooLarge(pub(crate) String);

impl<'a> Item<'a> {
    #[inline(always)]
    pub(crate) fn entry(entry: &'a Entry) -> Result<Self, TooLarge> {
        let (tag, payload, membership) = match &entry.body {
            Body::Blank => (0, Cow::default(), None),
            Body::Command(bytes) => (COMMAND, Cow::Borrowed(&bytes[..]), None),
            Body::Membership(m) => {
                let bytes =
                    codec::encode("configuration", m).map_err(|e| TooLarge(e.to_string()))?;
                (2, bytes.into(), Some(m.clone()))
            }
        };
        if payload.len() > BODY_MAX - ENTRY_PREFIX {
            return Err(TooLarge(format!("entry {} has {} bytes", entry.id, payload.len())));
        }
        let crc = entry_crc(entry.id, tag, entry.time, &payload);
        let weight = u32::try_from(entry.weight()).unwrap_or(u32::MAX);
        Ok(Self::Entry { id: entry.id, time: entry.time, tag, payload, crc, weight, membership })
    }

    /// As [`Item::entry`], with a copy of the payload.
    pub(crate) fn owned_entry(entry: &Entry) -> Result<Self, TooLarge> {
        let Item::Entry { id, time, tag, payload, crc, weight, membership } = Item::entry(entry)?
        else {
            unreachable!("`Item::entry` returns an entry")
        };
        let payload = Cow::Owned(payload.into_owned());
        Ok(Self::Entry { id, time, tag, payload, crc, weight, membership })
    }

    pub(crate) fn base(meta: &SnapshotMeta, kept: bool) -> Result<Self, TooLarge> {
        let encoded = codec::encode("snapshot label", meta).map_err(|e| TooLarge(e.to_string()))?;
        let meta = Box::new(meta.clone());
        Ok(Self::Base { last: meta.last, kept, meta, encoded: encoded.into() })
    }

    pub(crate) fn meta(meta: &Meta) -> Result<Self, TooLarge> {
        let encoded = codec::encode("meta record", meta).map_err(|e| TooLarge(e.to_string()))?;
        Ok(Self::Meta(encoded.into()))
    }

    #[inline]
    fn body_len(&self) -> usize {
        match self {
            Self::Entry { payload, .. } => ENTRY_PREFIX + payload.len(),
            Self::Truncate { .. } => 8,
            Self::Watermark { .. } => 32,
            Self::Base { encoded, .. } => encoded.len(),
            Self::Meta(encoded) => encoded.len(),
            Self::Seal { .. } => 0,
            Self::Index(encoded) => encoded.len(),
            Self::Repair(entry) => entry.body_len(),
        }
    }

    /// Bytes that the record takes.
    #[inline]
    pub(crate) fn size(&self) -> u64 {
        record_size(self.body_len())
    }
}

/// Bytes that a record with a body of this length takes.
pub(crate) const fn record_size(body: usize) -> u64 {
    (RECORD_HEADER + body.next_multiple_of(8)) as u64
}

/// The batch header fields that are not derived from the batch's records.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchHead {
    /// Hard state from here on.
    pub(crate) hard: HardState,
    /// The position up to which the log was synced when the batch was written.
    pub(crate) durable: Position,
    /// Highest sequence number in the batch.
    pub(crate) seq: u64,
    /// The last entry before the batch. Recovery resumes from it after a corrupt range.
    pub(crate) prev: LogId,
}

/// The destination of a batch: the segment id, the file offset of the buffer's first byte, and the
/// CRC of the previous record.
#[derive(Copy, Clone, Debug)]
pub(crate) struct WritePosition {
    pub(crate) unique: u64,
    pub(crate) origin: u64,
    pub(crate) chain: u32,
}

/// Appends one batch to `out`: its header and its records. Returns the offset of each record in
/// `out`, and the CRC of the last one.
pub(crate) fn encode_batch(
    out: &mut Vec<u8>,
    mut at: WritePosition,
    head: &BatchHead,
    items: &[Item<'_>],
) -> (Vec<u64>, u32) {
    let len: u64 = BATCH_RECORD as u64 + items.iter().map(Item::size).sum::<u64>();
    let crcs = items.iter().filter_map(|item| match item {
        Item::Entry { crc, .. } => Some(crc.to_le_bytes()),
        _ => None,
    });
    // Checksum one buffer, because the overhead of a call exceeds the cost of four bytes.
    let digest = crc32c::crc32c(crcs.collect::<Vec<_>>().as_flattened());
    let mut body = [0; BATCH_BODY];
    let fields = [
        head.durable.segment,
        head.durable.offset,
        head.durable.seq,
        head.hard.voted_for.map_or(0, |m| m.0),
        len,
        head.seq,
        0,
        head.prev.term.0,
        head.prev.index.0,
    ];
    for (slot, field) in body.as_chunks_mut().0.iter_mut().zip(fields) {
        *slot = field.to_le_bytes();
    }
    let count = u32::try_from(items.len()).unwrap_or(u32::MAX);
    body[48..52].copy_from_slice(&count.to_le_bytes());
    body[52..56].copy_from_slice(&digest.to_le_bytes());
    let flags = if head.hard.voted_for.is_some() { HAS_VOTE } else { 0 };
    let top = HeaderFields {
        kind: Kind::Batch,
        flags,
        id: LogId { term: head.hard.term, index: Index(0) },
    };
    at.chain = put_record(out, at, top, &[&body]);
    out.reserve(usize::try_from(len).unwrap_or(0));
    let mut offsets = Vec::with_capacity(items.len());
    for item in items {
        offsets.push(out.len() as u64);
        at.chain = with_parts(item, |top, parts| put_record(out, at, top, parts));
    }
    (offsets, at.chain)
}

/// Calls `put` with the item's header fields and the slices that form its body.
#[inline(always)]
pub(crate) fn with_parts<R>(item: &Item<'_>, put: impl FnOnce(HeaderFields, &[&[u8]]) -> R) -> R {
    let (item, repair) = match item {
        Item::Repair(entry) => (entry.as_ref(), true),
        item => (item, false),
    };
    let put = |kind, flags, id, parts: &[&[u8]]| {
        let kind = if repair { Kind::Repair } else { kind };
        put(HeaderFields { kind, flags, id }, parts)
    };
    match item {
        Item::Entry { id, time, tag, payload, crc, .. } => {
            let mut prefix = [0; ENTRY_PREFIX];
            prefix[0..4].copy_from_slice(&crc.to_le_bytes());
            prefix[4] = *tag;
            prefix[8..16].copy_from_slice(&time.to_le_bytes());
            put(Kind::Entry, 0, *id, &[&prefix, payload])
        }
        Item::Truncate { from, needs } => {
            let id = LogId { term: Term(0), index: *from };
            put(Kind::Truncate, 0, id, &[&u64::from(*needs).to_le_bytes()])
        }
        Item::Watermark { at, commit } => {
            let fields = [at.segment, at.offset, at.seq, commit.0].map(u64::to_le_bytes);
            put(Kind::Watermark, 0, LogId::default(), &[fields.as_flattened()])
        }
        Item::Base { last, kept, encoded, .. } => {
            put(Kind::Base, if *kept { SUFFIX_KEPT } else { 0 }, *last, &[encoded])
        }
        Item::Meta(encoded) => put(Kind::Meta, 0, LogId::default(), &[encoded]),
        Item::Seal { last } => put(Kind::Seal, 0, *last, &[]),
        Item::Index(encoded) => put(Kind::Index, 0, LogId::default(), &[encoded]),
        // A repair always wraps an entry.
        Item::Repair(_) => put(Kind::Repair, 0, LogId::default(), &[]),
    }
}

/// The record header fields that depend only on the item.
#[derive(Copy, Clone, Debug)]
pub(crate) struct HeaderFields {
    pub(crate) kind: Kind,
    pub(crate) flags: u16,
    pub(crate) id: LogId,
}

#[inline(always)]
fn put_record(out: &mut Vec<u8>, at: WritePosition, top: HeaderFields, parts: &[&[u8]]) -> u32 {
    let start = out.len();
    let len: usize = parts.iter().map(|p| p.len()).sum();
    assert!(len <= BODY_MAX, "record bodies are bounded where items are made");
    let first = u64::from(MAGIC) | (top.kind as u64) << 8 | u64::from(top.flags) << 16;
    let words = [first | (len as u64) << 32, top.id.term.0, top.id.index.0, at.chain.into()];
    for word in words {
        out.extend_from_slice(&word.to_le_bytes());
    }
    for part in parts {
        out.extend_from_slice(part);
    }
    out.resize(start + RECORD_HEADER + len.next_multiple_of(8), 0);
    let crc = crc_of(at.unique, at.origin + start as u64, words, &out[start + RECORD_HEADER..]);
    out[start + 28..start + 32].copy_from_slice(&crc.to_le_bytes());
    crc
}

/// Aligned so that the CRC processes full words. This is on the path of every record.
#[repr(align(8))]
struct Salt([[u8; 8]; 6]);

/// CRC of a whole record (header, body, padding) at this offset of the segment with this unique id.
pub(crate) fn record_crc(unique: u64, offset: u64, record: &[u8]) -> u32 {
    crc_of(unique, offset, [0, 8, 16, 24].map(|at| u64_at(record, at)), &record[RECORD_HEADER..])
}

/// Like [`record_crc`], with the header given as words. Its last four bytes are the CRC and are
/// excluded.
#[inline]
fn crc_of(unique: u64, offset: u64, head: [u64; 4], body: &[u8]) -> u32 {
    let salt = Salt([unique, offset, head[0], head[1], head[2], head[3]].map(u64::to_le_bytes));
    crc32c::crc32c_append(crc32c::crc32c(&salt.0.as_flattened()[..44]), body)
}

/// A parsed record header. Parsing does not verify the checksum.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    pub(crate) flags: u16,
    pub(crate) len: usize,
    pub(crate) id: LogId,
    pub(crate) chain: u32,
    pub(crate) crc: u32,
}

impl Header {
    /// Reads a header from the first [`RECORD_HEADER`] bytes.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, &'static str> {
        if bytes.len() < RECORD_HEADER {
            return Err("no room for a record");
        }
        if bytes[0] != MAGIC {
            return Err("no record");
        }
        let kind = Kind::from_byte(bytes[1]).ok_or("unknown kind of record")?;
        let len = u32_at(bytes, 4) as usize;
        if len > BODY_MAX {
            return Err("record length out of bounds");
        }
        Ok(Self {
            kind,
            flags: u16::from_le_bytes([bytes[2], bytes[3]]),
            len,
            id: LogId::new(u64_at(bytes, 8), u64_at(bytes, 16)),
            chain: u32_at(bytes, 24),
            crc: u32_at(bytes, 28),
        })
    }

    /// Bytes of the whole record.
    pub(crate) const fn size(&self) -> u64 {
        record_size(self.len)
    }

    /// True if the whole record verifies at this offset of the segment with this unique id.
    pub(crate) fn verifies(&self, unique: u64, offset: u64, record: &[u8]) -> bool {
        record.len() as u64 == self.size() && record_crc(unique, offset, record) == self.crc
    }
}

/// Where the log continues after a corrupt range.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Resume {
    pub(crate) id: LogId,
    /// True if `id` is the first entry after the range. False if it was the log's last entry at the
    /// end of the range.
    pub(crate) follows: bool,
    /// The number of records in the range, if the batch header determines it.
    pub(crate) missing: Option<u64>,
}

impl Resume {
    /// `id` was the log's last entry at the end of the range.
    pub(crate) const fn at(id: LogId) -> Self {
        Self { id, follows: false, missing: None }
    }

    /// `id` is the first entry after the range.
    pub(crate) const fn before(id: LogId) -> Self {
        Self { id, follows: true, missing: None }
    }
}

/// The content of a valid record, or a placeholder for a corrupt one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// Large variants are boxed. Recovery keeps one `Content` per record, and most are entries.
    Batch(Box<BatchFacts>),
    Entry(EntryFacts),
    Truncate {
        needs: u32,
    },
    Watermark {
        at: Position,
        commit: Index,
    },
    Base {
        kept: bool,
        meta: Box<SnapshotMeta>,
    },
    Meta(Box<Meta>),
    Seal,
    /// A side index. Its lines are decoded only if there is corruption.
    Index,
    Repair(EntryFacts),
    /// A corrupt entry whose CRC is in the side index. Never stored.
    CorruptEntry {
        crc: u32,
    },
    /// A corrupt batch header that a later one supersedes. Never stored.
    CorruptBatchHeader {
        prev: LogId,
    },
    /// A corrupt range with unknown content. Never stored.
    Gap(Box<Resume>),
}

/// A decoded batch header.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct BatchFacts {
    pub(crate) head: BatchHead,
    /// Bytes of the whole batch, without padding.
    pub(crate) len: u64,
    /// The number of records, excluding the header.
    pub(crate) records: u32,
    /// A CRC over the CRCs of its entries.
    pub(crate) digest: u32,
}

impl Content {
    /// Decodes a record with a valid checksum. An error means that its writer violated the format.
    pub(crate) fn decode(header: &Header, record: &[u8]) -> Result<Self, String> {
        Self::decode_body(header, &record[RECORD_HEADER..RECORD_HEADER + header.len])
    }

    /// As [`Content::decode`], from the body alone.
    pub(crate) fn decode_body(header: &Header, body: &[u8]) -> Result<Self, String> {
        let fixed = |len: usize| {
            if body.len() == len { Ok(()) } else { Err(format!("body of {} bytes", body.len())) }
        };
        Ok(match header.kind {
            Kind::Batch => {
                fixed(BATCH_BODY)?;
                let vote = MemberId(u64_at(body, 24));
                let voted_for = (header.flags & HAS_VOTE != 0).then_some(vote);
                Self::Batch(Box::new(BatchFacts {
                    head: BatchHead {
                        hard: HardState { term: header.id.term, voted_for },
                        durable: position_at(body),
                        seq: u64_at(body, 40),
                        prev: LogId::new(u64_at(body, 56), u64_at(body, 64)),
                    },
                    len: u64_at(body, 32),
                    records: u32_at(body, 48),
                    digest: u32_at(body, 52),
                }))
            }
            Kind::Entry => Self::Entry(EntryFacts::decode(header, body)?),
            Kind::Repair => Self::Repair(EntryFacts::decode(header, body)?),
            Kind::Truncate => {
                fixed(8)?;
                Self::Truncate { needs: u32_at(body, 0) }
            }
            Kind::Watermark => {
                fixed(32)?;
                Self::Watermark { at: position_at(body), commit: Index(u64_at(body, 24)) }
            }
            Kind::Base => {
                let meta: SnapshotMeta =
                    codec::decode("snapshot label", body).map_err(|e| e.to_string())?;
                if meta.last != header.id {
                    return Err("base record and its label differ".into());
                }
                Self::Base { kept: header.flags & SUFFIX_KEPT != 0, meta: Box::new(meta) }
            }
            Kind::Meta => {
                let meta = codec::decode("meta record", body).map_err(|e| e.to_string())?;
                Self::Meta(Box::new(meta))
            }
            Kind::Seal => {
                fixed(0)?;
                Self::Seal
            }
            Kind::Index => Self::Index,
        })
    }
}

/// An entry's metadata. The payload stays on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryFacts {
    pub(crate) time: Micros,
    /// The CRC that identifies the entry among members.
    pub(crate) crc: u32,
    pub(crate) weight: u32,
    pub(crate) membership: Option<Box<Membership>>,
}

impl EntryFacts {
    /// Does not check the entry's own CRC, because the record's CRC already covers the same bytes.
    /// Checking it here would account for a third of startup's checksums. Every read checks it in
    /// [`EntryView::checked`].
    fn decode(header: &Header, body: &[u8]) -> Result<Self, String> {
        let parts = EntryView::of(header, body)?;
        let (membership, weight) = match parts.command() {
            Some(command) => (None, Entry::command_weight(command.len())),
            None => {
                let entry =
                    Entry { id: header.id, time: parts.time, body: parts.non_command_body()? };
                let weight = entry.weight();
                match entry.body {
                    Body::Membership(membership) => (Some(membership), weight),
                    _ => (None, weight),
                }
            }
        };
        let weight = u32::try_from(weight).unwrap_or(u32::MAX);
        Ok(Self { time: parts.time, crc: u32_at(body, 0), weight, membership })
    }
}

/// Decodes a verified entry or repair record; the payload of a command shares `record`.
pub(crate) fn shared_entry(record: &Bytes) -> Result<Entry, String> {
    let parts = EntryView::checked(record)?;
    let body = match parts.command() {
        Some(range) => Body::Command(record.slice(range)),
        None => parts.non_command_body()?,
    };
    Ok(Entry { id: parts.id, time: parts.time, body })
}

/// A borrowed view of an entry or repair record. It is cheaper to move than an [`Entry`], which
/// matters on the read path.
#[derive(Copy, Clone, Debug)]
pub(crate) struct EntryView<'a> {
    pub(crate) id: LogId,
    pub(crate) time: Micros,
    form: u8,
    payload: &'a [u8],
}

impl<'a> EntryView<'a> {
    #[inline]
    fn of(header: &Header, body: &'a [u8]) -> Result<Self, String> {
        let payload = body.get(ENTRY_PREFIX..);
        let payload = payload.ok_or_else(|| format!("entry body of {} bytes", body.len()))?;
        Ok(Self { id: header.id, time: u64_at(body, 8), form: body[4], payload })
    }

    /// Parses a complete record and verifies the entry's own CRC.
    #[inline]
    pub(crate) fn checked(record: &'a [u8]) -> Result<Self, String> {
        let header = Header::parse(record)?;
        let end = RECORD_HEADER + header.len;
        if !matches!(header.kind, Kind::Entry | Kind::Repair) || record.len() < end {
            return Err("not an entry record".into());
        }
        let body = &record[RECORD_HEADER..end];
        let parts = Self::of(&header, body)?;
        if entry_crc(parts.id, parts.form, parts.time, parts.payload) != u32_at(body, 0) {
            return Err("the entry's own CRC does not match".into());
        }
        Ok(parts)
    }

    /// Returns the payload's range within the record, if the entry is a command.
    #[inline]
    pub(crate) fn command(&self) -> Option<std::ops::Range<usize>> {
        let start = RECORD_HEADER + ENTRY_PREFIX;
        (self.form == COMMAND).then(|| start..start + self.payload.len())
    }

    /// Decodes the body of a blank or configuration entry.
    pub(crate) fn non_command_body(&self) -> Result<Body, String> {
        match self.form {
            0 if self.payload.is_empty() => Ok(Body::Blank),
            2 => codec::decode("configuration", self.payload)
                .map(Body::Membership)
                .map_err(|e| e.to_string()),
            form => Err(format!("entry of unknown form {form}")),
        }
    }
}

fn position_at(body: &[u8]) -> Position {
    Position { segment: u64_at(body, 0), offset: u64_at(body, 8), seq: u64_at(body, 16) }
}

/// Reads a number from a slice whose length was checked.
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut number = [0; 8];
    number.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(number)
}

/// As [`u64_at`].
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut number = [0; 4];
    number.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(number)
}

#[cfg(test)]
#[path = "record_tests.rs"]
mod tests;
