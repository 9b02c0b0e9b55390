//! Checks that log time runs while clients can renew and stops otherwise, and that nothing expires late.

use super::ensure;
use super::quorum::{Group, Truth, published, service_time, truth};
use crate::world::machine::DRIFT_MAX;
use crate::world::{MILLISECOND, SECOND, World};
use holdfast_consensus::{LogId, Micros};
use std::collections::{BTreeSet, VecDeque};

/// While anything has a TTL, an idle leader writes an entry this often.
const RECORD_EVERY: Micros = 5 * SECOND;

/// An entry of the metadata that a leader has just appended, with the true times at that moment.
#[derive(Copy, Clone, Default)]
struct Stamp {
    id: LogId,
    at: Micros,
    /// For how long log time must have run in total, and for how long it may have.
    least: Micros,
    most: Micros,
}

#[derive(Default)]
pub(super) struct LogTime {
    now: Stamp,
    /// When a client may last have been able to renew.
    able_at: Micros,
    /// When a leader that cannot commit may last have kept its followers counting.
    led_at: Micros,
    /// The machines that have been elected since the last commit, and have run ever since.
    elected: BTreeSet<usize>,
    /// At the previous sample: whether a quorum was connected, and the last commit.
    has_contact: bool,
    committed: LogId,
    uncommitted: VecDeque<Stamp>,
    /// The last entry that was checked, and the bounds that earlier entries put on log time at that moment.
    checked: Option<(Stamp, Micros, Micros)>,
}

impl LogTime {
    pub(super) fn audit(&mut self, world: &World) -> Result<(), String> {
        let (truth, now, log) = (truth(world), world.now(), &world.ledger.borrow().metadata);
        self.advance(world, &truth);
        while let Some((new, step)) =
            self.uncommitted.front().and_then(|it| Some((*it, log.step(it.id.index.0)?)))
        {
            self.uncommitted.pop_front();
            if step.entry.id == new.id {
                self.check(world, &truth, new, step.entry.time)?;
            }
        }
        let since =
            truth.groups[0].leader().and_then(|it| truth.groups[0].replicas[it].works_since);
        if let (Some(since), Some(last), Some(expiry)) =
            (since, log.step(log.end()), log.latest().next_expiry())
        {
            // A proposal that a fault has failed is repeated after a second.
            let left = expiry.saturating_sub(last.entry.time).min(RECORD_EVERY);
            let overdue = last.entry.time.saturating_sub(expiry);
            let due = (last.at.max(since) + left).saturating_sub(overdue).max(since + SECOND);
            ensure!(
                now < due + SECOND / 2 + 2 * service_time(world),
                "a TTL ends at log time {expiry}, but a working leader has owed an entry since {due}"
            );
        }
        Ok(())
    }

    fn advance(&mut self, world: &World, truth: &Truth) {
        let (now, group, members) =
            (world.now(), &truth.groups[0], world.ledger.borrow().metadata.members());
        let previous = std::mem::replace(&mut self.now.at, now);
        let state = group.leader().and_then(|it| published(&world.machines[it], 0));
        let status = state.as_ref().and_then(|it| it.replica.as_ref());
        // Only an entry that waits reveals a stalled log.
        let is_idle = status.is_some_and(|it| it.commit == it.last.index);
        let syncs =
            |it: usize| is_idle || world.machines[it].stalls.borrow().get("persist") < Some(&now);
        let can_lead = |to: usize| {
            group.has_quorum(&members, |it| truth.paths[it][to].heard_at == now && syncs(it))
        };
        // When contact returns, a leader takes a while to notice that logs are stalled.
        let has_contact = (0..world.machines.len())
            .any(|to| group.has_quorum(&members, |it| truth.paths[it][to].heard_at == now));
        let has_returned = !std::mem::replace(&mut self.has_contact, has_contact) && has_contact;
        // Extending a stall does not delay the write that is in flight.
        let has_committed =
            std::mem::replace(&mut self.committed, group.committed) < group.committed;
        if has_committed {
            self.elected.clear();
        }
        self.elected.retain(|it| truth.hosts[*it].absent_at < now);
        // A new leader also takes a while to notice that its voters have stalled after their votes. If it is elected
        // again, it already knows.
        let is_elected = (0..group.replicas.len())
            .any(|it| group.replicas[it].elected_at >= Some(previous) && self.elected.insert(it));
        // A sole voter counts the time for which it is suspended.
        let may_commit = members.voters.len() < 2
            || has_returned
            || has_committed
            || is_elected
            || group.reconfigured_at >= previous
            || (0..world.machines.len()).any(can_lead);
        // Every renewal needs the leader, which commits its own entries even while it rejects all clients.
        let rejects_clients = state.as_ref().is_some_and(|it| it.dispute.is_some());
        if may_commit && !rejects_clients {
            self.able_at = now;
        }
        let drift = (now - previous).div_ceil(SECOND / DRIFT_MAX);
        if now <= self.counts_until(world, group) + truth.slack {
            self.now.most += now - previous + drift;
        }
        let Some((leader, status)) = group.leader().zip(status) else { return };
        if truth.works(0, leader, previous) && !rejects_clients {
            self.now.least += now - previous - drift;
        }
        let is_new = std::mem::replace(&mut self.now.id, status.last) < status.last;
        if is_new
            && status.last.term == status.hard.term
            && truth.hosts[leader].absent_at + truth.slack < now
        {
            self.uncommitted.push_back(self.now);
        }
    }

    /// Until when log time may run if the cluster stays unable to commit.
    fn counts_until(&mut self, world: &World, group: &Group) -> Micros {
        // A follower counts until its leader steps down, and has then been silent for a while.
        let silence = (SECOND / 4).max(2 * world.setup.timing.heartbeat_ms * MILLISECOND);
        let mut leaders = group.replicas.iter().filter(|it| it.elected_at.is_some());
        if leaders.any(|it| world.now() <= self.able_at + 2 * it.timeout.longest_since_led) {
            self.led_at = world.now();
        }
        let usual = SECOND.max(2 * world.setup.election() + SECOND / 4);
        (self.able_at + usual).max(self.led_at + silence)
    }

    fn check(
        &mut self,
        world: &World,
        truth: &Truth,
        new: Stamp,
        time: Micros,
    ) -> Result<(), String> {
        let (old, least, most) = self.checked.unwrap_or((new, time, time));
        // A new leader loses the replication delay of the last entry, and after a fault all the time since that entry.
        let lost = match new.id.term.0 - old.id.term.0 {
            0 if truth.groups[0].leader().is_some_and(|it| truth.works(0, it, old.at)) => 0,
            terms if truth.is_faultless(old.at) => terms * service_time(world),
            _ => Micros::MAX,
        };
        let (least, most) =
            ((least + new.least - old.least).saturating_sub(lost), most + new.most - old.most);
        ensure!(
            least <= time + truth.slack && time <= most + truth.slack,
            "{} has the log time {time}, instead of between {least} and {most}",
            new.id
        );
        if new.most - old.most + truth.slack < new.at - old.at {
            world.mark("outage");
        }
        self.checked = Some((new, least.max(time), most.min(time)));
        Ok(())
    }
}
