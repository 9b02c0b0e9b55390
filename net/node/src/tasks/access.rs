//! Keeps the [local access file](crate::auth::access_file) up to date, and commits the access
//! policy of a new cluster.

use super::runner::blocking;
use crate::auth::Auth;
use crate::auth::access_file::Certificates;
use crate::config::Config;
use crate::node::policy::{authenticates_members, provide_secret, settle_policy};
use crate::node::{Node, Phase};
use holdfast_env as env;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

/// The polling intervals before and while the file may be written.
const FIRST_POLL_EVERY: Duration = Duration::from_millis(50);
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The timeout for committing the policy. A failed attempt is retried.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Auth {
    /// Records durably that this node is bootstrapping a cluster. Call it on a thread that may block.
    pub(crate) fn on_bootstrap(&self, config: &Config) {
        if authenticates_members(config) {
            self.access_file().contents.founds = true;
            self.write_access_file();
        }
    }

    /// Writes the file if its contents have changed. Call it on a thread that may block.
    pub(crate) fn write_access_file(&self) {
        // Cloning under this lock ensures that the last write has the newest contents.
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let access_file = self.access_file().clone();
        if written.as_ref() == Some(&access_file.contents) {
            return;
        }
        let result = access_file.write();
        let had_failed = self.write_has_failed.swap(result.is_err(), Ordering::Relaxed);
        match result {
            Ok(()) => *written = Some(access_file.contents),
            Err(_) if had_failed => {}
            Err(e) => tracing::warn!(
                "cannot write the access file in {}, will retry: {e}; until then, commands with `--data-dir` cannot \
                 authenticate",
                access_file.dir().display()
            ),
        }
    }

    /// True if the file is up to date. This does not wait for a write.
    fn is_written(&self) -> bool {
        self.written.try_lock().is_ok_and(|it| it.as_ref() == Some(&self.access_file().contents))
    }
}

/// True if the directory is this node's, and may be written to.
fn may_write(node: &Node) -> bool {
    let published = node.published();
    let is_fenced = published.replica.as_ref().is_some_and(|replica| replica.fenced.is_some());
    !is_fenced && matches!(published.phase, Phase::Running | Phase::Waiting(_))
}

/// Brings the file up to date on the blocking pool.
async fn save(node: &Arc<Node>) {
    if !node.auth().is_written() {
        let (node, unlocked) = (Arc::clone(node), Arc::clone(&node.unlocked).read_owned().await);
        blocking(move || (!*unlocked && may_write(&node)).then(|| node.auth().write_access_file()))
            .await;
    }
}

/// Completes the contents of the file at once, and returns the task.
pub(crate) fn run(node: Arc<Node>) -> impl Future<Output = ()> {
    node.auth().access_file().contents.certificates =
        node.security().map(|security| Certificates::of(&security.plan().files));
    async move {
        let auth = node.auth();
        while !node.published().is_ending() {
            if may_write(&node) {
                // A node that has not caught up knows no better policy than it started with.
                if node.has_caught_up() {
                    let policy = auth.last_known_policy(&*node).await;
                    auth.access_file().contents.asks = policy;
                }
                save(&node).await;
                if matches!(node.published().phase, Phase::Running) {
                    if settle_policy(&node, TIMEOUT).await {
                        provide_secret(&node, TIMEOUT).await;
                    }
                    save(&node).await;
                }
                env::sleep(POLL_EVERY).await;
            } else {
                env::sleep(FIRST_POLL_EVERY).await;
            }
        }
    }
}
