//! Writing: batches, segment changes, watermarks.

use crate::disk::{Disk, DiskFile};
use crate::fault::{create_fault, poison};
use crate::format::position::{BLOCK, BLOCK_BYTES, LOG_DIR, Position, align_up};
use crate::format::record::{
    BATCH_RECORD, BatchHead, Header, Item, WritePosition, encode_batch, shared_entry,
};
use crate::format::segment::{Cursor, FIRST_BATCH, Join, Segment, SegmentHeader};
use crate::format::side_index::PendingIndex;
use crate::log::{Log, RESERVED_SPARES};
use crate::sync::Ordering;
use crate::write::spare::{Spare, SpareFile, SpareStatus, make_now, name_segment, take_spare};
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::{Entry, HardState, Index, Seq, Term};
use std::sync::Arc;

/// The bytes of a segment that are reserved for elections: one eighth, at most 1 MiB. An election
/// needs up to six blocks (term, vote, first entry and a watermark after each), so a small segment
/// reserves up to a quarter.
fn room_for_votes(segment: u64) -> u64 {
    (segment / 8).max((6 * BLOCK).min(segment / 4)).min(1 << 20)
}

/// Records that are about to be written.
#[derive(Debug, Default)]
pub(crate) struct Planned<'a> {
    items: Vec<Item<'a>>,
    /// Their total size.
    pub(crate) bytes: u64,
    /// True if they include a truncation.
    truncates: bool,
}

impl<'a> Planned<'a> {
    pub(crate) fn of(items: Vec<Item<'a>>) -> Self {
        let mut planned = Self::default();
        items.into_iter().for_each(|item| planned.push(item));
        planned
    }

    #[inline(always)]
    fn push(&mut self, item: Item<'a>) {
        self.bytes += item.size();
        self.truncates |= matches!(item, Item::Truncate { .. });
        self.items.push(item);
    }

    /// Prepends the first record of a new segment.
    pub(crate) fn begin_with(&mut self, item: Item<'a>) {
        self.bytes += item.size();
        self.items.insert(0, item);
    }
}

impl<D: Disk> Log<D> {
    /// Writes the batches in order and syncs once. Rolling to a new segment needs additional syncs.
    /// Nothing is acknowledged before the last one.
    pub(crate) fn try_persist(&mut self, batches: &[Persist]) -> Result<Seq, LogFault> {
        let Some(seq) = batches.iter().map(|b| b.seq).max() else { return Ok(self.seq) };
        let hard = batches.iter().rev().find_map(|b| b.hard).unwrap_or(self.state.hard);
        self.check_hard(hard);
        let planned = self.plan(batches)?;
        // Allocate all space before writing the first byte.
        let wanted = self.segments_needed(&planned);
        self.ensure_spares(&wanted)?;
        let last = wanted.is_empty() && self.spares.len() <= RESERVED_SPARES;
        if last && batches.iter().any(Persist::has_commands) {
            self.leave_room(&planned)?;
        }
        self.state.hard = hard;
        self.seq = self.seq.max(seq);
        self.write_and_sync(planned)?;
        Ok(self.seq)
    }

    /// Asserts that the term never decreases and that a vote never changes within a term (Raft
    /// paper, Figure 2).
    fn check_hard(&self, hard: HardState) {
        let old = self.state.hard;
        assert!(hard.term >= old.term, "the term never goes back");
        let changed = hard.voted_for.is_some_and(|new| old.voted_for.is_some_and(|old| old != new));
        assert!(hard.term > old.term || !changed, "a vote is never changed within its term");
    }

