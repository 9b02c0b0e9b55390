//! Compares a store's whole state with the model.
//!
//! Every table is read row by row from a snapshot, which reveals rows that no query returns.
//! Settings, schemas and streams are then read through queries.

use super::idempotency::significant;
use super::keys::{STREAMS_PREFIX, TOPICS_PREFIX, TTL_PREFIX};
use super::mismatch::{Compared, Mismatch, same, same_rows};
use super::records::Records;
use super::{Model, Origin, Query, RESPONSE_TTL, is_internal, mvcc};
use bytes::Bytes;
use holdfast_consensus::codec;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_fsm::backup::Row;
use holdfast_fsm::header::Header;
use holdfast_fsm::mvcc::{KeyRange, Op, Range, Txn};
use holdfast_fsm::records::{
    Assignment, KvValue, Link, Member, Record, SchemaCount, Session, Tombstone, Topic,
};
use holdfast_fsm::snapshot::{Parser, Part};
use holdfast_fsm::view::Position;
use holdfast_fsm::{ReadError, View};
use std::collections::BTreeMap;

/// Rows per page. A page of the largest schemas stays below the limit of a listing.
const PAGE: usize = 16;
/// The most expired responses that one sweep removes.
const SWEPT_MAX: u64 = 4096;

/// The contents of a store.
struct Dump {
    header: Header,
    rows: Vec<Row>,
}

impl Dump {
    fn of(view: &View) -> Result<Self, Mismatch> {
        let (mut image, mut parser) = (view.image()?, Parser::default());
        let mut dump = Self { header: Header::default(), rows: Vec::new() };
        while let Some(chunk) = image.next_chunk().map_err(ReadError::Store)? {
            parser.feed(&chunk);
            while let Some(part) = parser.next_part().map_err(Mismatch::Differs)? {
                match part {
                    Part::Header(header) => dump.header = *header,
                    Part::Records(rows) => dump.rows.extend(rows),
                    Part::Footer { .. } => {}
                }
            }
        }
        Ok(dump)
    }

    const fn origin(&self) -> Origin {
        let Header { cluster, state_epoch, group, .. } = self.header;
        Origin { cluster, epoch: state_epoch, group }
    }

    fn table<R: Record>(&self) -> Result<Vec<(Bytes, R)>, Mismatch> {
        let rows = self.rows.iter().filter(|(table, ..)| *table == R::TABLE);
        let rows = rows.map(|(_, key, value)| R::decode(value).map(|row| (key.clone(), row)));
        rows.collect::<Result<_, _>>().map_err(|e| Mismatch::Differs(e.to_string()))
    }

    /// Compares a table with the expected rows, in the order of their keys.
    fn has<R: Record + PartialEq + std::fmt::Debug>(
        &self,
        expected: impl Iterator<Item = R>,
    ) -> Compared {
        let found = self.table::<R>()?.into_iter().map(|(_, row)| row);
        same_rows(R::WHAT, found.enumerate(), expected.enumerate())
    }
}

/// The origin of the stamps that a store issues.
pub(super) fn origin_of(view: &View) -> Result<Origin, Mismatch> {
    Ok(Dump::of(view)?.origin())
}

impl Model {
    /// Compares every table of a store that has applied the same entries.
    ///
    /// # Errors
    /// The first difference, or the store cannot be read.
    pub fn compare(&self, view: &View) -> Result<(), Mismatch> {
        let dump = Dump::of(view)?;
        let expected = Records { model: self, origin: dump.origin() };
        self.compare_image(dump.header, dump.rows)?;
        self.queries().iter().try_for_each(|query| expected.check_read(view, query, PAGE))
    }

