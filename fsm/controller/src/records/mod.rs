//! The JSON records that the store keeps under reserved keys.
//!
//! They are ordinary keys, so backups include them and older builds replicate them. Digests,
//! snapshots and rolling upgrades depend on their exact bytes, which golden tests pin.
//!
//! | key under `_holdfast/` | record |
//! |---|---|
//! | `members` | [`Rules`] |
//! | `replaced` | [`Replaced`] |
//! | `removed` | [`Removed`] |
//! | `changes` | [`MemberGoals`] |
//! | `former` | [`FormerMembers`] |
//! | `partitions` | [`PartitionGoals`] |
//! | `repairs/` | the [`Decision`] of each repaired partition |
//! | `brokers/` | [`brokers::Registration`] and its lease |

pub mod brokers;
mod decisions;
mod former;
mod goals;
mod member_goals;
mod members;
mod rules;

pub use decisions::Decision;
pub use former::FormerMembers;
pub use goals::{Drain, PartitionGoals, Revival};
pub use member_goals::{MemberGoal, MemberGoals, Verb};
pub use members::{Removed, Replaced};
pub use rules::{HISTORY_BYTES, HISTORY_MS, Joining, Kept, Rules, SILENCE_MIN};

use crate::{Context, Notice};
use bytes::Bytes;
use holdfast_fsm::{ReadError, View};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;

/// The encoding of a record.
pub trait Codec: Serialize + DeserializeOwned {
    /// Returns the bytes to store.
    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("the maps in a record have string keys").into()
    }

    /// Decodes stored bytes.
    ///
    /// # Errors
    /// If they are not a valid record of this type.
    fn decode(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(bytes)
    }
}

/// Returns the bytes stored under a key.
pub(crate) fn stored(view: &View, key: &str) -> Result<Option<Bytes>, ReadError> {
    Ok(view.kv_get(key.as_bytes())?.value.map(|row| row.value))
}

/// A record of goals that cannot be decoded. It is never overwritten, and the duties that depend on it stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidGoals {
    key: &'static str,
    why: String,
}

impl fmt::Display for InvalidGoals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, why } = self;
        write!(
            f,
            "the key {key} cannot be parsed ({why}), so the changes that depend on it have stopped. If a newer build wrote \
             it, upgrade this node. Otherwise save it with `holdfast kv get {key}`, run `holdfast kv delete {key}`, and \
             repeat the commands that were in progress"
        )
    }
}

impl InvalidGoals {
    /// Checks both records of goals.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn find(view: &View) -> Result<Option<Self>, ReadError> {
        let partitions = PartitionGoals::parse(stored(view, PartitionGoals::KEY)?.as_deref());
        let members = MemberGoals::parse(stored(view, MemberGoals::KEY)?.as_deref());
        Ok(partitions.err().or(members.err()))
    }

    pub(crate) fn report(&self, cx: &mut Context<'_>) {
        cx.notices.push(Notice::Persistent { subject: self.key, text: self.to_string() });
    }
}

/// An absent record sets no goals.
fn parse_goals<T: Codec + Default>(
    key: &'static str,
    stored: Option<&[u8]>,
) -> Result<T, InvalidGoals> {
    let decoded = stored.map_or_else(|| Ok(T::default()), T::decode);
    decoded.map_err(|why| InvalidGoals { key, why: why.to_string() })
}

/// Like [`stored`], and warns if the record is invalid. `command` is the command that rewrites it.
fn checked<T: Codec>(
    cx: &mut Context<'_>,
    key: &'static str,
    command: &str,
) -> Result<Option<Bytes>, ReadError> {
    let bytes = stored(cx.view, key)?;
    if let Some(Err(why)) = bytes.as_deref().map(T::decode) {
        let text = format!("the key {key} cannot be parsed ({why}); rewrite it with `{command}`");
        cx.notices.push(Notice::Persistent { subject: key, text });
    }
    Ok(bytes)
}
