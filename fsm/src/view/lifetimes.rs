//! How long keys live, and which go next.

use super::{At, LIST_BYTES_MAX, LIST_MAX, ReadError, View};
use crate::command::kind;
use crate::effects::Effects;
use crate::lifetimes;
use crate::mvcc::{self, source::Source};
use crate::reader::{Reader, Walk, decode};
use crate::records::{self, KvValue, TableId};
use crate::rows::after_prefix;
use crate::rules::{KV_LIFETIMES, KV_RESERVED};
use bytes::Bytes;
use holdfast_command::Expired;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Index, Micros};

/// A key's value and expiry time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Living {
    /// Its value.
    pub held: KvValue,
    /// The log time at which it expires, or `None` if it has no TTL.
    pub over_at: Option<Micros>,
    /// Log time of the last applied entry.
    pub now: Micros,
}

/// The keys that expire next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Going {
    /// Log time of the last applied entry.
    pub now: Micros,
    /// The keys with their expiry times in log time, earliest first.
    pub keys: Vec<(Micros, Expired)>,
}

/// True if the state has, or had, keys that do not live for good.
fn are_used(reader: &Reader) -> bool {
    reader.header.newest_type >= kind::TRANSACTION
}

/// The prefixes of the internal rows, which reads of keys do not return, in order.
fn internal(reader: &Reader) -> Result<&'static [&'static [u8]], StoreFault> {
    let has_history = Source::of(reader).head(&reader.header)?.is_some();
    Ok(if has_history { &[mvcc::PREFIX, KV_LIFETIMES] } else { &[KV_LIFETIMES] })
}

/// The value of a key, unless it is none of anybody.
pub(super) fn held(reader: &Reader, key: &[u8]) -> Result<Option<KvValue>, StoreFault> {
    match key.starts_with(KV_RESERVED) && internal(reader)?.iter().any(|it| key.starts_with(it)) {
        true => Ok(None),
        false => reader.get(&records::key(TableId::Kv, key)),
    }
}

/// As [`list`](super::list), without the rows that are no keys of anybody.
pub(super) fn keys(
    reader: &Reader,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(Bytes, KvValue)>, StoreFault> {
    let (mut found, mut bytes, limit) = (Vec::new(), 0, limit.min(LIST_MAX));
    let first = after.map(|key| [key, &[0]].concat()).unwrap_or_default().max(prefix.to_vec());
    let full = |key: &[u8]| records::key(TableId::Kv, key);
    let (mut from, end) = (full(&first), after_prefix(&full(prefix)));
    for skipped in internal(reader)?.iter().map(|prefix| full(prefix)).chain([end.clone()]) {
        reader.walk_until((&from, (&end).min(&skipped)), |key, value| {
            if found.len() >= limit || bytes >= LIST_BYTES_MAX {
                return Ok(Walk::Stop);
            }
            bytes += key.len() + value.len();
            found.push((Bytes::copy_from_slice(&key[1..]), decode(value)?));
            Ok(Walk::On)
        })?;
        from = from.max(after_prefix(&skipped));
    }
    Ok(found)
}

impl View {
    /// Returns a value of the `kv` table with its expiry time.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn kv_living(&self, key: &[u8]) -> Result<At<Option<Living>>, ReadError> {
        self.read(|reader, _| {
            let Some(held) = held(reader, key)? else { return Ok(None) };
            let row = match are_used(reader) {
                true => reader.get::<KvValue>(&lifetimes::key_of(key))?,
                false => None,
            };
            let over_at = row.as_ref().and_then(lifetimes::over_at);
            Ok(Some(Living { held, over_at, now: reader.header.time }))
        })
    }

    /// Returns up to `limit` keys that expire first.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn kv_going(&self, limit: usize) -> Result<At<Going>, ReadError> {
        self.read(|reader, _| {
            let mut going = Going { now: reader.header.time, keys: Vec::new() };
            if !are_used(reader) {
                return Ok(going);
            }
            let queue = lifetimes::queue();
            reader.walk(&queue, |full, row| {
                if going.keys.len() >= limit || !full.starts_with(&queue) {
                    return Ok(Walk::Stop);
                }
                if let Some((over_at, key)) = lifetimes::read_place(full) {
                    let KvValue { modified, .. } = decode(row)?;
                    let key = Bytes::copy_from_slice(key);
                    going.keys.push((over_at, Expired { key, modified }));
                }
                Ok(Walk::On)
            })?;
            Ok(going)
        })
    }

    /// Returns the changes made by the multi-part entries in `from..=to`, which must all be
    /// applied. They are retained as long as the data for [`View::idle`].
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn effects(&self, from: Index, to: Index) -> Result<Vec<(Index, Effects)>, ReadError> {
        let (generation, floor, store, _) = self.open_store()?;
        store.read().effects(from, to).map_err(|fault| self.failed(generation, floor, fault))
    }
}
