//! Decision tables that distinguish a torn write from corruption when the log is opened.
//!
//! Raft assumes that stable storage keeps `currentTerm`, `votedFor` and the log intact (Raft paper,
//! Figure 2). On a real disk, a record can fail its checksum for two reasons:
//!
//! - **Torn write.** The node crashed before the record was synced. It never acknowledged the
//!   record, so it can discard it.
//! - **Corruption.** The record changed after it was synced. A leader may have counted it towards a
//!   commit, so the node must repair it from a peer.
//!
//! This distinction, storing each entry's identity apart from the entry, and repair from peers
//! follow "Protocol-Aware Recovery for Consensus-Based Storage" (PAR; Alagappan et al., FAST 2018,
//! sections 3.3 and 3.4). The file format, and every rule not marked PAR, are ours.
//!
//! # Terms
//!
//! - The log is a sequence of **segment** files. Each starts with two copies of a header. The
//!   header refers to the previous segment and repeats where that segment starts in the log.
//! - A segment contains **batches** of records, one batch per write. The first record, the **batch
//!   header**, stores the **hard state**: `currentTerm` and `votedFor`. The other records are Raft
//!   entries or **control records**, such as "truncate from index 7".
//! - An entry's **identity** is its term, index and checksum.
//! - A record is **valid** if its checksum matches. The checksum also covers the segment's id and
//!   the record's offset, so stale or misplaced bytes are invalid. Each record stores the checksum
//!   of the previous record too, which forms a **chain**.
//! - Each batch contains a **side index** that describes the records of the previous batch. It is
//!   in a different disk sector, so it usually survives their corruption.
//! - Each batch header stores the position up to which the log was already synced. The highest such
//!   position is the **durable position, D**. An invalid record before D is corrupt. An invalid
//!   record at or after D is treated as a torn write.
//! - A **fenced** member does not vote, acknowledge entries or modify its files. Recovery fences a
//!   member that may have lost its hard state or the identity of its last entry. Such a member
//!   could vote twice in a term (Raft paper, section 5.2), or vote for a candidate that lacks
//!   committed entries (section 5.4.1).
//!
//! ```text
//! | batch A      | batch B             | batch C             |
//! | header       | header: A is synced | header: B is synced |
//! |              | side index of A     | side index of B     |
//! | entries 5, 6 | entries 7, 8        | entries 9, 10       |
//!                                      ^ D
//! ```
//!
//! Here an invalid entry 7 is corrupt (row P5), and an invalid entry 9 is a torn write (P13).
//!
//! D lags one batch behind the last sync. If batch C is synced and then corrupted before a later
//! batch reaches the disk, recovery mistakes it for a torn write. To keep that window short, an
//! idle log writes an extra batch without entries, called a watermark.
//!
//! # The tables
//!
//! Recovery looks up each file in [`SEGMENT_ROWS`], and then each record or unreadable byte range
//! in [`RECORD_ROWS`]. The other recovery modules collect the facts and carry out the verdicts.
//!
//! Every combination of facts must match exactly one row, or this file does not compile. The order
//! of the rows therefore does not matter.

/// Where the record starts, relative to D.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Durability {
    /// Before D. The record was synced and may have been acknowledged.
    Durable,
    /// At or after D. Nothing on disk confirms that the record was synced.
    Unconfirmed,
}

/// The result of reading the record.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadResult {
    /// It is valid. If the previous record is valid too, the chain links the two.
    Valid,
    /// It is valid, but the chain does not link it to the valid record before it.
    Unchained,
    /// The bytes are not a valid record.
    Invalid,
    /// Zeros, or the end of the file.
    Blank,
}

/// What directly precedes the record.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Preceding {
    /// A valid record, or the start of the segment.
    Valid,
    /// A corrupt record or byte range.
    Corrupt,
    /// The log already ended at an earlier torn write.
    EndOfLog,
}

/// What the side index lists at the record's position.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum IndexedAs {
    /// An entry. The side index has its term, index and checksum, but not its payload.
    Entry,
    /// A control record. The side index has everything needed to replay it.
    Control,
    /// A batch header. The side index does not have its hard state.
    BatchHeader,
    /// No valid side index covers this position.
    Nothing,
}

/// Whether a valid batch header follows before the log ends. If so, the current term and vote are
/// known regardless of what happened to this record.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum LaterHardState {
    Yes,
    No,
}

