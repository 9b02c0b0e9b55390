//! Operations that only the leader can serve. Any other node relays them.

use holdfast_consensus::event::RoleKind;
use holdfast_env as env;
use holdfast_host::clock;
use holdfast_node::client::Answer;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::store::require_serving;
use hyper::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;
use std::time::Duration;

/// Added to the timeout of a relayed request, so that the leader can report its own timeout.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// The timeout of a relayed read.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks of whether a change is complete.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(50);

/// The HTTP path and query that request the same operation from the leader. `None` if the request was already relayed.
pub struct Relay(pub Option<String>);

/// The result of an operation that the leader serves.
pub enum Routed<T> {
    /// This node served it.
    Local(T),
    /// The leader's response.
    Relayed(Answer),
}

/// The state of a change that can outlast its request. Repeating the request continues to wait.
pub enum Progress<T, W = Pending> {
    Done(T),
    Pending(W),
}

/// The change is not complete yet.
#[derive(Serialize, JsonSchema)]
pub struct Pending {
    /// Always false.
    done: bool,
    waits_for: String,
    /// True if the leader finishes the change unless it is cancelled. Repeat the request with `recorded=true` then.
    recorded: bool,
}

impl Pending {
    pub(super) const fn new(waits_for: String) -> Self {
        Self { done: false, waits_for, recorded: false }
    }

    pub(super) fn recorded(self, recorded: bool) -> Self {
        Self { recorded, ..self }
    }
}

impl Relay {
    /// Sends the request to the leader with this node's credentials, so the caller must already be authorized.
    /// Returns `None` if no other node is known to lead, or if it does not respond to this node.
    pub(super) async fn send(
        &self,
        node: &Node,
        method: Method,
        within: Duration,
    ) -> Option<Answer> {
        let (path, endpoint) = (self.0.as_ref()?, leader(node)?);
        let proof = node.sign_request(&method, path).await;
        let is_signed = proof.is_some();
        let answer = node.http.once_as(proof, &endpoint, method, path, within).await;
        let answer = answer.inspect_err(|error| {
            tracing::debug!("the leader did not respond to a relayed request: {error}")
        });
        // Members without a peer token get their key just after the bootstrap. Until then, this node is the one that is
        // rejected, and not its caller.
        answer.ok().filter(|answer| is_signed || answer.status != StatusCode::UNAUTHORIZED)
    }

    /// Returns the leader's response, or `None` once this node leads and has received responses from the members.
    pub(super) async fn to_leader(
        &self,
        node: &Node,
        method: Method,
        within: Duration,
    ) -> Result<Option<Answer>, Error> {
        require_serving(node)?;
        if let Some(answer) = self.send(node, method, within).await {
            return Ok(Some(answer));
        }
        let until = clock::instant() + within / 2;
        loop {
            if node.published().replica.as_ref().is_none_or(|r| r.role != RoleKind::Leader) {
                return Err(no_leader(node));
            }
            if !node.is_new_leader() {
                return Ok(None);
            }
            if clock::instant() >= until {
                return Err(Error::unavailable(
                    "the leader was just elected and has not heard from the members yet",
                ));
            }
            env::sleep(POLL_EVERY).await;
        }
    }
}

/// The address of the leader's API, if another node leads.
fn leader(node: &Node) -> Option<String> {
    let published = node.published();
    let leader = published.replica.as_ref()?.leader.filter(|leader| *leader != node.member())?;
    let met = node.peers().known_peers().remove(&leader)?;
    Some(met.hello.http).filter(|http| !http.is_empty())
}

pub(super) fn no_leader(node: &Node) -> Error {
    let (published, me) = (node.published(), node.member());
    let replica = published.replica.as_ref();
    let other = replica.and_then(|r| Some((r, r.leader.filter(|leader| *leader != me)?)));
    Error::unavailable(match other {
        Some((replica, leader)) => format!(
            "{} is the leader, but did not respond at {}: send the request to it directly, or correct its http_advertise",
            replica.membership.name_of(leader),
            self::leader(node).unwrap_or_else(|| "any address".to_owned()),
        ),
        None => "no leader is known; the request is safe to retry".to_owned(),
    })
}
