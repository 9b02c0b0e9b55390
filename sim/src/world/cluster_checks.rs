//! Runs the checks that need more than one step of one replica. They read the ground truth of all
//! members, and the disks.

use super::Subject;
use super::WorldOf;
use crate::check::commit_rule::{self, Claim};
use crate::check::disk_images::{self, Image};
use crate::check::{Verdict, Violation, memory};
use crate::node::TheLog;
use holdfast_consensus::core::Core;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::job::ReplicaInput;
use holdfast_consensus::message::Message;
use holdfast_consensus::{LogId, MemberId, Membership};

/// The coverage points that a replica reports when it detects diverged state.
const ALARMS: [&str; 3] = ["unexpected-dispute", "unexpected-state", "unexpected-state-elsewhere"];
/// The number of events between checks of memory use.
const CHECK_MEMORY_EVERY: u64 = 16;
/// What a replica charges for a pending membership change.
const CHANGE_BYTES: usize = 256;
/// All disks are checked once per this many exits of a node's process.
const READ_ALL_EVERY: u64 = 4;

impl<S: Subject> WorldOf<S> {
    /// Checks a member's claim that all entries up to `through` are committed.
    pub(super) fn check_commit(&self, node: usize, through: LogId) -> Verdict {
        let n = &self.nodes[node];
        let claim = Claim {
            who: &n.name,
            through,
            leads: n.ground.leads,
            membership: &n.configured.membership,
            known: self.suite.committed.last(),
        };
        commit_rule::check(&claim, |member| {
            self.ground_truth_of(member).is_some_and(|ground| ground.counts(through))
        })
    }

    /// Checks that no replica reports divergence unless a script has modified a store.
    pub(super) fn check_false_alarm(&self, node: usize, event: &Event) -> Verdict {
        match event {
            Event::Mark(mark) if ALARMS.contains(mark) && !self.is_altered => {
                let name = &self.nodes[node].name;
                Err(Violation::new(
                    "false-alarm",
                    format!("{name}: {mark}, although no store was modified"),
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns the sender if the input is a reply to an append.
    pub(super) const fn append_reply_sender(
        input: &ReplicaInput<TheLog, S::Machine>,
    ) -> Option<MemberId> {
        match input {
            ReplicaInput::Message { from, message: Message::AppendReply { .. } } => Some(*from),
            _ => None,
        }
    }

    /// Checks a replica's memory use after a step, and a leader's match index for each peer that
    /// replied.
    pub(super) fn check_after_step(&self, node: usize, answered: &[MemberId]) -> Verdict {
        let n = &self.nodes[node];
        let Some(process) = n.process() else { return Ok(()) };
        if self.summary.events.is_multiple_of(CHECK_MEMORY_EVERY) {
            // A membership change is admitted even if clients have used up the limit for calls.
            let mut weights = process.replica.weights();
            weights.waiting = weights.waiting.saturating_sub(self.changes.len() * CHANGE_BYTES);
            memory::check(&n.name, &weights, process.replica.config())?;
        }
        let core = process.replica.core();
        if core.role() != RoleKind::Leader {
            return Ok(());
        }
        answered.iter().try_for_each(|peer| self.check_match_index(node, core, *peer))
    }

    /// Checks a leader's match index for a peer against that peer's acknowledgements.
    fn check_match_index(&self, node: usize, core: &Core, peer: MemberId) -> Verdict {
        let n = &self.nodes[node];
        let (Some(ground), Some(status)) = (
            self.ground_truth_of(peer),
            core.peers(0).into_iter().find(|status| status.member == peer),
        ) else {
            return Ok(());
        };
        let term = core.hard().term;
        let acknowledged = ground.acknowledged(term);
        let name = self.members.get(&peer).map_or("", |at| &self.nodes[*at].name);
        commit_rule::check_match(&n.name, term, name, status.match_index, acknowledged)
    }

    /// Checks a node's disk after its process exits. Sometimes checks all disks.
    pub(super) fn check_disks_after_exit(&mut self, node: usize) {
        let all = self.setup.clients > 0 && self.nodes[node].life.is_multiple_of(READ_ALL_EVERY);
        let verdict = match all {
            true => self.check_all_disks(),
            false => self.check_disk(node).map(drop),
        };
        if let Err(violation) = verdict {
            self.failed.get_or_insert(violation);
        }
    }

    fn check_disk(&self, node: usize) -> Result<Image, Violation> {
        let n = &self.nodes[node];
        if n.damaged {
            let image = Image::of_damaged(&n.name, &n.disk)?;
            disk_images::check_damaged(&n.name, &image, &n.ground, &self.suite.committed)?;
            return Ok(image);
        }
        let image = Image::of(&n.name, &n.disk)?;
        disk_images::check_member(&n.name, &image, &n.ground, &self.suite.committed)?;
        Ok(image)
    }

    /// Checks every disk in the worst state that a cluster-wide power loss could leave.
    pub(super) fn check_all_disks(&self) -> Verdict {
        let mut images = Vec::with_capacity(self.nodes.len());
        for node in 0..self.nodes.len() {
            images.push((self.nodes[node].member, self.check_disk(node)?));
        }
        let membership = self.suite.membership();
        let lost = membership.members().iter().any(|member| self.lost.contains_key(member));
        if lost || self.nodes.iter().any(|node| node.damaged) {
            // After injected corruption or a wipe, fewer than a majority may still store an entry.
            // A script may even corrupt every copy.
            let campaign = self.setup.clients > 0;
            let check = || disk_images::check_anybody(&images, &self.suite.committed);
            return if campaign { check() } else { Ok(()) };
        }
        // The latest commit may have used the quorum of a configuration that is not committed yet.
        let committed = &self.suite.committed;
        let mut later = self.suite.configurations.possible(self.suite.committed.last()).skip(1);
        let by = |membership| disk_images::check_quorum(membership, &images, committed);
        // Once a joint configuration is committed, every election needs a majority of its new voters. The leader may
        // then commit without the old ones, although its entry that ends the joint phase is not durable yet.
        let new_voters = Membership { outgoing: Vec::new(), ..membership.clone() };
        by(&new_voters)
            .or_else(|lost| if later.any(|m| by(m).is_ok()) { Ok(()) } else { Err(lost) })
    }
}
