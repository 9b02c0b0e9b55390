//! Changes of members and of partition owners.

use super::Node;
use super::metadata::millis;
use crate::host::RETRY_DELAY;
use crate::{Error, ErrorKind};
use holdfast_host::{MembershipRequest, clock};
use holdfast_node::client::escape;
use holdfast_node::error::{Error as NodeError, Kind};
use holdfast_service::leader::{Progress, Relay, Routed};
use holdfast_service::{Context, Service};
use serde::Serialize;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long one request waits. Its response tells whether the leader has recorded the change, or whether it was cancelled.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Each of these waits until its change is complete, and is safe to repeat. If the change outlasts the timeout, the error
/// is [`Unknown`](ErrorKind::Unknown) and says what it waits for. Repeat the call to wait longer.
///
/// A call that waits fails with [`Conflict`](ErrorKind::Conflict) once its change is cancelled. A new call starts the change again.
#[allow(clippy::missing_errors_doc, reason = "they are the same for all methods")]
impl Node {
    /// Moves a partition of the topic that has this name to the node `to`, with its records.
    pub async fn move_partition(&self, topic: &str, partition: u32, to: &str) -> Result<(), Error> {
        self.change_owner((topic, partition), to, false).await
    }

    /// **Gives up the records** of a partition whose owner is unreachable or reports its directory missing. The node
    /// `to`, which may be that owner, continues with any copy that it has kept, or else with an empty one.
    pub async fn move_lost_partition(
        &self,
        topic: &str,
        partition: u32,
        to: &str,
    ) -> Result<(), Error> {
        self.change_owner((topic, partition), to, true).await
    }

    async fn change_owner(&self, of: (&str, u32), to: &str, lost: bool) -> Result<(), Error> {
        holdfast_fsm::rules::topic_name(of.0).map_err(|why| Error::new(ErrorKind::Invalid, why))?;
        let path = format!("/v1/partitions/{}/{}/move?to={}&lost={lost}&", of.0, of.1, name(to)?);
        let send = |it: Service, cx, relay, is_recorded| async move {
            it.move_partition(&cx, &relay, of, to, lost, is_recorded).await
        };
        self.on_leader("move a partition", &path, send).await
    }

    /// Aborts the move of a partition. The target keeps its copy until the owner has confirmed that it still has its own.
    pub async fn abort_move(&self, topic: &str, partition: u32) -> Result<(), Error> {
        let send =
            |it: Service, cx, _| async move { it.abort_move(&cx, (topic, partition), None).await };
        self.command(Some("abort a move"), send).await.map(drop).map_err(Error::idempotent)
    }

    /// Moves all partitions off a node. It gets no new ones until [`Node::resume`].
    pub async fn drain(&self, node: &str) -> Result<(), Error> {
        let send = |it: Service, cx, relay, is_recorded| async move {
            it.drain(&cx, &relay, node, false, is_recorded).await
        };
        self.on_leader("drain a node", &format!("/v1/nodes/{}/drain?", name(node)?), send).await
    }

    /// Lets a drained node get partitions again.
    pub async fn resume(&self, node: &str) -> Result<(), Error> {
        let send = |it: Service, cx, relay, _| async move {
            Ok(match it.resume(&cx, &relay, node).await? {
                Routed::Local(done) => Routed::Local(Progress::<_>::Done(done)),
                Routed::Relayed(response) => Routed::Relayed(response),
            })
        };
        self.on_leader("resume a node", &format!("/v1/nodes/{}/resume?", name(node)?), send).await
    }

    /// Spreads the partitions evenly.
    pub async fn rebalance(&self) -> Result<(), Error> {
        let send = |it: Service, cx, relay, _| async move { it.rebalance(&cx, &relay).await };
        self.on_leader("rebalance", "/v1/rebalance?", send).await
    }

    /// Adds a node that runs without Raft state as a voter.
    pub async fn join(&self, node: &str) -> Result<(), Error> {
        self.change_member(
            node,
            "join?",
            MembershipRequest::Join { name: node.to_owned(), votes: true },
        )
        .await
    }

    /// Removes a running member. It remains the owner of its partitions, so [drain](Node::drain) it first.
    pub async fn remove(&self, node: &str) -> Result<(), Error> {
        self.change_member(
            node,
            "leave?",
            MembershipRequest::Leave { name: node.to_owned(), lost: false },
        )
        .await
    }

    /// Removes a dead member. Its partitions wait for a node that has its directory `data`.
    pub async fn forget(&self, node: &str) -> Result<(), Error> {
        self.change_member(
            node,
            "forget?",
            MembershipRequest::Leave { name: node.to_owned(), lost: true },
        )
        .await
    }

