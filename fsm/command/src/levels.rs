//! Which commands may be given while members run different builds. Keeps: no member meets an entry of a type that it
//! does not know, at which it would stop for good.

use crate::command::kind;
use holdfast_consensus::capabilities::{self, OlderMember};

/// Newest entry type that every released build can apply.
pub const TYPE_OF_FIRST_RELEASE: u16 = kind::KV_DELETE;

/// The type that all members must know for this command, if it is not certain that they do. `used` tells the newest one
/// that was applied: whoever could not apply that is no member any more, so one that is away holds nobody up.
pub fn to_be_known(command: &[u8], used: impl FnOnce() -> u16) -> Option<u16> {
    // A command begins with its type.
    let kind = match command.first_chunk().map_or(0, |kind| u16::from_le_bytes(*kind)) {
        // Whoever knows the one knows the other. Keys with a time must go also while a member is away.
        kind::EXPIRE => kind::TRANSACTION,
        kind => kind,
    };
    (kind > TYPE_OF_FIRST_RELEASE && kind > used()).then_some(kind)
}

/// Whether `me` may be the first to use a type. `members` are those of its configuration and those whose removal is
/// not committed yet, each with the newest type that it was heard to know.
///
/// # Errors
/// A member that may not know it. If the configuration does not name `me`, it is an old one or none, and says nothing
/// about who the members are.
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
