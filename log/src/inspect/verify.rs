//! Reports what recovery would find in a log.

use crate::disk::{Disk, DiskFile};
use crate::fault::read_fault;
use crate::format::record::Content;
use crate::format::segment::{FORMAT, Record};
use crate::identity::{BadIdentity, Identity};
use crate::inspect::files::with_stable_files;
use crate::inspect::listing::has_nonzero_bytes;
use crate::recovery;
use crate::recovery::analyze::analyze;
use crate::recovery::chain::Link;
use crate::recovery::classify::Analysis;
use crate::recovery::inventory::{Inventory, SegmentFile};
use crate::recovery::rules::HeaderState;
use crate::snapshot_files;
use crate::state::State;
use holdfast_consensus::damage::CorruptEntry;
use holdfast_consensus::fault::{LogFault, Problem};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Recovered, SnapshotMeta, Term};
use serde::Serialize;

/// One segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SegmentInfo {
    /// Its file, relative to the data directory.
    pub file: String,
    /// Unique id.
    pub segment: u64,
    /// First index that it can hold.
    pub first: Index,
    /// The number of valid records that recovery keeps.
    pub records: u64,
    /// Entries among them.
    pub entries: u64,
    /// Where its content ends, in bytes.
    pub end: u64,
    /// `ok`, `torn` (harmless invalid bytes after the end), `superseded` (the next start removes
    /// it), `damaged`, `missing`, or `unknown` if corruption elsewhere hides it.
    pub state: &'static str,
    /// The matching row of the segment table in `recovery/tables.md`.
    pub row: &'static str,
}

/// A corrupt range before the durable position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DamageInfo {
    /// The file, relative to the data directory.
    pub file: String,
    /// Where the corruption starts, in bytes.
    pub offset: u64,
    /// Where it ends, in bytes.
    pub end: u64,
    /// The matching row of the record table in `recovery/tables.md`.
    pub row: &'static str,
    /// The entry that was stored there, if its identity is known.
    pub entry: Option<LogId>,
    /// Its CRC, eight hexadecimal digits; empty where it is not known.
    pub crc: String,
    /// What was found, and what follows.
    pub detail: String,
}

/// An entry that was acknowledged and cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CorruptEntryInfo {
    /// Its index.
    pub index: Index,
    /// Its term, where it is known.
    pub term: Option<Term>,
    /// Its CRC, eight hexadecimal digits; empty where it is not known.
    pub crc: String,
}

/// One snapshot file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SnapshotInfo {
    /// Its file, relative to the data directory.
    pub file: String,
    /// Last entry that it contains.
    pub last: LogId,
    /// Length of its content in bytes.
    pub bytes: u64,
    /// Why it does not verify, if it does not.
    pub fault: Option<String>,
}

/// What a verification found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Format version that this build reads.
    pub format: u32,
    /// Member that the log belongs to.
    pub member: MemberId,
    /// The cluster id from the newest segment, or from the identity file if that segment predates
    /// bootstrap. Zero if neither has one.
    pub cluster: ClusterId,
    /// Segments by unique id.
    pub segments: Vec<SegmentInfo>,
    /// The durable position, as segment and offset. Everything before it is known to be synced.
    pub durable: (u64, u64),
    /// The last entry that recovery keeps.
    pub last: LogId,
    /// Term of the last hard state.
    pub term: Term,
    /// Its vote.
    pub voted_for: Option<MemberId>,
    /// Snapshot files.
    pub snapshots: Vec<SnapshotInfo>,
    /// The corrupt ranges, each with its recovery rule.
    pub damage: Vec<DamageInfo>,
    /// Entries that are unreadable until they are repaired from a peer.
    #[serde(rename = "holes")]
    pub corrupt: Vec<CorruptEntryInfo>,
    /// Why the log cannot be opened, if it cannot.
    #[serde(serialize_with = "message_only")]
    pub fault: Option<Problem>,
}

fn message_only<S: serde::Serializer>(fault: &Option<Problem>, to: S) -> Result<S::Ok, S::Error> {
    fault.as_ref().map(|problem| &problem.message).serialize(to)
}

