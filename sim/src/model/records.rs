//! The model's state in the store's record types, for comparisons.

use super::{Model, Resource};
use bytes::Bytes;
use holdfast_consensus::{ClusterId, Micros};
use holdfast_fsm::expire::Expired;
use holdfast_fsm::records::{
    Assignment, KvValue, Link, SchemaCount, Stamp, Target, Tombstone, Topic,
};
use holdfast_fsm::view::{Schema, WholeTopic};

/// The part of a stamp that all resources of one group share.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The cluster.
    pub cluster: ClusterId,
    /// The state epoch, which is zero until an import.
    pub epoch: u64,
    /// The Raft group.
    pub group: u64,
}

impl Origin {
    /// The stamp of a resource with this origin.
    #[must_use]
    pub fn stamp(self, Resource { kind, name, incarnation }: Resource) -> Stamp {
        let Self { cluster, epoch, group } = self;
        Stamp { cluster, epoch, group, kind, name, incarnation }
    }

    pub(super) fn split(stamp: &Stamp) -> (Self, Resource) {
        let Stamp { cluster, epoch, group, kind, name, incarnation } = stamp.clone();
        (Self { cluster, epoch, group }, Resource { kind, name, incarnation })
    }
}

/// A model together with the origin of its stamps.
#[derive(Copy, Clone)]
pub(super) struct Records<'a> {
    pub(super) model: &'a Model,
    pub(super) origin: Origin,
}

impl<'a> Records<'a> {
    pub(super) fn keys(self) -> impl Iterator<Item = (Bytes, KvValue)> + 'a {
        let keys = self.model.keys.iter();
        keys.map(|(key, it)| {
            (key.clone(), KvValue { modified: it.modified, value: it.value.clone() })
        })
    }

    /// The keys that have a TTL, in the order in which they expire.
    pub(super) fn expiring(self) -> Vec<(Micros, Expired)> {
        let keys = self.model.keys.iter().filter_map(|(key, it)| {
            Some((it.expires?, Expired { key: key.clone(), modified: it.modified }))
        });
        let mut keys: Vec<_> = keys.collect();
        keys.sort_by_key(|(expires, _)| *expires);
        keys
    }

    pub(super) fn topic_stamp(self, name: &str) -> Option<Stamp> {
        Some(self.origin.stamp(Resource::topic(name, self.model.topics.get(name)?.incarnation)))
    }

    pub(super) fn topic(self, name: &str) -> Option<WholeTopic> {
        let it = self.model.topics.get(name)?;
        let topic = Topic {
            stamp: self.topic_stamp(name)?,
            partitions: it.settings.partitions,
            retention_ms: it.settings.retention_ms,
            created_at_ms: it.created_at_ms,
        };
        let schemas = SchemaCount { latest: it.latest_schema(), bytes: it.schema_bytes() as u64 };
        Some(WholeTopic {
            topic,
            version: it.version,
            details: it.settings.details.clone(),
            schemas,
        })
    }

    pub(super) fn topics(self) -> impl Iterator<Item = WholeTopic> + 'a {
        self.model.topics.keys().filter_map(move |name| self.topic(name))
    }

    pub(super) fn schemas(self, topic: &str) -> impl Iterator<Item = Schema> + use<'a> {
        let schemas = self.model.topics.get(topic).into_iter().flat_map(|it| &it.schemas);
        schemas.zip(1..).map(|((added, document), version)| Schema {
            version,
            added: *added,
            document: document.clone(),
        })
    }

    pub(super) fn assignments(self) -> impl Iterator<Item = Assignment> + 'a {
        let placements = &self.model.placements;
        placements.owners().iter().filter_map(move |(of, it)| {
            let (topic, partition) = (&of.0, of.1);
            let stamp = |index| self.origin.stamp(Resource::placement(topic, partition, index));
            let handover = placements.handovers.get(of).copied().unwrap_or_default();
            Some(Assignment {
                stamp: stamp(it.placed),
                topic: self.topic_stamp(topic)?,
                partition,
                owner: it.owner.clone(),
                target: it
                    .target
                    .clone()
                    .map(|(index, owner)| Target { stamp: stamp(index), owner }),
                length: handover.length,
                forced_at: handover.forced_at,
            })
        })
    }

    pub(super) fn links(self) -> impl Iterator<Item = Link> + 'a {
        let placements = &self.model.placements;
        placements.links().iter().filter_map(move |(child, it)| {
            let feed = placements.feeds.get(child)?;
            Some(Link {
                stamp: self.origin.stamp(Resource::link(child, it.incarnation)),
                child: self.topic_stamp(child)?,
                parent: self.topic_stamp(&it.parent)?,
                delay_ms: feed.delay_ms,
                tails: feed.tails.clone(),
            })
        })
    }

    pub(super) fn tombstone(self, of: &Resource) -> Option<Tombstone> {
        let (deletion, stamp) = (self.model.tombstones.get(of)?, self.origin.stamp(of.clone()));
        Some(Tombstone {
            epoch: stamp.epoch,
            stamp,
            deleted_at: deletion.index,
            time: deletion.time,
        })
    }
}