/// What recovery does with a record.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecordVerdict {
    /// Use the record. After D, first copy it to a new segment and sync it (see [`TailCopy`]).
    Keep,
    /// This is a torn write. End the log before it.
    Truncate,
    /// Skip the record, because it comes after a torn write.
    Ignore,
    /// Mark the entry as corrupt and keep the later ones. Its term, index and checksum are known,
    /// so any peer that has the same entry can repair it.
    CorruptEntry,
    /// Use the side index's copy of this corrupt control record.
    Restore,
    /// Skip this corrupt batch header. A later one has the current hard state.
    Superseded,
    /// Mark as corrupt every index that the lost records could have written. The terms are unknown,
    /// so only a peer whose log is known to match can repair these entries.
    CorruptRange,
    /// Fence the member.
    Fence,
    /// These facts cannot occur together unless recovery has a bug. The member is fenced.
    Impossible,
}

/// The input to [`RECORD_ROWS`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordFacts {
    pub(crate) durability: Durability,
    pub(crate) read_result: ReadResult,
    pub(crate) preceding: Preceding,
    pub(crate) indexed_as: IndexedAs,
    pub(crate) later_hard_state: LaterHardState,
}

/// The state of the two copies of a segment's header.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum HeaderState {
    BothValid,
    OneValid,
    /// Neither is valid, and at least one contains non-zero bytes.
    Invalid,
    /// Both are zero.
    Zero,
    /// Neither is usable, and one has a format version that is newer than this build.
    NewerFormat,
    /// The segment's file is missing.
    NoFile,
}

/// Whether the segment is the last one in the log.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    /// A later segment refers to it as its predecessor.
    Older,
    Newest,
}

/// Whether the file contains valid records. This can be checked without a header, because the
/// segment id that the checksums cover is also in the file name.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum HasRecords {
    Yes,
    No,
}

/// Whether it contained synced data: D is in it or in a later one, or it is blank and `log/newest` names it.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum KnownSynced {
    Yes,
    No,
}

/// The file's length compared with the length in its header. Segments are preallocated, so a short
/// file has lost data. Without a header, the minimum segment size is used.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Length {
    Full,
    Short,
}

/// The state of the records that an earlier recovery copied to the start of this segment.
///
/// Valid records after D may exist only in the page cache. Recovery therefore copies them to a new
/// segment, syncs it, and advances D past the copy. Only then does it report them to Raft.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum TailCopy {
    /// The copy is valid up to the end that the header records, or the segment has no copy.
    Complete,
    /// The valid records stop before that end.
    Partial,
}

/// What recovery does with a segment.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum SegmentVerdict {
    /// Classify its records with [`RECORD_ROWS`].
    Read,
    /// Like `Read`, using the one valid copy of the header.
    ReadWithOneHeader,
    /// Like `Read`, using the header fields that the next segment repeats.
    ReadViaSuccessor,
    /// Treat all of its records as corrupt.
    Lost,
    /// Remove it. Nothing was ever written to it.
    RemoveEmpty,
    /// Remove it, and copy the records again from the original segment.
    RedoCopy,
    /// Fence the member.
    Fence,
    /// Fail to open the log.
    Reject,
    /// These facts cannot occur together unless recovery has a bug.
    Impossible,
}

/// The input to [`SEGMENT_ROWS`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentFacts {
    pub(crate) header_state: HeaderState,
    pub(crate) age: Age,
    pub(crate) has_records: HasRecords,
    pub(crate) known_synced: KnownSynced,
    pub(crate) length: Length,
    pub(crate) tail_copy: TailCopy,
}

/// One row of a table with `N` facts and verdicts of type `V`.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Row<V, const N: usize> {
    /// A stable name that appears in error messages, `holdfast log verify` and `tables.md`.
    pub(crate) name: &'static str,
    /// For each fact, a bit set of the values that this row matches.
    pub(crate) covers: [u8; N],
    pub(crate) verdict: V,
    /// Why the verdict is safe, or why the facts cannot occur together.
    pub(crate) why: &'static str,
}

/// Matches every value of a fact.
const ANY: u8 = u8::MAX;

const fn bit(value: usize) -> u8 {
    1 << value
}

