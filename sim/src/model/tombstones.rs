//! Tombstones and their removal.

use super::{Model, Origin};
use holdfast_consensus::{MemberId, Micros};
use holdfast_fsm::reap::{Reap, ReapAnswer};
use holdfast_fsm::records::ResourceKind;

/// The age from which a tombstone no longer waits for the members' reports: 30 days.
pub(crate) const REPORT_TIMEOUT: Micros = 30 * 24 * 60 * 60 * 1_000_000;

/// One incarnation of a topic, link or move.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    /// What it is.
    pub kind: ResourceKind,
    /// The name of the topic, of the link's child, or `TOPIC/PARTITION` for a move.
    pub name: String,
    /// The entry that created it.
    pub incarnation: u64,
}

impl Resource {
    pub(super) fn topic(name: &str, incarnation: u64) -> Self {
        Self { kind: ResourceKind::Topic, name: name.to_owned(), incarnation }
    }

    pub(super) fn link(child: &str, incarnation: u64) -> Self {
        Self { kind: ResourceKind::Attachment, name: child.to_owned(), incarnation }
    }

    pub(super) fn placement(topic: &str, partition: u32, incarnation: u64) -> Self {
        Self { kind: ResourceKind::Move, name: format!("{topic}/{partition}"), incarnation }
    }
}

/// The entry that deleted a resource.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Deletion {
    pub(crate) index: u64,
    pub(crate) time: Micros,
}

impl Model {
    pub(super) fn add_tombstone(&mut self, of: Resource) {
        self.tombstones.insert(of, Deletion { index: self.index, time: self.time });
    }

    /// The index up to which a member has reported that it needs no tombstones.
    fn cleared_by(&self, member: MemberId) -> Option<u64> {
        let report = self.keys.get(format!("_holdfast/cleared/{:016x}", member.0).as_bytes())?;
        std::str::from_utf8(&report.value).ok()?.parse().ok()
    }

    /// A tombstone may be removed once it is `keep_ms` old and every member's report covers it, or
    /// the reports have timed out.
    pub(super) fn is_reapable(&self, deletion: Deletion, keep_ms: u64, now: Micros) -> bool {
        let age = now.saturating_sub(deletion.time);
        let members = &self.membership.names;
        let is_reported = !members.is_empty()
            && members.keys().all(|member| self.cleared_by(*member) >= Some(deletion.index));
        u128::from(age) >= u128::from(keep_ms) * 1000 && (is_reported || age >= REPORT_TIMEOUT)
    }

    pub(super) fn reap(&mut self, reap: &Reap) -> ReapAnswer {
        let mut removed = 0;
        for stamp in &reap.stamps {
            let (origin, resource) = Origin::split(stamp);
            if self.origin.is_none_or(|own| own == origin)
                && let Some(deletion) = self.tombstones.get(&resource)
                && self.is_reapable(*deletion, reap.keep_ms, self.time)
            {
                self.tombstones.remove(&resource);
                removed += 1;
            }
        }
        ReapAnswer::Deleted(removed)
    }
}
