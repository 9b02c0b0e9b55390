//! A store with revision history, and its commands.

use crate::common::{bytes, fresh, run};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entry, LogId, Micros};
use holdfast_fsm::Metastore;
use holdfast_fsm::mvcc::{
    Delete, Head, KeyRange, KeyValue, MvccAnswer, MvccCommand, Op, OpResult, Put, Range, Rejection,
    Retention, Txn,
};
use holdfast_log::MemDisk;

pub(crate) const SECOND: Micros = 1_000_000;
/// Removes only what has been compacted.
pub(crate) const COMPACTED: Retention = Retention { age: u64::MAX, bytes: u64::MAX, grace: 0 };

pub(crate) struct Replica {
    pub(crate) store: Metastore<MemDisk>,
    pub(crate) now: Micros,
}

pub(crate) fn delete(keys: KeyRange) -> MvccCommand {
    MvccCommand::Txn(Txn::of(Op::Delete(Delete { keys, return_previous: false })))
}

pub(crate) fn put(key: &str, value: impl Into<Bytes>, lease: i64) -> MvccCommand {
    MvccCommand::Txn(Txn::of(Op::Put(Put { lease: Some(lease), ..Put::new(bytes(key), value) })))
}

pub(crate) fn txn(success: Vec<Op>) -> MvccCommand {
    MvccCommand::Txn(Txn { success, ..Txn::default() })
}

pub(crate) fn all() -> KeyRange {
    KeyRange::prefix("")
}

impl Replica {
    pub(crate) fn new() -> Self {
        let mut replica = Self { store: fresh(), now: 0 };
        replica.commit(&MvccCommand::Enable);
        replica
    }

    pub(crate) fn apply(&mut self, command: Bytes) -> Result<Bytes, StoreFault> {
        let id = LogId::new(1, self.store.applied().last.index.0 + 1);
        let entry = Entry { id, time: self.now, body: Body::Command(command) };
        let mut replies = Vec::new();
        self.store.apply(&run(vec![entry]), &mut replies)?;
        Ok(replies.remove(0).1)
    }

    pub(crate) fn answer(&mut self, command: &MvccCommand) -> MvccAnswer {
        let reply = self.apply(command.encode(0).expect("it encodes")).expect("it applies");
        MvccAnswer::decode(&reply).expect("it decodes")
    }

    /// Returns the revision.
    #[track_caller]
    pub(crate) fn commit(&mut self, command: &MvccCommand) -> u64 {
        let answer = self.answer(command);
        assert!(!matches!(answer, MvccAnswer::Rejected(_)), "{answer:?}");
        self.head().revision
    }

    #[track_caller]
    pub(crate) fn rejects(&mut self, command: &MvccCommand, why: Rejection) {
        let before = self.store.applied().digest;
        assert_eq!(self.answer(command), MvccAnswer::Rejected(why));
        assert_eq!(self.store.applied().digest, before);
    }

    pub(crate) fn head(&self) -> Head {
        self.store.view().history().expect("read").value.expect("history is on")
    }

    pub(crate) fn read(&self, revision: Option<u64>) -> Result<Vec<KeyValue>, Rejection> {
        let txn = Txn::of(Op::Range(Range { revision, ..Range::of(all()) }));
        match self.store.view().query(&txn).expect("read").value?.results.remove(0) {
            OpResult::Range(range) => Ok(range.records),
            other => panic!("{other:?}"),
        }
    }
}