const BEFORE_D: u8 = bit(Durability::Durable as usize);
const AFTER_D: u8 = bit(Durability::Unconfirmed as usize);
const VALID: u8 = bit(ReadResult::Valid as usize);
const UNCHAINED: u8 = bit(ReadResult::Unchained as usize);
const UNREADABLE: u8 = bit(ReadResult::Invalid as usize) | bit(ReadResult::Blank as usize);
const PREV_VALID: u8 = bit(Preceding::Valid as usize);
const PREV_CORRUPT: u8 = bit(Preceding::Corrupt as usize);
const LOG_ENDED: u8 = bit(Preceding::EndOfLog as usize);
const ENTRY: u8 = bit(IndexedAs::Entry as usize);
const CONTROL: u8 = bit(IndexedAs::Control as usize);
const BATCH_HEADER: u8 = bit(IndexedAs::BatchHeader as usize);
const NOT_INDEXED: u8 = bit(IndexedAs::Nothing as usize);
const LATER_HARD_STATE: u8 = bit(LaterHardState::Yes as usize);
const NO_LATER_HARD_STATE: u8 = bit(LaterHardState::No as usize);

const fn row<V: Copy, const N: usize>(
    name: &'static str,
    covers: [u8; N],
    verdict: V,
    why: &'static str,
) -> Row<V, N> {
    Row { name, covers, verdict, why }
}

/// The rules for records. The columns are the fields of [`RecordFacts`], and `|` means "or".
pub(crate) const RECORD_ROWS: &[Row<RecordVerdict, 5>] = &[
    // The normal case.
    row(
        "P1",
        [BEFORE_D, VALID, PREV_VALID | PREV_CORRUPT, ANY, ANY],
        RecordVerdict::Keep,
        "the record is synced and intact; earlier losses do not affect it, because each \
         checksum is salted with the record's position",
    ),
    // A broken chain before D. These rules are ours: a write that the disk acknowledged but dropped
    // can leave records that are valid individually but do not belong together.
    row(
        "P2",
        [BEFORE_D, UNCHAINED, PREV_VALID, ENTRY | CONTROL | BATCH_HEADER, ANY],
        RecordVerdict::Keep,
        "the side index lists this exact record at this position",
    ),
    row(
        "P3",
        [BEFORE_D, UNCHAINED, PREV_VALID, NOT_INDEXED, LATER_HARD_STATE],
        RecordVerdict::CorruptRange,
        "two valid records are not consecutive, so something between them is missing",
    ),
    row(
        "P4",
        [BEFORE_D, UNCHAINED, PREV_VALID, NOT_INDEXED, NO_LATER_HARD_STATE],
        RecordVerdict::Fence,
        "the missing record may have been the last vote, and a member that forgot it could \
         vote twice in one term",
    ),
    // Corruption before D. Truncating here could lose committed entries, so keep the rest of the
    // log and repair the entry (PAR).
    row(
        "P5",
        [BEFORE_D, UNREADABLE, PREV_VALID | PREV_CORRUPT, ENTRY, ANY],
        RecordVerdict::CorruptEntry,
        "it was synced, so this is corruption and not a torn write; it is known to be an \
         entry, so no vote is missing",
    ),
    // Ours: control records are local to this log, so no peer could repair them.
    row(
        "P6",
        [BEFORE_D, UNREADABLE, PREV_VALID | PREV_CORRUPT, CONTROL, ANY],
        RecordVerdict::Restore,
        "the side index has a copy in another sector",
    ),
    // No peer can restore this member's term and vote either. PAR keeps two local copies of them.
    // We repeat them in every batch header, so that they share a sync with the entries.
    row(
        "P7",
        [BEFORE_D, UNREADABLE, PREV_VALID | PREV_CORRUPT, BATCH_HEADER, LATER_HARD_STATE],
        RecordVerdict::Superseded,
        "only the newest term and vote matter, and a later batch repeats them",
    ),
    row(
        "P8",
        [BEFORE_D, UNREADABLE, PREV_VALID | PREV_CORRUPT, BATCH_HEADER, NO_LATER_HARD_STATE],
        RecordVerdict::Fence,
        "the last term and vote are corrupt, and a member that forgot them could vote twice in one term",
    ),
    // Ours: the member can continue without the side index, provided that its vote is known.
    row(
        "P9",
        [BEFORE_D, UNREADABLE, PREV_VALID | PREV_CORRUPT, NOT_INDEXED, LATER_HARD_STATE],
        RecordVerdict::CorruptRange,
        "both the record and the side index are corrupt; a later batch gives the term and \
         vote, but only the index range of the entries is known",
    ),
    row(
        "P10",
        [BEFORE_D, UNREADABLE, PREV_VALID | PREV_CORRUPT, NOT_INDEXED, NO_LATER_HARD_STATE],
        RecordVerdict::Fence,
        "it may have been the last vote or the last entry, and without them the member could vote twice or elect a leader that lacks committed entries",
    ),
    // Ours: the last batch may have been acknowledged, so it must be kept. It may also be unsynced,
    // so it must be written again.
    row(
        "P11",
        [AFTER_D, VALID, PREV_VALID | PREV_CORRUPT, ANY, ANY],
        RecordVerdict::Keep,
        "it reads back but may never have reached the disk, so it counts only after it is \
         copied and synced",
    ),
    // Torn writes are discarded (PAR). A disk can persist unsynced sectors in any order, so valid
    // records may follow a torn one.
    row(
        "P12",
        [AFTER_D, UNCHAINED, PREV_VALID, ANY, ANY],
        RecordVerdict::Truncate,
        "it is not known to be synced and does not continue the log",
    ),
    row(
        "P13",
        [AFTER_D, UNREADABLE, PREV_VALID | PREV_CORRUPT, ANY, ANY],
        RecordVerdict::Truncate,
        "it is not known to be synced, so it is a torn write regardless of what follows",
    ),
    row(
        "P14",
        [AFTER_D, ANY, LOG_ENDED, ANY, ANY],
        RecordVerdict::Ignore,
        "it is after the end of the log and is ignored",
    ),
    // Contradictory facts.
    row(
        "P15",
        [BEFORE_D, ANY, LOG_ENDED, ANY, ANY],
        RecordVerdict::Impossible,
        "the log never ends below the durable position",
    ),
    row(
        "P16",
        [BEFORE_D | AFTER_D, UNCHAINED, PREV_CORRUPT, ANY, ANY],
        RecordVerdict::Impossible,
        "after a lost record there is no previous checksum to verify the chain against",
    ),
];

