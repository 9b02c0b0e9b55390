//! The checks before a leadership transfer that an operator has requested.

use crate::host_core::HostCore;
use holdfast_consensus::MemberId;
use holdfast_consensus::duty::membership::{Unfulfilled, resolve};

/// What a request for a transfer needs. Each caller words it for its own users.
#[derive(Clone, Debug)]
pub enum TransferPlan {
    /// Transfer leadership to this member.
    Start {
        /// Its id.
        to: MemberId,
        /// Its name.
        name: String,
    },
    /// The member with this name leads already.
    Leads(String),
    /// This member is not the leader.
    NotLeader,
    /// No member has the name or id.
    NoMember(Unfulfilled),
    /// The member with this name does not keep up, so it could not take over in time.
    Lags(String),
}

impl HostCore {
    /// Checks a transfer of group 0 to the member with this name or id. Pass a barrier first, because a deposed leader
    /// must not report that it leads.
    #[must_use]
    pub fn plan_transfer(&self, name_or_id: &str) -> TransferPlan {
        let published = self.primary.state.get();
        let Some(replica) = &published.replica else { return TransferPlan::NotLeader };
        let to = match resolve(name_or_id, &replica.membership) {
            Ok(to) => to,
            Err(why) => return TransferPlan::NoMember(why),
        };
        let name = replica.membership.name_of(to);
        if replica.leader == Some(to) {
            TransferPlan::Leads(name)
        } else if replica.leader != Some(replica.member) {
            TransferPlan::NotLeader
        } else if published.keeping_up.contains(&to) {
            TransferPlan::Start { to, name }
        } else {
            TransferPlan::Lags(name)
        }
    }
}
