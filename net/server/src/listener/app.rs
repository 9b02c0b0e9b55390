//! What a listener serves.

use crate::etcd;
use crate::http::dispatch::Dispatch;
use holdfast_node::node::Node;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Who answers the requests of a connection.
#[derive(Clone)]
pub(super) struct App {
    pub(super) dispatch: Arc<Dispatch>,
    /// Answers the binary protocol, if anybody does.
    pub(super) node: Option<Arc<Node>>,
    pub(super) etcd: Option<Arc<etcd::Api>>,
    /// Requests of HTTP/2, of which a connection may have many: together no more than connections.
    pub(super) requests: Arc<Semaphore>,
}
