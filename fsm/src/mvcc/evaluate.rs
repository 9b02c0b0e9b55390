//! Computes the response and the writes of a transaction without changing the state, so a rejection needs no undo.
//!
//! Read-only transactions use the same evaluator, and need no entry.

use super::layout::{ChangeId, Head, Version};
use super::query::Response;
use super::selection::Selection;
use super::source::{Budget, Source};
use super::{
    Abort, CHANGED_BYTES_MAX, CHANGED_KEYS_MAX, Comparison, Delete, DeleteResult, KeyValue,
    LeaseId, Op, OpResult, Operand, Put, PutResult, Range, RangeResult, ReadLimits, Rejection,
    Relation, Txn, TxnResult,
};
use crate::storage::overlay::Row;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// A change that a transaction makes. No two have the same key.
pub(crate) enum Write<'t> {
    Put(PutWrite<'t>),
    Delete(Bytes),
}

pub(crate) struct PutWrite<'t> {
    pub(crate) put: &'t Put,
    pub(crate) replaced: Option<Row>,
}

impl PutWrite<'_> {
    /// The version that it creates in the entry `index`. A put without a value or a lease keeps that of the key.
    pub(crate) fn version(&self, index: u64) -> Result<Version<'_>, Abort> {
        let previous = Version::of(self.replaced.as_ref())?;
        let value = self.put.value.as_deref().or(previous.map(|it| it.value));
        let lease = self.put.lease.or(previous.map(|it| it.lease));
        let written = value.zip(lease).ok_or(Rejection::KeyNotFound)?;
        Ok(Version::after(previous, ChangeId { revision: index, position: 0 }, written))
    }
}

/// Evaluates a valid transaction. Its writes would get the revision `index`.
pub(crate) fn evaluate<'t>(
    source: Source<'_>,
    head: Head,
    (txn, index): (&'t Txn, u64),
    limits: ReadLimits,
) -> Result<(TxnResult, Vec<Write<'t>>), Abort> {
    let budget = Budget { used: 0, max: limits.rows };
    let pending = Pending { response_max: limits.bytes, ..Pending::default() };
    let mut evaluator = Evaluator { source, head, index, budget, pending, response: None };
    let result = evaluator.txn(txn)?;
    evaluator.check_leases()?;
    Ok((result, evaluator.pending.writes))
}

/// Evaluates a valid read-only transaction on a view.
pub(super) fn evaluate_read(
    source: Source<'_>,
    head: Head,
    txn: &Txn,
    response: &mut Response,
) -> Result<TxnResult, Abort> {
    let budget = Budget { used: 0, max: ReadLimits::READ_ONLY.rows };
    let (pending, response) = (Pending::default(), Some(response));
    Evaluator { source, head, index: 0, budget, pending, response }.txn(txn)
}

/// The effects of the operations so far.
#[derive(Default)]
struct Pending<'t> {
    writes: Vec<Write<'t>>,
    /// The number of writes that [`Self::index_writes`] has seen.
    indexed: usize,
    /// The keys of those writes.
    written: BTreeSet<Bytes>,
    /// The positions of the puts among those writes.
    puts: Vec<usize>,
    replaced_bytes: u64,
    /// How many keys and bytes each lease gains.
    leases: BTreeMap<LeaseId, (i64, i64)>,
    response_bytes: usize,
    response_max: usize,
}

impl<'t> Pending<'t> {
    /// Only an operation on a range needs the earlier writes by key, so a lone put does not pay for that.
    fn index_writes(&mut self) {
        for (at, write) in self.writes.iter().enumerate().skip(self.indexed) {
            let key = match write {
                Write::Put(write) => {
                    self.puts.push(at);
                    &write.put.key
                }
                Write::Delete(key) => key,
            };
            self.written.insert(key.clone());
        }
        self.indexed = self.writes.len();
    }

    /// Checks that this many more bytes fit into the response.
    const fn check_response(&self, bytes: usize) -> Result<(), Rejection> {
        match self.response_bytes + bytes > self.response_max {
            true => Err(Rejection::ResponseTooLarge { max: self.response_max }),
            false => Ok(()),
        }
    }

    fn count_for_lease(&mut self, key: &[u8], version: Version<'_>, sign: i64) {
        if version.lease != 0 {
            let (keys, bytes) = self.leases.entry(version.lease).or_default();
            *keys += sign;
            *bytes += sign * version.size(key).cast_signed();
        }
    }

    /// Counts the write of a key before it is added, and returns the record that it replaces if that is wanted.
    fn admit(
        &mut self,
        key: &Bytes,
        previous: Option<Version<'_>>,
        return_previous: bool,
    ) -> Result<Option<KeyValue>, Rejection> {
        if let Some(previous) = previous {
            self.replaced_bytes += previous.size(key);
            self.count_for_lease(key, previous, -1);
        }
        if self.writes.len() >= CHANGED_KEYS_MAX || self.replaced_bytes > CHANGED_BYTES_MAX as u64 {
            return Err(Rejection::TooManyChanges);
        }
        let previous = previous.filter(|_| return_previous).map(|it| it.to_record(key.clone()));
        self.response_bytes += previous.as_ref().map_or(0, KeyValue::size);
        self.check_response(0).map(|()| previous)
    }
}

struct Evaluator<'a, 't> {
    source: Source<'a>,
    head: Head,
    index: u64,
    budget: Budget,
    pending: Pending<'t>,
    /// Reads the ranges of a transaction that is not in the log.
    response: Option<&'a mut Response>,
}

