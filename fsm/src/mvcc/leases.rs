//! Leases, their keys, and the order in which they expire.

use super::layout::{self, Lease, Section, Version};
use super::source::Source;
use super::{Abort, LEASES_MAX, LeaseId, Rejection, TTL_MIN, corrupt};
use crate::rows::Rows;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entry, Micros};

/// A lease as a view sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseStatus {
    pub revision: u64,
    /// The log time of the last applied entry.
    pub now: Micros,
    pub lease: Option<Lease>,
    pub keys: Vec<Bytes>,
}

pub(super) fn missing() -> StoreFault {
    corrupt("a key has a lease that does not exist")
}

fn lease_key(id: LeaseId) -> Vec<u8> {
    Section::Lease.key(&id.to_be_bytes(), &[])
}

fn due_key(id: LeaseId, lease: &Lease) -> Vec<u8> {
    Section::Due.key(&lease.expires_at.to_be_bytes(), &id.to_be_bytes())
}

/// Starts the TTL at `now`, and returns it.
fn start(rows: &mut Rows<'_>, id: LeaseId, lease: Lease, now: Micros) -> Result<u64, StoreFault> {
    let lease = Lease { expires_at: now.saturating_add(lease.ttl * 1_000_000), ..lease };
    rows.put_internal(&due_key(id, &lease), &layout::encode(&()))?;
    rows.put_internal(&lease_key(id), &layout::encode(&lease))?;
    Ok(lease.ttl)
}

/// Returns the TTL that was granted.
pub(crate) fn grant(
    rows: &mut Rows<'_>,
    entry: &Entry,
    (id, ttl): (LeaseId, u64),
) -> Result<u64, Abort> {
    if rows.source().lease(id)?.is_some() {
        return Err(Rejection::LeaseExists.into());
    }
    if rows.history.head.leases >= LEASES_MAX {
        return Err(Rejection::TooManyLeases.into());
    }
    rows.history.head.leases += 1;
    let (ttl, attached) = (ttl.max(TTL_MIN), entry.id.index.0);
    Ok(start(rows, id, Lease { ttl, expires_at: 0, attached, keys: 0, bytes: 0 }, entry.time)?)
}

/// Returns the TTL, or zero if the lease does not exist.
pub(crate) fn renew(rows: &mut Rows<'_>, id: LeaseId, now: Micros) -> Result<u64, StoreFault> {
    let Some(lease) = rows.source().lease(id)? else { return Ok(0) };
    rows.remove_internal(&due_key(id, &lease))?;
    start(rows, id, lease, now)
}

/// Removes a lease whose keys have been deleted.
pub(crate) fn remove_lease(
    rows: &mut Rows<'_>,
    id: LeaseId,
    lease: &Lease,
) -> Result<(), StoreFault> {
    rows.history.head.leases -= 1;
    rows.remove_internal(&due_key(id, lease))?;
    rows.remove_internal(&lease_key(id))
}

/// The keys of a lease, in key order.
pub(crate) fn keys_of(source: Source<'_>, id: LeaseId) -> Result<Vec<Bytes>, StoreFault> {
    let prefix = Section::Leased.key(&id.to_be_bytes(), &[]);
    source.suffixes(&prefix, usize::MAX, |key| Some(Bytes::copy_from_slice(key)))
}

/// Moves a key from the lease of its old row to that of its new one.
pub(super) fn update(
    rows: &mut Rows<'_>,
    key: &[u8],
    (before, after): (Option<&[u8]>, Option<&[u8]>),
) -> Result<(), StoreFault> {
    let decode = |row: Option<_>| row.map_or(Ok(Version::default()), Version::decode);
    let (before, after) = (decode(before)?, decode(after)?);
    let listing = |id: LeaseId| Section::Leased.key(&id.to_be_bytes(), key);
    if before.lease != 0 {
        let mut lease = rows.source().lease(before.lease)?.ok_or_else(missing)?;
        lease.keys = lease.keys.saturating_sub(1);
        lease.bytes = lease.bytes.saturating_sub(before.size(key));
        if after.lease != before.lease {
            rows.remove_internal(&listing(before.lease))?;
        }
        rows.put_internal(&lease_key(before.lease), &layout::encode(&lease))?;
    }
    if after.lease != 0 {
        let mut lease = rows.source().lease(after.lease)?.ok_or_else(missing)?;
        (lease.keys, lease.bytes) = (lease.keys + 1, lease.bytes + after.size(key));
        if after.lease != before.lease {
            lease.attached = after.id.revision;
            rows.put_internal(&listing(after.lease), &layout::encode(&()))?;
        }
        rows.put_internal(&lease_key(after.lease), &layout::encode(&lease))?;
    }
    Ok(())
}
