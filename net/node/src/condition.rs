//! Decides whether a member serves a new request. The match has no wildcard, so a new condition needs a decision.

use crate::error::Error;
use crate::error::condition::{Condition, Effect};
use crate::node::Node;
use holdfast_consensus::replica::ReplicaStatus;
use std::time::Duration;

/// Oldest state that may authorize a write. A node runs a barrier every second, so a healthy one never waits.
pub const WRITE_AGE_MAX: Duration = Duration::from_secs(3);

/// The header of `/livez` with which a node advises clients to prefer another one.
pub const IMPAIRED: &str = "holdfast-impaired";

/// What a member does with a new request that needs its cluster.
#[derive(Clone, Debug)]
pub enum Admission {
    Serve,
    /// The member may recover at any moment, but a client that knows another one should not wait for that.
    Impaired,
    /// Waiting would not help.
    Reject(Error),
}

/// How this node treats a request that arrives now.
pub fn admission(node: &Node) -> Admission {
    match (admission_despite_dispute(node), &node.published().dispute) {
        (Admission::Serve | Admission::Impaired, Some(why)) => {
            reject(node, Condition::Disputed(why))
        }
        (admission, _) => admission,
    }
}

/// Like [`admission`], for the requests with which an operator examines a dispute or ends it.
pub(crate) fn admission_despite_dispute(node: &Node) -> Admission {
    let (published, rival) = (node.published(), node.host.displacement());
    // A follower whose disk hangs still passes a barrier whenever the leader resends entries.
    let is_stalled = published.write_stalled || node.age().is_some_and(|age| age > WRITE_AGE_MAX);
    let condition = match (Condition::of(&published), &rival) {
        (Condition::Stopping, _) if node.peers().removal().is_some() => Condition::Removed,
        (_, Some(why)) => Condition::Displaced(why),
        (Condition::Leading(_) | Condition::Following(_), _) if is_stalled => Condition::Stalled,
        (condition, None) => condition,
    };
    match condition {
        Condition::Leading(_) | Condition::Following(_) => Admission::Serve,
        // Every other member would forward to this one.
        Condition::Full(_) if published.led_term().is_some() => Admission::Serve,
        Condition::CutOff | Condition::Full(_) | Condition::Behind(_) | Condition::Stalled => {
            let is_alone = |it: &ReplicaStatus| it.membership.names.keys().eq([&it.member]);
            match published.replica.as_ref().is_some_and(is_alone) {
                true => Admission::Serve,
                false => Admission::Impaired,
            }
        }
        Condition::Starting
        | Condition::Waiting(_)
        | Condition::Fenced(_)
        | Condition::Displaced(_)
        | Condition::Disputed(_)
        | Condition::Stopping
        | Condition::Removed
        | Condition::Stopped(_) => reject(node, condition),
    }
}

fn reject(node: &Node, condition: Condition<'_>) -> Admission {
    let mut why = condition.error(Effect::NotStarted);
    // A client that tries several nodes needs to know which one responded.
    why.message = format!("{}: {}", node.config().name, why.message);
    Admission::Reject(why)
}
