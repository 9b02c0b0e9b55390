//! Step 6: copy the valid records after D to a new segment before reporting them to Raft.
//!
//! This step is ours. After a process crash or a failed sync, a record can be readable from the
//! page cache without being on disk. Writing and syncing it again makes it durable. The source
//! segment is never overwritten.

use crate::disk::{Disk, DiskFile};
use crate::fault::{create_fault, poison};
use crate::format::position::{BLOCK, BLOCK_BYTES, LOG_DIR, Name, Position, align_up};
use crate::format::record::{BatchHead, Item, WritePosition, encode_batch};
use crate::format::segment::{
    Copied, Cursor, FIRST_BATCH, Join, Owner, Previous, Segment, SegmentHeader,
};
use crate::format::side_index::PendingIndex;
use crate::options::LogOptions;
use crate::recovery::classify::Analysis;
use crate::recovery::inventory::{Inventory, entry_at};
use crate::recovery::replay::{CopyStart, Ends};
use crate::state::State;
use crate::write::newest_segment::NewestMarker;
use crate::write::spare::{SpareFile, make_now, name_segment, shortest_spare, take_spare};
use holdfast_consensus::Index;
use holdfast_consensus::fault::LogFault;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The size to which startup limits a new segment if no spare exists. Zero-filling a full segment
/// can take longer than reading the log. The log soon rolls to a spare prepared in the background.
const STARTUP_SEGMENT_BYTES: u64 = 1 << 20;

/// Open segments by unique id.
pub(crate) type Segments<F> = BTreeMap<u64, Arc<Segment<F>>>;

/// An open log, ready to be written.
#[derive(Debug)]
pub(crate) struct Opened<F> {
    pub(crate) owner: Owner,
    pub(crate) state: State,
    pub(crate) segments: Segments<F>,
    pub(crate) active: Arc<Segment<F>>,
    /// Length of the active file.
    pub(crate) bytes: u64,
    /// Offset of the next batch.
    pub(crate) offset: u64,
    pub(crate) chain: u32,
    /// The end of the acknowledged records.
    pub(crate) durable: Position,
    /// Highest number used in any name.
    pub(crate) highest: u64,
    pub(crate) spares: Vec<SpareFile>,
    /// The side index to write with the next batch.
    pub(crate) pending: PendingIndex,
    /// Files that the fresh segment replaces and that could not be removed yet.
    pub(crate) superseded: Vec<String>,
    /// The file `log/newest`, unless there was no space for it.
    pub(crate) newest: Option<NewestMarker<F>>,
    /// The reason the member is fenced, if any. A fenced log is never written.
    pub(crate) fenced: Option<String>,
}

impl<F: DiskFile> Opened<F> {
    /// Opens the readable part of a fenced log without modifying it.
    pub(super) fn fenced(
        owner: Owner,
        mut files: Inventory<F>,
        analysis: &Analysis,
        state: State,
        why: String,
    ) -> Result<Self, LogFault> {
        let mut segments = BTreeMap::new();
        for link in &analysis.links {
            let Some(loaded) = files.segments.remove(&link.header.unique) else { continue };
            let cursor = Cursor { offset: link.end, chain: 0, batch_end: link.end };
            let segment = Segment::new(link.header, loaded.path, loaded.file, link.end, cursor);
            segments.insert(link.header.unique, Arc::new(segment));
        }
        let Some((_, active)) = segments.last_key_value() else {
            return Err(LogFault::Fenced { why });
        };
        let (active, bytes) = (Arc::clone(active), active.header.bytes);
        Ok(Self {
            owner,
            state,
            segments,
            active,
            bytes,
            offset: bytes,
            chain: 0,
            durable: analysis.durable,
            highest: files.highest,
            spares: Vec::new(),
            pending: PendingIndex::default(),
            superseded: Vec::new(),
            newest: None,
            fenced: Some(why),
        })
    }
}

/// The planned content of the new segment.
pub(super) struct NewSegment {
    header: SegmentHeader,
    items: Vec<Item<'static>>,
    pending: PendingIndex,
}

