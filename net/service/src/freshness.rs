//! How fresh the local replica must be before it decides who a caller is and what the caller may do.
//!
//! Users, roles and tokens are replicated state. A stale replica may have missed the first administrator or a
//! revocation, so every request has a [`Need`], and a node that cannot meet it rejects the request as unavailable.
//!
//! Invariant: a revoked right reads no data committed after the revocation, and changes nothing once
//! `WRITE_AGE_MAX` has passed. In a pipeline that bound also applies to linearizable reads. The response to a
//! revocation relies on it, see `users/confirmation.rs`.

use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::View;
use holdfast_node::auth::caller::{Caller, Origin};
use holdfast_node::auth::{NO_ADMINISTRATOR, PresentedCredentials};
use holdfast_node::condition::{Admission, WRITE_AGE_MAX, admission};
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::store::{self, despite_dispute};
use std::sync::Arc;
use std::time::Duration;

/// Timeout of a barrier whose caller has not asked to wait.
pub const BARRIER_TIMEOUT: Duration = Duration::from_secs(1);

/// What a request requires of the replica that authorizes it. Each variant implies the ones before it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// The last known state. Operators must be able to see why a node is not catching up.
    LastKnown,
    /// The node has caught up since it started. The request does not wait for that.
    LocalRead,
    /// The same, but the request waits.
    Read,
    /// The state is at most `WRITE_AGE_MAX` old.
    Recent,
    /// The state includes everything that was committed before the request arrived.
    Current,
}

/// What to do before the caller is identified.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Step {
    Proceed,
    Barrier,
    Reject,
}

impl Need {
    /// `age` is the time since the last successful barrier started.
    fn step(self, caught_up: bool, age: Option<Duration>) -> Step {
        match self {
            Self::LastKnown => Step::Proceed,
            Self::LocalRead | Self::Read if caught_up => Step::Proceed,
            Self::LocalRead => Step::Reject,
            Self::Recent if age.is_some_and(|age| age <= WRITE_AGE_MAX) => Step::Proceed,
            Self::Read | Self::Recent | Self::Current => Step::Barrier,
        }
    }

    fn step_at(self, node: &Node) -> Step {
        self.step(node.has_caught_up(), node.age())
    }

    /// Returns once the replica is fresh enough.
    pub(super) async fn meet(self, node: &Node, within: Duration) -> Result<(), Error> {
        match self.step_at(node) {
            Step::Proceed => Ok(()),
            // Rare paths are boxed, because the future of every request is allocated and moved at its full size.
            Step::Barrier => Box::pin(barrier(node, within)).await,
            Step::Reject => Err(catching_up(node)),
        }
    }
}

async fn barrier(node: &Node, within: Duration) -> Result<(), Error> {
    let published = node.published();
    // A leader whose store is out of space applies nothing, so waiting would only hide the cause.
    let is_full = published.disk_full().is_some() && published.leads_since.is_some();
    let within = if is_full { within.min(BARRIER_TIMEOUT) } else { within };
    match despite_dispute::newest_view(node, u64::try_from(within.as_millis()).ok()).await {
        Ok(_) => Ok(()),
        Err(_) if is_full => {
            Err(Error::from_outcome(Outcome::NotCommitted(Refusal::DiskFull), true, &published))
        }
        Err(why) => Err(why),
    }
}

fn catching_up(node: &Node) -> Error {
    let why = node.published().not_ready();
    Error::not_ready(why.unwrap_or_else(|| "this node is catching up; try another".to_owned()))
}

/// Like [`Need::meet`], for the requests of a pipeline.
pub(super) async fn for_pipeline(node: &Node, need: Need) -> Result<(), Error> {
    let is_impaired = match admission(node) {
        Admission::Serve => false,
        Admission::Impaired => true,
        Admission::Reject(why) => return Err(why),
    };
    let published = node.published();
    let has_leader = published.replica.as_ref().is_some_and(|replica| replica.leader.is_some());
    // During an election a write waits in the replica, because no other member would serve it sooner.
    let proceeds = need.step_at(node) == Step::Proceed && !(is_impaired && has_leader);
    // Identifying the caller checks the need of local reads.
    if need == Need::LocalRead || proceeds {
        return Ok(());
    }
    let within = store::timeout(node, None);
    // The client retries until its deadline, at another member if it can.
    let within = if is_impaired { within.min(BARRIER_TIMEOUT) } else { within };
    // Local reads on the same connection queue behind this wait, and a partitioned node can still serve them.
    barrier(node, if has_leader || !published.caught_up { within } else { Duration::ZERO }).await
}

