//! The cluster of a script: real cores whose messages and clocks only the script advances.
//!
//! Each member has its own clock, so one can time out while the others still follow their leader.
//! Disk writes are instant, and a message carries at most one entry. The core's invariants and the
//! cluster's safety properties are checked after each step.

mod clocks;

use super::names::{name, with_script_names};
use crate::scenario::{SafetyChecker, Stable, Write};
use holdfast_consensus::core::Core;
use holdfast_consensus::entries::Entries;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::invariant::{self, Before};
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::{Message, TransferState};
use holdfast_consensus::types::*;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Far more messages than any script needs. Reaching this limit indicates a livelock.
const MESSAGES_MAX: usize = 10_000;
const SECOND: Micros = 1_000_000;

#[derive(Clone)]
struct Node {
    core: Option<Core>,
    stable: Stable,
    now: Micros,
    /// How often the member entered a role, including the same role again.
    role_changes: u64,
    /// The duration of the leases that the member grants.
    lease_duration: Micros,
}

#[derive(Clone)]
struct InFlight {
    from: MemberId,
    to: MemberId,
    message: Message,
}

impl InFlight {
    /// The message's name in scripts.
    fn kind(&self) -> String {
        match &self.message {
            Message::Vote { pre: true, .. } => "pre-vote request".into(),
            Message::Vote { .. } => "vote request".into(),
            Message::VoteReply { .. }
            | Message::AppendReply { .. }
            | Message::SnapshotAck { .. } => "answer".into(),
            Message::SnapshotOffer { .. } => "snapshot".into(),
            Message::TimeoutNow { .. } => "call to campaign".into(),
            Message::Append { entries, .. } => match entries.first() {
                Some(first) => format!("entry {}", first.index.0),
                None => "heartbeat".into(),
            },
            other => format!("{other:?}"),
        }
    }

    fn is_between(&self, one: MemberId, others: &[MemberId]) -> bool {
        self.from == one && others.contains(&self.to)
            || self.to == one && others.contains(&self.from)
    }
}

/// Describes a reply in the words of a script.
const fn verdict(message: &Message) -> Option<&'static str> {
    match message {
        Message::VoteReply { granted: true, pre: true, .. } => Some("would vote for"),
        Message::VoteReply { granted: true, .. } => Some("votes for"),
        Message::AppendReply { result: Ok(_), .. } => Some("accepts"),
        Message::VoteReply { .. } | Message::AppendReply { .. } => Some("refuses"),
        _ => None,
    }
}

#[derive(Clone, Default)]
pub(super) struct Cluster {
    nodes: BTreeMap<MemberId, Node>,
    in_flight: VecDeque<InFlight>,
    cut: BTreeSet<(MemberId, MemberId)>,
    checker: SafetyChecker,
    /// The last reply from one member to another.
    verdicts: BTreeMap<(MemberId, MemberId), &'static str>,
    /// The lowest index of all entries that were sent to a member.
    pub(super) oldest_sent: BTreeMap<MemberId, Index>,
    /// Each member's last read, and whether it was served.
    reads: BTreeMap<MemberId, (Ticket, bool)>,
    tickets: u64,
    /// Rejections and safety violations, each as the sentence that the script must contain next.
    pub(super) incidents: VecDeque<String>,
}

impl Cluster {
    /// Adds a member that starts from this disk.
    pub(super) fn add(&mut self, id: MemberId, stable: Stable) -> Result<(), String> {
        let node = Node { core: None, stable, now: SECOND, role_changes: 0, lease_duration: 0 };
        if self.nodes.insert(id, node).is_some() {
            return Err(format!("{} starts twice", name(id)));
        }
        self.restart(id)
    }

    pub(super) fn members(&self) -> Vec<MemberId> {
        self.nodes.keys().copied().collect()
    }

    fn node(&mut self, id: MemberId) -> Result<&mut Node, String> {
        self.nodes.get_mut(&id).ok_or_else(|| format!("there is no {}", name(id)))
    }

    pub(super) fn core(&self, id: MemberId) -> Result<&Core, String> {
        let core = self.nodes.get(&id).and_then(|node| node.core.as_ref());
        core.ok_or_else(|| format!("{} does not run", name(id)))
    }

    pub(super) fn stable(&self, id: MemberId) -> Result<&Stable, String> {
        let node = self.nodes.get(&id).ok_or_else(|| format!("there is no {}", name(id)))?;
        Ok(&node.stable)
    }

