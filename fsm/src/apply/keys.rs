//! Keys, and transactions over them. [`put`] and [`delete`] also maintain a key's [time to live](ttl) and its
//! [history](recorder).

use super::ApplyContext;
use crate::Effects;
use crate::answer::{Answer, CURRENT_VALUE_MAX, Current};
use crate::header::Header;
use crate::mvcc::recorder;
use crate::once;
use crate::records::{self, KvValue, TableId, Topic};
use crate::rows::Rows;
use crate::rules::Rule;
use crate::ttl;
use bytes::Bytes;
use holdfast_command::transaction::{BYTES_MAX, IdempotencyTicket, Outcome};
use holdfast_command::{
    Compare, Expire, ExpireAnswer, OnceAnswer, Operation, Transaction, TransactionAnswer,
    TransactionRule,
};
use holdfast_consensus::Entry;
use holdfast_consensus::fault::StoreFault;
use std::collections::BTreeMap;

/// The total bytes of values that a stored response may include. It is small because many responses
/// are stored.
const STORED_VALUE_MAX: usize = 256;

fn get(rows: &Rows<'_>, key: &[u8]) -> Result<Option<KvValue>, StoreFault> {
    rows.get(&records::key(TableId::Kv, key))
}

/// Returns the index of the entry that wrote a key, and the length of its value.
fn peek(rows: &Rows<'_>, key: &[u8]) -> Result<Option<(u64, usize)>, StoreFault> {
    rows.peek(&records::key(TableId::Kv, key))
}

/// Stores a value without a TTL.
pub(super) fn put(
    rows: &mut Rows<'_>,
    header: &Header,
    (key, value): (&[u8], Bytes),
    index: u64,
) -> Result<(), StoreFault> {
    ttl::clear(rows, header, key)?;
    rows.touched.on_key_command(key);
    if rows.history.records(key) {
        let current = rows.source().row(key)?;
        return recorder::put(rows, (key, &value, 0), current.as_ref(), index);
    }
    rows.put(&records::key(TableId::Kv, key), &KvValue { modified: index, value })
}

/// Stores a value if the key has the expected value.
pub(super) fn compare_and_set(
    rows: &mut Rows<'_>,
    header: &Header,
    (key, value): (&[u8], Bytes),
    expected: Option<&Bytes>,
    index: u64,
) -> Result<Answer, StoreFault> {
    let current = get(rows, key)?.map(|row| row.value);
    if current.as_ref() != expected {
        return Ok(Answer::CasMissed { current: describe(current) });
    }
    put(rows, header, (key, value), index)?;
    Ok(Answer::KvStored)
}

/// Deletes a key. Returns true if it existed.
pub(super) fn delete(rows: &mut Rows<'_>, header: &Header, key: &[u8]) -> Result<bool, StoreFault> {
    ttl::clear(rows, header, key)?;
    rows.touched.on_key_command(key);
    if rows.history.records(key) {
        return recorder::delete(rows, key);
    }
    rows.remove::<KvValue>(&records::key(TableId::Kv, key))
}

fn describe(current: Option<Bytes>) -> Current {
    match current {
        None => Current::Absent,
        Some(value) if value.len() <= CURRENT_VALUE_MAX => Current::Value(value),
        Some(value) => Current::Large { bytes: value.len() as u64 },
    }
}

/// Deletes those of the listed keys that have expired at the log time of this entry.
pub(super) fn expire(
    context: &mut ApplyContext<'_, '_>,
    command: &Expire,
) -> Result<ExpireAnswer, StoreFault> {
    let ApplyContext { rows, header, entry } = context;
    let mut effects = Effects::new(true);
    for listed in &command.keys {
        let is_unmodified =
            get(rows, &listed.key)?.is_some_and(|row| row.modified == listed.modified);
        let expires_at = ttl::get(rows, &listed.key)?;
        let is_expired =
            is_unmodified && expires_at.is_some_and(|expires_at| expires_at <= entry.time);
        effects.push(is_expired && delete(rows, header, &listed.key)?);
    }
    let deleted = effects.count();
    rows.set_effects(effects);
    Ok(ExpireAnswer::Deleted(deleted))
}

/// Executes a transaction, unless a response is already stored for its idempotency key.
pub(super) fn transact(
    context: &mut ApplyContext<'_, '_>,
    idempotency: Option<IdempotencyTicket>,
    transaction: Transaction,
) -> Result<OnceAnswer, StoreFault> {
    let Some(idempotency) = idempotency else {
        return Ok(OnceAnswer::Done(run(context, transaction)?.encode()));
    };
    once::execute_once(context, idempotency.ticket, |context| {
        let answer = run(context, transaction)?;
        let missed = matches!(answer, TransactionAnswer::Done { held: false, .. });
        let should_store = idempotency.keeps_misses || !missed;
        Ok((answer.encode(), should_store.then(|| without_large_values(answer).encode())))
    })
}

