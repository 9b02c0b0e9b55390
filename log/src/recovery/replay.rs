//! Step 5: what the records say, one after the other, becomes the state of the log.

use crate::fault::held;
use crate::format::position::{Position, align_up};
use crate::format::record::{Content, Kind, Meta};
use crate::format::segment::{FIRST_BATCH, Found};
use crate::format::side_index::Pending;
use crate::recovery::classify::Proof;
use crate::state::State;
use holdfast_consensus::Index;
use std::collections::BTreeSet;

/// The place up to which the old segments stand; what is live behind it goes to a fresh segment.
pub(super) struct CopyStart {
    /// Index into the chain, and offset in that segment; `FIRST_BATCH` keeps nothing of it.
    pub(super) at: usize,
    pub(super) offset: u64,
}

impl CopyStart {
    /// Begins at D. Small segments before it are merged into the fresh one, so that many restarts
    /// do not leave many nearly empty segments; never one in which anything is damaged.
    pub(super) fn of(proof: &Proof, limit: u64) -> Self {
        let (durable, links) = (proof.durable, &proof.links);
        let at = links.iter().position(|l| l.header.unique >= durable.segment).unwrap_or(0);
        let mut cut = Self { at, offset: FIRST_BATCH };
        if let Some(link) = links.get(at).filter(|l| l.header.unique == durable.segment) {
            // The end of the last batch that lies below D as a whole.
            let ends = link.records.iter().filter_map(|r| match r.content {
                Content::Batch(ref batch) => Some(align_up(r.offset + batch.len)),
                _ => None,
            });
            cut.offset =
                ends.take_while(|end| *end <= durable.offset).last().unwrap_or(FIRST_BATCH);
            if !link.damage.is_empty() {
                cut.offset = align_up(durable.offset).min(link.end);
            }
        }
        let used = |at: usize| links[at].end.saturating_sub(FIRST_BATCH);
        let Some(end) = links.get(at).map(|l| l.end) else { return cut };
        let mut copied =
            end.saturating_sub(cut.offset) + (at + 1..links.len()).map(used).sum::<u64>();
        loop {
            if cut.offset > FIRST_BATCH {
                copied += cut.offset - FIRST_BATCH;
                if copied > limit || !links[cut.at].is_sound() {
                    return cut;
                }
                cut.offset = FIRST_BATCH;
            }
            let Some(before) = cut.at.checked_sub(1) else { return cut };
            if copied + used(before) > limit || !links[before].is_sound() {
                return cut;
            }
            cut = Self { at: before, offset: links[before].end.max(FIRST_BATCH) };
        }
    }

    pub(super) fn position(&self, proof: &Proof) -> Position {
        let unique = proof.links.get(self.at).map_or(0, |link| link.header.unique);
        Position::new(unique, self.offset)
    }

    /// True if the record at this place stays where it is.
    pub(super) fn keeps(&self, proof: &Proof, segment: u64, offset: u64) -> bool {
        Position::new(segment, offset).before(self.position(proof))
    }

    /// Indexes up to `kept` of which a record lies behind the cut: what filled their holes may.
    pub(super) fn behind(&self, proof: &Proof, kept: Index) -> BTreeSet<Index> {
        let mut indexes = BTreeSet::new();
        for link in proof.links.iter().skip(self.at) {
            let unique = link.header.unique;
            let records = link.records.iter().filter(|r| !self.keeps(proof, unique, r.offset));
            let entries = records.filter(|r| matches!(r.header.kind, Kind::Entry | Kind::Repair));
            indexes.extend(entries.map(|r| r.header.id.index).filter(|index| *index <= kept));
        }
        indexes
    }

    /// What the batches before the cut have no side index for yet.
    pub(super) fn pending(&self, proof: &Proof) -> Pending {
        let mut batches: Vec<(u64, &[Found])> = Vec::new();
        'all: for link in proof.links.iter().take(self.at + 1).rev() {
            let unique = link.header.unique;
            let kept = link.records.iter().take_while(|r| self.keeps(proof, unique, r.offset));
            let mut rest = &link.records[..kept.count()];
            while let Some(start) = rest.iter().rposition(|r| r.header.kind == Kind::Batch) {
                let batch = &rest[start..];
                batches.push((unique, batch));
                // Only a record that was read has a CRC of its own.
                let read = |r: &Found| r.content == Content::Index && r.header.crc != 0;
                if batch.iter().any(read) {
                    break 'all;
                }
                rest = &rest[..start];
            }
        }
        let mut pending = Pending::default();
        batches.iter().rev().for_each(|(unique, batch)| pending.found(*unique, batch));
        pending
    }
}

/// Where the log ended at the cut, and up to where what it held there still stands.
#[derive(Copy, Clone, Debug)]
pub(super) struct Ends {
    pub(super) at_cut: Index,
    pub(super) kept: Index,
}

/// Replays everything that counts. What contradicts itself ends it, and the member is held.
pub(super) fn replay(proof: &Proof, cut: &CopyStart) -> (State, Ends, Option<String>) {
    let (mut state, mut ends, mut stop) = (State::default(), None::<Ends>, None);
    for (n, link) in proof.links.iter().enumerate() {
        let header = &link.header;
        let opening = link.records.iter().find_map(|r| match &r.content {
            Content::Meta(meta) => Some(meta.as_ref().clone()),
            _ => None,
        });
        if n == 0 {
            if opening.is_none() && header.prev.index > Index(0) {
                let why = "the oldest segment does not record the preceding log state";
                stop = Some(held(&link.path, FIRST_BATCH, "P10", why));
            }
            state.begin(header, opening.as_ref().unwrap_or(&Meta::default()));
        }
        state.boot = state.boot.max(header.boot);
        for record in &link.records {
            if ends.is_none() && !cut.keeps(proof, header.unique, record.offset) {
                ends = Some(Ends { at_cut: state.last.index, kept: state.last.index });
            }
            if stop.is_some() {
                break;
            }
            if let Err(why) = state.replay(header, opening.as_ref(), record) {
                stop = Some(held(&link.path, record.offset, "P10", &why));
                break;
            }
            if let Some(ends) = &mut ends {
                match &record.content {
                    Content::Truncate { .. } => {
                        ends.kept = ends.kept.min(record.header.id.index.prev());
                    }
                    Content::Base { kept: false, meta } => ends.kept = meta.last.index,
                    _ => {}
                }
            }
        }
    }
    let mut ends = ends.unwrap_or(Ends { at_cut: state.last.index, kept: state.last.index });
    ends.kept = ends.kept.max(state.base.index).min(state.last.index);
    let unproved = stop.or_else(|| state.unproved());
    (state, ends, unproved)
}