    pub(super) fn restart(&mut self, id: MemberId) -> Result<(), String> {
        let node = self.node(id)?;
        if node.core.is_some() {
            return Err(format!("{} runs already", name(id)));
        }
        // One entry per message lets a script deliver entries individually.
        let config = CoreConfig { append_bytes: 1, ..CoreConfig::new(id) };
        let core = node.core.insert(Core::new(config, id.0, node.stable.recover(), node.now));
        if node.lease_duration > 0 {
            core.restore_lease_grant(node.lease_duration);
            core.set_lease_duration(node.lease_duration);
        }
        Ok(())
    }

    pub(super) fn set_lease_duration(
        &mut self,
        id: MemberId,
        length: Micros,
    ) -> Result<(), String> {
        self.node(id)?.lease_duration = length;
        self.act(id, |core, _, _| core.set_lease_duration(length))
    }

    /// Takes a snapshot at `index` and compacts the log through it.
    pub(super) fn snapshot(&mut self, id: MemberId, index: Index) -> Result<(), String> {
        let core = self.core(id)?;
        let term = core.term_at(index).filter(|_| (core.first()..=core.commit()).contains(&index));
        let term = term.ok_or_else(|| format!("{} has no such committed entry", name(id)))?;
        let stable = &mut self.node(id)?.stable;
        let (meta, first) = (stable.snapshot_meta(LogId { term, index }), index.next());
        stable.publish(&meta);
        stable.floor = index;
        stable.compact(first);
        self.step(id, Input::Snapshotted { meta })?;
        self.step(id, Input::Compacted { first })
    }

    /// Crashes a member and drops the messages in flight to and from it.
    pub(super) fn crash(&mut self, id: MemberId) -> Result<(), String> {
        self.core(id)?;
        self.node(id)?.core = None;
        self.in_flight.retain(|m| m.from != id && m.to != id);
        Ok(())
    }

    fn step(&mut self, id: MemberId, input: Input) -> Result<(), String> {
        self.act(id, |core, now, out| core.step(now, input, out))
    }

    fn act<T>(
        &mut self,
        id: MemberId,
        act: impl FnOnce(&mut Core, Micros, &mut Vec<Effect>) -> T,
    ) -> Result<T, String> {
        let node = self.node(id)?;
        let now = node.now;
        let core = node.core.as_mut().ok_or_else(|| format!("{} does not run", name(id)))?;
        let (before, role_before) = (Before::of(core), (core.role(), core.hard().term));
        let mut out = Vec::new();
        let result = act(core, now, &mut out);
        let mut broken = invariant::basic(core);
        broken.extend(invariant::delta(&before, core));
        if !broken.is_empty() {
            return Err(format!("{} breaks an invariant: {broken:?}", name(id)));
        }
        let elected =
            core.role() == RoleKind::Leader && role_before != (core.role(), core.hard().term);
        if elected {
            let core = core.clone();
            let safe = self.checker.elected(id, &core);
            self.record_violation(safe);
        }
        let mut inputs = Vec::new();
        for effect in out {
            inputs.extend(self.effect(id, effect)?);
        }
        for input in inputs {
            self.step(id, input)?;
        }
        Ok(result)
    }

    /// Records a safety violation, if there is one.
    fn record_violation(&mut self, safe: Result<(), String>) {
        if let Err(found) = safe {
            self.incidents.push_back(format!("safety is broken: {}", with_script_names(&found)));
        }
    }

    fn record_rejection(&mut self, id: MemberId, why: &str) {
        self.incidents.push_back(format!(
            "{} refuses the client: {}",
            name(id),
            with_script_names(why)
        ));
    }

