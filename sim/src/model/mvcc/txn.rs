//! Transactions over ranges. They write as they go, and a rejection rolls them back.

use super::{Keys, covers, limits};
use crate::model::Model;
use crate::model::limits::require;
use holdfast_fsm::mvcc::{
    Comparison, Delete, DeleteResult, KeyRange, KeyValue, Op, OpResult, Operand, Put, PutResult,
    Range, RangeResult, Rejection, Relation, Select, SortBy, Txn, TxnResult,
};

impl Model {
    /// The result of a read-only transaction.
    ///
    /// # Errors
    /// The store must reject it for this reason.
    pub fn query(&self, txn: &Txn) -> Result<TxnResult, Rejection> {
        self.enabled().and(limits::txn(txn))?;
        let (keys, history) = (self.keys.clone(), self.history.clone());
        let model = &mut Self { keys, history, ..Self::default() };
        Execution { model, returned: 0, max: 64 << 20 }.txn(txn)
    }

    pub(super) fn write(&mut self, txn: &Txn) -> Result<TxnResult, Rejection> {
        let before = self.keys.clone();
        let result = Execution { model: self, returned: 0, max: 4 << 20 }.txn(txn);
        if result.is_err() {
            self.keys = before;
            self.changes.clear();
        }
        result
    }
}

struct Execution<'a> {
    model: &'a mut Model,
    /// The size of the records in the response so far, and its limit.
    returned: usize,
    max: usize,
}

impl Execution<'_> {
    fn txn(&mut self, txn: &Txn) -> Result<TxnResult, Rejection> {
        let before = &self.model.enabled()?.latest().keys;
        let succeeded = txn.compare.iter().all(|it| holds(it, before));
        let branch = if succeeded { &txn.success } else { &txn.failure };
        let results = branch.iter().map(|op| match op {
            Op::Range(range) => self.range(range).map(OpResult::Range),
            Op::Put(put) => self.put(put).map(OpResult::Put),
            Op::Delete(delete) => self.delete(delete).map(OpResult::Delete),
            Op::Txn(nested) => self.txn(nested).map(OpResult::Txn),
        });
        let results = results.collect::<Result<_, _>>()?;
        Ok(TxnResult { revision: self.model.revision_so_far()?, succeeded, results })
    }

    /// Ends an operation that returns these records, and returns its revision.
    fn respond(&mut self, records: &[KeyValue]) -> Result<u64, Rejection> {
        self.returned += records.iter().map(|it| it.key.len() + it.value.len() + 48).sum::<usize>();
        require(self.returned <= self.max, Rejection::ResponseTooLarge { max: self.max })?;
        self.model.revision_so_far()
    }

    fn range(&mut self, range: &Range) -> Result<RangeResult, Rejection> {
        let mut records = match range.revision {
            Some(revision) => within(&range.keys, self.model.enabled()?.keys_at(revision)?),
            None => within(&range.keys, &self.model.visible_keys()),
        };
        let count = records.len() as u64;
        records.retain(|it| {
            range.select != Select::Count
                && range.modified.contains(&it.modified)
                && range.created.contains(&it.created)
        });
        records.sort_by(|a, b| {
            let (a, b) = if range.descending { (b, a) } else { (a, b) };
            match range.sort_by {
                SortBy::Key => a.key.cmp(&b.key),
                SortBy::Version => a.version.cmp(&b.version),
                SortBy::Created => a.created.cmp(&b.created),
                SortBy::Modified => a.modified.cmp(&b.modified),
                SortBy::Value => a.value.cmp(&b.value),
            }
        });
        let limit = range.limit.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX);
        let more = records.len() > limit;
        records.truncate(limit);
        if range.select == Select::Keys {
            records.iter_mut().for_each(|it| it.value.clear());
        }
        Ok(RangeResult { revision: self.respond(&records)?, records, more, count })
    }

    fn put(&mut self, put: &Put) -> Result<PutResult, Rejection> {
        let model = &mut *self.model;
        let old = model.visible_keys().remove(&put.key);
        let value = put.value.clone().or(old.as_ref().map(|it| it.value.clone()));
        let lease = put.lease.or(old.as_ref().map(|it| it.lease));
        let (value, lease) = value.zip(lease).ok_or(Rejection::KeyNotFound)?;
        require(lease == 0 || model.leases().contains(&lease), Rejection::LeaseNotFound)?;
        let expires = model.expires(&put.key).filter(|_| put.lease.is_none());
        model.put(put.key.clone(), value, None);
        model
            .keys
            .entry(put.key.clone())
            .and_modify(|it| (it.lease, it.expires) = (lease, expires));
        let previous = old.filter(|_| put.return_previous);
        Ok(PutResult { revision: self.respond(previous.as_slice())?, previous })
    }

    fn delete(&mut self, delete: &Delete) -> Result<DeleteResult, Rejection> {
        let mut previous = within(&delete.keys, &self.model.visible_keys());
        let deleted = previous.iter().map(|it| u64::from(self.model.delete(&it.key))).sum();
        let spared = self.model.keys.keys().any(|key| covers(&delete.keys, key));
        self.model.mark("delete-spans-reserved-keys", spared);
        previous.retain(|_| delete.return_previous);
        Ok(DeleteResult { revision: self.respond(&previous)?, deleted, previous })
    }
}

fn within(range: &KeyRange, keys: &Keys) -> Vec<KeyValue> {
    keys.values().filter(|it| covers(range, &it.key)).cloned().collect()
}

fn holds(comparison: &Comparison, keys: &Keys) -> bool {
    let holds_for = |it: &KeyValue| {
        let signed = |field: u64, operand: &i64| i128::from(field).cmp(&i128::from(*operand));
        let order = match &comparison.operand {
            Operand::Version(version) => signed(it.version, version),
            Operand::Created(created) => signed(it.created, created),
            Operand::Modified(modified) => signed(it.modified, modified),
            Operand::Value(value) => it.value.cmp(value),
            Operand::Lease(lease) => it.lease.cmp(lease),
        };
        match comparison.relation {
            Relation::Equal => order.is_eq(),
            Relation::Greater => order.is_gt(),
            Relation::Less => order.is_lt(),
            Relation::NotEqual => order.is_ne(),
        }
    };
    match &within(&comparison.keys, keys)[..] {
        [] => !matches!(comparison.operand, Operand::Value(_)) && holds_for(&KeyValue::default()),
        records => records.iter().all(holds_for),
    }
}