impl Report {
    /// True if the log can be opened, nothing in it is corrupt, and every snapshot file verifies.
    #[must_use]
    pub fn healthy(&self) -> bool {
        let intact = self.damage.is_empty() && self.corrupt.is_empty();
        intact && self.fault.is_none() && self.snapshots.iter().all(|s| s.fault.is_none())
    }
}

/// Returns what recovery would report for a log, without locking or writing. Snapshot files are not
/// read, so `snapshot` is empty and the log is not reset to a newer published snapshot.
///
/// # Errors
/// The reason startup would reject the log, or an I/O error.
pub fn proved<D: Disk>(disk: &D) -> Result<Recovered, LogFault> {
    let (_, (state, fenced)) = with_stable_files(disk, recovery::dry_run)?;
    Ok(Recovered { fenced, ..state.recovered() })
}

/// Reads a directory's identity. Returns `None` if it has none.
///
/// # Errors
/// [`LogFault::NeedsOperator`] if the identity file cannot be used, or another I/O error.
pub fn identity<D: Disk>(disk: &D) -> Result<Option<Identity>, LogFault> {
    Identity::read(disk).map_err(|bad| match bad {
        BadIdentity::Disk(e) => read_fault("read the identity file", &e),
        BadIdentity::Refused(why) => LogFault::NeedsOperator(why),
    })
}

/// Returns the cluster id from the segment header, or from the identity file if that id is zero.
fn cluster_of<D: Disk>(disk: &D, in_header: ClusterId) -> ClusterId {
    if in_header != ClusterId::default() {
        return in_header;
    }
    match Identity::read(disk) {
        Ok(Some(identity)) => identity.cluster,
        // Only the log is verified here. Startup rejects an unusable identity file.
        Ok(None) | Err(_) => in_header,
    }
}

/// Verifies a log and its snapshot files as startup would, without modifying anything.
///
/// # Errors
/// [`LogFault::Refused`] if a newer build wrote it, or an I/O error. Corruption is described in the
/// report and is not an error.
pub fn verify<D: Disk>(disk: &D) -> Result<Report, LogFault> {
    Ok(with_stable_files(disk, |files| verify_files(disk, files))?.1.0)
}

/// Like [`verify`], for open files. Also returns the replayed state, unless the log is unreadable.
pub(crate) fn verify_files<D: Disk>(
    disk: &D,
    files: &Inventory<D::File>,
) -> Result<(Report, Option<State>), LogFault> {
    let newest = files.segments.values().rev().find_map(|l| l.header.as_ref().ok());
    let owner = newest.map_or_else(Default::default, |h| h.owner);
    let mut report = Report {
        format: FORMAT,
        member: owner.member,
        cluster: cluster_of(disk, owner.cluster),
        segments: Vec::new(),
        durable: (0, 0),
        last: LogId::default(),
        term: Term(0),
        voted_for: None,
        snapshots: snapshots(disk)?,
        damage: Vec::new(),
        corrupt: Vec::new(),
        fault: None,
    };
    let mut replayed = None;
    match analyze(files, None) {
        Ok(analysis) => {
            let (state, fenced) = recovery::replay_read_only(&analysis);
            report.fault = fenced.as_deref().map(Problem::of_fence);
            report.durable = (analysis.durable.segment, analysis.durable.offset);
            (report.term, report.voted_for) = (state.hard.term, state.hard.voted_for);
            report.last = state.last;
            report.corrupt = corrupt_entries(&state);
            describe(&mut report, files, &analysis)?;
            replayed = Some(state);
        }
        Err(fault @ (LogFault::Unopened { .. } | LogFault::Poisoned { .. })) => return Err(fault),
        Err(fault) => {
            for (unique, loaded) in &files.segments {
                let state = if loaded.header.is_err() { "damaged" } else { "unknown" };
                report.segments.push(segment_info(*unique, loaded, None, state));
            }
            report.fault = Some(Problem::of(&fault));
        }
    }
    Ok((report, replayed))
}

