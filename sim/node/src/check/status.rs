//! What a node publishes about each of its replicas is true. The status calls are compared with that in turn.

use super::availability::is_flooded;
use super::quorum::{Truth, published, service_time, truth};
use super::{broken, ensure, reconfiguration};
use crate::world::machine::Machine;
use crate::world::{ProcessId, SECOND, World};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{LogId, MemberId, Membership, Micros, Term};
use holdfast_fsm::command::kind;
use holdfast_host::{Phase, Published};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What one process has published for one group.
#[derive(Default)]
pub(super) struct Reported {
    process: Option<ProcessId>,
    last: Option<Arc<Published>>,
    /// What was committed before the process started.
    missed: LogId,
    /// When it last applied an entry, had none to apply, or was not ready.
    current_at: Micros,
    /// When it started, or last started a membership change.
    planned_at: Micros,
    /// The members whose builds it has had time to store, each with the generation of its files.
    met: BTreeSet<(u64, MemberId)>,
    builds_due: Micros,
}

impl Reported {
    pub(super) fn check(
        &mut self,
        world: &World,
        (machine, group): (&Machine, usize),
    ) -> Result<(), String> {
        let (truth, now) = (truth(world), world.now());
        if self.process != machine.process() {
            let ledger = world.ledger.borrow();
            let missed =
                ledger.log(group).step(ledger.log(group).end_at(now.saturating_sub(truth.slack)));
            let missed = missed.map(|it| it.entry.id).unwrap_or_default();
            *self = Self {
                process: machine.process(),
                last: None,
                missed,
                current_at: now,
                planned_at: now,
                met: std::mem::take(&mut self.met),
                builds_due: 0,
            };
        }
        let published = published(machine, group).filter(|it| it.phase == Phase::Running);
        let last = std::mem::replace(&mut self.last, published.clone());
        let Some((published, status)) =
            published.as_ref().and_then(|it| Some((it, it.replica.as_ref()?)))
        else {
            ensure!(
                !truth.works(group, machine.number, now),
                "does not run, although it has no fault"
            );
            return Ok(());
        };
        let last = last.as_ref().and_then(|it| it.replica.as_ref()).unwrap_or(status);

        if leads(status).is_some()
            && leads(last) == leads(status)
            && last.membership != status.membership
            && last.membership.outgoing.is_empty()
        {
            let (change, since) = (
                [&last.membership, &status.membership],
                std::mem::replace(&mut self.planned_at, now),
            );
            let verdict = reconfiguration::on_start(world, (machine.number, group), change, since);
            world.check(
                "membership",
                verdict.map_err(|why| format!("{} {why}: {change:?}", machine.name)),
            );
        }
        if group == 0 && now >= self.builds_due {
            self.builds_due = now + SECOND / 4;
            self.check_builds(world, machine, &status.membership)?;
        }
        self.compare(world, (machine, group), published, [last, status])
    }

    /// A node knows the build of each member that it reaches, and a restart does not make it forget them.
    fn check_builds(
        &mut self,
        world: &World,
        machine: &Machine,
        members: &Membership,
    ) -> Result<(), String> {
        let (truth, since) =
            (truth(world), world.now().saturating_sub(SECOND / 2 + service_time(world)));
        let levels = machine.node().map(|it| it.levels()).unwrap_or_default();
        for (peer, replica) in world.machines.iter().zip(&truth.groups[0].replicas) {
            let Some(id) = replica.id.filter(|it| members.names.contains_key(it)) else { continue };
            let named = Vec::from_iter(levels.iter().filter(|it| it.name == peer.name));
            let [level] = named[..] else { continue };
            let (newest, key) =
                (level.runs.as_ref().map(|it| it.1), (machine.generation.get(), id));
            if truth.paths[peer.number][machine.number].sound_from <= since
                && [machine, peer].iter().all(|it| truth.works(0, it.number, since))
            {
                let is_outdated = newest.map(|it| it < kind::NEWEST);
                ensure!(is_outdated == Some(peer.outdated_until.get() > 0), "reports {level:?}");
                self.met.insert(key);
            }
            // A node ignores the builds in a directory that was copied.
            let is_original = machine.generation.get() == 0;
            if is_original && !self.met.contains(&key) && has_stored_build(machine, id) {
                self.met.insert(key);
            }
            let may_forget = machine.excused_until.get() > 0 || !self.met.contains(&key);
            ensure!(newest.is_some() || may_forget, "has forgotten the build of {}", peer.name);
        }
        Ok(())
    }