impl NewSegment {
    pub(super) fn plan<F: DiskFile>(
        files: &Inventory<F>,
        analysis: &Analysis,
        copy_start: &CopyStart,
        state: &State,
        ends: Ends,
    ) -> Result<Self, LogFault> {
        let kept = ends.kept;
        let prev = state.id_at(kept).unwrap_or(state.base);
        let too_large = |e: crate::format::record::TooLarge| poison("copy the end of the log", e.0);
        let mut items: Vec<_> = copy_start.pending(analysis).take().into_iter().collect();
        items.push(Item::meta(&state.meta_at(prev)).map_err(too_large)?);
        let mut cleared = false;
        // A base that compaction has passed is obsolete. Its copy would move the log back.
        if let Some((segment, offset, meta)) = &state.rebased
            && meta.last.index >= state.base.index
            && !copy_start.keeps(analysis, *segment, *offset)
        {
            // If no entry after the base stays in place, the base record discards all earlier
            // entries.
            cleared = kept == state.base.index;
            items.push(Item::base(meta, !cleared).map_err(too_large)?);
        }
        if ends.at_copy_start > kept && !cleared {
            let needs = u32::try_from(state.last.index.0 - kept.0).unwrap_or(u32::MAX);
            items.push(Item::Truncate { from: kept.next(), needs });
        }
        // Visit only the indexes that may move. In a long log, almost all entries stay in place.
        for index in copy_start
            .rewritten_indexes(analysis, kept)
            .into_iter()
            .chain((kept.next().0..=state.last.index.0).map(Index))
        {
            let Some(at) = state.entry(index) else { continue };
            let stays = index <= kept
                && (at.is_corrupt() || copy_start.keeps(analysis, at.segment, at.offset));
            if stays {
                continue;
            }
            let item = Item::owned_entry(&entry_at(files, index, at)?).map_err(too_large)?;
            // An index in the retained prefix comes from a repair record. Copy it as a repair.
            items.push(if index <= kept { Item::Repair(Box::new(item)) } else { item });
        }
        let (join, source, previous) = Self::join(analysis, copy_start);
        let copied = Some(Copied { source, last: state.last.index, ..Copied::default() });
        let boot = state.boot;
        let header = SegmentHeader {
            first: kept.next(),
            prev,
            join,
            copied,
            boot,
            previous,
            ..Default::default()
        };
        Ok(Self { header, items, pending: PendingIndex::default() })
    }

    fn join(analysis: &Analysis, copy_start: &CopyStart) -> (Join, Position, Previous) {
        let source = copy_start.position(analysis);
        let Some(link) = analysis.links.get(copy_start.at) else {
            return (Join::default(), source, Previous::default());
        };
        let header = &link.header;
        if copy_start.offset == FIRST_BATCH {
            return (header.join, source, header.previous);
        }
        let last = link.records.iter().take_while(|r| r.offset < copy_start.offset).last();
        let chain = last.map_or(header.join.chain, |r| r.header.crc);
        (Join { unique: header.unique, end: copy_start.offset, chain }, source, header.repeated())
    }

