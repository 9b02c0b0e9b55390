//! Draws commands and reads of revision history and leases.

use super::{Deadline, Draw, Drawn};
use crate::model::Query;
use bytes::Bytes;
use holdfast_fsm::Command;
use holdfast_fsm::mvcc::{
    Comparison, Delete, KeyRange, LeaseId, MvccCommand, Op, Operand, Put, Range, RangeEnd,
    Relation, Retention, Select, SkipRevisions, SortBy, TTL_MAX, Txn, WatchRequest,
};
use holdfast_fsm::transaction::{Operation, Transaction};
use std::ops::RangeInclusive;

/// The neighbours of the reserved prefix, and binary keys.
const EDGE_KEYS: [&[u8]; 4] = [b"_holdfast", b"_holdfast0", b"x1\0", b"\xff\xff"];
const HEAD: &str = "_holdfast/mvcc/head";
const LEASES: [LeaseId; 4] = [1, 2, -1, LeaseId::MAX];
const KINDS: [(&str, u64); 10] = [
    ("txn", 20),
    ("put", 20),
    ("grant", 6),
    ("renew", 3),
    ("revoke", 2),
    ("expire", 5),
    ("compact", 4),
    ("trim", 5),
    ("enable", 1),
    ("intrude", 1),
];

impl Draw<'_> {
    pub fn mvcc_command(&mut self) -> Drawn {
        let is_off = self.model.history.is_none();
        let kind = match self.deadline {
            Some(Deadline::Lease(_)) => self.one_of("when-due", &["expire", "expire", "renew"]),
            _ if is_off && self.choices.chance("enables", 400) => {
                self.one_of("while-off", &["enable", "enable", "intrude"])
            }
            _ => KINDS[self.choices.among("history-kind", &KINDS)].0,
        };
        let command = match kind {
            "txn" if self.rarely_large("extreme-txn") => MvccCommand::Txn(self.extreme_txn()),
            "txn" => MvccCommand::Txn(self.txn(2, true)),
            "put" => MvccCommand::Txn(Txn::of(Op::Put(self.put()))),
            "grant" if self.choices.chance("odd-grant", 60) => {
                MvccCommand::Grant { lease: self.lease(), ttl: self.around("seconds", TTL_MAX) }
            }
            "grant" => MvccCommand::Grant {
                lease: self.one_of("lease", &LEASES),
                ttl: self.choices.between("seconds", 0, 4),
            },
            "renew" if self.rarely_large("many-leases") => {
                MvccCommand::Renew(vec![self.lease(); self.edge(1024)])
            }
            "renew" => MvccCommand::Renew(self.several("renewals", Self::lease)),
            "revoke" => self.revoke(),
            "expire" => MvccCommand::Expire(self.lease()),
            "compact" => MvccCommand::Compact(self.revision()),
            "trim" => MvccCommand::Trim(self.history_retention()),
            "enable" if !is_off && self.choices.chance("skips", 500) => {
                return SkipRevisions(self.around("skipped", 1 << 62)).encode(self.request);
            }
            "enable" => MvccCommand::Enable,
            _ => return self.intrude(),
        };
        Ok(self.rarely_garbled(command.encode(self.request)?))
    }

    pub fn mvcc_query(&mut self) -> (Query, usize) {
        let query = match self.choices.between("history-query", 0, 8) {
            0..4 => Query::Txn(Txn::of(Op::Range(self.range(800)))),
            4 | 5 => Query::Txn(self.txn(2, false)),
            6 => Query::Lease(self.lease()),
            _ => Query::History(self.revision()),
        };
        (query, self.one_of("page", &[8, 1, 2]))
    }

    pub fn watch_request(&mut self) -> WatchRequest {
        let start = match self.choices.between("start", 0, 6) {
            0 | 1 => None,
            2 => Some(self.model.applied().0 + self.choices.between("ahead", 1, 12)),
            _ => Some(self.revision().max(1)),
        };
        WatchRequest {
            id: self.maybe("names-watch", 300, |it| it.one_of("watch-id", &[1, 2, 7])),
            start,
            puts: !self.choices.chance("no-puts", 150),
            deletes: !self.choices.chance("no-deletes", 150),
            with_previous: !self.choices.chance("no-previous", 200),
            progress: self.choices.chance("notifies", 500),
            ..WatchRequest::of(self.key_range())
        }
    }

    /// An older entry type names a row of the history. That is valid only while history is off.
    pub fn intrude(&mut self) -> Drawn {
        let key = Bytes::from(HEAD);
        if self.model.keys.contains_key(&key) || self.choices.chance("by-transaction", 400) {
            let then = vec![Operation::Delete { key }];
            return Transaction { then, ..Transaction::default() }.encode(None, self.request);
        }
        self.plain(|it| Command::KvPut { key, value: it.value() })
    }

    pub fn several<T>(
        &mut self,
        name: &'static str,
        mut draw: impl FnMut(&mut Self) -> T,
    ) -> Vec<T> {
        (0..self.one_of(name, &[1, 1, 1, 0, 2, 2, 3])).map(|_| draw(self)).collect()
    }

    /// Usually a lease that exists.
    pub fn lease(&mut self) -> LeaseId {
        let live = self.model.leases();
        match self.deadline {
            Some(Deadline::Lease(id)) => id,
            _ if live.is_empty() || self.choices.chance("any-lease", 100) => {
                self.one_of("lease", &[0, 0, 1, -1])
            }
            _ => self.one_of("lease", &live),
        }
    }

    pub fn revoke(&mut self) -> MvccCommand {
        let lease = self.lease();
        let grown = self.model.history.as_ref().and_then(|it| Some(it.leases.get(&lease)?.grown));
        let unchanged_since = self.maybe("checked", 600, |it| it.around("at", grown.unwrap_or(0)));
        MvccCommand::Revoke { lease, unchanged_since }
    }

    /// A readable revision, or one that is next to a bound of the history.
    pub fn revision(&mut self) -> u64 {
        let Some(history) = &self.model.history else { return 1 };
        match self.choices.between("revision", 0, 8) {
            0 => self.around("latest", history.latest().number),
            1 | 2 => self.around("floor", history.floor),
            3 => self.around("trimmed", history.trimmed),
            _ => self.choices.between("past", history.floor, history.latest().number + 1),
        }
    }

    /// Each bound is absent, or on the age or the size of the history from some revision on.
    pub fn history_retention(&mut self) -> Retention {
        let history = self.model.history.as_ref();
        let age = |it: &mut Self| {
            let from = it.revision();
            let first = history.and_then(|all| all.revisions.iter().find(|it| it.number >= from));
            it.around("age", first.map_or(0, |first| it.now.saturating_sub(first.time)))
        };
        let bytes = |it: &mut Self| {
            let from = it.revision();
            it.around("bytes", history.map_or(0, |all| all.bytes_from(from)))
        };
        let kept = self.maybe("by-age", 400, age).unwrap_or(u64::MAX);
        Retention {
            age: kept,
            bytes: self.maybe("by-size", 300, bytes).unwrap_or(u64::MAX),
            grace: self.maybe("grace", 400, age).unwrap_or(0).min(kept),
        }
    }

    pub fn mvcc_key(&mut self) -> Bytes {
        match self.choices.between("history-key", 0, 100) {
            0..65 => self.one_of("name", self.workload.names).into(),
            65..94 => self.one_of("edge-key", &EDGE_KEYS).into(),
            94 if self.workload.is_large => vec![b'x'; self.edge(4096)].into(),
            95 => self.one_of("invalid-key", &["", HEAD]).into(),
            _ => self.key(),
        }
    }

    pub fn key_range(&mut self) -> KeyRange {
        match self.choices.between("range", 0, 10) {
            0..4 => KeyRange::single(self.mvcc_key()),
            4..8 => {
                let (first, second) = (self.workload.names[0], self.workload.names[1]);
                let prefixes = ["", "", &first[..first.len() - 1], second, "_", "_holdfast/"];
                KeyRange::prefix(self.one_of("prefix", &prefixes))
            }
            8 => KeyRange { start: self.mvcc_key(), end: RangeEnd::Unbounded },
            _ => KeyRange { start: self.mvcc_key(), end: RangeEnd::Before(self.mvcc_key()) },
        }
    }

    pub fn revision_bounds(&mut self) -> RangeInclusive<u64> {
        let least = self.maybe("at-least", 100, Self::revision).unwrap_or(0);
        least..=self.maybe("at-most", 100, Self::revision).unwrap_or(u64::MAX)
    }

    pub fn range(&mut self, past_per_mille: u64) -> Range {
        use SortBy::{Created, Key, Modified, Value, Version};
        let selections = [Select::Records, Select::Records, Select::Keys, Select::Count];
        Range {
            keys: self.key_range(),
            revision: self.maybe("in-the-past", past_per_mille, Self::revision),
            limit: self.maybe("limited", 400, |it| it.choices.between("limit", 0, 5)),
            sort_by: self.one_of("sort", &[Key, Key, Key, Version, Created, Modified, Value]),
            descending: self.choices.chance("descending", 300),
            select: self.one_of("select", &selections),
            modified: self.revision_bounds(),
            created: self.revision_bounds(),
        }
    }

    pub fn put(&mut self) -> Put {
        let lease = self.maybe("leased", 500, Self::lease).unwrap_or(0);
        Put {
            key: self.mvcc_key(),
            value: (!self.choices.chance("keeps-value", 80)).then(|| self.value()),
            lease: (!self.choices.chance("keeps-lease", 150)).then_some(lease),
            return_previous: self.choices.chance("previous", 500),
        }
    }

    pub fn delete_range(&mut self) -> Delete {
        let mut keys = self.key_range();
        // In a cluster, the history of the clients' keys must contain every write to them.
        if !self.workload.is_large && keys.contains(b"k") {
            keys.end = RangeEnd::Before("k".into());
        }
        Delete { keys, return_previous: self.choices.chance("previous", 500) }
    }

    pub fn comparison(&mut self) -> Comparison {
        use Relation::{Equal, Greater, Less, NotEqual};
        let keys = self.key_range();
        let first = self.model.visible_keys().into_values().find(|it| keys.contains(&it.key));
        let (first, off) = (first.unwrap_or_default(), self.one_of("off-by", &[0, 0, -1, 1]));
        let operand = match self.choices.between("operand", 0, 5) {
            0 => Operand::Modified(first.modified.cast_signed() + off),
            1 => Operand::Created(first.created.cast_signed() + off),
            2 => Operand::Version(first.version.cast_signed() + off),
            3 => Operand::Lease(first.lease.wrapping_add(off)),
            _ => Operand::Value(self.expected(&first.key).unwrap_or_default()),
        };
        let relation = self.one_of("relation", &[Equal, Equal, Greater, Less, NotEqual]);
        Comparison { keys, relation, operand }
    }

    pub fn txn(&mut self, nesting: u32, writes: bool) -> Txn {
        let op = |it: &mut Self| match it.choices.between("op", 0, 10) {
            0..4 if writes => Op::Put(it.put()),
            4 | 5 if writes => Op::Delete(it.delete_range()),
            6 if nesting > 0 => Op::Txn(it.txn(nesting - 1, writes)),
            _ => Op::Range(it.range(300)),
        };
        Txn {
            compare: self.several("comparisons", Self::comparison),
            success: self.several("success", op),
            failure: self.several("failure", op),
        }
    }

    /// A transaction on the limit of its depth, its lists, its parts, its size or its response, or
    /// just above it.
    pub fn extreme_txn(&mut self) -> Txn {
        let key = self.workload.names[0];
        let get = Op::Range(Range::of(KeyRange::single(key)));
        let put = |length: usize| Op::Put(Put::new(key, vec![b'.'; length - key.len()]));
        let unused = |failure| Txn { failure, ..Txn::default() };
        let gets = |count| Op::Txn(unused(vec![get.clone(); count]));
        match self.choices.between("extreme", 0, 5) {
            0 => (1..self.edge(32)).fold(Txn::of(get), |inner, _| Txn::of(Op::Txn(inner))),
            1 => Txn::of(gets(self.edge(127))),
            2 => unused([vec![gets(63); 63], vec![gets(self.edge(63))]].concat()),
            3 => unused(vec![put(self.edge(1536 << 10))]),
            _ => {
                let success = [vec![put(self.edge((64 << 10) - 48))], vec![get; 64]].concat();
                Txn { success, ..Txn::default() }
            }
        }
    }
}
