//! Parts of the state, for checkers that judge what clients see instead of what a store holds.

use super::records::Records;
use super::{Model, Resource};
use bytes::Bytes;
use holdfast_fsm::records::Assignment;

impl Model {
    /// The placements of all partitions that have an owner.
    pub fn assignments(&self) -> Vec<Assignment> {
        Records { model: self, origin: self.origin.unwrap_or_default() }.assignments().collect()
    }

    /// The number of partitions of all topics.
    pub fn partitions(&self) -> usize {
        self.topics.values().map(|topic| topic.settings.partitions as usize).sum()
    }

    /// The number of tombstones.
    pub fn tombstones(&self) -> usize {
        self.tombstones.len()
    }

    /// True if this incarnation of a topic exists or has a tombstone.
    pub fn knows_topic(&self, incarnation: u64) -> bool {
        let is_deleted = |of: &Resource| *of == Resource::topic(&of.name, incarnation);
        self.topics.values().any(|topic| topic.incarnation == incarnation)
            || self.tombstones.keys().any(is_deleted)
    }

    /// The versions and values of the events that a stream retains.
    pub fn events(&self, stream: &str) -> Vec<(u64, Bytes)> {
        let events = self.streams.live.get(stream).into_iter().flat_map(|stream| &stream.events);
        events.map(|event| (event.version, event.value.clone())).collect()
    }
}