    /// Performs an effect and returns any resulting input for the core.
    fn effect(&mut self, id: MemberId, effect: Effect) -> Result<Option<Input>, String> {
        match effect {
            Effect::Persist(persist) => {
                let safe = self.checker.appended(&persist.append);
                self.record_violation(safe);
                let through = persist.seq;
                self.node(id)?.stable.apply(&Write::Persist(persist));
                return Ok(Some(Input::Persisted { through }));
            }
            Effect::Reset { seq, meta, last } => {
                self.node(id)?.stable.apply(&Write::Reset { meta, last });
                return Ok(Some(Input::Persisted { through: seq }));
            }
            Effect::Ship { transfer, to, term, meta } => {
                self.send(id, to, Message::SnapshotOffer { term, transfer, meta });
            }
            // Scripts have no state to transfer, so the offer stands for the entire snapshot.
            Effect::Expect { transfer, from, term, meta } => {
                self.node(id)?.stable.publish(&meta);
                let (next, state) = (meta.bytes, TransferState::Done);
                self.send(id, from, Message::SnapshotAck { term, transfer, next, state });
                return Ok(Some(Input::SnapshotReceived { meta }));
            }
            Effect::Fetch { fetch, from, to, max_bytes, .. } => {
                let entries = self.stable(id)?.read(from, to, max_bytes);
                return Ok(Some(Input::Fetched { fetch, entries }));
            }
            Effect::Send { to, message, .. } => self.send(id, to, message),
            Effect::Commit { through } => self.committed(id, through)?,
            Effect::Refused { why, .. } => self.record_rejection(id, &why.to_string()),
            Effect::ReadAt { ticket, index } => {
                let safe = self.checker.read_at(ticket, index);
                self.record_violation(safe);
                self.reads.insert(id, (ticket, true));
            }
            Effect::Observe(Event::Role { .. }) => self.node(id)?.role_changes += 1,
            Effect::Observe(Event::Dropped { reason }) if reason.starts_with("transfer") => {
                self.record_rejection(id, reason);
            }
            Effect::Observe(_)
            | Effect::Accepted { .. }
            | Effect::Lost { .. }
            | Effect::StopShip { .. } => {}
            Effect::Stop(why) => {
                self.record_violation(Err(format!("{} stops: {why}", name(id))));
            }
            other => return Err(format!("{} emitted an unsupported effect: {other:?}", name(id))),
        }
        Ok(None)
    }

    fn committed(&mut self, id: MemberId, through: LogId) -> Result<(), String> {
        let core = self.core(id)?;
        let term = core.hard().term;
        let entry = |i| Some(LogId { term: core.term_at(Index(i))?, index: Index(i) });
        let ids: Vec<_> = (1..=through.index.0).filter_map(entry).collect();
        let ids: Vec<_> = ids.into_iter().map(|id| (id, Entries::empty())).collect();
        let safe = self.checker.committed(id, term, &ids);
        self.record_violation(safe);
        Ok(())
    }

    /// The highest entry that any member ever knew to be committed.
    pub(super) fn last_committed(&self) -> Index {
        self.checker.last_committed()
    }

    fn send(&mut self, from: MemberId, to: MemberId, message: Message) {
        if let Some(verdict) = verdict(&message) {
            self.verdicts.insert((from, to), verdict);
        }
        if let Message::Append { entries, .. } = &message
            && let Some(first) = entries.first()
        {
            let oldest = self.oldest_sent.entry(to).or_insert(first.index);
            *oldest = first.index.min(*oldest);
        }
        let runs = self.nodes.get(&to).is_some_and(|node| node.core.is_some());
        if runs && !self.cut.contains(&(from, to)) {
            self.in_flight.push_back(InFlight { from, to, message });
        }
    }

