//! Keeps the [local access file](crate::auth::access_file) up to date, and commits the access
//! policy of a new cluster.

use crate::auth::Auth;
use crate::auth::access_file::{Certificates, Policy};
use crate::node::policy::settle_policy;
use crate::node::{Node, Phase};
use holdfast_env as env;
use std::sync::Arc;
use std::time::Duration;

/// The polling intervals before and after the file is first written.
const FIRST_POLL_EVERY: Duration = Duration::from_millis(50);
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The timeout for committing the policy. A failed attempt is retried.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Auth {
    /// Records that this node is bootstrapping a cluster.
    pub(crate) fn on_bootstrap(&self) {
        let mut access_file = self.access_file();
        if access_file.rejects_remote_callers {
            access_file.contents.founds = true;
            access_file.write();
        }
    }

    /// The policy to start with next time. A node that has not caught up knows no better one than it started with.
    async fn policy_to_record(&self, node: &Node) -> Policy {
        match node.has_caught_up() {
            true => self.last_known_policy(node).await,
            false => self.access_file().contents.asks,
        }
    }

    fn record_policy(&self, policy: Policy) {
        let mut access_file = self.access_file();
        access_file.contents.asks = policy;
        access_file.write();
    }
}

/// True if the directory is this node's, and may be written to.
fn may_write(node: &Node) -> bool {
    let published = node.published();
    let is_fenced = published.replica.as_ref().is_some_and(|replica| replica.held.is_some());
    !is_fenced && matches!(published.phase, Phase::Running | Phase::Waiting(_))
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (auth, mut written) = (node.auth(), None);
    auth.access_file().contents.certificates =
        node.security().map(|security| Certificates::of(&security.plan().files));
    loop {
        if may_write(&node) {
            let policy = auth.policy_to_record(&node).await;
            if written != Some(policy) {
                auth.record_policy(policy);
                written = Some(policy);
            }
            if matches!(node.published().phase, Phase::Running) {
                settle_policy(&node, TIMEOUT).await;
            }
        }
        env::sleep(if written.is_some() { POLL_EVERY } else { FIRST_POLL_EVERY }).await;
    }
}
