//! How fresh the local replica must be before it decides who a caller is and what the caller may do.
//!
//! Users, roles and tokens are replicated state. A stale replica may have missed the first administrator or a
//! revocation, so every request has a [`Need`], and a node that cannot meet it rejects the request with 503.
//!
//! Invariant: a revoked right reads no data committed after the revocation, and changes nothing once
//! [`WRITE_AGE_MAX`] has passed. On the binary protocol that bound also applies to linearizable reads.

use crate::auth::caller::{Caller, Origin};
use crate::auth::grants::Access;
use crate::auth::{Shown, has_caught_up};
use crate::http::routes::{Right, Route};
use crate::http::{ApiError, deadline, newest_view, refuse_if_out};
use crate::node::Node;
use axum::http::StatusCode;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::View;
use std::sync::Arc;
use std::time::Duration;

/// Oldest state that may authorize a write. A node runs a barrier every second, so a healthy one never waits.
const WRITE_AGE_MAX: Duration = Duration::from_secs(3);
/// Timeout of a barrier whose caller has not asked to wait.
const BRIEFLY: Duration = Duration::from_secs(1);

/// What a request requires of the replica that authorizes it.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(in crate::http) enum Need {
    /// The last known state. Operators must be able to see why a node is not catching up.
    LastKnown,
    /// The node has caught up since it started. The request does not wait for that.
    LocalRead,
    /// The same, but the request waits.
    Read,
    /// The state is at most [`WRITE_AGE_MAX`] old.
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
    /// The need of an HTTP request. A route that is not named here is classified by its method and its right.
    pub(super) fn of(route: &Route, query: &str) -> Self {
        let has = |wanted: &str| query.split('&').any(|part| part.starts_with(wanted));
        let linearizable_by_default = !has("level=local");
        match (route.path, route.right) {
            ("/" | "/v1/status" | "/v1/members", _) if route.method.is_safe() => Self::LastKnown,
            // These use POST but change nothing.
            ("/v1/confirm" | "/v1/topics/{name}/schemas/{version}/check", _) => Self::Read,
            // A barrier in the streams group says nothing about the group that stores the users.
            (path, _) if route.method.is_safe() && path.starts_with("/v1/streams") => {
                if linearizable_by_default && !has("max_age_ms=") {
                    Self::Recent
                } else {
                    Self::LocalRead
                }
            }
            ("/v1/export", _) if linearizable_by_default => Self::Read,
            _ if route.method.is_safe() => match has("level=linearizable") || has("max_age_ms=") {
                true => Self::Read,
                false => Self::LocalRead,
            },
            // A member that has just removed itself can pass no barrier, and must still report the result.
            ("/v1/members/{name}/{verb}", _) => Self::Recent,
            (_, Right::Administrator | Right::User | Right::Cluster(Access::Admin)) => {
                Self::Current
            }
            _ => Self::Recent,
        }
    }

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
        self.step(has_caught_up(node), node.age())
    }

    /// Returns once the replica is fresh enough.
    pub(super) async fn meet(self, node: &Node, within: Duration) -> Result<(), ApiError> {
        match self.step_at(node) {
            Step::Proceed => Ok(()),
            Step::Barrier => barrier(node, within).await,
            Step::Reject => Err(catching_up(node)),
        }
    }
}

/// How long an HTTP request waits for a barrier.
pub(super) fn timeout(node: &Node, route: &Route, query: &str) -> Duration {
    let given = query.split('&').find_map(|part| part.strip_prefix("timeout_ms="));
    let within = deadline(node, given.and_then(|ms| ms.parse().ok()));
    // On these routes a short timeout means "start the change and do not wait for its end".
    if route.right == Right::Cluster(Access::Admin) { within.max(BRIEFLY) } else { within }
}