    /// Returns the last reply from one member to another.
    pub(super) fn verdict(&self, from: MemberId, to: MemberId) -> Option<&'static str> {
        self.verdicts.get(&(from, to)).copied()
    }

    fn deliver_at(&mut self, at: usize) -> Result<(), String> {
        let Some(InFlight { from, to, message }) = self.in_flight.remove(at) else {
            return Err("nothing is on its way".into());
        };
        if let Message::SnapshotAck { transfer, state, .. } = message {
            let ok = state == TransferState::Done;
            return self.step(to, Input::TransferEnded { transfer, ok });
        }
        self.step(to, Input::Message { from, message })
    }

    /// Delivers the oldest message of a kind.
    pub(super) fn deliver(
        &mut self,
        from: MemberId,
        to: MemberId,
        kind: &str,
    ) -> Result<(), String> {
        let mut on_link =
            self.in_flight.iter().enumerate().filter(|(_, m)| (m.from, m.to) == (from, to));
        if let Some((at, _)) = on_link.clone().find(|(_, m)| m.kind() == kind) {
            return self.deliver_at(at);
        }
        let others: Vec<_> = on_link.by_ref().map(|(_, m)| m.kind()).collect();
        let others = if others.is_empty() { "nothing".into() } else { others.join(", ") };
        Err(format!("on its way from {} to {} is {others}", name(from), name(to)))
    }

    /// Delivers messages, oldest first, until none is in flight.
    pub(super) fn deliver_all(&mut self) -> Result<(), String> {
        for _ in 0..MESSAGES_MAX {
            if self.in_flight.is_empty() {
                return Ok(());
            }
            self.deliver_at(0)?;
        }
        Err("the members never stop sending messages".into())
    }

    pub(super) fn lose_all(&mut self) {
        self.in_flight.clear();
    }

    /// Cuts or restores a one-way link. Cutting it also drops the messages in flight.
    pub(super) fn cut(&mut self, from: MemberId, to: MemberId, lost: bool) {
        if lost {
            self.cut.insert((from, to));
            self.in_flight.retain(|m| (m.from, m.to) != (from, to));
        } else {
            self.cut.remove(&(from, to));
        }
    }

    /// Makes a member campaign until it leads, exchanging messages only with `voters`. This can
    /// take several attempts if it first has to learn of a newer term.
    pub(super) fn elect(&mut self, id: MemberId, voters: &[MemberId]) -> Result<(), String> {
        for voter in voters {
            self.miss_leader(*voter)?;
        }
        for _ in 0..3 {
            self.time_out(id)?;
            while self.core(id)?.role() != RoleKind::Leader
                && let Some(at) = self.in_flight.iter().position(|m| m.is_between(id, voters))
            {
                self.deliver_at(at)?;
            }
            if self.core(id)?.role() == RoleKind::Leader {
                let is_vote_request =
                    |m: &InFlight| m.from == id && matches!(m.message, Message::Vote { .. });
                self.in_flight.retain(|m| !is_vote_request(m));
                return Ok(());
            }
        }
        let replies = |voter| Some(format!("{} {}", name(voter), self.verdict(voter, id)?));
        let replies: Vec<_> = voters.iter().filter_map(|voter| replies(*voter)).collect();
        Err(format!("{} is not elected: {} it", name(id), replies.join(", ")))
    }

    /// Exchanges messages until the leader knows that the follower has entry `last`. Messages with
    /// later entries stay in flight.
    pub(super) fn replicate(
        &mut self,
        from: MemberId,
        to: MemberId,
        last: Index,
    ) -> Result<(), String> {
        for _ in 0..100 {
            let core = self.core(from)?;
            let holds =
                |p: &holdfast_consensus::core::PeerStatus| p.member == to && p.match_index >= last;
            if core.peers(SECOND).iter().any(holds) {
                return Ok(());
            }
            let later = |m: &InFlight| match &m.message {
                Message::Append { entries, .. } => entries.last().is_some_and(|e| e.index > last),
                _ => false,
            };
            let answer = self.in_flight.iter().position(|m| (m.from, m.to) == (to, from));
            let next =
                || self.in_flight.iter().position(|m| (m.from, m.to) == (from, to) && !later(m));
            match answer.or_else(next) {
                Some(at) => self.deliver_at(at)?,
                None => self.send_heartbeats(from)?,
            }
        }
        Err(format!("{} does not get entry {} to {}", name(from), last.0, name(to)))
    }

    fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket(self.tickets)
    }

    pub(super) fn propose(&mut self, id: MemberId, command: &str) -> Result<(), String> {
        let command = command.as_bytes().to_vec().into();
        let batch = vec![(self.ticket(), command)];
        self.step(id, Input::Propose { batch })
    }

    pub(super) fn read(&mut self, id: MemberId) -> Result<(), String> {
        let ticket = self.ticket();
        self.checker.read_started(ticket);
        self.reads.insert(id, (ticket, false));
        let now = self.node(id)?.now;
        if let Some(index) = self.core(id)?.leased(now) {
            return self.effect(id, Effect::ReadAt { ticket, index }).map(drop);
        }
        let deadline = now + 100 * SECOND;
        self.step(id, Input::ReadIndex { ticket, deadline })
    }

    /// True if the member's last read was served.
    pub(super) fn has_read(&self, id: MemberId) -> Result<bool, String> {
        let read = self.reads.get(&id).map(|(_, answered)| *answered);
        read.ok_or_else(|| format!("{} was asked for no read", name(id)))
    }

    pub(super) fn transfer_leadership(&mut self, id: MemberId, to: MemberId) -> Result<(), String> {
        self.step(id, Input::Transfer { to })
    }

    pub(super) fn configure(&mut self, id: MemberId, to: &Membership) -> Result<(), String> {
        let started = self.act(id, |core, now, out| core.change(now, to, out))?;
        if let Err(why) = started {
            self.record_rejection(id, &why.to_string());
        }
        Ok(())
    }
}
