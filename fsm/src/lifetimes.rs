//! How long keys live: two rows of the kv table for each key that does not live for good.
//!
//! One stands under the key and says when its time is over; the other one stands in the order of these times, so
//! that the next key to go is found at once. Both are plain rows: the digest and snapshots cover them. Whatever
//! writes or deletes a key keeps them in step by [`forget`] and [`set`].

use crate::command::kind;
use crate::header::Header;
use crate::records::{self, KvValue, TableId};
use crate::rows::Rows;
use crate::rules::KV_LIFETIMES;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::fault::StoreFault;

/// Digits of a time: as many as the largest has, so that the order of texts is that of times.
const DIGITS: usize = 16;

fn under(part: &[u8], key: &[u8]) -> Vec<u8> {
    records::key(TableId::Kv, &[KV_LIFETIMES, part, key].concat())
}

/// The full key of the row that says when the time of a key is over.
pub(crate) fn key_of(key: &[u8]) -> Vec<u8> {
    under(b"of/", key)
}

/// What the full keys of all rows in the order of time begin with.
pub(crate) fn queue() -> Vec<u8> {
    under(b"at/", b"")
}

fn place(over_at: Micros, key: &[u8]) -> Vec<u8> {
    under(format!("at/{over_at:0DIGITS$x}/").as_bytes(), key)
}

/// The time that a row says; `None` if it is none of ours.
pub(crate) fn over_at(row: &KvValue) -> Option<Micros> {
    time(&row.value)
}

fn time(digits: &[u8]) -> Option<Micros> {
    let digits = std::str::from_utf8(digits).ok().filter(|text| text.len() == DIGITS)?;
    Micros::from_str_radix(digits, 16).ok()
}

/// The time and the key that a place in the queue stands for.
pub(crate) fn read_place(full: &[u8]) -> Option<(Micros, &[u8])> {
    let (digits, key) = full.strip_prefix(&*queue())?.split_at_checked(DIGITS)?;
    Some((time(digits)?, key.strip_prefix(b"/")?))
}

/// When the time of a key is over; `None` if it lives for good.
pub(crate) fn get(rows: &Rows<'_>, key: &[u8]) -> Result<Option<Micros>, StoreFault> {
    Ok(rows.get::<KvValue>(&key_of(key))?.as_ref().and_then(over_at))
}

/// False if no key has a TTL. One scan for each transaction of the overlay saves a lookup for each write.
fn are_used(rows: &mut Rows<'_>) -> Result<bool, StoreFault> {
    if rows.has_lifetimes.is_none() {
        rows.has_lifetimes = Some(!rows.first_keys(&key_of(b""), 1)?.is_empty());
    }
    Ok(rows.has_lifetimes == Some(true))
}

/// Lets a key live for good, or forgets one that is gone. Costs nothing before the first time to live.
pub(crate) fn forget(rows: &mut Rows<'_>, header: &Header, key: &[u8]) -> Result<(), StoreFault> {
    if header.newest_type < kind::TRANSACTION || !are_used(rows)? {
        return Ok(());
    }
    let of = key_of(key);
    let Some(row) = rows.get::<KvValue>(&of)? else { return Ok(()) };
    rows.remove::<KvValue>(&of)?;
    if let Some(over_at) = over_at(&row) {
        rows.remove::<KvValue>(&place(over_at, key))?;
    }
    Ok(())
}

/// Lets a key, whose value the entry `modified` wrote, live until then.
pub(crate) fn set(
    rows: &mut Rows<'_>,
    header: &Header,
    (key, modified): (&[u8], u64),
    over_at: Micros,
) -> Result<(), StoreFault> {
    forget(rows, header, key)?;
    let value = Bytes::from(format!("{over_at:0DIGITS$x}"));
    rows.put(&key_of(key), &KvValue { modified, value })?;
    rows.put(&place(over_at, key), &KvValue { modified, value: Bytes::new() })
}
