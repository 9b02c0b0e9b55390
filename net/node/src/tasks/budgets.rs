//! Keeps the [exchange of disk budgets](crate::node::budgets) going.

use crate::node::Node;
use crate::node::budgets::Sent;
use holdfast_env as env;
use std::sync::Arc;
use std::time::Duration;

/// The pause after an applied entry. A new member applies entries, so it reports within this time.
const PAUSE: Duration = Duration::from_millis(100);
/// The store measures the disk once a second.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut sent = Sent::new();
    let mut sent_tickets = Sent::new();
    while !node.published().is_ending() {
        let progress = node.host.primary.state.next_progress();
        node.exchange_budgets(&mut sent);
        node.exchange_turns(&mut sent_tickets);
        tokio::select! {
            biased;
            () = node.budgets.received.notified() => {}
            () = progress => env::sleep(PAUSE).await,
            () = env::sleep(IDLE_MAX) => {}
        }
    }
}
