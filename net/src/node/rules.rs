//! What an operator has allowed the cluster to do by itself, and how its leader reads.
//!
//! It stands in the replicated state, as a key like any other: whoever leads goes by the same rules, a backup
//! holds them, and members of older builds carry them along.

use super::Node;
use crate::clock;
use bytes::Bytes;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::PROMISE_MAX;
use holdfast_consensus::{MemberId, Micros};
use holdfast_fsm::{Answer, Command, ReadError, View};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// The key of the rules.
pub(crate) const MEMBERS_KEY: &str = "_holdfast/members";
/// The key of the last member that was replaced by itself.
pub(super) const REPLACED_KEY: &str = "_holdfast/replaced";
/// The shortest silence after which a member may be replaced by itself, in seconds: a machine takes as long to
/// start again, and its volume to be attached.
pub(crate) const SILENCE_MIN: u64 = 60;
/// Members are lost one by one. What takes several within this time is a fault of the network, of the power, or
/// of a script that empties directories.
const APART: Duration = Duration::from_secs(3600);
/// The record of a replacement that takes longer is written anew.
const CURRENT: Duration = Duration::from_secs(60);

/// How long a key may take to be replaced.
const WITHIN: Duration = Duration::from_secs(10);

/// Writes a key whose value was `expected`; false if it has another one by now, or if nobody knows.
pub(crate) async fn replace_key(
    node: &Node,
    key: String,
    expected: Option<Bytes>,
    value: Vec<u8>,
) -> bool {
    let command = Command::KvCas { key: key.into(), expected, value: value.into() };
    let Ok(command) = command.encode_unique(None, node.request_id()) else { return false };
    match node.propose(command, WITHIN).await {
        Outcome::Committed { result, .. } => {
            Answer::decode(&result).is_ok_and(|answer| answer == Answer::KvStored)
        }
        _ => false,
    }
}

/// What becomes of an empty node whose name is free.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Joining {
    /// Wait for `holdfast cluster join`
    #[default]
    Ask,
    /// Add it as a learner
    Learner,
    /// Add it, and promote it and all other learners to voters once they have caught up
    Voter,
}

/// The rules. Those of a later build that are not known here are not followed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Rules {
    /// Whether empty nodes join by themselves.
    pub(crate) join: Joining,
    /// Seconds of silence after which an empty node takes the place of the member whose name it bears.
    pub(crate) replace_after_s: Option<u64>,
    /// Milliseconds for which members promise a leader that nobody else commits, so that it reads alone.
    pub(crate) lease_reads_ms: Option<u64>,
    /// Names of the members that are to lead if one of them can.
    pub(crate) prefer_leaders: Vec<String>,
    /// How long a tombstone stays at least.
    pub(crate) keep_tombstones_ms: Kept,
}

/// Milliseconds; `None` is for ever.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kept(pub(crate) Option<u64>);

impl Default for Kept {
    /// A week: a broker that asks by HTTP may be away for longer than a weekend.
    fn default() -> Self {
        Self(Some(7 * 86_400_000))
    }
}

impl Rules {
    /// As this node has applied them. Nothing is allowed if there are none, or if they cannot be understood.
    pub(crate) fn read(view: &View) -> Result<Self, ReadError> {
        let held = view.kv_get(MEMBERS_KEY.as_bytes())?.value;
        Ok(held.map(|held| Self::parse(&held.value)).unwrap_or_default())
    }

    pub(crate) fn parse(text: &[u8]) -> Self {
        serde_json::from_slice(text).unwrap_or_else(|e| {
            tracing::warn!("the key {MEMBERS_KEY} cannot be parsed ({e}); rewrite it with `holdfast cluster rules`");
            Self { keep_tombstones_ms: Kept(None), ..Self::default() }
        })
    }

    /// How long each member promises a leader that nobody else commits; zero if it does not.
    pub(super) fn lease(&self) -> Micros {
        self.lease_reads_ms.unwrap_or(0).saturating_mul(1000).min(PROMISE_MAX)
    }

    /// How long a member must have been silent to be replaced, if it may be.
    pub(super) fn patience(&self) -> Option<Duration> {
        self.replace_after_s.map(|seconds| Duration::from_secs(seconds.max(SILENCE_MIN)))
    }
}

