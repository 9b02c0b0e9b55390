//! Corruption of synced log data (bit rot).
//!
//! # Injected faults
//! While a process is down, a few bits are flipped or a block or a segment is zeroed below the log's durable
//! position. This can hit records, the side index, headers and padding. Startup reads every byte,
//! so it finds the corruption.
//!
//! # Faults that are not injected
//! - Corruption above the durable position. Within a second of the last write it is
//!   indistinguishable from a torn write, and counts as the loss of the member.
//! - Corruption of bytes that the running process has verified. The process serves them unchecked
//!   until a scrub or the next startup.
//! - Corruption on so many members that the rest are not a majority. A member counts as failed
//!   until its log is repaired, or permanently if it is fenced.
//!
//! # What a cluster must guarantee
//! It neither loses nor invents an entry. Progress may have to wait for the member with the only
//! intact copy.

use super::Subject;
use super::WorldOf;
use crate::check::{Verdict, Violation};
use crate::choices::Stream;
use crate::faults::Fault;
use crate::trace::What;
use holdfast_consensus::Recovered;
use holdfast_consensus::fault::LogFault;
use holdfast_log::{MemDisk, inspect};
use std::cmp::Ordering;

/// The maximum number of bits that one fault flips.
const BITS_MAX: u64 = 6;
/// The maximum distance in bytes between clustered flips.
const CLUSTER_BYTES: u64 = 6000;
/// The approximate number of meaningful bytes in a segment header.
const HEADER: u64 = 120;
/// The distance from the first copy of a header to the second.
const HEADER_COPY_OFFSET: u64 = 4096;
/// The unit in which a disk loses data.
const BLOCK: u64 = 4096;

/// Returns each log file with the length that the synced data shows to be durable. Returns nothing
/// if earlier corruption has made the log unreadable.
///
/// Unsynced writes of a killed process do not count. A watermark waits up to a second for its sync,
/// and corruption of the newest batch in that second counts as the loss of the member. Files that
/// the process deleted just before the kill are omitted, although the synced image still lists
/// them.
pub fn durable_lengths(disk: &MemDisk) -> Vec<(String, u64)> {
    let Ok(report) = inspect::verify(&disk.synced(&["log/", "snap/"])) else { return Vec::new() };
    let (segment, offset) = report.durable;
    let durable_len = |s: &inspect::SegmentInfo| match s.segment.cmp(&segment) {
        Ordering::Less => s.end,
        Ordering::Equal => offset,
        Ordering::Greater => 0,
    };
    let left = disk.files();
    let present = report.segments.iter().filter(|s| s.state != "missing");
    let present = present.filter(|s| left.contains_key(&s.file));
    present.map(|s| (s.file.clone(), durable_len(s))).collect()
}

/// A file name and a byte offset.
pub(crate) type FileOffset = (String, u64);

/// Returns, for each entry, one byte of its record and one byte of its side index record. If both
/// are corrupt, recovery cannot identify the entry.
pub(crate) fn identities(disk: &MemDisk) -> Result<Vec<(u64, [FileOffset; 2])>, LogFault> {
    let (mut waiting, mut found) = (Vec::new(), Vec::new());
    for record in inspect::records(disk)? {
        let record = record?;
        let at = (record.file, record.offset + record.len.saturating_sub(9));
        match record.kind {
            // The side index of a batch is stored in the next batch.
            "index" => {
                let both = |(index, entry)| (index, [entry, at.clone()]);
                found.extend(waiting.drain(..).map(both));
            }
            "entry" if record.ok => waiting.push((record.index.0, at)),
            _ => {}
        }
    }
    Ok(found)
}

impl<S: Subject> WorldOf<S> {
    /// Crashes a node and corrupts its log before it restarts.
    pub(super) fn corrupt_log(&mut self, node: usize, power: bool) -> Verdict {
        // Before the first commit, no data needs protection.
        if self.committed().0 == 0 || !self.may_fail(node) {
            return Ok(());
        }
        if self.nodes[node].is_running() {
            self.crash(node, power);
        }
        let places = durable_lengths(&self.nodes[node].disk);
        if self.choices.chance("rot-identity", 100) {
            return self.corrupt_identity(node, &places);
        }
        if self.choices.chance("rot-zero", 150) {
            return self.zero_block(node, &places);
        }
        let all: u64 = places.iter().map(|(_, len)| len).sum();
        for at in self.draw_offsets(all, &places) {
            let bit = u8::try_from(self.choices.bits(Stream::Disk) % 8).unwrap_or(0);
            let mut at = at;
            for (file, len) in &places {
                if at < *len {
                    self.flip(node, file, at, bit)?;
                    break;
                }
                at -= len;
            }
        }
        Ok(())
    }

