//! Reads of every kind, and what they must return.

use super::mismatch::{Compared, Mismatch, same};
use super::records::Records;
use super::{Model, Resource, compare, is_internal, streams};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_fsm::mvcc::{LeaseId, Txn};
use holdfast_fsm::reap::Reap;
use holdfast_fsm::records::{self, Assignment, Owner};
use holdfast_fsm::streams::Settings;
use holdfast_fsm::view::{At, ExpiringKeys, Position, Reapable, ValueWithTtl, WholeTopic};
use holdfast_fsm::{Ticket, View};
use std::fmt::Debug;

/// The most tombstones that one search examines.
const EXAMINED_MAX: usize = 128;

/// A read of the store. A listing returns one page, of a size that the caller chooses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// A key with its TTL.
    Key(Bytes),
    /// The keys with a prefix (the first field) after a key (the second).
    Scan(Bytes, Option<Bytes>),
    /// The keys that expire first.
    Expiring,
    /// A topic with its settings, its latest schema, its link and its children.
    Topic(String),
    /// The topics after a name, and the last entry that added partitions.
    Topics(Option<String>),
    /// One schema version of a topic, and the versions after it.
    Schemas(String, u32),
    /// The placement of a partition, and the placements after it.
    Placements(String, u32),
    /// The first placements that name an owner.
    OwnedBy(Owner),
    /// The links after a child's name.
    Links(Option<String>),
    /// The tombstone of a resource.
    Tombstone(Resource),
    /// The tombstones after a resource that may be removed, if they are kept for this many
    /// milliseconds (the second field), at this log time (the third).
    Reapable(Option<Resource>, u64, Micros),
    /// The members' records.
    Members,
    /// The response that is stored for an idempotency key.
    Response(Ticket),
    /// The streams after a name, their group, and the time of the next trim.
    Streams(Option<String>),
    /// A stream with its consumers, and its events from a position on.
    Events(String, Position),
    /// A read-only transaction over ranges and revisions.
    Txn(Txn),
    /// A lease with its keys, all leases, and those that expire first.
    Lease(LeaseId),
    /// The extent of the history, and the changes from a revision on.
    History(u64),
}

impl Model {
    /// Runs a query on a store that has applied the same entries, with pages of at most `limit`
    /// rows. A page must stay below the store's limit of 4 MiB.
    ///
    /// # Errors
    /// The result or its index differs from the model, or the store cannot be read.
    pub fn check_read(&self, view: &View, query: &Query, limit: usize) -> Result<(), Mismatch> {
        let origin = self.origin.map_or_else(|| compare::origin_of(view), Ok)?;
        Records { model: self, origin }.check_read(view, query, limit)
    }
}

/// One query in progress.
struct Read<'a> {
    expected: Records<'a>,
    view: &'a View,
    query: &'a Query,
    limit: usize,
}

impl Records<'_> {
    pub(super) fn check_read(self, view: &View, query: &Query, limit: usize) -> Compared {
        let read = Read { expected: self, view, query, limit };
        match query {
            Query::Key(key) => read.key(key),
            Query::Scan(prefix, after) => read.scan(prefix, after.as_ref()),
            Query::Expiring => {
                let going = ExpiringKeys { now: self.model.time, keys: read.page(self.expiring()) };
                read.is(view.kv_expiring(limit)?, going)
            }
            Query::Topic(name) => read.topic(name),
            Query::Topics(after) => read.topics(after.as_deref()),
            Query::Schemas(name, version) => read.schemas(name, *version),
            Query::Placements(topic, partition) => read.placements(topic, *partition),
            Query::OwnedBy(owner) => {
                let owned = self.assignments().filter(|it| {
                    it.owner == *owner || it.target.iter().any(|target| target.owner == *owner)
                });
                read.is(view.assignments_of(owner, None, limit)?, read.page(owned))
            }
            Query::Links(after) => {
                let links = self.links().filter(|it| Some(&it.child.name) > after.as_ref());
                read.is(view.links(after.as_deref(), limit)?, read.page(links))
            }
            Query::Tombstone(of) => {
                read.is(view.tombstone(&self.origin.stamp(of.clone()))?, self.tombstone(of))
            }
            Query::Reapable(after, keep_ms, now) => read.reapable(after.as_ref(), *keep_ms, *now),
            Query::Members => {
                read.is(view.members()?, self.model.members.values().cloned().collect())
            }
            Query::Response(it) => read.is(view.once(*it)?, self.model.responses.replay(*it)),
            Query::Streams(after) => read.streams(after.as_deref()),
            Query::Events(name, from) => read.events(name, from),
            Query::Txn(txn) => read.is(view.query(txn)?, self.model.query(txn)),
            Query::Lease(id) => read.lease(*id),
            Query::History(from) => read.history(*from),
        }
    }
}

