//! What the audit log says about transactions. Like other writes of single keys, most of them leave no line.

use holdfast_fsm::mvcc::{Delete, Op, OpResult, RangeEnd, Txn, TxnResult};

/// The bytes of a key that are shown.
const SHOWN_MAX: usize = 128;

/// Describes the range deletes of all branches.
pub(super) fn range_deletes(txn: &Txn) -> Vec<String> {
    let show = |key: &[u8]| key[..key.len().min(SHOWN_MAX)].escape_ascii().to_string();
    let describe = |op: &Op| match op {
        Op::Delete(Delete { keys, .. }) => match &keys.end {
            RangeEnd::Single => Vec::new(),
            RangeEnd::Before(end) => vec![format!("from {} to {}", show(&keys.start), show(end))],
            RangeEnd::Unbounded => vec![format!("from {}", show(&keys.start))],
        },
        Op::Txn(nested) => range_deletes(nested),
        Op::Range(_) | Op::Put(_) => Vec::new(),
    };
    txn.ops().flat_map(describe).collect()
}

/// The number of keys that a transaction deleted.
pub(super) fn deleted(result: &TxnResult) -> u64 {
    let count = |result: &OpResult| match result {
        OpResult::Delete(delete) => delete.deleted,
        OpResult::Txn(nested) => deleted(nested),
        OpResult::Range(_) | OpResult::Put(_) => 0,
    };
    result.results.iter().map(count).sum()
}