    /// Corrupts an entry and the side index record that identifies it.
    fn corrupt_identity(&mut self, node: usize, places: &[(String, u64)]) -> Verdict {
        let Ok(mut all) = identities(&self.nodes[node].disk) else { return Ok(()) };
        let is_durable =
            |(file, at): &FileOffset| places.iter().any(|(f, len)| f == file && at < len);
        all.retain(|(_, both)| both.iter().all(is_durable));
        if all.is_empty() {
            return Ok(());
        }
        let (_, both) = all.swap_remove(self.choices.pick("rot-entry", all.len()));
        both.iter().try_for_each(|(file, at)| self.flip(node, file, *at, 3))
    }

    /// A block or a file of a log reads as zeros, which is also how the unwritten rest of a segment looks.
    fn zero_block(&mut self, node: usize, places: &[(String, u64)]) -> Verdict {
        let blocks: Vec<_> = places
            .iter()
            .flat_map(|(file, len)| (0..len / BLOCK).map(move |it| (file, it * BLOCK)))
            .collect();
        if blocks.is_empty() {
            return Ok(());
        }
        let (file, start) = blocks[self.choices.pick("rot-block", blocks.len())];
        let per_mille = if self.choices.plays_everything() { 400 } else { 0 };
        let n = &mut self.nodes[node];
        let (start, end) = match self.choices.chance("rot-whole-file", per_mille) {
            true => (0, n.disk.files()[file].len() as u64),
            false => (start, start + BLOCK),
        };
        n.disk.zero(file, start..end).map_err(|e| {
            Violation::new("plot", format!("{} {file} offset {start}: {e}", n.name))
        })?;
        (n.damaged, n.sick) = (true, true);
        self.faults.count(Fault::Rotten);
        let text = format!("the bytes {start} to {end} of {file} are zeroed");
        self.note(Some(node), || What::fault("rot", text));
        Ok(())
    }

    /// Draws the offsets to corrupt, counted across all durable ranges. They are scattered,
    /// clustered (to hit a record and its side index), or the same byte of both headers of a
    /// segment. The last case fences the member if the segment is the newest.
    fn draw_offsets(&mut self, all: u64, places: &[(String, u64)]) -> Vec<u64> {
        if all == 0 {
            return Vec::new();
        }
        let bits = self.choices.between(Stream::Disk, 1, BITS_MAX + 1);
        let mode = self.choices.between("rot-mode", 0, 12);
        if mode == 0 && !places.is_empty() {
            let segment = self.choices.pick("rot-segment", places.len());
            let start: u64 = places[..segment].iter().map(|(_, len)| len).sum();
            let at = start + self.choices.between("rot-header", 0, HEADER);
            return vec![at, at + HEADER_COPY_OFFSET];
        }
        let near = mode < 7;
        let first = self.choices.between(Stream::Disk, 0, all);
        let mut hit = vec![first];
        for _ in 1..bits {
            hit.push(match near {
                true => first + self.choices.between("rot-near", 0, CLUSTER_BYTES),
                false => self.choices.between(Stream::Disk, 0, all),
            });
        }
        // Clustered offsets may fall past the end of the durable data.
        hit.retain(|at| *at < all);
        hit
    }

    /// Durably flips one bit in a file.
    pub(super) fn flip(&mut self, node: usize, path: &str, offset: u64, bit: u8) -> Verdict {
        let n = &mut self.nodes[node];
        n.disk.flip_bit(path, offset, bit).map_err(|e| {
            Violation::new("plot", format!("{} {path} offset {offset}: {e}", n.name))
        })?;
        (n.damaged, n.sick) = (true, true);
        self.faults.count(Fault::Rotten);
        let text = format!("bit {bit} of byte {offset} of {path} is flipped");
        self.note(Some(node), || What::fault("rot", text));
        Ok(())
    }

    /// Checks that recovery reports corruption only if it was injected. Otherwise Holdfast itself
    /// lost the data.
    pub(super) fn check_corruption_was_injected(
        &mut self,
        node: usize,
        recovered: &Recovered,
    ) -> Verdict {
        let n = &mut self.nodes[node];
        let is_intact = recovered.corrupt.is_empty() && recovered.fenced.is_none();
        n.sick = !is_intact;
        if !is_intact && !n.damaged {
            let what = match &recovered.fenced {
                Some(why) => format!("{} is fenced: {why}", n.name),
                None => format!("{} has lost entries: {:?}", n.name, recovered.corrupt),
            };
            return Err(Violation::new(
                "undamaged",
                format!("{what}, although its disk was not corrupted"),
            ));
        }
        Ok(())
    }
}