/// Identifies a caller on a node that has caught up since it started.
///
/// Credentials that the replica does not know may have been created a moment ago on another node. They are rejected
/// only after a barrier; without a quorum the error is `unavailable`, so that clients try another node.
pub(super) async fn identify(
    node: &Node,
    presented: &PresentedCredentials,
    from: Origin,
) -> Result<Arc<Caller>, Error> {
    Need::LocalRead.meet(node, Duration::ZERO).await?;
    let changes = access_changes(node);
    let rejected = match node.auth().identify(node, presented, from).await {
        Err(why) if why.code == "unauthorized" => why,
        decided => return decided,
    };
    if !names_a_user(presented) {
        return Err(rejected);
    }
    if let Err(why) = Box::pin(barrier(node, BARRIER_TIMEOUT)).await {
        let why = format!(
            "this node does not recognize the credentials and cannot confirm that its list of users is current: {}",
            why.message
        );
        return Err(Error::unavailable(why));
    }
    match access_changes(node) == changes {
        true => Err(rejected),
        false => node.auth().identify(node, presented, from).await,
    }
}

/// Identifies a caller by the last known state. A node that may have missed its user sends it to another node.
///
/// A wrong password remains `unauthorized`. A person has typed it, and a browser asks again only after that error.
pub(super) async fn identify_for_status(
    node: &Node,
    presented: &PresentedCredentials,
    from: Origin,
) -> Result<Arc<Caller>, Error> {
    let may_be_outdated = |why: &Error| {
        why.code == "unauthorized"
            && (names_a_user(presented) || why.details.contains_key(NO_ADMINISTRATOR))
            && !(node.has_caught_up() && matches!(admission(node), Admission::Serve))
    };
    match node.auth().identify_for_status(node, presented, from).await {
        Err(mut why) if may_be_outdated(&why) => {
            let advice = "its list of users may be outdated; ask another node, or use --data-dir on its machine";
            if matches!(presented, PresentedCredentials::Password { .. }) {
                why.message = format!("{}. This node is not in sync, so {advice}", why.message);
                return Err(why);
            }
            Err(Error::not_ready(format!("this node does not recognize the caller, and {advice}")))
        }
        decided => decided,
    }
}

const fn names_a_user(presented: &PresentedCredentials) -> bool {
    use PresentedCredentials::{Certificate, Password, Token};
    matches!(presented, Token(_) | Password { .. } | Certificate(_))
}

/// A counter that rises whenever users, roles or tokens may have changed.
pub(super) fn access_changes(node: &Node) -> u64 {
    node.view().map_or(0, View::reserved_changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_not_caught_up_meets_only_the_weakest_need() {
        assert_eq!(Need::LastKnown.step(false, None), Step::Proceed);
        for need in [Need::LocalRead, Need::Read, Need::Recent, Need::Current] {
            assert_ne!(need.step(false, None), Step::Proceed, "{need:?}");
        }
    }

    #[test]
    fn the_strongest_need_always_runs_a_barrier() {
        assert_eq!(Need::Current.step(true, Some(Duration::ZERO)), Step::Barrier);
    }

    #[test]
    fn an_old_state_authorizes_reads_but_no_writes() {
        let old = Some(WRITE_AGE_MAX + Duration::from_millis(1));
        assert_eq!(Need::LocalRead.step(true, old), Step::Proceed);
        assert_eq!(Need::Recent.step(true, Some(WRITE_AGE_MAX)), Step::Proceed);
        assert_eq!(Need::Recent.step(true, old), Step::Barrier);
        assert_eq!(Need::Recent.step(true, None), Step::Barrier);
    }
}
