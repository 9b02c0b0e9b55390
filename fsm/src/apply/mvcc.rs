//! The commands for revision history and leases.

use super::{ApplyContext, keys};
use crate::mvcc::{
    self, Abort, Lease, LeaseId, MvccAnswer, MvccCommand, ReadLimits, Rejection, SkipRevisions,
    Txn, TxnResult, Write, recorder, trim,
};
use crate::ttl;
use holdfast_consensus::fault::StoreFault;

pub(super) fn apply(
    context: &mut ApplyContext<'_, '_>,
    command: MvccCommand,
) -> Result<MvccAnswer, StoreFault> {
    Ok(Abort::split(run(context, command))?.unwrap_or_else(MvccAnswer::Rejected))
}

pub(super) fn skip(
    context: &mut ApplyContext<'_, '_>,
    command: SkipRevisions,
) -> Result<MvccAnswer, StoreFault> {
    let revision = context.entry.id.index.0;
    let skipped = Abort::split(recorder::skip(context.rows, revision, command))?;
    Ok(skipped.map_or_else(MvccAnswer::Rejected, |()| MvccAnswer::Done { revision }))
}

fn run(context: &mut ApplyContext<'_, '_>, command: MvccCommand) -> Result<MvccAnswer, Abort> {
    command.validate()?;
    let (rows, entry) = (&mut *context.rows, context.entry);
    let revision = rows.history.head.revision;
    match command {
        MvccCommand::Enable => recorder::enable(rows, entry.id.index.0)?,
        _ if !rows.history.is_on() => return Err(Rejection::Disabled.into()),
        MvccCommand::Txn(txn) => return transact(context, &txn).map(MvccAnswer::Txn),
        MvccCommand::Grant { lease, ttl } => {
            let ttls = vec![mvcc::grant(rows, entry, (lease, ttl))?];
            return Ok(MvccAnswer::Leased { revision, ttls });
        }
        MvccCommand::Renew(leases) => {
            let ttls = leases.into_iter().map(|id| mvcc::renew(rows, id, entry.time));
            return Ok(MvccAnswer::Leased { revision, ttls: ttls.collect::<Result<_, _>>()? });
        }
        MvccCommand::Revoke { lease: id, unchanged_since } => {
            let lease = rows.source().lease(id)?.ok_or(Rejection::LeaseNotFound)?;
            if unchanged_since.is_some_and(|checked| lease.attached > checked) {
                return Err(Rejection::LeaseChanged.into());
            }
            revoke(context, id, &lease)?;
        }
        MvccCommand::Expire(id) => {
            let lease = rows.source().lease(id)?.ok_or(Rejection::LeaseNotFound)?;
            // Invariant: no lease ends early. The proposer may be a deposed leader that has missed a renewal.
            if lease.expires_at > entry.time {
                return Err(Rejection::LeaseNotDue.into());
            }
            revoke(context, id, &lease)?;
        }
        MvccCommand::Compact(floor) => trim::compact(&mut rows.history.head, floor)?,
        MvccCommand::Trim(retention) => trim::trim(rows, retention, entry.time)?,
    }
    Ok(MvccAnswer::Done { revision: context.rows.history.head.revision })
}

fn transact(context: &mut ApplyContext<'_, '_>, txn: &Txn) -> Result<TxnResult, Abort> {
    let (rows, header, index) = (&mut *context.rows, context.header, context.entry.id.index.0);
    let (result, writes) =
        mvcc::evaluate(rows.source(), rows.history.head, (txn, index), ReadLimits::WRITING)?;
    for write in writes {
        match write {
            Write::Delete(key) => drop(keys::delete(rows, header, &key)?),
            Write::Put(write) => {
                let key = &write.put.key[..];
                let keeps_ttl = write.put.lease.is_none();
                let expires_at = if keeps_ttl { ttl::get(rows, key)? } else { None };
                match expires_at {
                    Some(time) => ttl::set(rows, header, (key, index), time)?,
                    None => ttl::clear(rows, header, key)?,
                }
                let version = write.version(index)?;
                let written = (key, version.value, version.lease);
                recorder::put(rows, written, write.replaced.as_ref(), index)?;
            }
        }
    }
    Ok(result)
}

fn revoke(
    context: &mut ApplyContext<'_, '_>,
    id: LeaseId,
    lease: &Lease,
) -> Result<(), StoreFault> {
    let rows = &mut *context.rows;
    for key in mvcc::keys_of(rows.source(), id)? {
        keys::delete(rows, context.header, &key)?;
    }
    // This detaches the keys, which needs the lease's row.
    recorder::end_entry(rows, context.entry)?;
    mvcc::remove_lease(rows, id, lease)
}
