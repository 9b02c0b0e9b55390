//! Checks that the keys, events and leases of the revision history agree with each other.

use super::Failed;
use bytes::Bytes;
use holdfast_fsm::View;
use holdfast_fsm::mvcc::{KeyRange, KeyValue, Op, OpResult, Range, Txn};
use std::collections::{BTreeMap, BTreeSet};

fn keys_at(view: &View, revision: Option<u64>) -> Result<BTreeMap<Bytes, KeyValue>, Failed> {
    let all = Txn::of(Op::Range(Range { revision, ..Range::of(KeyRange::prefix("")) }));
    let Some(OpResult::Range(range)) = view.query(&all)?.value?.results.pop() else {
        return Err("a range has no result".into());
    };
    assert_eq!(range.count, range.records.len() as u64);
    Ok(range.records.into_iter().map(|record| (record.key.clone(), record)).collect())
}

pub(super) fn check(view: &View) -> Result<(), Failed> {
    let Some(head) = view.history()?.value else { return Ok(()) };
    // The events lead from the oldest readable state to the current one.
    let mut through = head.floor;
    let mut keys = keys_at(view, Some(through))?;
    while through < head.revision {
        let page = view.key_events(through + 1..=head.revision, 256)?.value?;
        for event in &page.events {
            assert_eq!(keys.remove(&event.key), event.previous);
            keys.extend(event.current.clone().map(|record| (event.key.clone(), record)));
        }
        through = page.through;
    }
    assert_eq!(keys, keys_at(view, None)?);
    let (_, leases) = view.leases()?.value?;
    assert_eq!(leases.len() as u64, head.leases);
    let mut attached = BTreeSet::new();
    for lease in leases {
        attached.extend(view.lease(lease, true)?.value?.keys.into_iter().map(|key| (lease, key)));
    }
    let leased = keys.into_values().filter(|record| record.lease != 0);
    assert_eq!(attached, leased.map(|record| (record.lease, record.key)).collect());
    Ok(())
}
