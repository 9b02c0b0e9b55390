//! Changing who belongs to the cluster, on the node that leads it.

use super::runtime::Runtime;
use super::wish::{Known, Unfulfilled, Wish, patience, second_voter};
use super::{Input, Node};
use crate::group::departure::{Needs, announce};
use crate::{clock, streams};
use holdfast_consensus::change::{ChangeRefusal, next_step};
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{Index, MemberId, Membership, Micros};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::sync::oneshot;

/// Pause between two looks whether a wish can go on.
const LOOK_EVERY: Duration = Duration::from_millis(20);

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
}

/// The wishes that are still to be fulfilled, and when somebody asked for each last.
#[derive(Debug, Default)]
pub(super) struct Wished(Mutex<Vec<(Wish, Course, Micros)>>);

impl Wished {
    fn all(&self) -> MutexGuard<'_, Vec<(Wish, Course, Micros)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How far this wish has come.
    fn course(&self, wish: &Wish, now: Micros) -> Course {
        let mut all = self.all();
        all.retain(|(_, _, at)| now < at + AGAIN_WITHIN);
        let known = all.iter().find(|(same, ..)| same == wish);
        known.map_or(Course { since: now, ..Course::default() }, |(_, course, _)| *course)
    }

    fn keep(&self, wish: &Wish, course: Course, now: Micros) {
        let mut all = self.all();
        all.retain(|(same, ..)| same != wish);
        all.push((wish.clone(), course, now));
    }

    fn over(&self, wish: &Wish) {
        self.all().retain(|(same, ..)| same != wish);
    }
}

/// A wish on its way to the core loop.
pub(crate) struct Asked {
    wish: Wish,
    course: Course,
    /// The newest entry type that the store has applied. The core loop sends the heartbeats, and reads no store.
    used_type: u16,
    /// Whose votes the group of the streams needs, if there is one.
    needs: Option<Needs>,
    reply: oneshot::Sender<Result<Stage, Hindrance>>,
}

/// How far a wish is.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is fulfilled by the configuration of this entry, which is committed.
    Fulfilled(Index),
    /// A change on the way to it has begun; the member that will be gone in the end.
    Begun(Option<MemberId>),
    /// The next step takes this voter out, and the group of the streams cannot do without it yet.
    Needed(MemberId),
}

