//! Changing who belongs to the cluster, on the node that leads it.

mod former;

use super::runtime::Runtime;
use super::wish::{Known, MembershipRequest, Unfulfilled, patience, second_voter};
use super::{Input, Node};
use crate::clock;
use crate::group::departure::Departure;
use crate::group::follow;
use holdfast_consensus::change::{ChangeRefusal, next_step};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{Index, MemberId, Membership, Micros};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::sync::oneshot;

/// Pause between two looks whether a wish can go on.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// How far past its deadline a request may wait for the other groups.
const GROUPS_GRACE: Duration = Duration::from_millis(500);

/// Whoever asks again within this time has wished so all the while.
const AGAIN_WITHIN: Micros = 5_000_000;

/// The subject of the warning that two voters survive the loss of neither.
const SECOND_VOTER: &str = "second voter";

/// What is remembered of a wish from one step to the next, and from one request to the next.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
struct Course {
    /// When somebody first wished so.
    since: Micros,
    /// A change has begun for it.
    changed: bool,
    /// The member that it takes out, once a change has begun.
    goes: Option<MemberId>,
    /// Its member is giving up its votes in the other groups. Only one member does at a time.
    has_turn: bool,
}

/// The wishes that are still to be fulfilled, and when somebody asked for each last.
#[derive(Debug, Default)]
pub(super) struct Wished(Mutex<Vec<(MembershipRequest, Course, Micros)>>);

impl Wished {
    fn all(&self) -> MutexGuard<'_, Vec<(MembershipRequest, Course, Micros)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How far this wish has come.
    fn course(&self, wish: &MembershipRequest, now: Micros) -> Course {
        let mut all = self.all();
        all.retain(|(_, _, at)| now < at + AGAIN_WITHIN);
        let known = all.iter().find(|(same, ..)| same == wish);
        known.map_or(Course { since: now, ..Course::default() }, |(_, course, _)| *course)
    }

    fn keep(&self, wish: &MembershipRequest, course: Course, now: Micros) {
        let mut all = self.all();
        all.retain(|(same, ..)| same != wish);
        all.push((wish.clone(), course, now));
    }

    /// False if another request is having its member demoted. Otherwise a `leave` keeps the turn until its removal
    /// starts or it is no longer repeated.
    fn take_turn(&self, wish: &MembershipRequest, course: &mut Course, now: Micros) -> bool {
        let mut all = self.all();
        let is_recent = |at: &Micros| now < at + AGAIN_WITHIN;
        if all.iter().any(|(other, its, at)| other != wish && its.has_turn && is_recent(at)) {
            return false;
        }
        course.has_turn = !wish.removes_lost_member();
        all.retain(|(same, ..)| same != wish);
        all.push((wish.clone(), *course, now));
        true
    }

    fn over(&self, wish: &MembershipRequest) {
        self.all().retain(|(same, ..)| same != wish);
    }
}

/// A wish on its way to the core loop.
pub(crate) struct Asked {
    wish: MembershipRequest,
    course: Course,
    /// The newest entry type that the store has applied. The core loop sends the heartbeats, and reads no store.
    used_type: u16,
    /// The removal that the other groups have just been found to tolerate.
    cleared: Option<Removal>,
    reply: oneshot::Sender<Result<Stage, MembershipBlocker>>,
}

/// A step that takes a member out of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Removal {
    member: MemberId,
    from: Membership,
    to: Membership,
}

/// How far a wish is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is fulfilled by the configuration of this entry, which is committed.
    Fulfilled(Index),
    /// A change on the way to it has begun; the member that will be gone in the end.
    Begun(Option<MemberId>),
    /// The next step removes a member, and has to be cleared with the other groups first.
    Removes(Box<Removal>),
}