    /// Replaces a dead member by the node `with`, which may have the same name. If that node has the member's directory
    /// `data`, it serves those partitions.
    pub async fn replace(&self, node: &str, with: &str) -> Result<(), Error> {
        let request = MembershipRequest::Replace { name: node.to_owned(), by: with.to_owned() };
        self.change_member(node, &format!("replace?with={}&", name(with)?), request).await
    }

    async fn change_member(
        &self,
        node: &str,
        verb: &str,
        request: MembershipRequest,
    ) -> Result<(), Error> {
        let (path, request) = (format!("/v1/members/{}/{verb}", name(node)?), &request);
        let send = |it: Service, cx, relay, is_recorded| async move {
            it.pursue_change(&cx, &relay, node, Some(request.clone()), is_recorded).await
        };
        self.on_leader("change a member", &path, send).await
    }

    /// `path` requests the same change from the leader, and ends with `?` or `&`. The last argument of `send` is true
    /// once the leader has recorded the change.
    async fn on_leader<T: Serialize, W: Serialize, F>(
        &self,
        action: &str,
        path: &str,
        send: impl Fn(Service, Context, Relay, bool) -> F,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<Routed<Progress<T, W>>, NodeError>>,
    {
        let is_sent = &AtomicBool::new(false);
        let is_recorded = &AtomicBool::new(false);
        let send = &send;
        let attempt = |service: Service, cx: Context, within| async move {
            is_sent.store(true, Ordering::Relaxed);
            let until = clock::instant() + Duration::from_millis(within);
            let mut is_slow = false;
            loop {
                // A very short last request would time out before it learns what the change waits for.
                let left = clock::until(until);
                let has_time = !is_slow && left > 2 * POLL_TIMEOUT;
                let timeout = millis(if has_time { POLL_TIMEOUT } else { left }).max(1);
                let continues = is_recorded.load(Ordering::Relaxed);
                let recorded = if continues { "&recorded=true" } else { "" };
                let relay =
                    Relay(Some(format!("{path}timeout_ms={timeout}&passed=true{recorded}")));
                let cx = cx.clone().with_timeout(Some(timeout));
                let sent_at = clock::instant();
                let result = response_of(send(service.clone(), cx, relay, continues).await);
                let was_cut_short = has_time && clock::since(sent_at) >= POLL_TIMEOUT;
                match result {
                    Ok(json) if json["done"] == false && has_time => {
                        is_recorded.fetch_or(json["recorded"] == true, Ordering::Relaxed);
                    }
                    // A slow commit may outlast one request.
                    Err(why) if why.may_commit == Some(true) && has_time => {
                        holdfast_env::sleep(RETRY_DELAY).await;
                    }
                    // The timeout also limits the barrier and the relay, so the next request gets all the remaining time.
                    Err(why) if why.kind == Kind::Unavailable && was_cut_short => is_slow = true,
                    result => return result,
                }
            }
        };
        let error = match self.command(Some(action), attempt).await {
            Ok(json) if json["unknown_member"] == true => {
                Error::new(ErrorKind::NotFound, "no member has this name")
            }
            Ok(json) if json["done"] == true => return Ok(()),
            Ok(json) => {
                Error::new(ErrorKind::Unknown, json["waits_for"].as_str().unwrap_or(action))
            }
            // The leader may have started the change although its response was lost.
            Err(why)
                if is_sent.load(Ordering::Relaxed)
                    && matches!(why.kind(), ErrorKind::Unavailable | ErrorKind::Stopped) =>
            {
                Error::new(ErrorKind::Unknown, why)
            }
            Err(why) => why,
        };
        Err(error.idempotent())
    }
}

/// The body of this node's or the leader's response.
fn response_of<T: Serialize, W: Serialize>(
    result: Result<Routed<Progress<T, W>>, NodeError>,
) -> Result<Value, NodeError> {
    let response = match result? {
        Routed::Local(Progress::Done(done)) => return Ok(json!(done)),
        Routed::Local(Progress::Pending(why)) => return Ok(json!(why)),
        Routed::Relayed(response) => response,
    };
    let json = response.json();
    let message = json["message"].as_str().unwrap_or("the leader rejected the request").to_owned();
    Err(match response.status.as_u16() {
        200..300 => return Ok(json),
        404 => NodeError::new(Kind::NotFound, "not_found", message),
        409 => NodeError::conflict(message),
        400 | 401 | 403 => NodeError::invalid(message),
        _ => NodeError {
            may_commit: json["may_commit"].as_bool(),
            ..NodeError::unavailable(message)
        },
    })
}

/// The name of a node, as a part of a URL.
fn name(node: &str) -> Result<String, Error> {
    let checked = holdfast_node::config::check_name("node", node);
    checked.map(|_| escape(node)).map_err(|why| Error::new(ErrorKind::Invalid, why))
}
