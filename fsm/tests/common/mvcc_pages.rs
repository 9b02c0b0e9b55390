//! Reads of ranges on a view.

use crate::common::options;
use crate::common::replica::Replica;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::mvcc::{
    Delete, KeyRange, MvccAnswer, MvccCommand, Op, OpResult, Queried, Range, RangeResult, Room,
    Txn, TxnResult,
};
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::MemDisk;

pub(crate) fn replica(disk: &MemDisk, cache_bytes: usize) -> Replica {
    let store = Metastore::open(disk.clone(), StoreOptions { cache_bytes, ..options() });
    let mut replica = Replica { store: store.expect("it opens"), now: 0 };
    replica.commit(&MvccCommand::Enable);
    replica
}

pub(crate) fn first(mut result: TxnResult) -> RangeResult {
    match result.results.remove(0) {
        OpResult::Range(range) => range,
        other => panic!("{other:?}"),
    }
}

impl Replica {
    pub(crate) fn range(&self, range: &Range) -> RangeResult {
        let result = self.store.view().query(&Txn::of(Op::Range(range.clone())));
        first(result.expect("read").value.expect("not rejected"))
    }

    pub(crate) fn within(&self, range: &Range, room: Room) -> Queried {
        let result = self.store.view().query_within(&Txn::of(Op::Range(range.clone())), room);
        result.expect("read").value.expect("not rejected")
    }

    /// Reads through the log, which uses no index and shortens no page.
    pub(crate) fn logged(&mut self, range: &Range) -> RangeResult {
        let nothing = Delete { keys: KeyRange::single("none"), return_previous: false };
        let success = vec![Op::Range(range.clone()), Op::Delete(nothing)];
        match self.answer(&MvccCommand::Txn(Txn { success, ..Txn::default() })) {
            MvccAnswer::Txn(result) => first(result),
            other => panic!("{other:?}"),
        }
    }
}
