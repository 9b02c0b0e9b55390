//! The state that all calls of a node share.

use super::messages::{Done, Header};
use super::status::{Result, TOO_MANY_REQUESTS};
use holdfast_service::Service;
use std::sync::{Arc, OnceLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Limits the calls of one class.
pub(super) struct Slots {
    free: Arc<Semaphore>,
    limit: usize,
    what: &'static str,
}

impl Slots {
    fn new(limit: usize, what: &'static str) -> Self {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(limit)), limit, what }
    }

    pub(super) fn take(&self) -> Result<OwnedSemaphorePermit> {
        let Self { free, limit, what } = self;
        Arc::clone(free).try_acquire_owned().map_err(|_| {
            TOO_MANY_REQUESTS.because(format!(
                "this node has reached its limit of {limit} {what}; use another node, or raise http_connections"
            ))
        })
    }
}

/// The classes have separate limits, so that waiting calls cannot keep out an unlock or the renewal of a lease.
pub(crate) struct Api {
    pub(super) service: Service,
    pub(super) requests: Slots,
    pub(super) logins: Slots,
    pub(super) renewals: Slots,
    pub(super) waits: Slots,
    /// Each of these occupies a whole connection.
    pub(super) http1_waits: Slots,
    /// Those of the cluster and of this member.
    ids: OnceLock<(u64, u64)>,
    stop: watch::Sender<bool>,
}

impl Api {
    pub(crate) fn new(service: Service, connections: usize) -> Self {
        Self {
            service,
            requests: Slots::new(connections.saturating_mul(4), "requests"),
            logins: Slots::new(connections, "logins"),
            renewals: Slots::new(connections.saturating_mul(8), "keep-alive streams"),
            waits: Slots::new(connections.saturating_mul(8), "watch streams and waiting locks"),
            http1_waits: Slots::new(connections / 2, "watches and waiting locks over HTTP/1.1"),
            ids: OnceLock::new(),
            stop: watch::Sender::new(false),
        }
    }

    /// False if the cluster is known to have history off.
    pub(crate) fn is_enabled(&self) -> bool {
        !self.service.is_history_off()
    }

    /// Ends all streams, which would otherwise keep their connections open.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    pub(super) fn stopped(&self) -> impl Future<Output = ()> + use<> {
        let mut stop = self.stop.subscribe();
        // An error means that the server is gone.
        async move { drop(stop.wait_for(|stopped| *stopped).await) }
    }

    /// Only a successful call has a header, so the node belongs to a cluster by now.
    pub(super) fn header(&self, revision: u64) -> Option<Header> {
        let (cluster_id, member_id) = *self.ids.get_or_init(|| {
            let me = self.service.identity();
            ((me.cluster.0 >> 64) as u64, me.member.0)
        });
        Some(Header { cluster_id, member_id, revision, raft_term: self.service.leader().0.0 })
    }

    pub(super) fn done(&self, revision: u64) -> Done {
        Done { header: self.header(revision) }
    }
}
