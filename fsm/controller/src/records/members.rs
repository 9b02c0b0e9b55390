//! Records of past membership changes.

use super::Codec;
use holdfast_consensus::MemberId;
use serde::{Deserialize, Serialize};

/// The last automatic replacement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replaced {
    /// The id of the lost member.
    pub member: u64,
    /// The wall clock of the leader that replaced it, in milliseconds since 1970.
    pub at_ms: u64,
    /// The voters that predate this series of replacements, which ends after an hour without one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub survivors: Vec<u64>,
}

impl Codec for Replaced {}

impl Replaced {
    /// The key of the record.
    pub const KEY: &str = "_holdfast/replaced";
}

/// The names and ids of recently removed members, oldest first. They distinguish a repeated removal
/// from a mistyped name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removed(Vec<String>);

impl Codec for Removed {}

impl Removed {
    /// The key of the record.
    pub const KEY: &str = "_holdfast/removed";
    /// The maximum number of names and ids together.
    const KEPT: usize = 128;

    /// True if a member with this name or id was removed recently.
    #[must_use]
    pub fn contains(&self, name_or_id: &str) -> bool {
        self.0.iter().any(|known| known == name_or_id)
    }

    /// Adds a member and drops the oldest if the list is full. Returns false if it was already listed.
    pub fn insert(&mut self, member: MemberId, name: &str) -> bool {
        let id = member.to_string();
        if self.contains(&id) {
            return false;
        }
        self.0.extend([name.to_owned(), id]);
        self.0.drain(..self.0.len().saturating_sub(Self::KEPT));
        true
    }
}