impl Read<'_> {
    fn is<T: PartialEq + Debug>(&self, found: At<T>, expected: T) -> Compared {
        let (query, at) = (self.query, found.applied);
        same(format_args!("the index of {query:?}"), at, self.expected.model.applied())?;
        same(format_args!("the result of {query:?} at {at}"), found.value, expected)
    }

    fn page<T>(&self, rows: impl IntoIterator<Item = T>) -> Vec<T> {
        rows.into_iter().take(self.limit).collect()
    }

    fn key(&self, key: &Bytes) -> Compared {
        let model = self.expected.model;
        let living = model.keys.get(key).map(|it| ValueWithTtl {
            held: records::KvValue { modified: it.modified, value: it.value.clone() },
            over_at: it.expires,
            now: model.time,
        });
        self.is(self.view.kv_get(key)?, living.clone().map(|it| it.held))?;
        self.is(self.view.kv_with_ttl(key)?, living)
    }

    /// A scan also returns the rows of topics and streams, which the API hides. They are skipped.
    fn scan(&self, prefix: &Bytes, after: Option<&Bytes>) -> Compared {
        let mut found = self.view.kv_scan(prefix, after.map(|it| &it[..]), self.limit)?;
        let mut page = std::mem::take(&mut found.value);
        let is_hidden =
            |key: &[u8]| is_internal(key) && !key.starts_with(super::keys::TTL_PREFIX.as_bytes());
        while let Some((last, _)) = page.last().cloned() {
            let rows = page.len();
            page.retain(|(key, _)| !is_hidden(key));
            let skipped = rows - page.len();
            found.value.append(&mut page);
            if skipped > 0 {
                page = self.view.kv_scan(prefix, Some(&last), skipped)?.value;
            }
        }
        let keys = self.expected.keys();
        self.is(found, self.page(keys.filter(|(k, _)| k.starts_with(prefix) && Some(k) > after)))
    }

    fn lease(&self, id: LeaseId) -> Compared {
        let (view, model) = (self.view, self.expected.model);
        let (history, now) = (model.enabled(), model.time);
        self.is(view.lease(id, true)?, history.map(|it| it.lease_status(id, now)))?;
        self.is(view.leases()?, history.map(|it| (it.latest().number, model.leases())))?;
        self.is(
            view.expiring_leases(self.limit)?,
            history.map(|it| (now, self.page(it.expiring()))),
        )
    }

    fn history(&self, from: u64) -> Compared {
        let (model, to) = (self.expected.model, from + self.limit as u64);
        self.is(self.view.history()?, model.head())?;
        let expected = model.enabled().and_then(|it| it.page(from, to));
        self.is(self.view.key_events(from..=to, usize::MAX)?, expected)
    }

    fn topic(&self, name: &str) -> Compared {
        let (view, whole) = (self.view, self.expected.topic(name));
        self.is(view.topic(name)?, whole.clone().map(|it| it.topic))?;
        self.is(view.whole_topic(name)?, whole.clone())?;
        let policy = self.expected.model.policy(name);
        self.is(view.topic_policy(name)?, whole.clone().map(|it| (it, policy)))?;
        let latest = self.expected.schemas(name).last();
        self.is(view.schema(name, None)?, whole.map(|it| (it, latest)))?;
        self.is(view.link(name)?, self.expected.links().find(|it| it.child.name == name))?;
        let Some(parent) = self.expected.topic_stamp(name) else { return Ok(()) };
        let children = self.expected.links().filter(|it| it.parent == parent);
        self.is(view.children(&parent)?, children.collect())
    }

    fn topics(&self, after: Option<&str>) -> Compared {
        let topics = self.expected.topics();
        let page = self.page(topics.filter(|it| Some(it.topic.stamp.name.as_str()) > after));
        let rows = page.iter().map(|it| it.topic.clone()).collect();
        self.is(self.view.topics(after, self.limit)?, rows)?;
        let policy =
            |it: &WholeTopic| (it.clone(), self.expected.model.policy(&it.topic.stamp.name));
        self.is(self.view.topic_policies(after, self.limit)?, page.iter().map(policy).collect())?;
        self.is(self.view.whole_topics(after, self.limit)?, page)?;
        same(
            "the last entry that added partitions",
            self.view.grown()?.0,
            self.expected.model.grown,
        )
    }

    fn schemas(&self, name: &str, version: u32) -> Compared {
        let (topic, all) = (self.expected.topic(name), || self.expected.schemas(name));
        let one = all().find(|it| it.version == version);
        self.is(self.view.schema(name, Some(version))?, topic.clone().map(|it| (it, one)))?;
        let page = self.page(all().filter(|it| it.version > version));
        self.is(self.view.schemas(name, version, self.limit)?, topic.map(|it| (it, page)))
    }

    fn placements(&self, topic: &str, partition: u32) -> Compared {
        fn place(it: &Assignment) -> (&str, u32) {
            (&it.topic.name, it.partition)
        }
        let (view, all, of) = (self.view, || self.expected.assignments(), (topic, partition));
        self.is(view.assignment(topic, partition)?, all().find(|it| place(it) == of))?;
        let later = || all().filter(|it| place(it) > of);
        self.is(view.placements(Some(of), self.limit)?, self.page(later()))?;
        let of_topic = self.page(later().filter(|it| it.topic.name == topic));
        self.is(view.assignments(topic, Some(partition), self.limit)?, of_topic)
    }

    fn reapable(&self, after: Option<&Resource>, keep_ms: u64, now: Micros) -> Compared {
        let Records { model, origin } = self.expected;
        let stamp = |of: &Resource| origin.stamp(of.clone());
        let later = model.tombstones.iter().filter(|(of, _)| Some(*of) > after);
        let examined = later.take(EXAMINED_MAX);
        let last = examined.clone().last().map(|(of, _)| stamp(of));
        let due = examined.filter(|(_, it)| model.is_reapable(**it, keep_ms, now.max(model.time)));
        let reap = Reap { keep_ms, stamps: due.map(|(of, _)| stamp(of)).collect() };
        let found = self.view.reapable(keep_ms, now, after.map(stamp).as_ref())?;
        self.is(found, Reapable { reap, last })
    }

    fn streams(&self, after: Option<&str>) -> Compared {
        let model = self.expected.model;
        let found = map(self.view.streams(after, self.limit)?, |page| {
            page.into_iter().map(|(name, it)| (name, Summary::from(&it))).collect()
        });
        let later = model.streams.live.iter().filter(|(name, _)| Some(name.as_str()) > after);
        self.is(found, self.page(later.map(|(name, it)| (name.clone(), Summary::from(it)))))?;
        self.is(self.view.stream_group()?, model.streams.group)?;
        let due = model.streams.queue().first().map(|(due, _)| *due);
        self.is(self.view.trim_due()?, (model.time, due))
    }

    fn events(&self, name: &str, from: &Position) -> Compared {
        let stream = self.expected.model.streams.live.get(name);
        let found = map(self.view.stream(name)?, |found| {
            found.map(|it| (Summary::from(&it.stream), it.cursors))
        });
        self.is(found, stream.map(|it| (Summary::from(it), Vec::from_iter(it.cursors.clone()))))?;
        let found = map(self.view.events(name, from, self.limit)?, |found| {
            found.map(|it| (Summary::from(&it.stream), it.after, it.events))
        });
        let expected = stream.map(|it| {
            let after = match from {
                Position::After(version) => *version,
                Position::Of(consumer) => it.cursors.get(consumer).copied().unwrap_or(it.trimmed()),
            };
            let events = it.events.iter().filter(|event| event.version > after).cloned();
            (Summary::from(it), after, self.page(events))
        });
        self.is(found, expected)
    }
}

