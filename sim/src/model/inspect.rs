//! Parts of the state, for checkers of client responses instead of store contents.

use super::records::Records;
use super::{Model, Resource, Stream};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_fsm::records::{Assignment, Link};
use holdfast_fsm::view::{Schema, WholeTopic};
use std::collections::BTreeMap;

impl Model {
    fn records(&self) -> Records<'_> {
        Records { model: self, origin: self.origin.unwrap_or_default() }
    }

    /// The placements of all partitions that have an owner.
    #[must_use]
    pub fn assignments(&self) -> Vec<Assignment> {
        self.records().assignments().collect()
    }

    /// All topics, by name.
    #[must_use]
    pub fn topics(&self) -> Vec<WholeTopic> {
        self.records().topics().collect()
    }

    /// The topic with this name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<WholeTopic> {
        self.records().topic(name)
    }

    /// All links, by the name of their child.
    #[must_use]
    pub fn links(&self) -> Vec<Link> {
        self.records().links().collect()
    }

    /// The log time at which a key's TTL ends.
    #[must_use]
    pub fn expires(&self, key: &[u8]) -> Option<Micros> {
        self.keys.get(key)?.expires
    }

    /// The log time at which the next key or lease expires.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Micros> {
        let leases = self.history.iter().flat_map(|it| it.leases.values().map(|it| it.expires));
        self.keys.values().filter_map(|it| it.expires).chain(leases).min()
    }

    /// The number of partitions of all topics.
    #[must_use]
    pub fn partitions(&self) -> usize {
        self.topics.values().map(|topic| topic.settings.partitions as usize).sum()
    }

    /// The number of tombstones.
    #[must_use]
    pub fn tombstones(&self) -> usize {
        self.tombstones.len()
    }

    /// True if this incarnation of a topic exists or has a tombstone.
    #[must_use]
    pub fn knows_topic(&self, incarnation: u64) -> bool {
        let is_deleted = |of: &Resource| *of == Resource::topic(&of.name, incarnation);
        self.topics.values().any(|topic| topic.incarnation == incarnation)
            || self.tombstones.keys().any(is_deleted)
    }

    /// The entry that deleted a resource, if it has a tombstone.
    #[must_use]
    pub fn deleted_at(&self, resource: &Resource) -> Option<u64> {
        self.tombstones.get(resource).map(|it| it.index)
    }

    /// The schemas of a topic, by version.
    #[must_use]
    pub fn schemas(&self, topic: &str) -> Vec<Schema> {
        self.records().schemas(topic).collect()
    }

    /// The group that stores the streams.
    #[must_use]
    pub const fn stream_group(&self) -> Option<u64> {
        self.streams.group
    }

    /// All streams, by name.
    #[must_use]
    pub const fn streams(&self) -> &BTreeMap<String, Stream> {
        &self.streams.live
    }

    /// The versions and values of the events that a stream retains.
    #[must_use]
    pub fn events(&self, stream: &str) -> Vec<(u64, Bytes)> {
        let events = self.streams.live.get(stream).into_iter().flat_map(|stream| &stream.events);
        events.map(|event| (event.version, event.value.clone())).collect()
    }
}
