//! Records the membership changes that the leader accepts from an operator, and pursues the recorded ones.
//!
//! Invariant: a step without an operator's request needs a goal that is still open after a barrier, and that names the
//! members of that step. A request records its goal only once, so that it cannot undo a cancellation.

use super::departure::{self, Occasion};
use super::goals;
use crate::error::{Error, Kind};
use crate::node::{MembershipOutcome, MembershipRequest, Node};
use crate::store::{despite_dispute, newest_view, reading, scanning};
use futures_util::FutureExt;
use holdfast_consensus::Membership;
use holdfast_controller::ownership::Ownership;
use holdfast_controller::records::{MemberGoal, MemberGoals, Verb};
use holdfast_env as env;
use holdfast_host::clock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How long a response may wait for the removal of its goal. The leader removes it later otherwise.
const REMOVAL_TIMEOUT: Duration = Duration::from_millis(300);

/// What a request knows about its goal.
struct Recording {
    is_recorded: AtomicBool,
    is_cancelled: AtomicBool,
}

fn cancelled() -> Error {
    Error::conflict("the change was cancelled; `holdfast cluster status` shows how far it got")
}

#[doc(hidden)]
impl Node {
    /// Pursues an operator's request. Once the leader accepts it, it is recorded and outlasts this call.
    /// `is_recorded` is true if an earlier call has recorded it. Fails if it was cancelled since it was recorded.
    pub async fn start_change(
        &self,
        request: &MembershipRequest,
        within: Duration,
        is_recorded: bool,
    ) -> Result<(MembershipOutcome, Option<String>), Error> {
        let recording = &Recording { is_recorded: is_recorded.into(), is_cancelled: false.into() };
        let record = |step| {
            async move { self.record_goal(request, step, recording).await.map_err(|why| why.message) }.boxed()
        };
        let result = self.fulfil_explained(request.clone(), within, Some(&record)).await;
        self.close_goals(&result.0, |goal| goal.request() == *request).await;
        if matches!(result.0, MembershipOutcome::Waits(_)) && recording.is_cancelled.load(Relaxed) {
            return Err(cancelled());
        }
        Ok(result)
    }

    /// The open goals, as far as this replica knows.
    pub async fn member_goals(&self) -> Result<Vec<MemberGoal>, Error> {
        Ok(reading(&despite_dispute::open_view(self, true)?, MemberGoals::read).await??.0)
    }

    async fn record_goal(
        &self,
        request: &MembershipRequest,
        [from, to]: [Membership; 2],
        recording: &Recording,
    ) -> Result<(), Error> {
        // A disputed state records nothing, and the change may be the remedy. It then lasts only while it is requested.
        if self.dispute().is_some() {
            return Ok(());
        }
        let epoch = newest_view(self, None).await?.held()?.state_epoch;
        let goal = MemberGoal::of(request, &from, &to, epoch);
        self.check_departure(&goal).await?;
        let record = |goals: &mut MemberGoals| {
            let is_cancelled = recording.is_recorded.load(Relaxed)
                && goals.0.iter().all(|stored| stored.request() != *request);
            recording.is_cancelled.store(is_cancelled, Relaxed);
            if !is_cancelled {
                goals.set(&goal, &to);
            }
        };
        match goals::change_members(self, record).await {
            Ok(()) if recording.is_cancelled.load(Relaxed) => Err(cancelled()),
            Ok(()) => {
                recording.is_recorded.store(true, Relaxed);
                Ok(())
            }
            // The change may be the remedy for full disks. It then lasts only while the request is repeated.
            Err(why) if why.kind == Kind::DiskFull => Ok(()),
            Err(why) => Err(why),
        }
    }

    /// Pursues a recorded goal.
    pub(crate) async fn continue_change(
        &self,
        goal: &MemberGoal,
        within: Duration,
    ) -> (MembershipOutcome, Option<String>) {
        let confirm = |step| {
            async move { self.confirm_goal(goal, step).await.map_err(|why| why.message) }.boxed()
        };
        let result = self.fulfil_explained(goal.request(), within, Some(&confirm)).await;
        self.close_goals(&result.0, |stored| stored == goal).await;
        result
    }

    async fn confirm_goal(
        &self,
        goal: &MemberGoal,
        [from, to]: [Membership; 2],
    ) -> Result<(), Error> {
        let view = newest_view(self, None).await?;
        if !self.member_goals().await?.contains(goal) {
            return Err(cancelled());
        }
        if !goal.allows(&from, &to) {
            return Err(Error::conflict(
                "its name now belongs to another node; repeat the command, or cancel it",
            ));
        }
        if goal.verb == Verb::LeaveWhenDrained {
            let is_settled = goals::settle_passes(self, clock::instant()).await?;
            let ownership = scanning(&view, move |view| Ownership::read(view, &from)).await??;
            if !is_settled || !ownership.is_drained(&goal.name) {
                return Err(Error::unavailable("it may still get a partition"));
            }
        }
        self.check_departure(goal).await
    }

    /// Holds a departure back while the member may have the only copy of some records.
    async fn check_departure(&self, goal: &MemberGoal) -> Result<(), Error> {
        let is_departure = matches!(goal.verb, Verb::Leave | Verb::LeaveWhenDrained);
        let Some(member) = goal.removes.filter(|_| is_departure) else { return Ok(()) };
        let obstacle = departure::obstacle(self, member, Occasion::Leave).await?;
        obstacle.map_or(Ok(()), |why| Err(Error::unavailable(why)))
    }

    /// Removes the matching goals after a final outcome.
    async fn close_goals(
        &self,
        outcome: &MembershipOutcome,
        matches: impl Fn(&MemberGoal) -> bool,
    ) {
        let is_final =
            matches!(outcome, MembershipOutcome::Done { .. } | MembershipOutcome::Refused(_));
        if is_final && self.published().leads_since.is_some() {
            let removal =
                goals::change_members(self, |goals| goals.0.retain(|goal| !matches(goal)));
            if !matches!(env::timeout(REMOVAL_TIMEOUT, removal).await, Ok(Ok(()))) {
                tracing::debug!("the goal of a membership change was not removed yet");
            }
        }
    }
}
