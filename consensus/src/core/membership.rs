//! The current configuration, and whether it allows this member to campaign (dissertation 4.1 and
//! 4.2.2).

use super::log_view::LogView;
use super::shared::Shared;
use crate::types::{Index, Membership};
use std::collections::BTreeMap;

/// The configuration of a member that has none.
static NONE: Membership = Membership {
    voters: Vec::new(),
    outgoing: Vec::new(),
    learners: Vec::new(),
    names: BTreeMap::new(),
};

impl LogView {
    /// The current configuration and its index. It is the last one in the log, committed or not
    /// (dissertation 4.1).
    pub(crate) fn membership(&self) -> (Index, &Membership) {
        self.memberships().last().map_or((Index(0), &NONE), |(index, m)| (*index, m))
    }
}

impl Shared {
    /// True if this member may campaign. It must be a voter, which a member without a configuration
    /// is not.
    ///
    /// Holdfast adds two conditions. The disk must be working, so that the member's vote can become
    /// durable. Neither the log nor the state may need repair, because a leader must be able to send
    /// both. A member without state campaigns only to transfer leadership (`repair.rs`). A member whose
    /// directory is a copy campaigns only once its log has reached its vote floor.
    pub(crate) fn can_campaign(&self) -> bool {
        self.is_eligible_voter()
            && !self.disk.poisoned()
            && !self.write_stalled()
            && !self.has_corruption()
            && self.is_up_to_date(self.log.last())
            && (self.repair.missing_state.is_none() || self.repair.heir.is_some())
    }

    /// True if this member is a voter in the latest configuration, or in the previous one while the
    /// latest is not known to be committed (dissertation 4.2.2).
    ///
    /// The second case prevents a deadlock. Suppose that the leader of two voters removes itself,
    /// and both restart before the other voter has that entry. The other voter still needs the old
    /// leader's vote but has the shorter log, so only the old leader can win.
    fn is_eligible_voter(&self) -> bool {
        let votes = |(_, membership): &(_, Membership)| membership.is_voter(self.config.member);
        match self.log.memberships() {
            [.., previous, latest] if latest.0 > self.commit() => votes(previous) || votes(latest),
            all => all.last().is_some_and(votes),
        }
    }

    /// True if there is no other member to repair corrupt entries from.
    pub(crate) fn is_only_member(&self) -> bool {
        self.log.membership().1.is_only_member(self.config.member)
    }

    /// True if this member is the only voter, and therefore a quorum on its own.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.log.membership().1.is_sole_voter(self.config.member)
    }
}