/// The last replacement that nobody asked for.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Replaced {
    /// The member that was lost.
    pub(super) member: u64,
    /// By the clock of the leader that replaced it, in milliseconds since 1970.
    pub(super) at_ms: u64,
}

impl Replaced {
    pub(super) fn now(member: MemberId) -> Self {
        Self { member: member.0, at_ms: clock::wall_millis() }
    }
}

/// What this node knows of that replacement.
#[derive(Debug, Default)]
pub(super) struct LastReplaced {
    /// The record as it stands, which the next one replaces.
    pub(super) held: Option<bytes::Bytes>,
    /// Since when this process has seen it, if it is younger than the process.
    seen: Option<Instant>,
    /// When it looked first.
    looked: Option<Instant>,
}

impl LastReplaced {
    /// Looks again.
    pub(super) fn look(&mut self, view: &View) -> Result<(), ReadError> {
        let held = view.kv_get(REPLACED_KEY.as_bytes())?.value.map(|held| held.value);
        if held != self.held {
            self.seen = self.looked.map(|_| Instant::now());
            self.held = held;
        }
        self.looked.get_or_insert_with(Instant::now);
        Ok(())
    }

    /// Whom the record names, and how long ago it was written; `None` if there is none that can be read.
    fn last(&self) -> Option<(MemberId, Duration)> {
        let last: Replaced = serde_json::from_slice(self.held.as_ref()?).ok()?;
        // Clocks differ, and jump: where this process was there, it counts by itself.
        let wall = clock::wall_millis();
        // What a clock has dated into the future counts from the first look on.
        let since = self.seen.or_else(|| self.looked.filter(|_| last.at_ms > wall));
        let ago = since.map_or_else(
            || Duration::from_millis(wall.saturating_sub(last.at_ms)),
            |since| since.elapsed(),
        );
        Some((MemberId(last.member), ago))
    }

    /// True if the record says that this member is being replaced now. An older one is of an attempt that came to
    /// nothing, and the hour must not count from that.
    pub(super) fn names(&self, member: MemberId) -> bool {
        self.last().is_some_and(|(last, ago)| last == member && ago < CURRENT)
    }

    /// True if this member may be replaced without anybody asking for it: not twice within an hour. What has
    /// begun goes on. A record that nobody can read counts as one of this moment.
    pub(super) fn allows(&self, member: MemberId) -> bool {
        self.held.is_none() || self.last().is_some_and(|(last, ago)| last == member || ago >= APART)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(member: u64, ago: Duration) -> LastReplaced {
        let at_ms = clock::wall_millis() - u64::try_from(ago.as_millis()).expect("short");
        let held = serde_json::to_vec(&Replaced { member, at_ms }).expect("JSON");
        LastReplaced { held: Some(held.into()), ..LastReplaced::default() }
    }

    #[test]
    fn two_members_are_not_replaced_within_an_hour() {
        assert!(LastReplaced::default().allows(MemberId(1)), "there was none");
        let recent = last(1, APART / 2);
        assert!(recent.allows(MemberId(1)) && !recent.allows(MemberId(2)));
        assert!(last(1, APART).allows(MemberId(2)));
        assert!(last(1, CURRENT / 2).names(MemberId(1)) && !recent.names(MemberId(1)));
        // A clock that runs ahead proves nothing to who saw it happen.
        let seen = LastReplaced { seen: Some(Instant::now()), ..last(1, 2 * APART) };
        assert!(!seen.allows(MemberId(2)));
        let spoilt = LastReplaced { held: Some("?".into()), ..LastReplaced::default() };
        assert!(!spoilt.allows(MemberId(1)));
    }

    #[test]
    fn rules_that_cannot_be_understood_let_no_tombstone_go() {
        assert_eq!(Rules::parse(b"{}"), Rules::default());
        assert_eq!(Rules::parse(br#"{"keep_tombstones_ms":"90d"}"#).keep_tombstones_ms, Kept(None));
    }

    #[test]
    fn rules_of_a_later_build_are_read_as_far_as_they_are_known() {
        let rules: Rules =
            serde_json::from_str(r#"{"join":"voter","moon":"full"}"#).expect("rules");
        assert_eq!((rules.join, rules.patience()), (Joining::Voter, None));
        let hasty = Rules { replace_after_s: Some(1), ..rules };
        assert_eq!(hasty.patience(), Some(Duration::from_secs(SILENCE_MIN)));
    }
}
