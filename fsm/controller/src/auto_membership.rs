//! Adds empty nodes and replaces lost members, as far as the cluster's [`Rules`] allow.
//!
//! The duty is level-triggered, so a new leader continues a change that the previous one started. A
//! change that the rules do not allow waits for an operator, even if it is half done.

mod history;

use crate::duty::answer;
use crate::records::{Codec, Joining, Replaced, Rules};
use crate::{Action, Context, Duty, Event, Notice, Observation, Proposal, Step};
use history::History;
use holdfast_consensus::{MemberId, Membership, Micros, Term};
use holdfast_fsm::{Answer, Command, ReadError};
use std::fmt;

/// More voters add little fault tolerance and slow down every write. Further nodes stay learners.
const VOTERS_MAX: usize = 7;

/// A membership change that the rules call for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Add the empty node with this name as a learner.
    Join(String),
    /// Promote the learner with this name to voter.
    Promote(String),
    /// Replace a lost member with the empty node that has its name.
    Replace {
        /// The name of both.
        name: String,
        /// The lost member.
        lost: MemberId,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Join(name) => write!(f, "adding the empty node {name}"),
            Self::Promote(name) => write!(f, "promoting {name}"),
            Self::Replace { name, .. } => {
                write!(f, "replacing the lost member {name} with the empty node of that name")
            }
        }
    }
}

/// Work for the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Apply the rule for preferred leaders. Every ready node requests this at each poll, so it
    /// never overlaps with an automatic change.
    PreferLeaders(Vec<String>),
    /// Pursue this change for up to [`Duty::TIMEOUT`].
    Change(Change),
}

/// The duty for automatic joins and replacements.
///
/// Invariants: a change is requested only if it is still the right one after a barrier. A member
/// that responds or is connected is never replaced. A replacement is recorded before it starts, and
/// the replacements of one hour never include all voters.
#[derive(Debug, Default)]
pub struct AutoMembership {
    history: History,
    /// The term in which this node is a ready leader, and since when.
    leading: Option<(Term, Micros)>,
    in_flight: Option<InFlight>,
}

#[derive(Debug)]
enum InFlight {
    PreferLeaders(Rules),
    Barrier(Rules, Change),
    Record(Change),
}

impl Duty for AutoMembership {
    type Request = Request;
    type Response = ();
    const POLL: Micros = 1_000_000;
    const TIMEOUT: Micros = 10_000_000;

    fn step(&mut self, event: Event<()>, cx: &mut Context<'_>) -> Step<Request> {
        let observed = cx.observed;
        let current = self.leading.filter(|(term, _)| *term == observed.term);
        self.leading = (observed.is_leader && observed.is_ready)
            .then(|| current.unwrap_or((observed.term, observed.now)));
        match (event, self.in_flight.take()) {
            (Event::Timer, None) if observed.is_ready => {
                let rules = self.read(cx)?;
                let names = rules.prefer_leaders.clone();
                self.in_flight = Some(InFlight::PreferLeaders(rules));
                return Ok(Action::Request(Request::PreferLeaders(names)));
            }
            (Event::Response(()), Some(InFlight::PreferLeaders(rules))) => {
                if let Some(change) = self.decide(&rules, cx) {
                    // A new leader may not have applied the latest rules yet.
                    self.in_flight = Some(InFlight::Barrier(rules, change));
                    return Ok(Action::Barrier);
                }
            }
            (Event::Confirmed, Some(InFlight::Barrier(rules, change))) => {
                let current = self.read(cx)?;
                if current == rules && self.decide(&current, cx).as_ref() == Some(&change) {
                    return Ok(self.start(change, observed));
                }
            }
            (Event::Proposed(replies), Some(InFlight::Record(change)))
                if replies.first().and_then(answer) == Some(Answer::KvStored) =>
            {
                return Ok(Action::Request(Request::Change(change)));
            }
            _ => {}
        }
        Ok(Action::Wait(Self::POLL))
    }
}