/// What blocks a membership request.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MembershipBlocker {
    /// The request itself cannot be fulfilled.
    #[error(transparent)]
    Wish(#[from] Unfulfilled),
    /// The leader rejects the next step.
    #[error(transparent)]
    Change(#[from] ChangeRefusal),
    /// A change is in progress, in the metadata group or in another one.
    #[error("a membership change is in progress")]
    UnderWay,
    /// The learner that is to vote still fetches the log.
    #[error("{name} has not caught up with the log yet: it is {entries} entries behind{note}")]
    Behind {
        /// Its name.
        name: String,
        /// Entries of the leader's log that it is not known to hold.
        entries: u64,
        /// Why that number may stand still, as the end of the sentence; else empty.
        note: &'static str,
    },
}

impl MembershipBlocker {
    /// True if the condition can clear on its own, or when a node is started or stopped.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        match self {
            Self::Wish(why) => why.may_pass(),
            Self::UnderWay | Self::Behind { .. } => true,
            Self::Change(why) => matches!(
                why,
                ChangeRefusal::JustElected
                    | ChangeRefusal::UnderWay { .. }
                    | ChangeRefusal::Behind { .. }
                    | ChangeRefusal::NoMajority { .. }
                    | ChangeRefusal::OlderMember { .. }
            ),
        }
    }

    /// True if the next step is rejected and not just pending: an operator must start, stop or upgrade a node.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        !matches!(
            self,
            Self::UnderWay
                | Self::Behind { .. }
                | Self::Wish(Unfulfilled::Unsure { .. })
                | Self::Change(ChangeRefusal::JustElected | ChangeRefusal::UnderWay { .. })
        )
    }

    /// A refusal of the change to `next`, with how far behind the learner is if that is the reason.
    fn of(why: ChangeRefusal, next: &Membership, leader: &ReplicaStatus, patience: Micros) -> Self {
        let ChangeRefusal::Behind { member: name } = &why else { return why.into() };
        let mut learners = leader.peers.iter().filter(|p| !leader.membership.is_voter(p.member));
        let Some(peer) = learners.find(|peer| next.is_voter(peer.member)) else {
            return why.into();
        };
        let note = match (peer.silent, peer.state) {
            (None, _) => ", and has yet to answer",
            (Some(silent), _) if silent > patience => ", and does not answer",
            (_, "snapshot") => ", and gets a snapshot",
            _ => "",
        };
        let entries = leader.last.index.0.saturating_sub(peer.match_index.0);
        Self::Behind { name: name.clone(), entries, note }
    }
}

/// The outcome of a membership request at its deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipOutcome {
    /// It is fulfilled by the configuration of this entry, which is committed.
    Done {
        /// The entry.
        at: Index,
        /// False if it was so already.
        changed: bool,
    },
    /// It is waiting for this. Repeat the request to continue.
    Waits(MembershipBlocker),
    /// It is rejected.
    Refused(MembershipBlocker),
    /// This node is not the leader. Holds the leader, if known.
    NotLeader(Option<MemberId>),
}

impl Node {
    /// Changes the members step by step until the request is fulfilled or the time is up. It is fulfilled once the
    /// streams group and every group that is open on this node have followed.
    ///
    /// A step that has started is completed by whichever node leads, but no further step starts. The request is
    /// idempotent: repeat it to continue.
    pub async fn fulfil(&self, wish: MembershipRequest, within: Duration) -> MembershipOutcome {
        self.fulfil_explained(wish, within).await.0
    }

