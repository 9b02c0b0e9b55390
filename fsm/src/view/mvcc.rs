//! Reads of revision history and leases.

use super::{At, ReadError, View};
use crate::mvcc::layout::Section;
use crate::mvcc::source::Source;
use crate::mvcc::{
    self, Abort, EventPage, Head, LeaseId, LeaseStatus, ReadLimits, Rejection, Retention, Txn,
    TxnResult, trim,
};
use bytes::Buf;
use holdfast_consensus::Micros;
use std::ops::RangeInclusive;

/// Every read is rejected while history is off.
type Read<T> = Result<At<Result<T, Rejection>>, ReadError>;

#[doc(hidden)]
impl View {
    /// `None` while history is off.
    pub fn history(&self) -> Result<At<Option<Head>>, ReadError> {
        self.read(|reader, _| Source::of(reader).head(&reader.header))
    }

    fn read_history<T>(&self, read: impl FnOnce(Source<'_>, Head) -> Result<T, Abort>) -> Read<T> {
        self.read(|reader, _| match Source::of(reader).head(&reader.header)? {
            Some(head) => Abort::split(read(Source::of(reader), head)),
            None => Ok(Err(Rejection::Disabled)),
        })
    }

    /// Runs a transaction.
    ///
    /// # Panics
    /// If it is not [read-only](Txn::is_read_only).
    pub fn query(&self, txn: &Txn) -> Read<TxnResult> {
        assert!(txn.is_read_only(), "a view would acknowledge a write without making it");
        self.read_history(|source, head| {
            txn.validate()?;
            Ok(mvcc::evaluate(source, head, (txn, 0), ReadLimits::READ_ONLY)?.0)
        })
    }

    /// The events of the first of these revisions, and of more until they reach `max_bytes`.
    pub fn key_events(&self, revisions: RangeInclusive<u64>, max_bytes: usize) -> Read<EventPage> {
        self.read_history(|source, head| EventPage::read(source, head, revisions, max_bytes))
    }

    pub fn lease(&self, id: LeaseId, with_keys: bool) -> Read<LeaseStatus> {
        self.read_history(|source, Head { revision, .. }| {
            let keys = if with_keys { mvcc::keys_of(source, id)? } else { Vec::new() };
            let (now, lease) = (source.reader.header.time, source.lease(id)?);
            Ok(LeaseStatus { revision, now, lease, keys })
        })
    }

    /// The revision and all leases.
    pub fn leases(&self) -> Read<(u64, Vec<LeaseId>)> {
        self.read_history(|source, head| {
            let id = |mut key: &[u8]| key.try_get_i64().ok();
            Ok((head.revision, source.suffixes(&Section::Lease.prefix(), usize::MAX, id)?))
        })
    }

    /// The log time of the last entry, and the `limit` leases that expire first, with their expiry times.
    pub fn expiring_leases(&self, limit: usize) -> Read<(Micros, Vec<(Micros, LeaseId)>)> {
        self.read_history(|source, _| {
            let due = |mut key: &[u8]| key.try_get_u64().ok().zip(key.try_get_i64().ok());
            Ok((source.reader.header.time, source.suffixes(&Section::Due.prefix(), limit, due)?))
        })
    }

    /// True if a trim at log time `now` would have an effect.
    pub fn is_trim_due(&self, retention: Retention, now: Micros) -> Read<bool> {
        self.read_history(|source, head| Ok(trim::is_due(source, head, retention, now)?))
    }
}