impl AutoMembership {
    /// Followers read too. If one becomes the leader, it then knows the age of the last replacement.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<Rules, ReadError> {
        self.history.observe(cx)?;
        Rules::load(cx)
    }

    /// Requests the change, after recording it if it is a replacement.
    fn start(&mut self, change: Change, observed: &Observation) -> Action<Request> {
        match change {
            Change::Replace { lost, .. } if !self.history.is_in_progress(lost, observed) => {
                self.in_flight = Some(InFlight::Record(change));
                Action::Propose(vec![Proposal::Command(Command::KvCas {
                    key: Replaced::KEY.into(),
                    expected: self.history.stored.clone(),
                    value: self.history.next(lost, observed).encode(),
                })])
            }
            _ => Action::Request(Request::Change(change)),
        }
    }

    /// Returns the most urgent change that the rules allow.
    fn decide(&self, rules: &Rules, cx: &mut Context<'_>) -> Option<Change> {
        let (observed, members) = (cx.observed, &cx.observed.membership);
        let (_, since) = self.leading.filter(|_| members.outgoing.is_empty())?;
        let silence = |member| silence(member, observed, since);
        let is_available = |member: &MemberId| keeps_up(*member, observed);
        let others_keep_up = |lost| members.voters.iter().all(|it| *it == lost || is_available(it));
        let candidates = candidates(observed);
        // Two members share a name while one is replacing the other.
        let shared = members.names.values().filter(|name| named(name, members).count() > 1);
        for name in shared.chain(candidates.iter().copied()) {
            let voter = named(name, members).find(|member| members.voters.contains(member));
            if let Some(lost) = voter.or_else(|| named(name, members).next())
                && rules.replace_after().is_some_and(|after| silence(lost) >= after)
                && self.may_replace(lost, others_keep_up(lost), cx)
            {
                return Some(Change::Replace { name: name.clone(), lost });
            }
        }
        let newcomer = candidates.into_iter().find(|name| named(name, members).next().is_none());
        if let Some(name) = newcomer.filter(|_| rules.join != Joining::Ask) {
            return Some(Change::Join(name.clone()));
        }
        // A promotion while a voter is unavailable can raise the quorum and so make an outage more
        // likely.
        let may_promote = rules.join == Joining::Voter
            && members.voters.len() < VOTERS_MAX
            && members.voters.iter().all(is_available);
        let learners = members.learners.iter().filter(|member| may_promote && is_available(member));
        let mut names = learners.map(|learner| members.name_of(*learner));
        names.find(|name| named(name, members).count() == 1).map(Change::Promote)
    }

    /// Checks the conditions other than silence, and warns if one is not met.
    fn may_replace(&self, member: MemberId, others_keep_up: bool, cx: &mut Context<'_>) -> bool {
        let name = cx.observed.membership.name_of(member);
        let text = if !self.history.allows(member, others_keep_up, cx.observed) {
            let why = match others_keep_up {
                true => "no other voter is known to predate that series of replacements",
                false => "another voter is unavailable",
            };
            format!(
                "{name} is lost, but a member was replaced within the last hour and {why}. Check that \
                 the volumes are mounted; `holdfast cluster replace {name}` replaces it without waiting"
            )
        } else if is_connected(member, cx.observed) {
            format!("{name} is not participating, but cannot be replaced while it runs: stop it")
        } else {
            return true;
        };
        cx.notices.push(Notice::Persistent { subject: "not replaced", text });
        false
    }
}

/// Returns the names of the connected empty nodes that are not members. A name that two of them use
/// is ambiguous and is left out.
fn candidates(observed: &Observation) -> Vec<&String> {
    let waiting = observed.introduced.iter().filter(|peer| {
        peer.is_connected && peer.is_empty && !observed.membership.names.contains_key(&peer.member)
    });
    let names = waiting.map(|peer| &peer.owner.node);
    names.clone().filter(|name| names.clone().filter(|other| other == name).count() == 1).collect()
}

fn named<'a>(name: &'a str, members: &'a Membership) -> impl Iterator<Item = MemberId> + 'a {
    members.names.iter().filter(move |(_, it)| *it == name).map(|(member, _)| *member)
}

fn is_connected(member: MemberId, observed: &Observation) -> bool {
    observed.introduced.iter().any(|peer| peer.member == member && peer.is_connected)
}

/// True if this leader can count on the member for commits.
fn keeps_up(member: MemberId, observed: &Observation) -> bool {
    let mut peers = observed.introduced.iter();
    member == observed.member
        || peers.any(|it| it.member == member && it.is_connected && it.keeps_up)
}

/// Returns how long a member has not responded. Time before `leading_since` does not count, because
/// the member had no reason to respond to this node then.
fn silence(member: MemberId, observed: &Observation, leading_since: Micros) -> Micros {
    let Some(peer) = observed.progress.iter().find(|peer| peer.member == member) else { return 0 };
    let led_for = observed.now.saturating_sub(leading_since);
    peer.silent.unwrap_or(led_for).min(led_for)
}