    /// Compares the header and the rows of an image.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare_image(&self, header: Header, rows: Vec<Row>) -> Result<(), Mismatch> {
        let dump = Dump { header, rows };
        let expected = Records { model: self, origin: self.origin.unwrap_or(dump.origin()) };
        same("the applied index", dump.header.last.index, self.applied())?;
        same("the log time", dump.header.time, self.time)?;
        same("the origin of stamps", dump.origin(), expected.origin)?;
        same("the configuration", &dump.header.membership, &self.membership)?;
        same("the newest entry type", dump.header.newest_type, self.newest_type)?;
        dump.has::<Topic>(expected.topics().map(|it| it.topic))?;
        dump.has::<Assignment>(expected.assignments())?;
        dump.has::<Link>(expected.links())?;
        dump.has::<Tombstone>(self.tombstones.keys().filter_map(|of| expected.tombstone(of)))?;
        dump.has::<Member>(self.members.values().cloned())?;
        self.compare_sessions(dump.table()?)?;
        let kv = dump.table::<KvValue>()?;
        let keys = kv.iter().filter(|(key, _)| !is_internal(key) && !self.is_history_row(key));
        same_rows("kv", keys.cloned(), expected.keys())?;
        self.compare_history_rows(&kv)?;
        expected.compare_ttl_rows(&kv)?;
        expected.compare_topic_rows(&kv)?;
        self.compare_stream_rows(&kv)
    }

    /// Queries that together return every topic's settings and schemas, every stream, every
    /// lease and every stored change.
    fn queries(&self) -> Vec<Query> {
        let mut queries = vec![Query::Topics(None), Query::Streams(None)];
        for (name, topic) in &self.topics {
            let pages = (0..=topic.latest_schema()).step_by(PAGE);
            queries.extend(pages.map(|after| Query::Schemas(name.clone(), after)));
        }
        for (name, stream) in &self.streams.live {
            let pages = (stream.trimmed()..=stream.version).step_by(PAGE);
            queries.extend(pages.map(|after| Query::Events(name.clone(), Position::After(after))));
        }
        if let Some(head) = self.head() {
            let all = Range::of(KeyRange::prefix(""));
            let at = |revision| Query::Txn(Txn::of(Op::Range(Range { revision, ..all.clone() })));
            queries.extend([None, Some(head.floor)].map(at));
            queries.extend((head.trimmed + 1..=head.revision).step_by(PAGE).map(Query::History));
            queries.extend(self.leases().into_iter().map(Query::Lease));
        }
        queries
    }

    /// Neither a trim nor the end of a lease leaves a row behind.
    fn compare_history_rows(&self, kv: &[(Bytes, KvValue)]) -> Compared {
        let Some(history) = &self.history else { return Ok(()) };
        let expected = history.rows().into_iter().filter(|(_, rows)| *rows > 0);
        let expected = expected.map(|(directory, rows)| (directory.to_owned(), rows));
        same_rows("count of history rows", count_by_directory(kv, mvcc::PREFIX), expected)
    }

    /// The two highest bits of a row's number tell sessions, stored responses and their queue apart.
    fn compare_sessions(&self, rows: Vec<(Bytes, Session)>) -> Compared {
        let (mut sessions, mut responses) = (Vec::new(), Vec::new());
        for (key, row) in rows {
            let number = key.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
            let had_expired_by = |time: u64| time > row.used.saturating_add(RESPONSE_TTL);
            match number >> 62 {
                0 | 1 => sessions.push((number, row)),
                _ if had_expired_by(self.responses.swept) && self.responses.total <= SWEPT_MAX => {
                    return same("a response that expired before the last sweep", Some(row), None);
                }
                2 if !had_expired_by(self.time) => responses.push((significant(number), row)),
                _ => {}
            }
        }
        let row = |sequence, index, used, answer: &Bytes| Session {
            sequence,
            index,
            used,
            answer: answer.clone(),
        };
        let live = self.sessions.iter();
        let live =
            live.map(|(id, it)| (*id, row(it.sequence, it.index, it.last_used, &it.response)));
        same_rows("session", sessions, live)?;
        let stored = self.responses.by_key.iter();
        let stored =
            stored.map(|(key, it)| (*key, row(it.request, it.index, it.time, &it.response)));
        same_rows("stored response", responses, stored)
    }

    /// Each incarnation has one row per event and consumer, and the queue has no stale places.
    fn compare_stream_rows(&self, kv: &[(Bytes, KvValue)]) -> Compared {
        let mut found = count_by_directory(kv, STREAMS_PREFIX);
        let streams = &self.streams;
        let live = streams.live.values().map(|it| (it.incarnation, it.rows()));
        let rows = live.chain(streams.garbage.clone());
        let rows = rows.map(|(incarnation, rows)| (format!("{incarnation:016x}"), rows));
        let lists = [("named", streams.live.len()), ("due", streams.queue().len())];
        let expected = rows.chain(lists.map(|(name, rows)| (name.to_owned(), rows)));
        found.remove("");
        same_rows("count of stream rows", found, expected.filter(|(_, rows)| *rows > 0))
    }
}

impl Records<'_> {
    /// Each key with a TTL has one row under its name and one in the expiry queue.
    fn compare_ttl_rows(self, kv: &[(Bytes, KvValue)]) -> Compared {
        let found = kv.iter().filter(|(key, _)| key.starts_with(TTL_PREFIX.as_bytes())).cloned();
        let expected = self.expiring().into_iter().flat_map(|(expires, it)| {
            let row = |directory: String, value: String| {
                let key = [TTL_PREFIX.as_bytes(), directory.as_bytes(), &it.key].concat();
                (Bytes::from(key), KvValue { modified: it.modified, value: value.into() })
            };
            let time = format!("{expires:016x}");
            [row(format!("at/{time}/"), String::new()), row("of/".to_owned(), time)]
        });
        same_rows("TTL", found, expected)
    }

    /// A deleted topic leaves no rows, and its schemas no longer count towards the total.
    fn compare_topic_rows(self, kv: &[(Bytes, KvValue)]) -> Compared {
        let mut orphans = count_by_directory(kv, TOPICS_PREFIX);
        orphans.remove("");
        for topic in self.model.topics.values() {
            orphans.remove(&format!("{:016x}.{:x}", topic.incarnation, self.origin.epoch));
        }
        same("the count of rows of deleted topics", orphans, BTreeMap::new())?;
        let key = format!("{TOPICS_PREFIX}schemas");
        let total = match kv.iter().find(|(found, _)| *found == key) {
            Some((_, row)) => codec::decode("total of schemas", &row.value),
            None => Ok(SchemaCount::default()),
        };
        let expected = self.model.all_schema_bytes() as u64;
        same("the total size of all schemas", total.map(|it| it.bytes), Ok(expected))
    }
}

/// Counts the rows under a prefix by the next segment of their keys. Rows directly under the prefix
/// are counted under the empty name.
fn count_by_directory(kv: &[(Bytes, KvValue)], prefix: &str) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for rest in kv.iter().filter_map(|(key, _)| key.strip_prefix(prefix.as_bytes())) {
        let end = rest.iter().position(|byte| *byte == b'/').unwrap_or(0);
        *counts.entry(String::from_utf8_lossy(&rest[..end]).into_owned()).or_default() += 1;
    }
    counts
}