    #[expect(clippy::too_many_arguments, reason = "the last step uses the results of all others")]
    pub(super) fn write<D: Disk>(
        mut self,
        disk: &D,
        owner: Owner,
        options: &LogOptions,
        files: Inventory<D::File>,
        analysis: &Analysis,
        copy_start: &CopyStart,
        mut state: State,
    ) -> Result<Opened<D::File>, LogFault> {
        let items_size: u64 = self.items.iter().map(Item::size).sum();
        let lines: u64 =
            PendingIndex::overhead(1) + self.items.iter().map(PendingIndex::cost).sum::<u64>();
        let needed = FIRST_BATCH + align_up(items_size + BLOCK) + align_up(lines) + 2 * BLOCK;
        let mut highest = files.highest;
        let mut spares = known_spares(&files, options.segment_bytes);
        let spare = match spares.pop() {
            Some(spare) => spare,
            None => {
                highest += 1;
                create_startup_spare(
                    disk,
                    highest,
                    needed,
                    options.segment_bytes.min(STARTUP_SEGMENT_BYTES),
                )?
            }
        };
        highest += u64::from(!spare.fresh);
        let unique = highest;
        let (file, bytes) = take_spare(disk, spare, unique, needed)?;
        self.header = SegmentHeader { unique, owner, bytes, reused: spare.used, ..self.header };
        let (offsets, chain) = self.write_copy(&file, &state, analysis)?;
        // The name appears only when the copy is complete and durable.
        let path = name_segment(disk, &mut self.header, needed)
            .and_then(|path| disk.sync_dir(LOG_DIR).map(|()| path))
            .map_err(|e| create_fault("name the fresh segment", &e))?;
        self.relocate(&mut state, &offsets);
        let end = self.header.copied.unwrap_or_default().end;
        let active = Segment::new(self.header, path, file, 0, Cursor::start(&self.header));
        let durable = Position::new(unique, align_up(end));
        // Advance D into the new segment before reporting anything.
        let (offset, chain) = self.write_watermark(&active.file, &state, durable, chain)?;
        active.publish(offset);
        let newest = NewestMarker::open_and_record(disk, unique)?;
        let active = Arc::new(active);
        let (segments, mut superseded) =
            keep_segments(files, analysis, copy_start, &active, options.segment_bytes);
        // Ignore errors, because the log no longer needs these files. Failing here would make the
        // next reopen look for acknowledged records in a file that may be gone.
        remove_superseded(disk, &mut superseded).ok();
        let durable = Position::new(unique, offset);
        Ok(Opened {
            owner,
            state,
            segments,
            active,
            bytes: self.header.bytes,
            offset,
            chain,
            durable,
            highest,
            spares,
            pending: self.pending,
            superseded,
            newest,
            fenced: None,
        })
    }

    /// Writes header and copy, and syncs them.
    fn write_copy<F: DiskFile>(
        &mut self,
        file: &F,
        state: &State,
        analysis: &Analysis,
    ) -> Result<(Vec<u64>, u32), LogFault> {
        let unique = self.header.unique;
        let prev = self.header.prev;
        let head = BatchHead { hard: state.hard, durable: analysis.durable, seq: 0, prev };
        // The buffer mirrors the file, so it starts with the two header blocks.
        let mut buffer = self.header.blocks();
        let at = WritePosition { unique, origin: 0, chain: self.header.join.chain };
        let (offsets, chain) = encode_batch(&mut buffer, at, &head, &self.items);
        self.pending.batch(Position::new(unique, FIRST_BATCH), prev, &self.items);
        if let Some(copied) = &mut self.header.copied {
            copied.end = buffer.len() as u64;
            copied.crc = chain;
        }
        let blocks = self.header.blocks();
        buffer[..blocks.len()].copy_from_slice(&blocks);
        buffer.resize(buffer.len().next_multiple_of(BLOCK_BYTES), 0);
        (file.write_at(0, &buffer))
            .and_then(|()| file.sync())
            .map_err(|e| create_fault("write the fresh segment", &e))?;
        Ok((offsets, chain))
    }

    /// Writes and syncs a watermark that marks the copy as durable. Returns the offset of the next
    /// batch and the CRC of the last record.
    fn write_watermark<F: DiskFile>(
        &mut self,
        file: &F,
        state: &State,
        durable: Position,
        chain: u32,
    ) -> Result<(u64, u32), LogFault> {
        let watermark = Item::Watermark { at: durable, commit: state.commit };
        let watermark: Vec<_> = self.pending.take().into_iter().chain([watermark]).collect();
        let head = BatchHead { hard: state.hard, durable, seq: 0, prev: state.last };
        let mut buffer = Vec::new();
        let at = WritePosition { unique: durable.segment, origin: durable.offset, chain };
        let (_, chain) = encode_batch(&mut buffer, at, &head, &watermark);
        buffer.resize(buffer.len().next_multiple_of(BLOCK_BYTES), 0);
        self.pending.batch(durable, state.last, &watermark);
        (file.write_at(durable.offset, &buffer))
            .and_then(|()| file.sync())
            .map_err(|e| create_fault("write the watermark of the fresh segment", &e))?;
        Ok((durable.offset + buffer.len() as u64, chain))
    }