const TWO_HEADERS: u8 = bit(HeaderState::BothValid as usize);
const ONE_HEADER: u8 = bit(HeaderState::OneValid as usize);
const INVALID_HEADER: u8 = bit(HeaderState::Invalid as usize);
const ZERO_HEADER: u8 = bit(HeaderState::Zero as usize);
const NO_HEADER: u8 = INVALID_HEADER | ZERO_HEADER;
const NEWER_FORMAT: u8 = bit(HeaderState::NewerFormat as usize);
const NO_FILE: u8 = bit(HeaderState::NoFile as usize);
const OLDER: u8 = bit(Age::Older as usize);
const NEWEST: u8 = bit(Age::Newest as usize);
const HAS_RECORDS: u8 = bit(HasRecords::Yes as usize);
const NO_RECORDS: u8 = bit(HasRecords::No as usize);
const KNOWN_SYNCED: u8 = bit(KnownSynced::Yes as usize);
const NOT_KNOWN_SYNCED: u8 = bit(KnownSynced::No as usize);
const FULL_LENGTH: u8 = bit(Length::Full as usize);
const SHORT: u8 = bit(Length::Short as usize);
const COPY_OK: u8 = bit(TailCopy::Complete as usize);
const COPY_PARTIAL: u8 = bit(TailCopy::Partial as usize);