impl<'t> Evaluator<'_, 't> {
    const fn revision(&self) -> u64 {
        if self.pending.writes.is_empty() { self.head.revision } else { self.index }
    }

    fn txn(&mut self, txn: &'t Txn) -> Result<TxnResult, Abort> {
        let mut succeeded = true;
        for comparison in &txn.compare {
            succeeded = succeeded && self.holds(comparison)?;
        }
        let branch = if succeeded { &txn.success } else { &txn.failure };
        let mut results = Vec::with_capacity(branch.len());
        for op in branch {
            results.push(match op {
                Op::Range(range) => OpResult::Range(self.range(range)?),
                Op::Put(put) => OpResult::Put(self.put(put)?),
                Op::Delete(delete) => OpResult::Delete(self.delete(delete)?),
                Op::Txn(nested) => OpResult::Txn(self.txn(nested)?),
            });
        }
        Ok(TxnResult { revision: self.revision(), succeeded, results })
    }

    /// Comparisons ignore the pending writes.
    fn holds(&mut self, comparison: &Comparison) -> Result<bool, Abort> {
        let mut all = None;
        self.source.versions(&comparison.keys, None, &mut self.budget, &mut |_, version| {
            all = Some(all != Some(false) && satisfies(version, comparison));
            Ok(())
        })?;
        let is_value = matches!(comparison.operand, Operand::Value(_));
        Ok(all.unwrap_or_else(|| !is_value && satisfies(Version::default(), comparison)))
    }

    fn range(&mut self, range: &Range) -> Result<RangeResult, Abort> {
        match range.revision {
            Some(past) if past > self.head.revision => return Err(Rejection::FutureRevision.into()),
            Some(past) if past < self.head.floor => return Err(Rejection::Compacted.into()),
            _ => {}
        }
        let past = range.revision.filter(|past| *past < self.head.revision);
        if let Some(response) = &mut self.response {
            let result = response.range(self.source, (range, past), &mut self.budget)?;
            return Ok(RangeResult { revision: self.head.revision, ..result });
        }
        self.pending.index_writes();
        let pending = &self.pending;
        let is_current = range.revision.is_none();
        let mut selection = Selection::new(range, usize::MAX);
        let mut offer = |key: &[u8], version: Version<'_>| {
            selection.offer(key, version, 0);
            Ok(pending.check_response(selection.bytes)?)
        };
        self.source.versions(&range.keys, past, &mut self.budget, &mut |key, version| {
            if is_current && pending.written.contains(key) { Ok(()) } else { offer(key, version) }
        })?;
        for at in pending.puts.iter().filter(|_| is_current) {
            if let Write::Put(write) = &pending.writes[*at]
                && range.keys.contains(&write.put.key)
            {
                let version = write.version(self.index)?;
                self.budget.spend(version.value)?;
                offer(&write.put.key, version)?;
            }
        }
        self.pending.response_bytes += selection.bytes;
        Ok(selection.finish(self.revision(), |key| self.source.value(key))?)
    }

    fn put(&mut self, put: &'t Put) -> Result<PutResult, Abort> {
        let write = PutWrite { put, replaced: self.source.row(&put.key)? };
        let next = write.version(self.index)?;
        if next.lease != 0 && self.source.lease(next.lease)?.is_none() {
            return Err(Rejection::LeaseNotFound.into());
        }
        self.pending.count_for_lease(&put.key, next, 1);
        let previous = Version::of(write.replaced.as_ref())?;
        let previous = self.pending.admit(&put.key, previous, put.return_previous)?;
        self.pending.writes.push(Write::Put(write));
        Ok(PutResult { revision: self.index, previous })
    }

    fn delete(&mut self, delete: &Delete) -> Result<DeleteResult, Abort> {
        self.pending.index_writes();
        let pending = &mut self.pending;
        let mut result = DeleteResult::default();
        self.source.versions(&delete.keys, None, &mut self.budget, &mut |key, version| {
            if !pending.written.contains(key) {
                let key = Bytes::copy_from_slice(key);
                result.previous.extend(pending.admit(
                    &key,
                    Some(version),
                    delete.return_previous,
                )?);
                pending.writes.push(Write::Delete(key));
                result.deleted += 1;
            }
            Ok(())
        })?;
        Ok(DeleteResult { revision: self.revision(), ..result })
    }

    /// The expiry of a lease cannot be rejected, so its size is limited when keys are attached.
    fn check_leases(&self) -> Result<(), Abort> {
        for (id, (keys, bytes)) in &self.pending.leases {
            let lease = self.source.lease(*id)?.ok_or_else(super::leases::missing)?;
            if lease.keys.saturating_add_signed(*keys) > CHANGED_KEYS_MAX as u64
                || lease.bytes.saturating_add_signed(*bytes) > CHANGED_BYTES_MAX as u64
            {
                return Err(Rejection::LeaseFull.into());
            }
        }
        Ok(())
    }
}

fn satisfies(version: Version<'_>, comparison: &Comparison) -> bool {
    let compare = |field: u64, operand: i64| i128::from(field).cmp(&operand.into());
    let order = match &comparison.operand {
        Operand::Version(operand) => compare(version.number, *operand),
        Operand::Created(operand) => compare(version.created, *operand),
        Operand::Modified(operand) => compare(version.id.revision, *operand),
        Operand::Value(operand) => version.value.cmp(operand),
        Operand::Lease(operand) => version.lease.cmp(operand),
    };
    match comparison.relation {
        Relation::Equal => order.is_eq(),
        Relation::Greater => order.is_gt(),
        Relation::Less => order.is_lt(),
        Relation::NotEqual => order.is_ne(),
    }
}