    /// Points the copied entries at their locations in the new segment.
    fn relocate(&self, state: &mut State, offsets: &[u64]) {
        for (item, offset) in self.items.iter().zip(offsets) {
            let index = match item {
                Item::Entry { id, .. } => id.index,
                Item::Repair(entry) => match entry.as_ref() {
                    Item::Entry { id, .. } => id.index,
                    _ => continue,
                },
                _ => continue,
            };
            let at = index.0.checked_sub(state.first().0).and_then(|at| usize::try_from(at).ok());
            if let Some(entry) = at.and_then(|at| state.entries.get_mut(at)) {
                (entry.segment, entry.offset) = (self.header.unique, *offset);
            }
        }
        state.rebased = None;
    }
}

/// Creates a spare of `usual` bytes, or of only `needed` bytes if the disk is full. Most full disks
/// still have that much space.
fn create_startup_spare<D: Disk>(
    disk: &D,
    number: u64,
    needed: u64,
    usual: u64,
) -> Result<SpareFile, LogFault> {
    match make_now(disk, number, needed.max(usual)) {
        Err(LogFault::Full { .. }) => make_now(disk, number, align_up(needed)),
        made => made,
    }
}

/// Returns the complete spares for segments of `bytes`. The last one is used first.
fn known_spares<F>(files: &Inventory<F>, bytes: u64) -> Vec<SpareFile> {
    let usable = files.spares.iter().filter(|(_, len)| *len >= shortest_spare(bytes));
    usable
        .map(|&(number, len)| SpareFile { number, bytes: bytes.max(len), fresh: false, used: true })
        .collect()
}

/// Returns the segments that stay in the log, and the paths of the superseded files.
fn keep_segments<F: DiskFile>(
    mut files: Inventory<F>,
    analysis: &Analysis,
    copy_start: &CopyStart,
    active: &Arc<Segment<F>>,
    bytes: u64,
) -> (Segments<F>, Vec<String>) {
    let retained = copy_start.at + usize::from(copy_start.offset > FIRST_BATCH);
    let mut segments = BTreeMap::new();
    for (n, link) in analysis.links.iter().enumerate().take(retained) {
        let header = link.header;
        let Some(loaded) = files.segments.remove(&header.unique) else { continue };
        let end = if n == copy_start.at { copy_start.offset } else { link.end };
        let before = link.records.partition_point(|r| r.offset < end);
        let last = before.checked_sub(1).map(|at| &link.records[at]);
        let chain = last.map_or(header.join.chain, |r| r.header.crc);
        let cursor = Cursor { offset: end, chain, batch_end: end };
        let segment = Segment::new(header, loaded.path, loaded.file, end, cursor);
        segments.insert(header.unique, Arc::new(segment));
    }
    segments.insert(active.header.unique, Arc::clone(active));
    // Short spares were created with a different segment size.
    let short = files.spares.iter().filter(|(_, len)| *len < shortest_spare(bytes));
    let short = short.map(|(number, _)| Name::Spare { number: *number }.path());
    let superseded = files.segments.into_values().map(|loaded| loaded.path);
    (segments, superseded.chain(files.unfinished).chain(short).collect())
}

/// Removes superseded files durably. On an error, the list is left unchanged for a retry.
pub(crate) fn remove_superseded<D: Disk>(
    disk: &D,
    superseded: &mut Vec<String>,
) -> Result<(), LogFault> {
    if superseded.is_empty() {
        return Ok(());
    }
    (superseded.iter().try_for_each(|path| holdfast_disk::tree::remove_file(disk, path)))
        .and_then(|()| disk.sync_dir(LOG_DIR))
        .map_err(|e| poison("remove superseded files", e))?;
    superseded.clear();
    Ok(())
}
