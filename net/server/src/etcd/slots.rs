//! Limits the calls in flight, and the connections that their streams keep open.

use super::methods::Class;
use super::status::{Result, Status, TOO_MANY_REQUESTS};
use crate::remote::Remote;
use std::sync::{Arc, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

struct Pool {
    free: Arc<Semaphore>,
    limit: usize,
    what: &'static str,
}

impl Pool {
    fn new(limit: usize, what: &'static str) -> Self {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(limit)), limit, what }
    }

    /// Takes a permit, unless fewer than `spare` would remain.
    fn take(&self, spare: usize) -> Result<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.free).try_acquire_owned().ok();
        permit.filter(|_| self.free.available_permits() >= spare).ok_or_else(|| {
            let (limit, what) = (self.limit - spare, self.what);
            let detail = format!(
                "this node has reached its limit of {limit} {what}; use another node, or raise http_connections"
            );
            Status { may_commit: Some(false), ..TOO_MANY_REQUESTS.because(detail) }
        })
    }
}

/// What a call holds until its response is sent.
pub(super) struct Slot {
    _call: OwnedSemaphorePermit,
    _connection: Option<Arc<OwnedSemaphorePermit>>,
}

/// The classes have separate limits, so that waiting calls cannot keep out an unlock or the renewal of a lease.
pub(super) struct Limits {
    requests: Pool,
    logins: Pool,
    renewals: Pool,
    waits: Pool,
    /// The listener cannot evict a connection that has an open stream, so these must leave room for other clients.
    connections: Pool,
    /// How many of them only a keep-alive stream may take.
    kept_for_renewals: usize,
}

impl Limits {
    pub(super) fn new(connections: usize) -> Self {
        let eighth = connections / 8;
        Self {
            requests: Pool::new(connections.saturating_mul(4), "requests"),
            logins: Pool::new(connections, "logins"),
            renewals: Pool::new(connections.saturating_mul(8), "keep-alive streams"),
            waits: Pool::new(connections.saturating_mul(8), "watch streams and waiting locks"),
            connections: Pool::new(connections - eighth, "connections with open streams"),
            kept_for_renewals: eighth,
        }
    }

    pub(super) fn take(&self, class: Class, remote: &Remote) -> Result<Slot> {
        let (calls, connection) = match class {
            Class::Request => (&self.requests, None),
            Class::Login => (&self.logins, None),
            Class::Renewal => (&self.renewals, Some(self.occupy(remote, 0)?)),
            Class::Wait => (&self.waits, Some(self.occupy(remote, self.kept_for_renewals)?)),
        };
        Ok(Slot { _call: calls.take(0)?, _connection: connection })
    }

    /// All streams of a connection share one permit.
    fn occupy(&self, remote: &Remote, spare: usize) -> Result<Arc<OwnedSemaphorePermit>> {
        let mut shared = remote.streams.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(permit) = shared.upgrade() {
            return Ok(permit);
        }
        let permit = Arc::new(self.connections.take(spare)?);
        *shared = Arc::downgrade(&permit);
        Ok(permit)
    }
}
