//! Decides which commands may be used while members run different builds. Invariant: no member
//! receives an entry type that it does not support, which would stop it permanently.

use crate::command::kind;
use holdfast_consensus::capabilities::{self, OlderMember};

/// The lowest number that a member can announce. Every release supports the types up to it.
pub const TYPE_OF_FIRST_RELEASE: u16 = kind::KV_DELETE;
/// The newest entry type of the oldest release that can be a peer. A member of an unknown build is assumed to have it.
pub const TYPE_OF_OLDEST_PEER: u16 = kind::SKIP_REVISIONS;

/// Returns the entry type that all members must support for this command, unless that is already
/// certain. `used` returns the newest type applied so far. Every remaining member supports that
/// type, so an offline member does not block it.
pub fn to_be_known(command: &[u8], used: impl FnOnce() -> u16) -> Option<u16> {
    // An encoded command starts with its type.
    let kind = match command.first_chunk().map_or(0, |kind| u16::from_le_bytes(*kind)) {
        // Every build that supports transactions also supports expiry. Keys must expire even while
        // a member is offline.
        kind::EXPIRE => kind::TRANSACTION,
        kind => kind,
    };
    (kind > TYPE_OF_FIRST_RELEASE && kind > used()).then_some(kind)
}

/// Checks whether `me` may be the first to use an entry type. `members` lists its configuration
/// plus any members whose removal is not yet committed, each with the newest type it has reported.
/// A member that has reported none is `assumed` to have that one.
///
/// # Errors
/// A member that may not support the type. A configuration without `me` is stale or empty, and
/// cannot show who the members are.
pub fn may_use(
    kind: u16,
    me: &str,
    members: &[(&str, Option<u16>)],
    assumed: u16,
) -> Result<(), OlderMember> {
    let known = members.iter().map(|(name, reported)| (*name, reported.unwrap_or(assumed)));
    let includes_me = members.iter().any(|(name, _)| *name == me);
    let unknown_member = (!includes_me).then_some(("another member", assumed));
    capabilities::may_propose(kind, known.chain(unknown_member))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEXT: u16 = kind::NEWEST + 1;

    fn waits_for(kind: u16, members: &[(&str, Option<u16>)]) -> Option<String> {
        may_use(kind, "n1", members, TYPE_OF_OLDEST_PEER).err().map(|older| older.member)
    }

    #[test]
    fn the_next_type_is_blocked_by_old_silent_or_unknown_members() {
        assert_eq!(to_be_known(&NEXT.to_le_bytes(), || kind::NEWEST), Some(NEXT));
        let me = ("n1", Some(NEXT));
        assert_eq!(waits_for(NEXT, &[me, ("n2", Some(NEXT))]), None);
        assert_eq!(waits_for(NEXT, &[me, ("n2", Some(kind::NEWEST))]).as_deref(), Some("n2"));
        assert_eq!(waits_for(NEXT, &[me, ("n2", None)]).as_deref(), Some("n2"));
        assert!(waits_for(NEXT, &[]).is_some());
        assert!(waits_for(NEXT, &[("n2", Some(NEXT))]).is_some());
    }

    #[test]
    fn only_a_pinned_member_blocks_a_type_of_the_oldest_peer() {
        let me = ("n1", Some(kind::NEWEST));
        assert_eq!(waits_for(TYPE_OF_OLDEST_PEER, &[me, ("n2", None)]), None);
        let pinned = ("n2", Some(kind::STREAM));
        assert_eq!(waits_for(TYPE_OF_OLDEST_PEER, &[me, pinned]).as_deref(), Some("n2"));
    }
}
