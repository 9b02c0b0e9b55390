//! What an operator wants of the partitions as a whole: nodes that are to own none, and an even spread.
//!
//! It stands in the replicated state under a reserved key, as the rules for members do: whoever leads goes on with
//! it, and members of older builds carry it along.

use crate::http::{ApiError, propose, reading};
use crate::node::Node;
use bytes::Bytes;
use holdfast_consensus::{MemberId, Membership};
use holdfast_fsm::records::Owner;
use holdfast_fsm::{Answer, Command, ReadError, View};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The key of the wishes.
const KEY: &str = "_holdfast/partitions";
/// How often a change is tried again because somebody else was quicker.
const TRIES: usize = 20;

/// A node that is to own no partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Drain {
    /// The member that bore the name: another one that gets it later is not meant.
    pub(crate) member: Option<String>,
    /// Disks of the name, by their ids, that are lost for good: others take over without their records.
    pub(crate) lost_disks: BTreeSet<String>,
    #[serde(flatten)]
    later: Map<String, Value>,
}

/// All wishes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Wishes {
    pub(crate) draining: BTreeMap<String, Drain>,
    /// Partitions are to be spread evenly; ends when they are.
    pub(crate) rebalance: bool,
    #[serde(flatten)]
    later: Map<String, Value>,
}

fn bearers<'a>(name: &'a str, members: &'a Membership) -> impl Iterator<Item = MemberId> + 'a {
    members.names.iter().filter(move |(_, bears)| *bears == name).map(|(member, _)| *member)
}

impl Drain {
    /// Of the member that bears this name now.
    pub(crate) fn of(name: &str, members: &Membership, lost_disks: BTreeSet<String>) -> Self {
        let member = bearers(name, members).next().map(|member| member.to_string());
        Self { member, lost_disks, later: Map::new() }
    }

    /// True unless the name has passed on to another member.
    fn is_in_force(&self, name: &str, members: &Membership) -> bool {
        let mut bearers = bearers(name, members).peekable();
        bearers.peek().is_none() || bearers.any(|member| self.member == Some(member.to_string()))
    }
}

impl Wishes {
    /// As this node has applied them. What cannot be understood is no wish.
    pub(crate) fn read(view: &View) -> Result<Self, ReadError> {
        let held = view.kv_get(KEY.as_bytes())?.value;
        Ok(held.map(|held| Self::parse(&held.value)).unwrap_or_default())
    }

    fn parse(text: &[u8]) -> Self {
        serde_json::from_slice(text).unwrap_or_else(|e| {
            tracing::warn!(
                "the key {KEY} has a value that this build cannot parse ({e}); `holdfast node \
                drain` rewrites it"
            );
            Self::default()
        })
    }

    /// Forgets the nodes whose names have passed on to other members.
    pub(crate) fn retain(&mut self, members: &Membership) {
        self.draining.retain(|name, drain| drain.is_in_force(name, members));
    }

    /// True if this node is to own nothing.
    pub(crate) fn drains(&self, name: &str) -> bool {
        self.draining.contains_key(name)
    }

    /// True if somebody has said that this disk is lost for good.
    pub(crate) fn is_lost(&self, owner: &Owner) -> bool {
        let drain = self.draining.get(&owner.node);
        drain.is_some_and(|drain| drain.lost_disks.contains(&owner.volume.to_string()))
    }

    /// Takes that back for disks that answer; true if there were any. They give their partitions with the records,
    /// and one that is only away for a moment later is not lost.
    pub(crate) fn found(&mut self, live: &[Owner]) -> bool {
        let back: Vec<_> = live.iter().filter(|owner| self.is_lost(owner)).collect();
        for owner in &back {
            if let Some(drain) = self.draining.get_mut(&owner.node) {
                drain.lost_disks.remove(&owner.volume.to_string());
            }
        }
        !back.is_empty()
    }
}

/// Changes the wishes, as often as somebody else is quicker.
pub(crate) async fn change(node: &Node, change: impl Fn(&mut Wishes)) -> Result<(), ApiError> {
    for _ in 0..TRIES {
        let view = node.view().ok_or_else(|| ApiError::not_ready("the store is not open"))?;
        let held = reading(view, |view| view.kv_get(KEY.as_bytes())).await??.value;
        let expected: Option<Bytes> = held.map(|held| held.value);
        let before = expected.as_deref().map(Wishes::parse).unwrap_or_default();
        let mut wishes = before.clone();
        change(&mut wishes);
        if wishes == before {
            return Ok(());
        }
        let value = serde_json::to_vec(&wishes).map_err(|e| ApiError::internal(e.to_string()))?;
        let command = Command::KvCas { key: KEY.into(), expected, value: value.into() };
        match propose(node, &command, None).await?.1 {
            Answer::KvStored => return Ok(()),
            Answer::CasMissed { .. } => {}
            other => return Err(ApiError::internal(format!("unexpected response {other:?}"))),
        }
    }
    Err(ApiError::busy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_member_of_the_name_is_not_drained_and_what_later_builds_wrote_is_kept() {
        let of = |id| Membership::of_voters([(MemberId(id), "n1".to_owned())]);
        let mut wishes = Wishes::default();
        wishes.draining.insert("n1".into(), Drain::of("n1", &of(1), BTreeSet::new()));
        wishes.draining.insert("gone".into(), Drain::of("gone", &of(1), BTreeSet::new()));
        wishes.retain(&of(1));
        assert!(wishes.drains("n1") && wishes.drains("gone"));
        wishes.retain(&of(2));
        assert!(!wishes.drains("n1") && wishes.drains("gone"));
        let text = r#"{"draining":{"n1":{"member":null,"lost_disks":[],"why":"old"}},"rebalance":false,"moon":"full"}"#;
        let read = Wishes::parse(text.as_bytes());
        assert_eq!(serde_json::to_string(&read).expect("JSON"), text);
        assert_eq!(Wishes::parse(b"?"), Wishes::default());
    }
}