fn corrupt_entries(state: &State) -> Vec<CorruptEntryInfo> {
    let info = |corrupt: CorruptEntry| CorruptEntryInfo {
        index: corrupt.index,
        term: corrupt.known.map(|known| known.term),
        crc: hex(corrupt.known.map(|known| known.crc)),
    };
    state.corrupt_entries().into_iter().map(info).collect()
}

fn hex(crc: Option<u32>) -> String {
    crc.map_or_else(String::new, |crc| format!("{crc:08x}"))
}

fn describe<F: DiskFile>(
    report: &mut Report,
    files: &Inventory<F>,
    analysis: &Analysis,
) -> Result<(), LogFault> {
    for (unique, loaded) in &files.segments {
        let at = analysis.links.iter().position(|link| link.header.unique == *unique);
        let link = at.map(|n| &analysis.links[n]);
        let last = at.is_some_and(|n| n + 1 == analysis.links.len());
        let end = link.map_or(0, |link| link.end);
        let torn = last && {
            let has_nonzero_bytes = has_nonzero_bytes(&loaded.file, end, loaded.bytes);
            has_nonzero_bytes.map_err(|e| read_fault("read a segment", &e))?
        };
        let state = match link {
            None => "superseded",
            Some(link) if !link.is_intact() => "damaged",
            Some(_) if torn => "torn",
            Some(_) => "ok",
        };
        report.segments.push(segment_info(*unique, loaded, link, state));
    }
    for link in &analysis.links {
        if !files.segments.contains_key(&link.header.unique) {
            report.segments.push(SegmentInfo {
                file: link.path.clone(),
                segment: link.header.unique,
                first: link.header.first,
                records: 0,
                entries: 0,
                end: link.end,
                state: "missing",
                row: link.row,
            });
        }
        if !matches!(link.header_state, HeaderState::BothValid) {
            report.damage.push(DamageInfo {
                file: link.path.clone(),
                offset: 0,
                end: crate::format::segment::FIRST_BATCH,
                row: link.row,
                entry: None,
                crc: String::new(),
                detail: "a copy of the header does not verify; the other, or the next segment's, is used".into(),
            });
        }
        report.damage.extend(link.corruption.iter().map(|damage| DamageInfo {
            file: link.path.clone(),
            offset: damage.from,
            end: damage.to,
            row: damage.row,
            entry: damage.entry.map(|(id, _)| id),
            crc: hex(damage.entry.map(|(_, crc)| crc)),
            detail: damage.why.clone(),
        }));
    }
    report.segments.sort_by_key(|segment| segment.segment);
    Ok(())
}

fn segment_info<F>(
    segment: u64,
    loaded: &SegmentFile<F>,
    link: Option<&Link>,
    state: &'static str,
) -> SegmentInfo {
    let records = link.map_or(&[][..], |link| &link.records);
    let read = |r: &&Record| {
        !matches!(
            r.content,
            Content::CorruptEntry { .. } | Content::CorruptBatchHeader { .. } | Content::Gap(_)
        )
    };
    let entries = records.iter().filter(|r| matches!(r.content, Content::Entry(_))).count();
    SegmentInfo {
        file: loaded.path.clone(),
        segment,
        first: loaded.header.as_ref().map_or(Index(0), |h| h.first),
        records: records.iter().filter(read).count() as u64,
        entries: entries as u64,
        end: link.map_or(0, |link| link.end),
        state,
        row: link.map_or("", |link| link.row),
    }
}

fn snapshots<D: Disk>(disk: &D) -> Result<Vec<SnapshotInfo>, LogFault> {
    let files =
        snapshot_files::verify_all(disk).map_err(|e| read_fault("read the snapshots", &e))?;
    let info = |(file, result): (String, Result<SnapshotMeta, String>)| match result {
        Ok(meta) => SnapshotInfo { file, last: meta.last, bytes: meta.bytes, fault: None },
        Err(why) => SnapshotInfo { file, last: LogId::default(), bytes: 0, fault: Some(why) },
    };
    Ok(files.into_iter().map(info).collect())
}
