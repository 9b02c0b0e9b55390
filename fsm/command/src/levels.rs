//! Decides which commands may be used while members run different builds. Invariant: no member
//! receives an entry type that it does not support, which would stop it permanently.

use crate::command::kind;
use holdfast_consensus::capabilities::{self, OlderMember};

/// Newest entry type that every released build can apply.
pub const TYPE_OF_FIRST_RELEASE: u16 = kind::KV_DELETE;

/// Returns the entry type that all members must support for this command, unless that is already
/// certain. `used` returns the newest type applied so far. Every remaining member supports that
/// type, so an offline member does not block it.
pub fn to_be_known(command: &[u8], used: impl FnOnce() -> u16) -> Option<u16> {
    // A command begins with its type.
    let kind = match command.first_chunk().map_or(0, |kind| u16::from_le_bytes(*kind)) {
        // Whoever knows the one knows the other. Keys with a time must go also while a member is away.
        kind::EXPIRE => kind::TRANSACTION,
        kind => kind,
    };
    (kind > TYPE_OF_FIRST_RELEASE && kind > used()).then_some(kind)
}

/// Checks whether `me` may be the first to use an entry type. `members` lists its configuration
/// plus any members whose removal is not yet committed, each with the newest type it has reported.
///
/// # Errors
/// A member that may not support the type. A configuration without `me` is stale or empty, and
/// cannot show who the members are.
pub fn may_use(kind: u16, me: &str, members: &[(&str, Option<u16>)]) -> Result<(), OlderMember> {
    let known = members.iter().map(|(name, heard)| (*name, heard.unwrap_or(TYPE_OF_FIRST_RELEASE)));
    let is_named = members.iter().any(|(name, _)| *name == me);
    let unseen = (!is_named).then_some(("another member", TYPE_OF_FIRST_RELEASE));
    capabilities::may_propose(kind, known.chain(unseen))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_waits_for_who_is_older_was_not_heard_or_is_not_known_to_be_a_member() {
        let waits_for = |members: &[_]| may_use(kind::ONCE, "n1", members).err().map(|e| e.member);
        let (me, newest) = (("n1", Some(kind::NEWEST)), Some(kind::NEWEST));
        assert_eq!(waits_for(&[me, ("n2", Some(kind::ONCE))]), None);
        assert_eq!(waits_for(&[me, ("n2", Some(kind::KV_DELETE))]).as_deref(), Some("n2"));
        assert_eq!(waits_for(&[me, ("n2", None)]).as_deref(), Some("n2"));
        assert!(waits_for(&[]).is_some() && waits_for(&[("n2", newest)]).is_some());
    }
}
