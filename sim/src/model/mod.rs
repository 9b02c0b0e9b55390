//! A sequential specification of the metadata store, independent of its implementation.
//!
//! The model shares the command, response and record types with `holdfast_fsm`, and their codecs.
//! It shares no other logic: it has its own limits, and keeps its state in plain maps. A bug that
//! every replica has therefore shows up as a difference from the model.
//!
//! Users, roles and the cluster's rules are reserved keys, so the specification of keys covers them.
//!
//! # Example
//!
//! ```
//! use holdfast_consensus::traits::StateMachine;
//! use holdfast_consensus::{Body, ClusterId, Entries, Entry, LogId};
//! use holdfast_fsm::{Command, Metastore, StoreOptions};
//! use holdfast_log::MemDisk;
//! use holdfast_sim::model::{Change, Model};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let put = Command::KvPut { key: "color".into(), value: "green".into() };
//! let entry = Entry { id: LogId::new(1, 1), time: 0, body: Body::Command(put.encode(None)?) };
//!
//! let mut model = Model::default();
//! let expected = model.apply(&entry)?;
//! assert_eq!(expected.changes, [Change::Put { key: "color".into(), value: "green".into() }]);
//!
//! let mut store = Metastore::open(MemDisk::new(), StoreOptions::small(ClusterId(7), 1))?;
//! let mut replies = Vec::new();
//! store.apply(&Entries::new(vec![entry.clone()]).ok_or("no entry")?, &mut replies)?;
//! expected.check_response(&entry, &replies[0].1)?;
//! model.compare(&store.view())?;
//! # Ok(())
//! # }
//! ```

mod changes;
mod checked;
mod compare;
mod idempotency;
mod inspect;
mod keys;
mod limits;
mod mismatch;
mod mvcc;
pub(crate) mod placement;
mod reads;
mod records;
mod request;
mod sessions;
mod streams;
mod tombstones;
mod topics;
mod transactions;

pub use changes::Change;
pub use idempotency::RESPONSE_TTL;
pub use limits::is_name;
pub use mismatch::Mismatch;
pub use mvcc::WatchClient;
pub use reads::Query;
pub use records::Origin;
pub use request::{Unspecified, describe};
pub use streams::Stream;
pub use tombstones::Resource;

pub(crate) use keys::is_internal;
pub(crate) use sessions::{SESSION_TTL, SWEEP_INTERVAL};
pub(crate) use tombstones::REPORT_TIMEOUT;

use bytes::Bytes;
use holdfast_consensus::{Body, Entry, Index, MemberId, Membership, Micros};
use holdfast_fsm::mvcc::MvccAnswer;
use holdfast_fsm::records::Member;
use holdfast_fsm::{Answer, Command, PutMember, SessionRef};
use request::Request;
use std::collections::BTreeMap;

/// What the specification requires of one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The encoded response, or `None` if the entry is not a command.
    pub response: Option<Bytes>,
    /// The changes to keys and topics, in the order in which they happen.
    pub changes: Vec<Change>,
    /// The session and sequence number, if the entry executes a session's command for the first time.
    pub executed: Option<SessionRef>,
}

impl Expected {
    /// Compares a replica's response to the entry with the required one.
    ///
    /// # Errors
    /// They differ.
    pub fn check_response(&self, entry: &Entry, found: &Bytes) -> Result<(), Mismatch> {
        if self.response.as_ref() == Some(found) {
            return Ok(());
        }
        let expected = self.response.as_ref().map_or("none".to_owned(), |it| describe(entry, it));
        let what = format!("the response to {} ({})", entry.id, request::summary(entry));
        Err(Mismatch::between(&what, &describe(entry, found), &expected))
    }
}

/// The state of one Raft group after a prefix of its committed log.
#[derive(Clone, Debug, Default)]
pub struct Model {
    origin: Option<Origin>,
    /// The index and log time of the entry that is being applied, or else of the last one.
    index: u64,
    time: Micros,
    newest_type: u16,
    pub(crate) membership: Membership,
    pub(crate) keys: BTreeMap<Bytes, keys::Key>,
    pub(crate) topics: BTreeMap<String, topics::Topic>,
    /// The last entry that added partitions to a topic.
    grown: u64,
    pub(crate) placements: placement::Placements,
    pub(crate) tombstones: BTreeMap<Resource, tombstones::Deletion>,
    members: BTreeMap<MemberId, Member>,
    pub(crate) sessions: BTreeMap<u64, sessions::Session>,
    pub(crate) responses: idempotency::Responses,
    pub(crate) streams: streams::Streams,
    pub(crate) history: Option<mvcc::History>,
    /// The changes of the entry that is being applied.
    changes: Vec<Change>,
}

impl Model {
    /// Sets the cluster and group whose log the model follows. Until then, the model accepts a
    /// stamp of any origin as its own, and a comparison takes the origin from the store.
    pub const fn set_origin(&mut self, origin: Origin) {
        self.origin = Some(origin);
    }