/// The rules for segments. The columns are the fields of [`SegmentFacts`].
///
/// These rules are ours, and follow from the order of the log's file operations. A segment is
/// preallocated, its header is synced, and only then is it renamed to its final name. Compaction
/// removes segments oldest first. A state that no crash in these steps can produce is corruption.
pub(crate) const SEGMENT_ROWS: &[Row<SegmentVerdict, 6>] = &[
    row(
        "S1",
        [NEWER_FORMAT, ANY, ANY, ANY, ANY, ANY],
        SegmentVerdict::Reject,
        "an older build must not interpret a newer format",
    ),
    // The normal case, with at least one valid header.
    row(
        "S2",
        [TWO_HEADERS, ANY, ANY, ANY, FULL_LENGTH, COPY_OK],
        SegmentVerdict::Read,
        "the record rules classify its content",
    ),
    row(
        "S3",
        [ONE_HEADER, ANY, ANY, ANY, FULL_LENGTH, COPY_OK],
        SegmentVerdict::ReadWithOneHeader,
        "the header is stored twice, in separate sectors",
    ),
    // An incomplete tail copy can be redone only if Raft has never used it.
    row(
        "S4",
        [TWO_HEADERS | ONE_HEADER, ANY, ANY, KNOWN_SYNCED, FULL_LENGTH, COPY_PARTIAL],
        SegmentVerdict::Read,
        "D is after the copy, so the copy was once complete and any bad bytes in it are corruption",
    ),
    row(
        "S5",
        [TWO_HEADERS | ONE_HEADER, NEWEST, ANY, NOT_KNOWN_SYNCED, FULL_LENGTH, COPY_PARTIAL],
        SegmentVerdict::RedoCopy,
        "nothing was reported from the copy, and its source was never modified",
    ),
    // Raft has already used this copy, but the batch headers that put D after it are lost.
    row(
        "S19",
        [TWO_HEADERS | ONE_HEADER, OLDER, ANY, NOT_KNOWN_SYNCED, FULL_LENGTH, COPY_PARTIAL],
        SegmentVerdict::Fence,
        "a later segment continues after it, so it was reported, but the record of its extent is lost",
    ),
    // Short files. Only a later segment can show how much is missing.
    row(
        "S6",
        [TWO_HEADERS | ONE_HEADER, OLDER, ANY, ANY, SHORT, ANY],
        SegmentVerdict::Read,
        "the missing bytes are treated as unreadable records",
    ),
    row(
        "S7",
        [TWO_HEADERS | ONE_HEADER, NEWEST, ANY, ANY, SHORT, ANY],
        SegmentVerdict::Fence,
        "a file reaches its full length before its header is written, so it became shorter \
         and its last contents are unknown",
    ),
    // No valid header.
    row(
        "S8",
        [NO_HEADER, OLDER, ANY, ANY, ANY, COPY_OK],
        SegmentVerdict::ReadViaSuccessor,
        "the next segment's header repeats what is needed to continue reading",
    ),
    row(
        "S9",
        [ZERO_HEADER, NEWEST, NO_RECORDS, NOT_KNOWN_SYNCED, FULL_LENGTH, COPY_OK],
        SegmentVerdict::RemoveEmpty,
        "it is the last segment, has no valid record under its id, and nothing refers to it",
    ),
    row(
        "S20",
        [INVALID_HEADER, NEWEST, NO_RECORDS, NOT_KNOWN_SYNCED, FULL_LENGTH, COPY_OK],
        SegmentVerdict::Fence,
        "a segment is named only after its header is durable, so this one is corrupt and its \
         contents are unknown",
    ),
    row(
        "S21",
        [NO_HEADER, NEWEST, NO_RECORDS, NOT_KNOWN_SYNCED, SHORT, COPY_OK],
        SegmentVerdict::Fence,
        "the file became shorter and lost its header, so its contents are unknown",
    ),
    row(
        "S10",
        [NO_HEADER, NEWEST, HAS_RECORDS, ANY, ANY, COPY_OK],
        SegmentVerdict::Fence,
        "it has valid records under its id, but their position in the log is unknown",
    ),
    row(
        "S11",
        [NO_HEADER, NEWEST, NO_RECORDS, KNOWN_SYNCED, ANY, COPY_OK],
        SegmentVerdict::Fence,
        "it contained synced data, and its contents are unknown",
    ),
    // Missing files. The next header reveals a missing older segment, and the marker file
    // `log/newest` reveals a missing newest one. Segments before the oldest existing file are
    // assumed to be compacted.
    row(
        "S12",
        [NO_FILE, OLDER, NO_RECORDS, ANY, FULL_LENGTH, COPY_OK],
        SegmentVerdict::Lost,
        "segments are removed oldest first and an older one exists, so this one was lost and \
         not compacted",
    ),
    row(
        "S13",
        [NO_FILE, NEWEST, NO_RECORDS, KNOWN_SYNCED, FULL_LENGTH, COPY_OK],
        SegmentVerdict::Fence,
        "it contained synced data, and its contents are unknown",
    ),
    // Contradictory facts.
    row(
        "S14",
        [NO_FILE, NEWEST, NO_RECORDS, NOT_KNOWN_SYNCED, FULL_LENGTH, COPY_OK],
        SegmentVerdict::Impossible,
        "nothing refers to such a segment",
    ),
    row(
        "S15",
        [NO_HEADER, ANY, ANY, ANY, ANY, COPY_PARTIAL],
        SegmentVerdict::Impossible,
        "only a header can identify a copy",
    ),
    row(
        "S16",
        [NO_FILE, ANY, HAS_RECORDS, ANY, ANY, ANY],
        SegmentVerdict::Impossible,
        "there is no file, so no record can be valid",
    ),
    row(
        "S17",
        [NO_FILE, ANY, NO_RECORDS, ANY, SHORT, ANY],
        SegmentVerdict::Impossible,
        "only a header records a file's original length",
    ),
    row(
        "S18",
        [NO_FILE, ANY, NO_RECORDS, ANY, FULL_LENGTH, COPY_PARTIAL],
        SegmentVerdict::Impossible,
        "only a header can identify a copy",
    ),
];

