//! Runs the node's own [`Reaping`] duty beside a broker.

use super::engine::{Broker, BrokerView, Pending};
use super::io::BrokerEffect;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_controller::reaping::{Cleared, Reaping, ScanDirectories};
use holdfast_controller::records::{Kept, Rules};
use holdfast_controller::{Action, Context, Duty, Event, Observation, Proposal};
use holdfast_fsm::Command;
use holdfast_partitions::clearing::Clearing;
use std::io;

/// The duty, with the rule that the scenario wants.
pub(super) struct Reaper {
    keep_ms: u64,
    duty: Reaping,
    clearing: Clearing,
    /// The number of proposals of this process.
    proposals: u32,
}

impl Broker {
    /// Removes tombstones that are at least this old, or none.
    pub(crate) fn reap_tombstones(&mut self, keep_ms: Option<u64>) {
        let (duty, clearing) = (Reaping::default(), Clearing::default());
        self.reaping = keep_ms.map(|keep_ms| Reaper { keep_ms, duty, clearing, proposals: 0 });
    }

    /// Like a real node, a broker creates nothing until it has caught up. The tombstone of a topic in its old state
    /// may be gone, and then nothing could prove that topic deleted.
    pub(super) fn waits_to_catch_up(&self, local: &BrokerView<'_>) -> bool {
        self.reaping.is_some() && local.status.not_ready.is_some()
    }

    /// Starts a round. The leader first stores the rule, as an operator would.
    pub(super) fn reap(&mut self, local: &BrokerView<'_>) -> io::Result<()> {
        let (Some(Reaper { keep_ms, .. }), Ok(rules)) = (&self.reaping, Rules::read(local.view))
        else {
            return Ok(());
        };
        if rules.keep_tombstones_ms == Kept(Some(*keep_ms)) || local.leader != Some(local.me) {
            return self.step_reaping(Event::Timer, local);
        }
        let value = format!(r#"{{"keep_tombstones_ms":{keep_ms}}}"#).into();
        let rule = Proposal::Command(Command::KvPut { key: Rules::KEY.into(), value });
        self.propose(Pending::ReapingRule, &rule, local)
    }

    /// Passes the outcome of a proposal to the duty.
    pub(super) fn reaped(&mut self, outcome: &Outcome, local: &BrokerView<'_>) -> io::Result<()> {
        let reply = match outcome {
            Outcome::Committed { result, .. } => Ok(result.clone()),
            other => Err(format!("{other:?}")),
        };
        self.step_reaping(Event::Proposed(vec![reply]), local)
    }

    fn step_reaping(&mut self, event: Event<Cleared>, local: &BrokerView<'_>) -> io::Result<()> {
        let observed = self.observe(local);
        let (Some(reconciler), Some(reaper)) = (self.reconciler(local), &mut self.reaping) else {
            return Ok(());
        };
        let mut cx = Context { observed: &observed, view: local.view, notices: Vec::new() };
        match reaper.duty.step(event, &mut cx).map_err(io::Error::other)? {
            Action::Request(ScanDirectories { applied }) => {
                reconciler.drop_ended_cursors().map_err(io::Error::other)?;
                let cleared = reaper.clearing.look(reconciler.plane(), local.view, applied);
                self.step_reaping(Event::Response(Ok(cleared.map_err(io::Error::other)?)), local)
            }
            Action::Propose(proposals) => proposals
                .iter()
                .try_for_each(|proposal| self.propose(Pending::Reaping, proposal, local)),
            Action::Wait(_) | Action::Idle | Action::Barrier => Ok(()),
        }
    }

    /// The duty does not look at the node's peers.
    fn observe(&self, local: &BrokerView<'_>) -> Observation {
        let status = local.status;
        Observation {
            now: local.shown,
            wall_ms: 0,
            log_time: 0,
            election_timeout: 0,
            member: status.member,
            owner: self.owner.clone(),
            term: status.hard.term,
            is_leader: status.role == RoleKind::Leader,
            leader_since: None,
            is_ready: status.not_ready.is_none(),
            is_fenced: status.fenced.is_some(),
            applied: status.applied.last,
            membership: status.membership.clone(),
            progress: Vec::new(),
            accepted: Vec::new(),
            introduced: Vec::new(),
        }
    }

    fn propose(
        &mut self,
        pending: Pending,
        proposal: &Proposal,
        local: &BrokerView<'_>,
    ) -> io::Result<()> {
        let Some(reaper) = &mut self.reaping else { return Ok(()) };
        reaper.proposals += 1;
        let unique = u128::from(local.now) << 16 ^ u128::from(reaper.proposals);
        let command = proposal.encode(u128::from(local.status.member.0) << 64 | unique);
        if let Proposal::Reap(reap) = proposal {
            let names: Vec<String> = reap.stamps.iter().map(ToString::to_string).collect();
            self.effects.push(BrokerEffect::Say(format!("reaps {}", names.join(", "))));
        }
        let call = Call::Propose { command: command.map_err(io::Error::other)? };
        self.call(pending, call, local);
        Ok(())
    }
}
