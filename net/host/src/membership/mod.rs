//! Drives a membership request on the leader, and coordinates it with the additional groups.

mod applied;
mod builds;

pub(crate) use applied::AppliedLearners;
pub use builds::MemberBuild;

use crate::clock;
use crate::group::departure::Departure;
use crate::group::follow;
use crate::handle::inbox::Input;
use crate::handle::membership::{PendingAttempt, Stage};
use crate::host_core::HostCore;
use crate::registry::{Pending, Unfit};
use holdfast_consensus::change::ChangeRefusal;
use holdfast_consensus::duty::membership::{
    Attempt, MembershipBlocker, MembershipOutcome, MembershipRequest, PendingRequests, Progress,
    Removal, Unfulfilled,
};
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::{Index, Membership};
use holdfast_env as env;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The pause between two attempts.
const RETRY_EVERY: Duration = Duration::from_millis(20);
/// How far past its deadline a request may wait for the other groups.
const GROUPS_GRACE: Duration = Duration::from_millis(500);

/// Is asked before each step of a request, with the current and the final configuration. An error says what the
/// request waits for.
pub type Approval<'a> = dyn Fn([Membership; 2]) -> Pending<'a, Result<(), String>> + Sync + 'a;

impl HostCore {
    /// Changes the members step by step until all groups have followed or the time is up. If another group or
    /// a learner's disk blocks the request, this also returns the details.
    pub async fn change_members(
        &self,
        request: MembershipRequest,
        within: Duration,
    ) -> (MembershipOutcome, Option<String>) {
        self.change_members_if(request, within, None).await
    }

    /// Like [`Self::change_members`], but takes only the steps that are approved.
    pub async fn change_members_if(
        &self,
        request: MembershipRequest,
        within: Duration,
        approval: Option<&Approval<'_>>,
    ) -> (MembershipOutcome, Option<String>) {
        let until = clock::instant() + within;
        let mut progress = self.pending().resume(&request, clock::now());
        loop {
            let waits = |why| (MembershipOutcome::Waits(MembershipBlocker::UnderWay), Some(why));
            let (outcome, detail) = match self.unfit_learner(&request) {
                None => self
                    .advance(&request, &mut progress, approval, until + GROUPS_GRACE)
                    .await
                    .map_or_else(waits, |outcome| (outcome, None)),
                Some((_, Unfit::Unknown(why))) => waits(why),
                Some((name, Unfit::TooSmall(why))) => {
                    let note = ", and its disk budget is too small";
                    let blocker = MembershipBlocker::Behind { name, entries: 0, note };
                    (MembershipOutcome::Refused(blocker), Some(why))
                }
            };
            if !matches!(outcome, MembershipOutcome::Waits(_)) {
                self.pending().finish(&request);
                return (outcome, detail);
            }
            self.pending().save(&request, progress, clock::now());
            if clock::instant() + RETRY_EVERY >= until {
                return (outcome, detail);
            }
            env::sleep(RETRY_EVERY).await;
        }
    }

    fn pending(&self) -> MutexGuard<'_, PendingRequests> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tries the next step. The error says which other group or which learner the request waits for.
    async fn advance(
        &self,
        request: &MembershipRequest,
        progress: &mut Progress,
        approval: Option<&Approval<'_>>,
        until: Instant,
    ) -> Result<MembershipOutcome, String> {
        let used_type = self.confirmed_type(request, until).await?;
        if let Some(hello) = self.unfit_newcomer(request) {
            let why = Unfulfilled::TooOld { name: hello.name, build: hello.build, kind: used_type };
            return Ok(MembershipOutcome::Refused(MembershipBlocker::Wish(why)));
        }
        let attempt = |progress, approved, cleared| {
            self.attempt(
                Attempt { request: request.clone(), progress, used_type, cleared },
                approved,
            )
        };
        let mut approved = None;
        let mut stage = attempt(*progress, None, None).await;
        if let Some(Ok(Stage::Approve(configurations))) = stage {
            self.require_data(&configurations)?;
            approved = Some(configurations[1].clone());
            if let Some(approve) = approval {
                let verdict = env::timeout_at(until, approve(*configurations)).await;
                verdict.map_err(|_| "no quorum confirmed the change in time")??;
            }
            stage = attempt(*progress, approved.clone(), None).await;
        }
        if let Some(Ok(Stage::Clear(removal))) = stage {
            self.clear(request, progress, &removal, until).await?;
            stage = attempt(*progress, approved, Some(*removal)).await;
        }
        let changed = progress.has_changed();
        let in_progress = MembershipOutcome::Waits(MembershipBlocker::UnderWay);
        Ok(match stage {
            Some(Ok(Stage::Fulfilled(at))) => {
                follow::check(self, request.newcomer(), until).await?;
                // The check included a barrier, so a deposed leader knows of its successor by now.
                match attempt(*progress, None, None).await {
                    Some(Ok(Stage::Fulfilled(same))) if same == at => {
                        MembershipOutcome::Done { at, changed }
                    }
                    _ => in_progress,
                }
            }
            Some(Ok(Stage::Started(removes))) => {
                progress.started(removes);
                in_progress
            }
            // The members changed while the step was being approved or cleared.
            Some(Ok(Stage::Approve(_) | Stage::Clear(_))) => in_progress,
            Some(Err(MembershipBlocker::Change(ChangeRefusal::NotLeader { hint }))) => {
                match self.own_removal(request) {
                    Some(Some(at)) => MembershipOutcome::Done { at, changed: true },
                    // This member has led its own removal, and is about to learn that it is complete.
                    Some(None) if changed => in_progress,
                    _ => MembershipOutcome::NotLeader(hint),
                }
            }
            Some(Err(why)) if why.may_pass() => MembershipOutcome::Waits(why),
            Some(Err(why)) => MembershipOutcome::Refused(why),
            None => match self.own_removal(request).flatten() {
                Some(at) => MembershipOutcome::Done { at, changed: true },
                None => MembershipOutcome::NotLeader(None),
            },
        })
    }

