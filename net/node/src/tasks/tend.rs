//! Runs the [`AutoMembership`] duty, and turns its changes into membership requests.

use super::preferred::Preferences;
use super::runner::Runner;
use crate::node::{MembershipOutcome, MembershipRequest, Node};
use holdfast_controller::Duty;
use holdfast_controller::auto_membership::{AutoMembership, Change, Request};
use holdfast_host::internal::LogLimiter;
use std::sync::Arc;
use std::time::Duration;

/// How long a change is pursued before the duty decides again.
const TIMEOUT: Duration = Duration::from_micros(AutoMembership::TIMEOUT);

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut runner = Runner::new(&node, AutoMembership::default());
    let mut preferences = Preferences::default();
    let rate_limit = LogLimiter::default();
    while let Some(request) = runner.run().await {
        match request {
            Request::PreferLeaders(names) => preferences.follow(&node, &names).await,
            Request::Change(change) => request_change(&node, change, &rate_limit).await,
        }
        runner.respond(());
    }
}

async fn request_change(node: &Node, change: Change, rate_limit: &LogLimiter) {
    let what = change.to_string();
    if rate_limit.is_news("rules", &what) {
        tracing::info!("{what}, according to the cluster rules");
    }
    let request = match change {
        Change::Join(name) => MembershipRequest::Join { name, votes: false },
        Change::Promote(name) => MembershipRequest::Promote { name },
        Change::Replace { name, .. } => MembershipRequest::Replace { by: name.clone(), name },
    };
    let (outcome, detail) = node.fulfil_explained(request, TIMEOUT, None).await;
    match outcome {
        MembershipOutcome::Done { changed: true, .. } => tracing::info!("done: {what}"),
        // A new leader follows the same rules and continues the change.
        MembershipOutcome::Done { .. } | MembershipOutcome::NotLeader(_) => {}
        MembershipOutcome::Waits(why) | MembershipOutcome::Refused(why) => {
            let why = detail.unwrap_or_else(|| node.host().explain(&why));
            if rate_limit.is_due("blocked", &why) {
                tracing::warn!("{what}: {why}");
            }
        }
    }
}

#[cfg(test)]
#[path = "tend_tests.rs"]
mod tests;