    /// The last applied index.
    #[must_use]
    pub const fn applied(&self) -> Index {
        Index(self.index)
    }

    /// The log time of the last applied entry.
    #[must_use]
    pub const fn time(&self) -> Micros {
        self.time
    }

    /// Applies the next committed entry.
    ///
    /// # Errors
    /// The specification does not cover the entry. The model is unchanged.
    pub fn apply(&mut self, entry: &Entry) -> Result<Expected, Unspecified> {
        if entry.id.index != self.applied().next() {
            return Err(Unspecified::OutOfOrder { at: entry.id.index, applied: self.applied() });
        }
        let command = request::decode(entry)?;
        let before = std::mem::replace(&mut self.time, entry.time);
        self.index = entry.id.index.0;
        self.responses.expire(entry.time);
        if before / SWEEP_INTERVAL != entry.time / SWEEP_INTERVAL {
            self.sweep();
        }
        if let Body::Membership(membership) = &entry.body {
            self.membership.clone_from(membership);
        }
        let Some(command) = command else { return Ok(Expected::default()) };
        self.newest_type = self.newest_type.max(command.kind);
        let (response, executed) = match command.session {
            Some(by) => self.in_session(by, |model| model.respond(command.request)),
            None => (self.respond(command.request), None),
        };
        self.record_revision(command.kind);
        let changes = std::mem::take(&mut self.changes);
        Ok(Expected { response: Some(response), changes, executed })
    }

    fn respond(&mut self, request: Request) -> Bytes {
        match request {
            Request::Plain(command) => self.execute(command).encode(),
            Request::Once(once, command) => self.execute_once(&once, command),
            Request::Transaction(repeated, transaction) => self.transact(repeated, transaction),
            Request::Expire(expire) => self.expire(&expire).encode(),
            Request::Reap(reap) => self.reap(&reap).encode(),
            Request::Topic(ticket, command) => self.checked_command(ticket, command),
            Request::Stream(ticket, command) => self.stream_command(ticket, command),
            Request::Assign(c)
                if self.membership.names.get(&c.member) == Some(&c.assign.owner.node) =>
            {
                self.execute(Command::AssignPartition(c.assign)).encode()
            }
            Request::Assign(_) => Answer::Invalid(holdfast_fsm::Rule::Owner).encode(),
            Request::Reassign(c) => {
                let valid =
                    limits::command(&Command::SetTarget(c.to.clone())).map_err(Answer::Invalid);
                let answer =
                    valid.and_then(|()| self.placements.reassign(c.to, c.forced, self.index));
                self.placements.take_ended().into_iter().for_each(|it| self.add_tombstone(it));
                answer.unwrap_or_else(|rejection| rejection).encode()
            }
            Request::Mvcc(command) => {
                self.mvcc_command(&command).unwrap_or_else(MvccAnswer::Rejected).encode()
            }
            Request::Skip(it) => self.skip(it.0).unwrap_or_else(MvccAnswer::Rejected).encode(),
            Request::Undecodable(response) => response,
        }
    }

    fn execute(&mut self, command: Command) -> Answer {
        if let Err(rule) = limits::command(&command) {
            return Answer::Invalid(rule);
        }
        let index = self.index;
        let answer = match command {
            Command::KvPut { key, .. } | Command::KvCas { key, .. } | Command::KvDelete { key }
                if self.is_history_row(&key) =>
            {
                Err(Answer::Invalid(holdfast_fsm::Rule::KvKey))
            }
            Command::KvPut { key, value } => {
                self.put(key, value, None);
                Ok(Answer::KvStored)
            }
            Command::KvCas { key, expected, value } => self.swap(key, expected.as_ref(), value),
            Command::KvDelete { key } => {
                self.delete(&key).then_some(Answer::KvDeleted).ok_or(Answer::NotFound)
            }
            Command::CreateTopic(c) => self.create_topic(&c),
            Command::DeleteTopic(c) => self.delete_topic(&c),
            Command::AssignPartition(c) => self.placements.assign(c, index),
            Command::SetTarget(c) => self.placements.set_target(c, index),
            Command::CompleteMove(c) => self.placements.complete(&c),
            Command::AbortMove(c) => self.placements.abort(&c),
            Command::AttachChild(c) => self.link(c, &[]),
            Command::DetachChild(c) => self.placements.detach(&c),
            Command::RegisterSession => Ok(self.register_session()),
            Command::CloseSession { client } => {
                self.sessions.remove(&client).map(|_| Answer::SessionClosed).ok_or(Answer::NotFound)
            }
            Command::PutMember(PutMember { member, name, http, build, newest_type }) => {
                let record = Member { member, name, http, build, newest_type, updated: index };
                self.members.insert(member, record);
                Ok(Answer::MemberStored)
            }
        };
        for ended in self.placements.take_ended() {
            self.add_tombstone(ended);
        }
        answer.unwrap_or_else(|rejection| rejection)
    }
}

#[cfg(test)]
mod tests;