    /// Invariant: a learner becomes a voter only once it has applied its data.
    fn require_data(&self, [current, goal]: &[Membership; 2]) -> Result<(), String> {
        let Some(registry) = self.registry() else { return Ok(()) };
        let mut promoted = current.learners.iter().filter(|learner| goal.is_voter(**learner));
        match promoted.find(|learner| registry.lacks_data(**learner)) {
            Some(learner) => Err(format!(
                "{} is down, or has not applied the cluster's data yet; its own status says why",
                current.name_of(*learner)
            )),
            None => Ok(()),
        }
    }

    /// The node that the request adds, if its build cannot read the cluster's state. This is checked before each step.
    fn unfit_newcomer(&self, request: &MembershipRequest) -> Option<Hello> {
        let (name, registry) = (request.newcomer()?, self.registry()?);
        let connected = self.peers.known_peers().into_values().filter(|it| it.connections > 0);
        connected
            .map(|it| it.hello)
            .find(|it| it.name == name && !registry.admits(&(it.build.clone(), it.newest_type)))
    }

    /// The name of the learner that the request would promote on this leader, if it must not vote. This is checked before
    /// each step.
    fn unfit_learner(&self, request: &MembershipRequest) -> Option<(String, Unfit)> {
        let adds_voter = !matches!(request, MembershipRequest::Join { votes: false, .. });
        let wanted = request.newcomer().filter(|_| adds_voter)?;
        let published = self.primary.state.get();
        let replica = published.replica.as_ref().filter(|it| it.leader == Some(it.member))?;
        let registry = self.registry()?;
        replica.membership.learners.iter().find_map(|learner| {
            let name = replica.membership.name_of(*learner);
            let is_wanted = name == wanted || learner.to_string() == wanted;
            let why = is_wanted.then(|| registry.unfit_to_vote(*learner, &name))??;
            Some((name, why))
        })
    }

    /// Returns `None` if the event loop has ended.
    async fn attempt(
        &self,
        attempt: Attempt,
        approved: Option<Membership>,
    ) -> Option<Result<Stage, MembershipBlocker>> {
        let (reply, response) = oneshot::channel();
        self.primary.send(Input::Request(Box::new(PendingAttempt { attempt, approved, reply })));
        response.await.ok()
    }

    /// Succeeds if no other group needs the member that is to be removed.
    async fn clear(
        &self,
        request: &MembershipRequest,
        progress: &mut Progress,
        Removal { member, from, to }: &Removal,
        until: Instant,
    ) -> Result<(), String> {
        let name = from.name_of(*member);
        // This comes first, because the verdict of the groups must be fresh when the removal starts.
        if let Some(registry) = self.registry()
            && env::timeout(GROUPS_GRACE, registry.removing(*member, &name)).await.is_err()
        {
            tracing::debug!("the removal of {name} was not recorded in time");
        }
        if !from.is_voter(*member) {
            return Ok(());
        }
        let has_turn = self.pending().take_turn(request, progress, clock::now());
        let is_lost = request.removes_lost_member();
        let departure = Departure { voter: *member, next: to, is_lost, has_turn };
        let prepared = env::timeout_at(until, departure.prepare(self, until)).await;
        prepared.unwrap_or_else(|_| Err(format!("no quorum confirmed in time that {name} can go")))
    }

    /// The newest entry type that the cluster has used, which a new member must understand. A new leader may not have
    /// applied that entry yet, so this reads after a barrier.
    async fn confirmed_type(
        &self,
        request: &MembershipRequest,
        until: Instant,
    ) -> Result<u16, String> {
        let published = self.primary.state.get();
        let Some(replica) = published.replica.as_ref().filter(|_| request.newcomer().is_some())
        else {
            return Ok(0);
        };
        if replica.leader == Some(replica.member) {
            self.catch_up(until).await?;
        }
        let used = self.read_registry(|registry| registry.used_type()).await;
        used.map_err(|e| format!("the store cannot be read: {e}"))
    }

    /// Returns `Some` if the request removes this member. It holds the index of the removal once that is known here.
    pub(crate) fn own_removal(&self, request: &MembershipRequest) -> Option<Option<Index>> {
        let is_me = |name: &String| {
            *name == self.settings.name || *name == self.peers.me().member.to_string()
        };
        let is_own =
            matches!(request, MembershipRequest::Leave { name, lost: false } if is_me(name));
        is_own.then(|| self.peers.removal().map(|(at, _)| at))
    }
}
