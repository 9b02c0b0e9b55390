//! The state that all calls of a node share.

use super::messages::{Done, Header};
use super::methods::METHODS;
use crate::sending::budget::{BULK_ABOVE, Budget};
use holdfast_host::metrics::Rpc;
use holdfast_service::Service;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Semaphore, watch};

pub(crate) struct Api {
    pub(super) service: Service,
    /// The counters of each of the [`METHODS`].
    pub(super) rpcs: Vec<Arc<Rpc>>,
    /// Those of the cluster and of this member.
    ids: OnceLock<(u64, u64)>,
    stop: watch::Sender<bool>,
    /// The budget that all protocols share.
    pub(super) responses: Arc<Budget>,
    /// Bulk responses have their own, because they would delay all events and other reads.
    bulk: Arc<Budget>,
    /// The bytes of all large requests in flight.
    pub(super) large_requests: Arc<Semaphore>,
    /// The bytes of all messages of streams that wait for the budget, counted as if they shared nothing.
    pub(super) waiting: Semaphore,
}

impl Api {
    pub(crate) fn new(service: Service, responses: Arc<Budget>) -> Self {
        let unit = responses.limit();
        Self {
            rpcs: METHODS.iter().map(|it| service.metrics().rpc(it.path, it.kind())).collect(),
            service,
            ids: OnceLock::new(),
            stop: watch::Sender::new(false),
            responses,
            bulk: Budget::new(unit),
            large_requests: Arc::new(Semaphore::new(2 * unit)),
            waiting: Semaphore::new(8 * unit),
        }
    }

    /// The budget in which a response of this size is reserved.
    pub(super) const fn budget_for(&self, bytes: usize) -> &Arc<Budget> {
        if bytes > BULK_ABOVE { &self.bulk } else { &self.responses }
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