async fn barrier(node: &Node, within: Duration) -> Result<(), ApiError> {
    let published = node.published();
    // A leader whose store is out of space applies nothing, so waiting would only hide the cause.
    let is_full = published.disk_full().is_some() && published.leads_since.is_some();
    let within = if is_full { within.min(BRIEFLY) } else { within };
    match newest_view(node, u64::try_from(within.as_millis()).ok()).await {
        Ok(_) => Ok(()),
        Err(_) if is_full => {
            Err(ApiError::from_outcome(Outcome::NotCommitted(Refusal::DiskFull), true, &published))
        }
        Err(why) => Err(why),
    }
}

fn catching_up(node: &Node) -> ApiError {
    let why = node.published().not_ready();
    ApiError::not_ready(why.unwrap_or_else(|| "this node is catching up; try another".to_owned()))
}

/// Checks that the writes and linearizable reads of a binary frame may be authorized here. `within` is zero if the
/// frame has none.
pub(in crate::http) async fn for_frame(node: &Node, within: Duration) -> Result<(), ApiError> {
    refuse_if_out(node)?;
    if within.is_zero() || Need::Recent.step_at(node) == Step::Proceed {
        return Ok(());
    }
    // Local reads on the same connection queue behind this wait, and a partitioned node can still serve them.
    let published = node.published();
    let has_leader = published.replica.as_ref().is_some_and(|replica| replica.leader.is_some());
    barrier(node, if has_leader || !published.caught_up { within } else { Duration::ZERO }).await
}

/// Identifies a caller on a node that has caught up since it started.
///
/// Credentials that the replica does not know may have been created a moment ago on another node. They are rejected
/// only after a barrier; without a quorum the response is 503, so that clients try another node.
pub(in crate::http) async fn identify(
    node: &Node,
    shown: &Shown,
    from: Origin,
) -> Result<Arc<Caller>, ApiError> {
    Need::LocalRead.meet(node, Duration::ZERO).await?;
    let changes = access_changes(node);
    let rejected = match node.auth().identify(node, shown, from).await {
        Err(why) if why.said().0 == "unauthorized" => why,
        decided => return decided,
    };
    if !matches!(shown, Shown::Token(_) | Shown::Password { .. }) {
        return Err(rejected);
    }
    if let Err(why) = barrier(node, BRIEFLY).await {
        let why = format!(
            "this node does not recognize the credentials and cannot confirm that its list of users is current: {}",
            why.said().1
        );
        let error = ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", why);
        return Err(error.with("may_commit", false));
    }
    match access_changes(node) == changes {
        true => Err(rejected),
        false => node.auth().identify(node, shown, from).await,
    }
}

/// A counter that rises whenever users, roles or tokens may have changed.
pub(super) fn access_changes(node: &Node) -> u64 {
    node.view().map_or(0, View::reserved_changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::routes::ROUTES;

    #[test]
    fn a_node_that_has_not_caught_up_authorizes_only_status_requests() {
        let proceeds = |route: &&Route| {
            route.right != Right::Open && Need::of(route, "").step(false, None) == Step::Proceed
        };
        let paths: Vec<_> = ROUTES.iter().filter(proceeds).map(|route| route.path).collect();
        assert_eq!(paths, ["/v1/status", "/v1/members", "/"]);
    }

    #[test]
    fn an_old_state_authorizes_reads_but_no_writes() {
        let old = Some(WRITE_AGE_MAX + Duration::from_millis(1));
        assert_eq!(Need::LocalRead.step(true, old), Step::Proceed);
        assert_eq!(Need::Recent.step(true, Some(WRITE_AGE_MAX)), Step::Proceed);
        assert_eq!(Need::Recent.step(true, old), Step::Barrier);
        assert_eq!(Need::Recent.step(true, None), Step::Barrier);
    }

    #[test]
    fn every_change_of_users_roles_and_tokens_follows_a_barrier() {
        let of_access = |route: &&Route| matches!(route.right, Right::Administrator | Right::User);
        for route in ROUTES.iter().filter(of_access).filter(|route| !route.method.is_safe()) {
            let step = Need::of(route, "").step(true, Some(Duration::ZERO));
            assert_eq!(step, Step::Barrier, "{} {}", route.method, route.path);
        }
    }
}
