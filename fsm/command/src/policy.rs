//! A topic's schema compatibility and visibility timeout.
//!
//! These settings were added after the encoding of [`TopicChange`](crate::topics::TopicChange) was
//! frozen, so they have their own types.

use serde::{Deserialize, Serialize};

/// What a topic requires of each new schema version, relative to the latest one.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compatibility {
    /// Any schema is accepted.
    #[default]
    None,
    /// The new version accepts every document that the latest accepts.
    Backward,
    /// The latest version accepts every document that the new one accepts.
    Forward,
    /// Both backward and forward.
    Full,
}

/// The settings of a topic. A topic that never had one set has the default.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPolicy {
    /// What a new schema version must satisfy.
    pub compatibility: Compatibility,
    /// How long a broker hides a delivered record from other consumers, in milliseconds; `None`
    /// leaves it to the broker.
    pub visibility_timeout_ms: Option<u64>,
}

/// A change to a [`TopicPolicy`]. `None` leaves a field unchanged.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyChange {
    /// The required compatibility.
    pub compatibility: Option<Compatibility>,
    /// The visibility timeout, at least 1 ms; `Some(None)` leaves it to the broker.
    pub visibility_timeout_ms: Option<Option<u64>>,
}

impl TopicPolicy {
    /// True if new schema versions and links must be checked.
    #[must_use]
    pub fn checks_schemas(&self) -> bool {
        self.compatibility != Compatibility::None
    }

    /// Returns the policy after a change.
    #[must_use]
    pub fn changed(self, change: PolicyChange) -> Self {
        let PolicyChange { compatibility, visibility_timeout_ms } = change;
        Self {
            compatibility: compatibility.unwrap_or(self.compatibility),
            visibility_timeout_ms: visibility_timeout_ms.unwrap_or(self.visibility_timeout_ms),
        }
    }
}
