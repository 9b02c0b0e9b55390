//! Runs one attempt at an operation on the leader.

use super::wire::{AdminError, Done, Operation, Request, Response};
use crate::clock;
use crate::host_core::HostCore;
use crate::transfer::TransferPlan;
use AdminError::{Incomplete, Rejected};
use holdfast_consensus::MemberId;
use holdfast_consensus::duty::membership::{
    MembershipBlocker, MembershipOutcome, MembershipRequest, Unfulfilled,
};
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use std::time::Duration;

pub(super) fn leader_changed() -> AdminError {
    Incomplete("the leader is changing".to_owned())
}

/// Serves a request of the member `from`, which may be this one.
pub(super) async fn serve(host: &HostCore, from: MemberId, request: Request) -> Response {
    let Request { operation, name, term, within_ms } = request;
    let (published, within) = (host.primary.state.get(), Duration::from_millis(within_ms.into()));
    let replica = published.replica.as_ref().filter(|replica| replica.hard.term == term);
    // A removed member stays connected for a while.
    if !replica.ok_or_else(leader_changed)?.membership.names.contains_key(&from) {
        return Err(Incomplete("the leader does not list the caller as a member".to_owned()));
    }
    let request = match operation {
        Operation::Join => MembershipRequest::Join { name, votes: true },
        Operation::JoinAsLearner => MembershipRequest::Join { name, votes: false },
        Operation::Remove => MembershipRequest::Leave { name, lost: false },
        Operation::Replace => MembershipRequest::Replace { by: name.clone(), name },
        Operation::Transfer => return transfer(host, &name, within).await,
    };
    let (outcome, detail) = host.change_members(request, within).await;
    Err(match outcome {
        MembershipOutcome::Done { at, changed } => return Ok(Done { at, changed }),
        MembershipOutcome::Waits(why) => Incomplete(detail.unwrap_or_else(|| host.explain(&why))),
        MembershipOutcome::Refused(MembershipBlocker::Wish(Unfulfilled::TooOld {
            kind, ..
        })) => AdminError::TooOld(kind),
        MembershipOutcome::Refused(why) => Rejected(host.explain(&why)),
        MembershipOutcome::NotLeader(_) => leader_changed(),
    })
}

/// Only the target reports success, so the caller knows the new leader by then.
async fn transfer(host: &HostCore, name: &str, within: Duration) -> Response {
    let until = clock::instant() + within;
    // A deposed leader must not report that it leads.
    host.catch_up(until).await.map_err(Incomplete)?;
    let to = match host.plan_transfer(name) {
        TransferPlan::Start { to, .. } => to,
        TransferPlan::Leads(leader) if leader == host.settings.name => return Ok(Done::default()),
        TransferPlan::Leads(_) | TransferPlan::NotLeader => return Err(leader_changed()),
        TransferPlan::NoMember(why) => return Err(Rejected(why.to_string())),
        TransferPlan::Lags(name) => {
            let why = format!("{name} is down or lagging; start it, or wait until it keeps up");
            return Err(Incomplete(why));
        }
    };
    Err(match host.primary.call(Call::Transfer { to }, clock::until(until), None).await {
        Outcome::NotCommitted(Refusal::NotVoter) => {
            Rejected(format!("{name} is not a voter; promote it with `Host::join` first"))
        }
        Outcome::NotCommitted(Refusal::DiskFull) => {
            Incomplete(format!("{name} is low on disk space; free some there"))
        }
        _ => Incomplete(format!("{name} has not confirmed that it leads")),
    })
}