// The rest of this file compiles the rows into lookup arrays. A shape lists how many values each
// fact has.
const RECORD_SHAPE: [usize; 5] = [2, 4, 3, 4, 2];
const RECORD_COUNT: usize = 2 * 4 * 3 * 4 * 2;
const SEGMENT_SHAPE: [usize; 6] = [6, 2, 2, 2, 2, 2];
const SEGMENT_COUNT: usize = 6 * 2 * 2 * 2 * 2 * 2;

/// Returns the last row that matches a combination of facts, and the number of matching rows.
/// `number` encodes the combination as in [`combination_number`].
const fn matching_rows<V: Copy, const N: usize>(
    rows: &[Row<V, N>],
    shape: &[usize; N],
    number: usize,
) -> (usize, usize) {
    let (mut found, mut count, mut row) = (0, 0, 0);
    while row < rows.len() {
        let (mut rest, mut fact, mut covered) = (number, 0, true);
        while fact < N {
            covered = covered && rows[row].covers[fact] & bit(rest % shape[fact]) != 0;
            rest /= shape[fact];
            fact += 1;
        }
        if covered {
            found = row;
            count += 1;
        }
        row += 1;
    }
    (found, count)
}

/// Maps each combination of facts to its row. A gap or an overlap fails at compile time.
const fn build_lookup<V: Copy, const N: usize, const COUNT: usize>(
    rows: &[Row<V, N>],
    shape: &[usize; N],
) -> [usize; COUNT] {
    let (mut table, mut number) = ([0; COUNT], 0);
    while number < COUNT {
        let (row, count) = matching_rows(rows, shape, number);
        assert!(count == 1, "every combination of facts has exactly one row");
        table[number] = row;
        number += 1;
    }
    table
}

static RECORD_TABLE: [usize; RECORD_COUNT] = build_lookup(RECORD_ROWS, &RECORD_SHAPE);
static SEGMENT_TABLE: [usize; SEGMENT_COUNT] = build_lookup(SEGMENT_ROWS, &SEGMENT_SHAPE);

/// Encodes facts as a mixed-radix number, with the first fact as the lowest digit.
const fn combination_number<const N: usize>(facts: [usize; N], shape: [usize; N]) -> usize {
    let (mut number, mut fact) = (0, N);
    while fact > 0 {
        fact -= 1;
        number = number * shape[fact] + facts[fact];
    }
    number
}

impl RecordFacts {
    const fn digits(self) -> [usize; 5] {
        [
            self.durability as usize,
            self.read_result as usize,
            self.preceding as usize,
            self.indexed_as as usize,
            self.later_hard_state as usize,
        ]
    }
}

impl SegmentFacts {
    const fn digits(self) -> [usize; 6] {
        [
            self.header_state as usize,
            self.age as usize,
            self.has_records as usize,
            self.known_synced as usize,
            self.length as usize,
            self.tail_copy as usize,
        ]
    }
}

/// Returns the rule for a record.
pub(crate) fn for_record(facts: RecordFacts) -> &'static Row<RecordVerdict, 5> {
    &RECORD_ROWS[RECORD_TABLE[combination_number(facts.digits(), RECORD_SHAPE)]]
}

/// Returns the rule for a segment.
pub(crate) fn for_segment(facts: SegmentFacts) -> &'static Row<SegmentVerdict, 6> {
    &SEGMENT_ROWS[SEGMENT_TABLE[combination_number(facts.digits(), SEGMENT_SHAPE)]]
}

#[cfg(test)]
#[path = "rules_tests.rs"]
mod tests;