    /// Like [`Node::fulfil`]. If the request waits for another group, also returns which one and why.
    pub(crate) async fn fulfil_explained(
        &self,
        wish: MembershipRequest,
        within: Duration,
    ) -> (MembershipOutcome, Option<String>) {
        let until = Instant::now() + within;
        let mut course = self.wished.course(&wish, clock::now());
        loop {
            let (end, detail) = match self.advance(&wish, &mut course, until + GROUPS_GRACE).await {
                Ok(end) => (end, None),
                Err(why) => (MembershipOutcome::Waits(MembershipBlocker::UnderWay), Some(why)),
            };
            if !matches!(end, MembershipOutcome::Waits(_)) {
                self.wished.over(&wish);
                return (end, None);
            }
            self.wished.keep(&wish, course, clock::now());
            if Instant::now() + LOOK_EVERY >= until {
                return (end, detail);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Who votes and who follows, in words.
    pub(crate) fn members_told(&self) -> Option<String> {
        self.published().replica.as_ref().map(|replica| told(&replica.membership))
    }

    /// Tries the next step. The error says which other group the request waits for.
    async fn advance(
        &self,
        wish: &MembershipRequest,
        course: &mut Course,
        until: Instant,
    ) -> Result<MembershipOutcome, String> {
        let used_type = self.confirmed_type(wish, until).await?;
        let mut stage = self.ask_core(wish, *course, used_type, None).await;
        if let Some(Ok(Stage::Removes(removal))) = stage {
            self.clear(wish, course, &removal, until).await?;
            stage = self.ask_core(wish, *course, used_type, Some(*removal)).await;
        }
        let (changed, under_way) =
            (course.changed, MembershipOutcome::Waits(MembershipBlocker::UnderWay));
        Ok(match stage {
            Some(Ok(Stage::Fulfilled(at))) => {
                follow::check(self, wish.newcomer(), until).await?;
                // The check included a barrier, so a deposed leader knows of its successor by now.
                match self.ask_core(wish, *course, used_type, None).await {
                    Some(Ok(Stage::Fulfilled(same))) if same == at => {
                        MembershipOutcome::Done { at, changed }
                    }
                    _ => under_way,
                }
            }
            Some(Ok(Stage::Begun(goes))) => {
                *course = Course { changed: true, goes, has_turn: false, ..*course };
                under_way
            }
            // The members changed while the removal was being cleared.
            Some(Ok(Stage::Removes(_))) => under_way,
            Some(Err(MembershipBlocker::Change(ChangeRefusal::NotLeader { hint }))) => {
                match self.own_removal(wish) {
                    Some(Some(at)) => MembershipOutcome::Done { at, changed: true },
                    // It has led its own removal, and learns in a moment that it is out.
                    Some(None) if changed => under_way,
                    _ => MembershipOutcome::NotLeader(hint),
                }
            }
            Some(Err(why)) if why.may_pass() => MembershipOutcome::Waits(why),
            Some(Err(why)) => MembershipOutcome::Refused(why),
            // The core loop has ended.
            None => match self.own_removal(wish).flatten() {
                Some(at) => MembershipOutcome::Done { at, changed: true },
                None => MembershipOutcome::NotLeader(None),
            },
        })
    }

    /// `None` if the core loop has ended.
    async fn ask_core(
        &self,
        wish: &MembershipRequest,
        course: Course,
        used_type: u16,
        cleared: Option<Removal>,
    ) -> Option<Result<Stage, MembershipBlocker>> {
        let (reply, answer) = oneshot::channel();
        let asked = Box::new(Asked { wish: wish.clone(), course, used_type, cleared, reply });
        self.inbox.send(Input::Members(asked)).ok()?;
        answer.await.ok()
    }

    /// Succeeds if no other group needs the member that is to be removed.
    async fn clear(
        &self,
        wish: &MembershipRequest,
        course: &mut Course,
        Removal { member, from, to }: &Removal,
        until: Instant,
    ) -> Result<(), String> {
        let name = from.name_of(*member);
        // This comes first, because the verdict of the groups must be fresh when the removal starts.
        if tokio::time::timeout(GROUPS_GRACE, self.note_former(*member, &name)).await.is_err() {
            tracing::debug!("the removal of {name} was not recorded in time");
        }
        if !from.is_voter(*member) {
            return Ok(());
        }
        let has_turn = self.wished.take_turn(wish, course, clock::now());
        let is_lost = wish.removes_lost_member();
        let departure = Departure { voter: *member, next: to, is_lost, has_turn };
        let prepared = tokio::time::timeout_at(until.into(), departure.prepare(self, until)).await;
        prepared.unwrap_or_else(|_| Err(format!("no quorum confirmed in time that {name} can go")))
    }

    /// The newest entry type that the cluster has used, which a new member must understand. A new leader may not have
    /// applied that entry yet, so this reads after a barrier.
    async fn confirmed_type(
        &self,
        wish: &MembershipRequest,
        until: Instant,
    ) -> Result<u16, String> {
        let leads = self.published().replica.as_ref().is_some_and(|r| r.leader == Some(r.member));
        let Some(view) = self.view().filter(|_| wish.newcomer().is_some()).cloned() else {
            return Ok(0);
        };
        let within = until.saturating_duration_since(Instant::now());
        if leads && !matches!(self.barrier(within).await, Outcome::Ready { .. }) {
            return Err("the metadata group has not confirmed a read yet".to_owned());
        }
        let read = tokio::task::spawn_blocking(move || view.newest_type()).await;
        read.map_err(|e| e.to_string())?.map_err(|e| format!("the store cannot be read: {e}"))
    }

    /// If the wish is that this very node leaves: the entry that made it so, once this node knows of it.
    fn own_removal(&self, wish: &MembershipRequest) -> Option<Option<Index>> {
        let is_me = |name: &String| *name == self.config.name || *name == self.member().to_string();
        let is_own = matches!(wish, MembershipRequest::Leave { name, lost: false } if is_me(name));
        is_own.then(|| self.peers.removal().map(|(at, _)| at))
    }
}

/// Who votes and who follows, in the order of their names.
pub(super) fn told(membership: &Membership) -> String {
    let names = |members: &[MemberId]| {
        let mut names: Vec<_> = members.iter().map(|m| membership.name_of(*m)).collect();
        names.sort_unstable();
        names.join(", ")
    };
    let mut text = format!("voters {}", names(&membership.voters));
    for (what, members) in
        [("until all know that, also", &membership.outgoing), ("learners", &membership.learners)]
    {
        if !members.is_empty() {
            text.push_str(&format!("; {what} {}", names(members)));
        }
    }
    text
}

impl Asked {
    /// Tells whoever asked that this node does not lead.
    pub(super) fn not_leader(self) {
        self.answer(Err(ChangeRefusal::NotLeader { hint: None }.into()));
    }

    fn answer(self, answer: Result<Stage, MembershipBlocker>) {
        if self.reply.send(answer).is_err() {
            tracing::debug!("a caller left who wanted a change of the members");
        }
    }
}

impl Runtime {
    /// Takes the next step towards what is wished.
    pub(super) fn change_members(&mut self, now: Micros, asked: Asked) {
        let stage = self.next_stage(now, &asked);
        asked.answer(stage);
    }

    fn next_stage(&mut self, now: Micros, asked: &Asked) -> Result<Stage, MembershipBlocker> {
        let Asked { wish, course, used_type, .. } = asked;
        let status = self.replica.status(now);
        let (at, from) = self.replica.core().membership();
        let (at, from) = (at, from.clone());
        let settled = from.outgoing.is_empty() && at <= status.commit;
        if status.leader != Some(status.member) {
            return Err(ChangeRefusal::NotLeader { hint: status.leader }.into());
        }
        if !settled {
            return Err(MembershipBlocker::UnderWay);
        }
        let led_for = self.leads_since.map_or(0, |since| now.saturating_sub(since));
        let patience = patience(self.election_max_ms);
        let age = now.saturating_sub(course.since);
        let known = Known::of(&status.peers, &self.peers, (patience, led_for), age);
        let known = Known { used_type: *used_type, goes: course.goes, ..known };
        let goal = wish.fulfilled(&from, &known)?;
        if goal == from {
            self.said.over(SECOND_VOTER);
            return Ok(Stage::Fulfilled(at));
        }
        if let ([only], [a, b]) = (from.voters.as_slice(), goal.voters.as_slice()) {
            let warning = second_voter(&goal.name_of(if a == only { *b } else { *a }));
            if self.said.is_news(SECOND_VOTER, &warning) {
                tracing::warn!("{warning}");
            }
        }
        let change = known.change((at, &from), next_step(&from, &goal), &goal);
        if let Some(&member) = from.names.keys().find(|id| !change.to.names.contains_key(id)) {
            let removal = Removal { member, from: from.clone(), to: change.to.clone() };
            if asked.cleared.as_ref() != Some(&removal) {
                return Ok(Stage::Removes(Box::new(removal)));
            }
        }
        let begun = self.begin_change(now, &change);
        begun.map_err(|why| MembershipBlocker::of(why, &change.to, &status, patience))?;
        Ok(Stage::Begun(from.names.into_keys().find(|member| !goal.names.contains_key(member))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wish_that_is_repeated_is_as_old_as_its_first_utterance_until_it_is_over() {
        let wish = |name: &str| MembershipRequest::Leave { name: name.to_owned(), lost: true };
        let wished = Wished::default();
        let since = |name, now| {
            let course = wished.course(&wish(name), now);
            wished.keep(&wish(name), course, now);
            course.since
        };
        assert_eq!(since("n2", 10), 10);
        assert_eq!(since("n2", 1_000_000), 10);
        assert_eq!(since("n3", 2_000_000), 2_000_000, "another one");
        assert_eq!(since("n2", 5_999_999), 10);
        assert_eq!(since("n3", 7_000_000), 7_000_000, "asked for anew");
        wished.over(&wish("n3"));
        assert_eq!((since("n3", 7_000_001), since("n2", 7_000_001)), (7_000_001, 10));
    }
}