    /// The records of these batches, checked against the log before anything is written.
    fn plan<'a>(&self, batches: &'a [Persist]) -> Result<Planned<'a>, LogFault> {
        let mut planned = Planned::default();
        // Allow for one truncation per batch, and for the side index.
        planned.items.reserve(1 + batches.iter().map(|b| b.append.len() + 1).sum::<usize>());
        let mut next = self.state.last.index.next();
        let (mut term, mut time) = (self.state.last.term, self.state.time);
        for batch in batches {
            let at = next;
            let reject = |what: String| {
                LogFault::Refused(format!(
                    "persist {}: {what}; the log continues at {at}",
                    batch.seq
                ))
            };
            if let Some(from) = batch.truncate_from {
                if from > next || from <= self.state.base.index {
                    return Err(reject(format!("truncation from {from} is outside the log")));
                }
                if self.state.corrupt.get(&from.prev()) == Some(&false) {
                    let why = "it would leave an entry of unknown identity at the end";
                    return Err(reject(format!("truncation from {from}: {why}")));
                }
                let needs = u32::try_from(batch.append.len()).unwrap_or(u32::MAX);
                planned.push(Item::Truncate { from, needs });
                next = from;
                // `state` does not include the entries from earlier batches of this call.
                term = self.state.id_at(from.prev()).map_or(Term(0), |id| id.term);
                time = self.state.time_at(from.prev()).unwrap_or_default();
            }
            if let Some(first) = batch.append.first()
                && first.index != next
            {
                return Err(reject(format!("entries from {} leave a gap", first.index)));
            }
            for entry in &batch.append {
                if entry.id.term < term || entry.time < time {
                    let bound = format!("term {term} and log time {time}");
                    return Err(reject(format!("entry {} goes back before {bound}", entry.id)));
                }
                (term, time) = (entry.id.term, entry.time);
                planned.push(Item::entry(entry).map_err(|e| reject(e.0))?);
            }
            next = Index(next.0 + batch.append.len() as u64);
        }
        Ok(planned)
    }

    /// Returns the repair records to write, and the indexes that are intact afterwards. Rejects an
    /// entry that does not match the corrupt one, before anything is written.
    pub(crate) fn plan_repair<'a>(
        &mut self,
        entries: &'a [Entry],
    ) -> Result<(Vec<Item<'a>>, Vec<Index>), LogFault> {
        let mut entries: Vec<&Entry> = entries.iter().collect();
        entries.sort_by_key(|e| e.id.index);
        entries.dedup_by_key(|e| e.id.index);
        let (mut items, mut repaired, mut below) = (Vec::new(), Vec::new(), Term(0));
        for entry in entries {
            self.detect_corruption(entry.id.index);
            if !self.state.corrupt.contains_key(&entry.id.index) {
                repaired.extend(self.contains(entry).then_some(entry.id.index));
                continue;
            }
            let item = Item::entry(entry).map_err(|e| LogFault::Refused(e.0))?;
            let Item::Entry { crc, .. } = &item else { continue };
            if let Some(why) = self.state.repair_mismatch(entry.id, *crc) {
                return Err(LogFault::Refused(why));
            }
            if entry.id.term < below {
                return Err(LogFault::Refused("the terms of the entries decrease".into()));
            }
            below = entry.id.term;
            items.push(Item::Repair(Box::new(item)));
            repaired.push(entry.id.index);
        }
        Ok((items, repaired))
    }

    /// True if the log has this exact entry.
    fn contains(&self, entry: &Entry) -> bool {
        let crc = entry.identity().ok().map(|identity| identity.crc);
        let at = self.state.entry(entry.id.index);
        at.is_some_and(|at| at.term == entry.id.term && Some(at.crc) == crc)
    }

    /// Rereads an entry and marks it if it became corrupt after the log was opened. This checks the
    /// record's CRC too, to agree with recovery and the scrub.
    fn detect_corruption(&mut self, index: Index) {
        let Some(at) = self.state.entry(index).copied().filter(|at| !at.is_corrupt()) else {
            return;
        };
        let Some(segment) = self.segments.get(&at.segment) else { return };
        let mut record = vec![0; usize::try_from(at.size).unwrap_or_default()];
        let read = segment.file.read_at(at.offset, &mut record).is_ok();
        let verifies = |header: Header| header.verifies(at.segment, at.offset, &record);
        let valid = read
            && Header::parse(&record).is_ok_and(verifies)
            && shared_entry(&record.into())
                .is_ok_and(|e| e.identity().is_ok_and(|i| i.term == at.term && i.crc == at.crc));
        if !valid {
            self.state.mark_corrupt(index);
        }
    }

    /// Returns the sizes of the new segments that these records need. It may overestimate.
    pub(crate) fn segments_needed(&self, planned: &Planned<'_>) -> Vec<u64> {
        if !planned.truncates && self.fits(self.overhead() + planned.bytes) {
            return Vec::new();
        }
        let items = &planned.items;
        let (mut bytes, mut offset, mut size) = (self.bytes, self.offset, self.overhead());
        let mut first = self.active.header.first;
        let mut wanted = Vec::new();
        let configurations: u64 = (items.iter())
            .filter(|i| matches!(i, Item::Entry { membership: Some(_), .. }))
            .map(Item::size)
            .sum();
        // A new segment starts with a side index, which at worst covers all of these items.
        let lines = items.iter().map(PendingIndex::cost).sum::<u64>();
        if items.is_empty() && align_up(offset + size) + BLOCK > bytes {
            wanted.push(self.fresh_size(0));
        }
        for item in items {
            let opens = matches!(item, Item::Truncate { from, .. } if *from < first);
            if opens || align_up(offset + size + item.size()) + BLOCK > bytes {
                let needed = self.fresh_size(item.size() + configurations + lines);
                wanted.push(needed);
                // The writer may roll later than this, so any later truncation may open a segment.
                first = Index(u64::MAX);
                bytes = needed.max(self.options.segment_bytes);
                offset = FIRST_BATCH;
                size = needed - FIRST_BATCH - BLOCK - item.size();
            }
            size += item.size();
        }
        // For the same reason, a large record may land in any earlier segment of the plan.
        for at in (1..wanted.len()).rev() {
            wanted[at - 1] = wanted[at - 1].max(wanted[at]);
        }
        wanted
    }

    /// Bytes of a fresh segment that can hold records of `size` bytes in its first batch.
    pub(crate) fn fresh_size(&self, size: u64) -> u64 {
        let widest = self.state.memberships.iter().map(|(_, m)| {
            // Ids and names, their lengths, and the fixed part of a meta record.
            let names: usize = m.names.values().map(|n| n.len() + 16).sum();
            (m.voters.len() + m.outgoing.len() + m.learners.len()) * 8 + names
        });
        let meta = align_up((widest.max().unwrap_or(0) + 512) as u64);
        let lines = self.pending.size() + PendingIndex::overhead(2);
        FIRST_BATCH + meta + align_up(BATCH_RECORD as u64 + lines + size) + BLOCK
    }

    /// The size of the next batch's header and side index.
    pub(crate) fn overhead(&self) -> u64 {
        BATCH_RECORD as u64 + self.pending.size()
    }

    /// Prepares spares of at least these sizes, to be used in this order, plus the reserve for a
    /// restart.
    pub(crate) fn ensure_spares(&mut self, wanted: &[u64]) -> Result<(), LogFault> {
        if wanted.is_empty() {
            return Ok(());
        }
        let mut queue = Vec::with_capacity(wanted.len());
        let mut result = Ok(());
        for bytes in wanted {
            if let Some(at) = self.spares.iter().rposition(|s| s.bytes >= *bytes) {
                queue.push(self.spares.remove(at));
                continue;
            }
            result = self.make_spare(*bytes).map(|spare| queue.push(spare));
            if result.is_err() {
                break;
            }
        }
        while result.is_ok() && self.spares.len() < RESERVED_SPARES {
            result = self.make_spare(0).map(|spare| self.spares.push(spare));
        }
        self.spares.extend(queue.into_iter().rev());
        result
    }

    /// Starts a spare of at least `bytes`. It reuses a compacted segment if it can, which needs no space or zero-filling.
    pub(crate) fn next_spare(&mut self, bytes: u64, spare_status: Arc<SpareStatus>) -> Spare<D> {
        let usual = self.options.segment_bytes;
        if let Some(number) = self.retired.pop_if(|_| bytes <= usual) {
            return Spare::recycled(self.disk.clone(), number, usual, spare_status);
        }
        self.highest += 1;
        let mut spare = Spare::new(self.disk.clone(), self.highest, usual.max(bytes), spare_status);
        spare.exceeds_limit = self.exceeds_limit();
        spare
    }

    /// Creates a spare synchronously, and records whether that failed.
    fn make_spare(&mut self, bytes: u64) -> Result<SpareFile, LogFault> {
        let made = self.next_spare(bytes, Arc::default()).finish();
        self.spare_status.failed.store(made.is_err(), Ordering::Release);
        made
    }

    /// True if `size` bytes of commands leave room for votes in the active segment.
    pub(crate) fn fits_commands(&self, size: u64) -> bool {
        self.fits(size + room_for_votes(self.bytes))
    }

    /// Lets commands use the segment's reserve only if another spare can be created. The reserve is
    /// for votes, the first entry of a term and configuration changes. This rule is ours: a member
    /// with a full disk must still be able to elect one that has space.
    fn leave_room(&mut self, planned: &Planned<'_>) -> Result<(), LogFault> {
        if !self.fits_commands(self.overhead() + planned.bytes) {
            let spare = self.make_spare(0)?;
            self.spares.insert(0, spare);
        }
        Ok(())
    }

    /// Writes records as one batch, or as several if a segment ends among them, and syncs.
    pub(crate) fn write_and_sync(&mut self, planned: Planned<'_>) -> Result<(), LogFault> {
        self.dirty = true;
        let Planned { mut items, bytes, truncates } = planned;
        let (mut part, mut size) = (Vec::new(), self.overhead());
        if !truncates && self.fits(size + bytes) {
            // Everything fits into one batch in this segment.
            part = std::mem::take(&mut items);
        } else if items.is_empty() {
            part = self.roll(None, 0)?;
        }
        let mut remaining = bytes;
        for item in items {
            let truncate_from = match &item {
                Item::Truncate { from, .. } => Some(*from),
                _ => None,
            };
            let opens = truncate_from.is_some_and(|from| from < self.active.header.first);
            if opens || !self.fits(size + item.size()) {
                if !part.is_empty() {
                    self.write_batch(&mut part)?;
                }
                part = self.roll(truncate_from, remaining)?;
                size = self.overhead() + part.iter().map(Item::size).sum::<u64>();
            }
            size += item.size();
            remaining -= item.size();
            part.push(item);
        }
        self.write_batch(&mut part)?;
        self.sync()?;
        self.acknowledge();
        Ok(())
    }

    /// Seals the active segment and starts a new one. Returns the records that must open its first
    /// batch. `remaining` is the size of the records still to be written.
    ///
    /// A pending truncation is applied first, so that it does not reach below the new segment's
    /// first index. The segment can then be replayed without older ones.
    fn roll(
        &mut self,
        truncate_from: Option<Index>,
        remaining: u64,
    ) -> Result<Vec<Item<'static>>, LogFault> {
        self.seal(self.state.hard)?;
        if let Some(from) = truncate_from {
            self.state.truncate(from).map_err(LogFault::Refused)?;
            self.changes.truncate(from);
        }
        self.enter_fresh_segment(remaining)?;
        let meta = self.state.meta_at(self.state.last);
        Ok(vec![Item::meta(&meta).map_err(|e| LogFault::Refused(e.0))?])
    }

    /// Appends one batch, padded to full sectors, without syncing.
    fn write_batch(&mut self, items: &mut Vec<Item<'_>>) -> Result<(), LogFault> {
        let segment = self.active.header.unique;
        let (prev, durable, seq) = (self.state.last, self.durable, self.seq.0);
        let head = BatchHead { hard: self.state.hard, durable, seq, prev };
        if let Some(index) = self.pending.take() {
            items.insert(0, index);
        }
        self.buffer.clear();
        let at = WritePosition { unique: segment, origin: self.offset, chain: self.chain };
        let (offsets, chain) = encode_batch(&mut self.buffer, at, &head, items.as_slice());
        self.pending.batch(Position::new(segment, self.offset), prev, items);
        let end = align_up(self.offset + self.buffer.len() as u64);
        let padded = usize::try_from(end - self.offset).unwrap_or(usize::MAX);
        assert!(end + BLOCK <= self.bytes, "a batch was planned to fit its segment");
        self.buffer.resize(padded, 0);
        (self.active.file.write_at(self.offset, &self.buffer))
            .map_err(|e| poison("write the log", e))?;
        for (item, at) in items.iter().zip(offsets) {
            self.state.written(segment, self.offset + at, item).map_err(LogFault::Refused)?;
            match item {
                Item::Truncate { from, .. } => self.changes.truncate(*from),
                Item::Repair(entry) => {
                    if let Item::Entry { id, .. } = **entry {
                        self.changes.repair(id.index);
                    }
                }
                _ => {}
            }
        }
        items.clear();
        (self.offset, self.chain) = (end, chain);
        // Release the memory of an unusually large batch.
        self.buffer.shrink_to(1 << 20);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), LogFault> {
        self.active.file.sync().map_err(|e| poison("sync the log", e))
    }

    /// Ends the active segment. Its last block was kept free for this.
    pub(crate) fn seal(&mut self, hard: HardState) -> Result<(), LogFault> {
        self.dirty = true;
        let (prev, durable, seq) = (self.state.last, self.durable, self.seq.0);
        let head = BatchHead { hard, durable, seq, prev };
        let seal = [Item::Seal { last: self.state.last }];
        let mut buffer = Vec::new();
        let unique = self.active.header.unique;
        let at = WritePosition { unique, origin: self.offset, chain: self.chain };
        let (_, chain) = encode_batch(&mut buffer, at, &head, &seal);
        // The seal must fit into one block, so the side index goes into the next segment.
        self.pending.batch(Position::new(unique, self.offset), prev, &seal);
        buffer.resize(BLOCK_BYTES, 0);
        (self.active.file.write_at(self.offset, &buffer))
            .map_err(|e| poison("seal a segment", e))?;
        self.sync()?;
        (self.offset, self.chain) = (self.offset + BLOCK, chain);
        self.active.publish(self.offset);
        Ok(())
    }

    /// Makes a new segment active. The header is synced before the file gets its name, and the name
    /// is synced before the first batch. A segment that shrinks on a full disk still has room for
    /// `remaining` bytes of records.
    pub(crate) fn enter_fresh_segment(&mut self, remaining: u64) -> Result<(), LogFault> {
        let spare = match self.spares.pop() {
            Some(spare) => spare,
            None => {
                self.highest += 1;
                make_now(&self.disk, self.highest, self.options.segment_bytes)?
            }
        };
        if !spare.fresh || spare.number != self.highest {
            self.highest += 1;
        }
        let unique = self.highest;
        let least = self.fresh_size(remaining);
        let (file, bytes) = take_spare(&self.disk, spare, unique, least.min(spare.bytes))?;
        let previous = self.active.header.unique;
        let mut header = SegmentHeader {
            unique,
            owner: self.owner,
            first: self.state.last.index.next(),
            prev: self.state.last,
            join: Join { unique: previous, end: self.offset, chain: self.chain },
            copied: None,
            bytes,
            boot: self.state.boot,
            previous: self.active.header.repeated(),
            reused: spare.used,
        };
        let path = (file.write_at(0, &header.blocks()))
            .and_then(|()| file.sync())
            .and_then(|()| name_segment(&self.disk, &mut header, least))
            .and_then(|path| self.disk.sync_dir(LOG_DIR).map(|()| path))
            .map_err(|e| create_fault("begin a segment", &e))?;
        self.newest.as_mut().map_or(Ok(()), |newest| newest.record(unique))?;
        let segment = Segment::new(header, path, file, 0, Cursor::start(&header));
        self.active = Arc::new(segment);
        self.segments.insert(unique, Arc::clone(&self.active));
        (self.bytes, self.offset) = (header.bytes, FIRST_BATCH);
        Ok(())
    }

    /// Records that the last batch was synced, so that recovery does not mistake its corruption for
    /// a torn write. The first call after a sync writes the durable position and the commit index.
    /// A second call syncs them, unless another write already has.
    pub(crate) fn try_watermark(&mut self, commit: Index) -> Result<(), LogFault> {
        if self.unsynced {
            self.dirty = true;
            self.sync()?;
            self.acknowledge();
            self.last_watermark.0 = self.durable;
        }
        let changed = self.durable != self.last_watermark.0 || commit > self.last_watermark.1;
        let item = Item::Watermark { at: self.durable, commit: commit.max(self.state.commit) };
        // Do not roll for a watermark. The next batch header records the same position.
        if !changed || !self.fits(self.overhead() + item.size()) {
            return Ok(());
        }
        self.dirty = true;
        self.write_batch(&mut vec![item])?;
        self.last_watermark = (self.durable, commit.max(self.last_watermark.1));
        // The write completed, so later batches can follow it even before it is synced.
        (self.unsynced, self.dirty) = (true, false);
        Ok(())
    }
}
