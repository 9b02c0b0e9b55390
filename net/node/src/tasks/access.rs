//! Keeps the [local access file](crate::auth::access_file) up to date, and commits the access
//! policy of a new cluster.

use crate::auth::Auth;
use crate::auth::access_file::{Certificates, LocalAccess};
use crate::node::policy::settle_policy;
use crate::node::{Node, Phase};
use holdfast_env as env;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

/// The polling intervals before and after the file is first written.
const FIRST_POLL_EVERY: Duration = Duration::from_millis(50);
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The timeout for committing the policy. A failed attempt is retried.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Auth {
    /// Records durably that this node is bootstrapping a cluster. Call it on a thread that may block.
    pub(crate) fn on_bootstrap(&self) {
        if self.access_file().rejects_remote_callers {
            self.access_file().contents.founds = true;
            self.write_access_file();
        }
    }

    /// Writes the current contents, and returns them.
    fn write_access_file(&self) -> LocalAccess {
        // Cloning under this lock ensures that the last write has the newest contents.
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let access_file = self.access_file().clone();
        access_file.write();
        access_file.contents
    }
}

/// True if the directory is this node's, and may be written to.
fn may_write(node: &Node) -> bool {
    let published = node.published();
    let is_fenced = published.replica.as_ref().is_some_and(|replica| replica.held.is_some());
    !is_fenced && matches!(published.phase, Phase::Running | Phase::Waiting(_))
}

/// Writes the file if its contents differ from `written`.
async fn save(node: &Arc<Node>, written: &mut Option<LocalAccess>) {
    if written.as_ref() != Some(&node.auth().access_file().contents) {
        let node = Arc::clone(node);
        let write = move || may_write(&node).then(|| node.auth().write_access_file());
        *written = super::runner::blocking(write).await.flatten();
    }
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (auth, mut written) = (node.auth(), None);
    auth.access_file().contents.certificates =
        node.security().map(|security| Certificates::of(&security.plan().files));
    loop {
        if may_write(&node) {
            // A node that has not caught up knows no better policy than it started with.
            if node.has_caught_up() {
                let policy = auth.last_known_policy(&*node).await;
                auth.access_file().contents.asks = policy;
            }
            save(&node, &mut written).await;
            if matches!(node.published().phase, Phase::Running) {
                settle_policy(&node, TIMEOUT).await;
                save(&node, &mut written).await;
            }
        }
        env::sleep(if written.is_some() { POLL_EVERY } else { FIRST_POLL_EVERY }).await;
    }
}
