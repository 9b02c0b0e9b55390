//! Keeps the file of the [door](crate::auth::door) up to date, and tells the state of a new cluster that strangers are
//! to be refused.

use crate::auth::door::{Certificates, Policy};
use crate::auth::records::{STATE_KEY, State};
use crate::auth::{Auth, token};
use crate::node::{Node, Phase};
use crate::store::encode;
use holdfast_consensus::message::Outcome;
use holdfast_env as env;
use holdfast_fsm::Command;
use std::sync::Arc;
use std::time::Duration;

/// Pause between two looks, before the file is there and behind that.
const SOON: Duration = Duration::from_millis(50);
const LATER: Duration = Duration::from_secs(1);
/// How long the state may take to hear of it before it is told again.
const WITHIN: Duration = Duration::from_secs(5);

impl Auth {
    /// Notes that this node founds a cluster.
    pub(crate) fn founds(&self) {
        let mut door = self.door();
        if door.refuses_strangers {
            door.note.founds = true;
            door.write();
        }
    }

    /// The policy to start with next time. A node that has not caught up knows no better one than it started with.
    async fn policy_to_record(&self, node: &Node) -> Policy {
        match node.has_caught_up() {
            true => self.last_known_policy(node).await,
            false => self.door().note.asks,
        }
    }

    fn write_door(&self, asks: Policy) {
        let mut door = self.door();
        door.note.asks = asks;
        door.write();
    }
}

/// True if the directory is this node's, and may be written to.
fn may_write(node: &Node) -> bool {
    let published = node.published();
    let held = published.replica.as_ref().is_some_and(|replica| replica.held.is_some());
    !held && matches!(published.phase, Phase::Running | Phase::Waiting(_))
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (auth, mut written) = (node.auth(), None);
    auth.door().note.certificates =
        node.security().map(|security| Certificates::of(&security.plan().files));
    loop {
        if may_write(&node) {
            let asks = auth.policy_to_record(&node).await;
            if written != Some(asks) {
                auth.write_door(asks);
                written = Some(asks);
            }
            let founds = auth.door().note.founds;
            if founds && matches!(node.published().phase, Phase::Running) && tell(&node).await {
                let mut door = auth.door();
                door.note.founds = false;
                door.write();
            }
        }
        env::sleep(if written.is_some() { LATER } else { SOON }).await;
    }
}

/// Writes into the state that callers from other hosts need credentials, unless something stands there.
async fn tell(node: &Node) -> bool {
    let Ok(secret) = token::random_hex::<32>() else { return false };
    let state = State::refusing(secret);
    let Ok(value) = serde_json::to_vec(&state) else { return false };
    let command = Command::KvCas { key: STATE_KEY.into(), expected: None, value: value.into() };
    let Ok(bytes) = encode(node, &command) else { return false };
    matches!(node.propose(bytes, WITHIN).await, Outcome::Committed { .. })
}
