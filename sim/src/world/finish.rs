//! The end of a run: heal, finish, converge, restart from the disks, converge again, compare.

use super::Subject;
use super::{Event, POLL_INTERVAL, Phase, WorldOf};
use crate::check::progress::{CONVERGE_TIMEOUTS, SILENT_TIMEOUTS};
use crate::check::{Verdict, Violation};
use crate::choices::{Actor, Stream};
use holdfast_consensus::Micros;

impl<S: Subject> WorldOf<S> {
    /// Advances the run to its next phase if the current one is complete.
    pub(super) fn poll_phase(&mut self) -> Verdict {
        self.queue.push(self.now + POLL_INTERVAL, Event::PollPhase);
        match self.phase {
            Phase::Active => {
                if !self.is_additional_group() && self.should_heal() {
                    return self.begin_liveness();
                }
                Ok(())
            }
            Phase::MajorityHealed => self.poll_majority(),
            Phase::Slowed => self.poll_lasting_faults(),
            Phase::Partitioned => self.poll_partial_partitions(),
            Phase::Healed => {
                let awaits_entry = S::awaits_entry(self);
                if !awaits_entry {
                    self.excuse_idle_time();
                }
                if self.require_progress(SILENT_TIMEOUTS)? && self.clients.done() && !awaits_entry {
                    self.phase = Phase::Converging;
                    self.progress.moved(self.now);
                    if !self.lasting.has_been_drawn() {
                        self.summary.slowest[0] = self.in_timeouts(self.progress.longest());
                    }
                    self.progress.forget();
                }
                Ok(())
            }
            Phase::Converging => {
                if !self.converged()? {
                    return self.require_progress(CONVERGE_TIMEOUTS).map(drop);
                }
                if self.lasting.lingers(self.now) || self.waits_for_others() {
                    self.progress.moved(self.now);
                    return Ok(());
                }
                if self.begin_lasting_faults() || self.begin_partial_partitions() {
                    return Ok(());
                }
                self.phase = Phase::Restarted;
                self.progress.moved(self.now);
                for node in 0..self.nodes.len() {
                    if self.nodes[node].is_running() {
                        self.crash(node, self.setup.last_crash_is_power);
                    }
                }
                self.check_all_disks()
            }
            Phase::Restarted => {
                if !self.converged()? {
                    return self.require_progress(CONVERGE_TIMEOUTS).map(drop);
                }
                self.progress.moved(self.now);
                self.summary.slowest[1] = self.in_timeouts(self.progress.longest());
                self.check_all_disks()?;
                S::finish(self)?;
                self.phase = Phase::Done;
                Ok(())
            }
            Phase::Done => Ok(()),
        }
    }

    /// Resets the progress timer while no client is waiting.
    pub(super) fn excuse_idle_time(&mut self) {
        if self.clients.all_idle() {
            self.progress.moved(self.now);
        }
    }

    /// A span in thousandths of the longest election timeout.
    fn in_timeouts(&self, span: Micros) -> u64 {
        span * 1000 / self.setup.election_max()
    }

    /// Returns `true` if it is time to heal. A tape can set this time. Otherwise faults end once
    /// the clients are nearly done and the tape has no more faults.
    fn should_heal(&mut self) -> bool {
        let poll = self.now / POLL_INTERVAL;
        let early = self.now < self.setup.active_min
            || self.tape_has_more_faults()
            || self.choices.foresees(Stream::Heal, Actor::World, poll + 1);
        let due = (self.clients.nearly_done() && !early) || self.now > self.setup.active_max;
        self.choices.enter_at(Stream::Heal, Actor::World, poll);
        let due = self.choices.observe("now", due) || (due && self.choices.is_tape());
        self.choices.leave();
        due
    }

    /// Describes every node and every waiting client in one line.
    pub(super) fn describe_state(&self) -> String {
        let last = self.suite.committed.last();
        let mut lines = vec![format!("committed {last}, {:?}", self.suite.membership())];
        for (n, node) in self.nodes.iter().enumerate() {
            let what = match (&node.state, node.process()) {
                (_, Some(process)) => {
                    let s = process.replica.status(node.clock.show(self.now));
                    let lanes: Vec<_> = process.lanes.values().map(|j| j.kind()).collect();
                    let links: Vec<_> = (0..self.nodes.len())
                        .filter(|m| self.network.is_connected(n, *m))
                        .collect();
                    format!(
                        "{} in {}, last {}, durable {}, commit {}, applied {}, not ready: {:?}, jobs {lanes:?}, links {links:?}",
                        s.role.as_str(),
                        s.hard.term,
                        s.last,
                        s.durable,
                        s.commit,
                        s.applied.last,
                        s.not_ready
                    )
                }
                (crate::node::State::Forming(_), None) => "waits for a cluster".to_owned(),
                _ => "down".to_owned(),
            };
            lines.push(format!("{} ({}): {what}", node.name, node.member));
        }
        lines.push(self.clients.describe_state());
        lines.join("; ")
    }

    /// Returns `true` once all replicas have applied all committed entries with equal digests, and
    /// all removed members have stopped.
    fn converged(&mut self) -> Result<bool, Violation> {
        let committed = self.committed();
        for (at, node) in self.nodes.iter().enumerate() {
            if self.runs_after_removal(at) {
                return Ok(false);
            }
            if node.is_out_of_service() || !self.is_member(at) {
                continue;
            }
            let Some(process) = node.process() else { return Ok(false) };
            let core = process.replica.core();
            if core.commit() != committed || core.last().index != committed {
                return Ok(false);
            }
            let Some((last, digest)) = S::applied(process) else { return Ok(false) };
            if last.index != committed {
                return Ok(false);
            }
            self.suite.digests.on_applied(&node.name, last, digest)?;
        }
        Ok(true)
    }
}