fn map<T, U>(read: At<T>, convert: impl FnOnce(T) -> U) -> At<U> {
    At { applied: read.applied, value: convert(read.value) }
}

/// The public fields of a stream's record.
#[derive(Debug, PartialEq, Eq)]
struct Summary {
    incarnation: u64,
    settings: Settings,
    version: u64,
    trimmed: u64,
    bytes: u64,
    consumers: u64,
    acknowledged: Option<u64>,
}

impl From<&records::Stream> for Summary {
    fn from(it: &records::Stream) -> Self {
        let records::Stream { incarnation, settings, version, trimmed, bytes, consumers, .. } = *it;
        Self {
            incarnation,
            settings,
            version,
            trimmed,
            bytes,
            consumers: consumers.into(),
            acknowledged: it.acknowledged,
        }
    }
}

impl From<&streams::Stream> for Summary {
    fn from(it: &streams::Stream) -> Self {
        let streams::Stream { incarnation, settings, version, .. } = *it;
        let consumers = it.cursors.len() as u64;
        let lowest = it.cursors.values().copied().min().unwrap_or(0);
        let (trimmed, acknowledged) = (it.trimmed(), it.delete_acknowledged.then_some(lowest));
        Self { incarnation, settings, version, trimmed, bytes: it.bytes(), consumers, acknowledged }
    }
}