fn run(
    context: &mut ApplyContext<'_, '_>,
    transaction: Transaction,
) -> Result<TransactionAnswer, StoreFault> {
    let ApplyContext { rows, header, entry } = context;
    if let Err(rule) = transaction.validate() {
        return Ok(TransactionAnswer::Invalid(rule));
    }
    if touches_history(rows, &transaction) {
        return Ok(TransactionAnswer::Invalid(Rule::KvKey.into()));
    }
    let mut succeeded = true;
    for compare in &transaction.compare {
        succeeded = succeeded && is_true(rows, compare)?;
    }
    let branch = if succeeded { transaction.then } else { transaction.otherwise };
    if read_bytes(rows, &branch)? > BYTES_MAX {
        return Ok(TransactionAnswer::Invalid(TransactionRule::Reads));
    }
    let (mut effects, mut outcomes) = (Effects::new(succeeded), Vec::with_capacity(branch.len()));
    for operation in branch {
        let outcome = run_operation(rows, header, entry, operation)?;
        effects.push(matches!(outcome, Outcome::Stored | Outcome::Deleted));
        outcomes.push(outcome);
    }
    rows.set_effects(effects);
    Ok(TransactionAnswer::Done { held: succeeded, outcomes })
}

/// True if any part of a transaction names a row of the revision history.
fn touches_history(rows: &Rows<'_>, transaction: &Transaction) -> bool {
    let compared = transaction.compare.iter().filter_map(|compare| match compare {
        Compare::Value { key, .. }
        | Compare::Absent { key }
        | Compare::Exists { key }
        | Compare::Modified { key, .. } => Some(key),
        Compare::Topic { .. } => None,
    });
    let used = transaction.then.iter().chain(&transaction.otherwise).map(Operation::key);
    compared.chain(used).any(|key| rows.history.owns(key))
}

fn is_true(rows: &Rows<'_>, compare: &Compare) -> Result<bool, StoreFault> {
    Ok(match compare {
        // Compare the lengths first, so that the size of the entry bounds the bytes that are read.
        Compare::Value { key, value } => {
            peek(rows, key)?.is_some_and(|(_, length)| length == value.len())
                && get(rows, key)?.is_some_and(|row| row.value == *value)
        }
        Compare::Absent { key } => peek(rows, key)?.is_none(),
        Compare::Exists { key } => peek(rows, key)?.is_some(),
        Compare::Modified { key, index } => {
            peek(rows, key)?.is_some_and(|(modified, _)| modified == *index)
        }
        Compare::Topic { name, incarnation } => {
            let live = rows.get::<Topic>(&records::key(TableId::Topics, name.as_bytes()))?;
            live.is_some_and(|topic| topic.stamp.incarnation == *incarnation)
        }
    })
}

/// The total size of the values that a branch will read. It is computed before the branch runs,
/// because writes cannot be undone.
fn read_bytes(rows: &Rows<'_>, branch: &[Operation]) -> Result<usize, StoreFault> {
    let (mut sizes, mut total) = (BTreeMap::new(), 0);
    for operation in branch {
        match operation {
            Operation::Put { key, value, .. } => drop(sizes.insert(key, value.len())),
            Operation::Delete { key } => drop(sizes.insert(key, 0)),
            Operation::Get { key } => {
                total += match sizes.get(key) {
                    Some(size) => *size,
                    None => peek(rows, key)?.map_or(0, |(_, length)| length),
                };
            }
            Operation::Renew { .. } => {}
        }
    }
    Ok(total)
}

fn run_operation(
    rows: &mut Rows<'_>,
    header: &Header,
    entry: &Entry,
    operation: Operation,
) -> Result<Outcome, StoreFault> {
    let index = entry.id.index.0;
    let expires_at = |ttl_ms: u64| entry.time.saturating_add(ttl_ms.saturating_mul(1000));
    Ok(match operation {
        Operation::Put { key, value, ttl_ms } => {
            put(rows, header, (&key, value), index)?;
            if let Some(ttl_ms) = ttl_ms {
                ttl::set(rows, header, (&key, index), expires_at(ttl_ms))?;
            }
            Outcome::Stored
        }
        Operation::Delete { key } => match delete(rows, header, &key)? {
            true => Outcome::Deleted,
            false => Outcome::Missing,
        },
        Operation::Get { key } => match get(rows, &key)? {
            Some(KvValue { modified, value }) => Outcome::Value { modified, value },
            None => Outcome::Missing,
        },
        Operation::Renew { key, ttl_ms } => match peek(rows, &key)? {
            Some((modified, _)) => {
                ttl::set(rows, header, (&key, modified), expires_at(ttl_ms))?;
                Outcome::Renewed
            }
            None => Outcome::Missing,
        },
    })
}

/// Replaces large values in a response by their lengths.
fn without_large_values(answer: TransactionAnswer) -> TransactionAnswer {
    let TransactionAnswer::Done { held, outcomes } = answer else { return answer };
    let mut left = STORED_VALUE_MAX;
    let shorten = |outcome| match outcome {
        Outcome::Value { modified, value } => match left.checked_sub(value.len()) {
            Some(rest) => {
                left = rest;
                Outcome::Value { modified, value }
            }
            None => Outcome::Large { modified, bytes: value.len() as u64 },
        },
        other => other,
    };
    TransactionAnswer::Done { held, outcomes: outcomes.into_iter().map(shorten).collect() }
}