    /// The rules that depend on what it has published before.
    fn compare(
        &mut self,
        world: &World,
        (machine, group): (&Machine, usize),
        published: &Published,
        [last, status]: [&ReplicaStatus; 2],
    ) -> Result<(), String> {
        let (truth, now) = (truth(world), world.now());
        let (is_ready, applied) = (published.not_ready().is_none(), status.applied.last.index);
        let is_behind = is_ready
            && applied == last.applied.last.index
            && status.contact.is_some_and(|it| it.own_term && it.commit > applied);
        self.current_at = if is_behind {
            self.current_at.max(truth.hosts[machine.number].absent_at)
        } else {
            now
        };
        let replica = &truth.groups[group].replicas[machine.number];
        let lag = if group == 0 { world.setup.ready_lag.time } else { 3 * SECOND };
        let election = replica.timeout.longest_since_led;
        let is_cut_off = now >= replica.led_at + 3 * election + truth.slack;
        if world.is_turbulent() && (is_cut_off || replica.works_since.is_some()) {
            world.mark(if is_cut_off { "quorum-lost" } else { "quorum-works" });
        }
        let broken = broken! {
            "the wrong role"
                unless published.leads_since.is_some() == replica.elected_at.is_some()
                    && leads(status).is_some() == replica.elected_at.is_some(),
            "a lower term or commit index than before"
                unless status.hard.term >= last.hard.term && status.commit >= last.commit,
            "that it is ready, long after it has lost its quorum" unless !is_ready || !is_cut_off,
            "that it is ready, beyond its lag limit"
                unless now < self.current_at + lag + SECOND + truth.slack,
            "that it is ready without having caught up" unless published.caught_up || !is_ready,
            "that it has caught up, without the entries from before its start"
                unless !published.caught_up || machine.excused_until.get() > 0
                    || status.hard.term < self.missed.term || applied >= self.missed.index,
        };
        // A deposed leader may have let it catch up.
        if published.caught_up || status.leader.is_some() && status.hard.term < self.missed.term {
            self.missed = LogId::default();
        }
        broken.or(facts(world, &truth, (machine, group), status)).map_or(Ok(()), |what| {
            Err(format!("reports {what}; it works since {:?}: {status:?}", replica.works_since))
        })
    }
}

/// True if the build of a member would survive a power loss on this machine.
fn has_stored_build(machine: &Machine, member: MemberId) -> bool {
    let file = machine.synced(0, &["peers"]).ok().and_then(|disk| disk.files().remove("peers"));
    let line = format!("member {} knows type", member.0);
    file.is_some_and(|bytes| String::from_utf8_lossy(&bytes).contains(&line))
}

/// The term that it leads.
fn leads(status: &ReplicaStatus) -> Option<Term> {
    (status.role == RoleKind::Leader).then_some(status.hard.term)
}

/// The rules that need no earlier status.
fn facts(
    world: &World,
    truth: &Truth,
    (machine, group): (&Machine, usize),
    status: &ReplicaStatus,
) -> Option<&'static str> {
    let (ledger, now, all) = (world.ledger.borrow(), world.now(), &truth.groups[group]);
    let (log, earlier) = (ledger.log(group), now.saturating_sub(service_time(world)));
    let (works, applied) = (|since| truth.works(group, machine.number, since), status.applied.last);
    let leader = all.leader().map(|it| (all.replicas[it].term, all.replicas[it].id));
    let is_intact =
        status.damaged.is_none() && status.fenced.is_none() && status.no_space.is_none();
    broken! {
        "a commit index that no leader has reached"
            unless status.commit <= all.committed.index.max(applied.index) || status.commit.0 <= 1,
        "an applied entry that is not committed"
            unless log.step(applied.index.0).map(|it| it.entry.id).unwrap_or_default() == applied,
        "indexes that are out of order"
            unless !is_intact || machine.is_excused(now)
                || applied.index <= status.commit && status.durable.index <= status.last.index,
        "a fault that its disk has never had"
            unless is_intact || machine.may_fail.get() || machine.excused_until.get() > 0,
        "another configuration than its log has"
            unless !is_intact || status.last != applied
                || log.configurations(applied.index.0..=applied.index.0).all(|it| *it == status.membership),
        "a fault that has passed" unless !works(now) || is_intact,
        "the wrong leader or term" unless !works(now) || leader == Some((status.hard.term, status.leader)),
        "that it is not ready"
            unless !works(now) || status.not_ready.is_none() || is_flooded(world, truth, group, now),
        "that it lags, without a fault"
            unless !works(earlier) || applied.index.min(status.durable.index).0 >= log.end_at(earlier),
    }
}