/// Why a wish does not get on.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Hindrance {
    /// The wish itself.
    #[error(transparent)]
    Wish(#[from] Unfulfilled),
    /// The change that would be next.
    #[error(transparent)]
    Change(#[from] ChangeRefusal),
    /// A change is under way.
    #[error("a change of the members is under way")]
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

impl Hindrance {
    /// True if it may pass without anybody doing anything, or by starting or stopping a node.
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

    /// True if the next step is refused, and not merely yet to come: somebody has to start, stop or upgrade a node.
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

/// What became of a wish in the time that it was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fulfilment {
    /// It is fulfilled by the configuration of this entry, which is committed.
    Done {
        /// The entry.
        at: Index,
        /// False if it was so already.
        changed: bool,
    },
    /// It goes on when it is wished again; what it waits for.
    Waits(Hindrance),
    /// It cannot be fulfilled as things are.
    Refused(Hindrance),
    /// This node does not lead; who does, if that is known.
    NotLeader(Option<MemberId>),
}

impl Node {
    /// Changes the members, step by step, until the wish is fulfilled or the time is up. A step that has begun ends
    /// by itself under whoever leads, and no further one begins: to wish the same again is harmless, and goes on there.
    pub async fn fulfil(&self, wish: Wish, within: Duration) -> Fulfilment {
        let end = self.pursue(&wish, within).await;
        if !matches!(end, Fulfilment::Waits(_)) {
            self.wished.over(&wish);
        }
        end
    }

    /// Who votes and who follows, in words.
    pub(crate) fn members_told(&self) -> Option<String> {
        self.published().replica.as_ref().map(|replica| told(&replica.membership))
    }

    async fn pursue(&self, wish: &Wish, within: Duration) -> Fulfilment {
        let until = Instant::now() + within;
        let mut course = self.wished.course(wish, clock::now());
        loop {
            let used_type = self.newest_type().await;
            let (streams, needs) = streams::needs(self).await.unzip();
            let (reply, answer) = oneshot::channel();
            let asked = Box::new(Asked { wish: wish.clone(), course, used_type, needs, reply });
            let stage = match self.inbox.send(Input::Members(asked)) {
                Ok(()) => answer.await.ok(),
                Err(_) => None,
            };
            let changed = course.changed;
            let hindrance = match stage {
                Some(Ok(Stage::Fulfilled(at))) => return Fulfilment::Done { at, changed },
                Some(Ok(Stage::Begun(goes))) => {
                    course = Course { changed: true, goes, ..course };
                    Hindrance::UnderWay
                }
                Some(Ok(Stage::Needed(going))) => {
                    if let Some(group) = streams {
                        announce(self, group, going).await;
                    }
                    Hindrance::UnderWay
                }
                Some(Err(Hindrance::Change(ChangeRefusal::NotLeader { hint }))) => {
                    match self.own_removal(wish) {
                        Some(Some(at)) => return Fulfilment::Done { at, changed: true },
                        // It has led its own removal, and hears in a moment that it is out.
                        Some(None) if changed => Hindrance::UnderWay,
                        _ => return Fulfilment::NotLeader(hint),
                    }
                }
                Some(Err(why)) if why.may_pass() => why,
                Some(Err(why)) => return Fulfilment::Refused(why),
                // The core loop has ended.
                None => {
                    return match self.own_removal(wish).flatten() {
                        Some(at) => Fulfilment::Done { at, changed: true },
                        None => Fulfilment::NotLeader(None),
                    };
                }
            };
            self.wished.keep(wish, course, clock::now());
            if Instant::now() + LOOK_EVERY >= until {
                return Fulfilment::Waits(hindrance);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Read where it may wait for the disk. A store that cannot be read has used nothing, as far as anybody knows.
    async fn newest_type(&self) -> u16 {
        let Some(view) = self.view().cloned() else { return 0 };
        let read = tokio::task::spawn_blocking(move || view.newest_type()).await;
        match read {
            Ok(Ok(newest)) => newest,
            Ok(Err(why)) => {
                tracing::debug!("the newest entry type is not known: {why}");
                0
            }
            Err(why) => {
                tracing::warn!("the newest entry type could not be read: {why}");
                0
            }
        }
    }

    /// If the wish is that this very node leaves: the entry that made it so, once this node knows of it.
    fn own_removal(&self, wish: &Wish) -> Option<Option<Index>> {
        let is_me = |name: &String| *name == self.config.name || *name == self.member().to_string();
        let is_own = matches!(wish, Wish::Leave { name, lost: false } if is_me(name));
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

    fn answer(self, answer: Result<Stage, Hindrance>) {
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

    fn next_stage(&mut self, now: Micros, asked: &Asked) -> Result<Stage, Hindrance> {
        let Asked { wish, course, used_type, .. } = asked;
        let status = self.replica.status(now);
        let (at, from) = self.replica.core().membership();
        let (at, from) = (at, from.clone());
        let settled = from.outgoing.is_empty() && at <= status.commit;
        if status.leader != Some(status.member) {
            return Err(ChangeRefusal::NotLeader { hint: status.leader }.into());
        }
        if !settled {
            return Err(Hindrance::UnderWay);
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
        let is_needed = |voter: &&MemberId| {
            let spares = |needs: &Needs| needs.can_spare(**voter, &change.to);
            !change.to.is_voter(**voter) && !asked.needs.as_ref().is_none_or(spares)
        };
        if let Some(voter) = from.voters.iter().find(is_needed) {
            return Ok(Stage::Needed(*voter));
        }
        let begun = self.begin_change(now, &change);
        begun.map_err(|why| Hindrance::of(why, &change.to, &status, patience))?;
        Ok(Stage::Begun(from.names.into_keys().find(|member| !goal.names.contains_key(member))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wish_that_is_repeated_is_as_old_as_its_first_utterance_until_it_is_over() {
        let wish = |name: &str| Wish::Leave { name: name.to_owned(), lost: true };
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
