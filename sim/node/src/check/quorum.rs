//! The ground truth about faults: since when each node has had a working quorum, or has had none.
//!
//! It is derived from the state of the machines and links, so it also covers drills. After a fault, and during an
//! election, a node is in neither state, and no rule applies to it.

use super::quota::usage;
use super::timeouts::Timeout;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, ProcessId, SECOND, World};
use holdfast_consensus::{Index, LogId, MemberId, Membership, Micros, Term};
use holdfast_host::{Phase, Published};
use holdfast_log::Disk;
use holdfast_sim::check::configurations::decides;
use std::sync::Arc;

/// The numbers of the metadata group and of the streams group. The checkers refer to a group by its position here.
pub(crate) const GROUPS: [u64; 2] = [0, 1000];
/// The supervisor runs this often, so a longer gap between two steps is a suspension.
pub(super) const SAMPLE_EVERY: Micros = 20 * MILLISECOND;
/// TCP retransmits after a second, and the transport dials again within half of one.
const RECONNECT: Micros = 1_500 * MILLISECOND;
/// A group that a disk fault has stopped is reopened after five seconds. The machine's excuse covers three of them.
const REOPEN: Micros = 2 * SECOND;
/// A volume counts as lost after five seconds of silence, which may start a heartbeat before its fault.
const LOST_AFTER: Micros = 4_700 * MILLISECOND;
/// The share of each log in a disk budget is at least this many segments.
const LOG_SEGMENTS: usize = 6;

/// The time that a call may take with a working quorum: several commits, some of whose jobs are slow.
pub(crate) const fn service_time(world: &World) -> Micros {
    let setup = &world.setup;
    30 * setup.network_latency
        + 120 * setup.disk_latency
        + 2 * setup.timing.heartbeat_ms * MILLISECOND
}

/// The time in which a disk writes or reads a snapshot. Each chunk is one job.
fn snapshot_time(world: &World, group: usize) -> Micros {
    let states = world.machines.iter().filter_map(|it| usage(it, group)).map(|it| it.state);
    states.max().unwrap_or(0) / world.setup.sizes.chunk_bytes as u64 * world.setup.disk_latency
}

/// A replica that has begun to receive a snapshot gets the time to store it and to install it. The leader may compact its
/// log meanwhile, so a second snapshot is excused too. Further transfers are not.
pub(super) fn on_snapshot_offer(world: &World, machine: &Machine, group: usize) {
    let time = 2 * snapshot_time(world, group);
    let replica = &mut world.truth.borrow_mut().groups[group].replicas[machine.number];
    replica.transfers += 1;
    if replica.transfers <= 2 {
        replica.catches_up.0 += time;
    }
}

/// What a node has published about its replica in a group.
pub(crate) fn published(machine: &Machine, group: usize) -> Option<Arc<Published>> {
    let node = machine.node()?;
    Some(if group == 0 { node.published() } else { node.streams().running()?.handle().state.get() })
}

#[derive(Clone, Default)]
pub(crate) struct Host {
    process: Option<ProcessId>,
    generation: u64,
    /// When it was last paused, stopping or down.
    pub(crate) absent_at: Micros,
    /// When the effects of its last fault have passed. This may be in the future.
    pub(crate) sound_from: Micros,
}

/// One direction between two machines.
#[derive(Clone, Default)]
pub(crate) struct Path {
    pub(crate) sound_from: Micros,
    /// The receiver runs, and packets reach it.
    delivers: bool,
    /// When the receiver may last have heard from the sender.
    pub(crate) heard_at: Micros,
    /// Since when the sender's machine has refused the receiver's connections.
    refused_since: Option<Micros>,
}

/// The replica of one machine in a group.
#[derive(Clone, Default)]
pub(crate) struct Replica {
    /// The member that its directory belongs to.
    pub(crate) id: Option<MemberId>,
    pub(crate) term: Term,
    pub(crate) elected_at: Option<Micros>,
    pub(super) timeout: Timeout,
    /// When it last was the leader.
    pub(crate) leads_at: Micros,
    is_member: bool,
    /// When it has caught up after a fault, an election or its admission, or must have, and with which index.
    catches_up: (Micros, Index),
    /// The snapshots that it has begun to receive during this catch-up.
    transfers: u32,
    /// Since when it, its leader, a quorum and the links between them have been without a fault.
    pub(crate) works_since: Option<Micros>,
    /// When it last worked, and when it had last been out of order for long enough to count as lost.
    pub(super) works_at: Micros,
    pub(super) lost_at: Micros,
    /// When it may last have heard from a leader with a quorum, and when that leader may also have heard it.
    pub(crate) led_at: Micros,
    pub(crate) contact_at: Micros,
}

#[derive(Clone, Default)]
pub(crate) struct Group {
    pub(crate) replicas: Vec<Replica>,
    /// The last entry that a leader has committed. The ledger has it only once a replica applies it.
    pub(crate) committed: LogId,
    /// When the last election or transfer has had its time.
    pub(super) calm_from: Micros,
    /// When a log last had a configuration other than the committed one.
    pub(crate) reconfigured_at: Micros,
    /// Since when there has been no leader, although nothing prevents an election.
    pub(super) vacant_since: Option<Micros>,
}

impl Group {
    /// The machine that leads the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let term = self.replicas.iter().map(|it| it.term).max()?;
        self.replicas.iter().position(|it| it.term == term && it.elected_at.is_some())
    }

    /// The longest election timeout that any of its members has.
    pub(super) fn election(&self, world: &World) -> Micros {
        self.replicas.iter().map(|it| it.timeout.current).fold(world.setup.election(), Micros::max)
    }

    /// The round trip from a machine to the quickest quorum that it can reach.
    fn quorum_trip(
        &self,
        world: &World,
        from: usize,
        members: &Membership,
        paths: &[Vec<Path>],
    ) -> Option<Micros> {
        let network = world.network.borrow();
        let trip = |to: usize| {
            (paths[from][to].delivers && paths[to][from].delivers)
                .then(|| network.round_trip(from, to))
        };
        let suffices = |limit: &Micros| {
            self.has_quorum(members, |to| to == from || trip(to).is_some_and(|it| it <= *limit))
        };
        (0..self.replicas.len()).filter_map(trip).filter(suffices).min()
    }

    /// Follows the timeouts of the replicas, once their contact is up to date.
    fn sample_timeouts(
        &mut self,
        world: &World,
        published: &[Option<Arc<Published>>],
        hosts: &[Host],
        paths: &[Vec<Path>],
    ) {
        for (machine, (published, host)) in published.iter().zip(hosts).enumerate() {
            let status = published.as_ref().and_then(|it| it.replica.as_ref());
            let trip =
                status.and_then(|it| self.quorum_trip(world, machine, &it.membership, paths));
            let timeout = &mut self.replicas[machine].timeout;
            timeout.observe(world, published.as_deref(), host.absent_at, trip.unwrap_or(0));
        }
        let election = self.election(world);
        for Replica { timeout, led_at, .. } in &mut self.replicas {
            let earlier = if *led_at == world.now() { 0 } else { timeout.longest_since_led };
            timeout.longest_since_led = earlier.max(election);
        }
    }

    pub(crate) fn machine_of(&self, member: MemberId) -> Option<usize> {
        self.replicas.iter().position(|it| it.id == Some(member))
    }

    /// True if the machines that satisfy the predicate have a quorum.
    pub(super) fn has_quorum(&self, members: &Membership, counts: impl Fn(usize) -> bool) -> bool {
        let machines = (0..self.replicas.len()).filter(|it| counts(*it));
        decides(members, &Vec::from_iter(machines.filter_map(|it| self.replicas[it].id)))
    }
}

pub(crate) struct Truth {
    pub(crate) hosts: Vec<Host>,
    /// By sender and receiver.
    pub(crate) paths: Vec<Vec<Path>>,
    pub(crate) groups: [Group; 2],
    /// The longest read lease that the rules have ever asked for.
    pub(crate) lease: Micros,
    /// How much later than it occurs a node may learn of something: packets are in flight, and its status is cached.
    pub(crate) slack: Micros,
    faulty_at: Micros,
    sampled_at: Micros,
}

impl Truth {
    pub(crate) fn new(machines: usize) -> Self {
        let group = Group { replicas: vec![Replica::default(); machines], ..Group::default() };
        Self {
            hosts: vec![Host::default(); machines],
            paths: vec![vec![Path::default(); machines]; machines],
            groups: [group.clone(), group],
            lease: 0,
            slack: 0,
            faulty_at: 0,
            sampled_at: 0,
        }
    }

    /// True if the machine has had a working quorum in the group ever since this time.
    pub(crate) fn works(&self, group: usize, machine: usize, since: Micros) -> bool {
        self.groups[group].replicas[machine].works_since.is_some_and(|it| it <= since)
    }

    /// True if since this time the members have not changed, and neither they nor their links have had a fault.
    pub(super) fn is_faultless(&self, since: Micros) -> bool {
        self.faulty_at < since
    }

    /// True if by the time `at` the observer knew that the peer was down, or had been silent for this long.
    pub(crate) fn is_down(
        &self,
        (observer, peer): (usize, usize),
        at: Micros,
        silence: Micros,
    ) -> bool {
        let path = &self.paths[peer][observer];
        (path.heard_at + silence).min(path.refused_since.unwrap_or(at)) + self.slack < at
    }

    /// Records that the slow links are quick again, and that their connections were reset. Their delays then excuse nothing.
    pub(crate) fn forget_slow_links(&mut self, world: &World) {
        self.slack = 0;
        let sound_from = world.now() + service_time(world) + RECONNECT;
        for path in self.paths.iter_mut().flatten() {
            path.sound_from = path.sound_from.min(sound_from);
        }
    }

    /// Makes the next question sample again, even within the same microsecond.
    pub(crate) fn invalidate(&mut self, now: Micros) {
        self.sampled_at = self.sampled_at.min(now.saturating_sub(1));
    }

    /// Brings everything up to date.
    pub(super) fn sample(&mut self, world: &World) {
        let (now, ledger) = (world.now(), world.ledger.borrow());
        let previous = std::mem::replace(&mut self.sampled_at, now);
        let is_resumed = now - previous > 5 * SAMPLE_EVERY;
        let leases =
            ledger.metadata.records("members", 0).filter_map(|it| it["lease_reads_ms"].as_u64());
        self.lease = leases.max().unwrap_or(0).min(20_000) * MILLISECOND;
        let recovered = now + service_time(world);
        for machine in &world.machines {
            for group in (0..GROUPS.len()).filter(|_| world.setup.disks.are_small()) {
                let why =
                    published(machine, group).and_then(|it| it.replica.as_ref()?.no_space.clone());
                why.inspect(|why| on_full(world, machine, group, !why.contains("the log")));
            }
        }
        for (machine, host) in world.machines.iter().zip(&mut self.hosts) {
            let is_new = std::mem::replace(&mut host.process, machine.process()) != host.process;
            let is_wiped = std::mem::replace(&mut host.generation, machine.generation.get())
                != host.generation;
            for group in self.groups.iter_mut().filter(|_| is_new || is_wiped) {
                let replica = &mut group.replicas[machine.number];
                (replica.id, replica.term, replica.elected_at) =
                    (replica.id.filter(|_| !is_wiped), Term(0), None);
                replica.timeout = Timeout::default();
            }
            if is_new || is_resumed || !world.is_running(machine) || machine.is_stopping() {
                host.absent_at = now;
            }
            let extra = match () {
                () if machine.is_excused(now) || machine.may_fail.get() => REOPEN,
                // A member that starts honours the leases that it may have granted.
                () if host.absent_at == now => self.lease,
                () if machine.is_slow(now) => 0,
                () => continue,
            };
            host.sound_from = host.sound_from.max(recovered + extra);
        }
        let has_backlog = self.sample_paths(world, recovered);
        // Snapshot transfers and reopened files back off for up to ten seconds after a disk fault.
        let has_failed =
            world.machines.iter().any(|it| it.is_excused(now.saturating_sub(10 * SECOND)));
        let backoff = if has_failed { 10 * SECOND } else { SECOND };
        for (group, log) in [&ledger.metadata, &ledger.streams].into_iter().enumerate() {
            let published = Vec::from_iter(world.machines.iter().map(|it| published(it, group)));
            let committed = log.members();
            let due = recovered + service_time(world) + 2 * world.setup.election() + backoff;
            let writes_one = world.setup.may_omit_snapshots();
            let due = due + if writes_one { snapshot_time(world, group) } else { 0 };
            let latest = self.sample_members(group, &published, &committed, due);
            self.sample_quorums(group, &latest, &committed);
            self.sample_contact(group, &latest, has_backlog);
            self.groups[group].sample_timeouts(world, &published, &self.hosts, &self.paths);
        }
        let (group, members) = (&self.groups[0], ledger.metadata.members());
        let machines = || members.names.keys().map(|it| group.machine_of(*it));
        let is_sound = |a: usize| {
            self.hosts[a].sound_from <= now
                && machines().flatten().all(|b| self.paths[a][b].sound_from <= now)
        };
        // A fault has passed once every member works again.
        let has_passed = |it| self.faulty_at < previous || self.works(0, it, now);
        if group.reconfigured_at >= previous
            || !machines().all(|it| it.is_some_and(|it| is_sound(it) && has_passed(it)))
        {
            self.faulty_at = now;
        }
    }

    /// Returns true if old messages may arrive now.
    fn sample_paths(&mut self, world: &World, recovered: Micros) -> bool {
        let (now, network, mut has_backlog) = (world.now(), world.network.borrow(), false);
        let runs = Vec::from_iter(world.machines.iter().map(|it| world.is_running(it)));
        for (from, paths) in self.paths.iter_mut().enumerate() {
            for (to, path) in paths.iter_mut().enumerate() {
                let link = network.link(from, to);
                let has_power = [from, to].iter().all(|it| world.machines[*it].has_power.get());
                if from != to && !(has_power && network.is_open(from, to)) {
                    path.sound_from = recovered + RECONNECT;
                } else if from != to && (link.is_slow() || now <= link.reset_at + 3 * SAMPLE_EVERY)
                {
                    path.sound_from = path.sound_from.max(recovered + self.slack);
                }
                let flight =
                    link.extra_latency + link.longest_queue + 2 * world.setup.network_latency;
                self.slack = self.slack.max(
                    4 * flight + world.setup.timing.heartbeat_ms * MILLISECOND + 4 * SAMPLE_EVERY,
                );
                let delivered = std::mem::replace(&mut path.delivers, link.cuts == 0 && runs[to]);
                has_backlog |= path.delivers && !delivered;
                if path.delivers && (runs[from] || !delivered) {
                    path.heard_at = now;
                }
                let refuses =
                    runs[to] && self.hosts[from].process.is_none() && path.sound_from <= now;
                path.refused_since = refuses.then(|| path.refused_since.unwrap_or(now));
            }
        }
        has_backlog
    }

    /// Returns the latest configuration of each replica. One that starts to catch up now must be done when `due`.
    fn sample_members<'a>(
        &mut self,
        group: usize,
        published: &'a [Option<Arc<Published>>],
        members: &Membership,
        due: Micros,
    ) -> Vec<Option<&'a Membership>> {
        let (now, leader, mut latest) = (self.sampled_at, self.groups[group].leader(), Vec::new());
        let is_sound = |it: usize| self.hosts[it].sound_from <= now;
        for (machine, published) in published.iter().enumerate() {
            let running = published.as_ref().filter(|it| !matches!(it.phase, Phase::Stopped(_)));
            let status = running.and_then(|it| it.replica.as_ref());
            // A node opens the streams group on the word of the metadata group, and closes it when it is removed there.
            let is_open = group == 0
                || self.groups[0].replicas[machine].is_member
                    && (status.is_some() || self.works(0, machine, now));
            let is_led =
                leader.is_some_and(|it| is_sound(it) && self.paths[it][machine].sound_from <= now);
            let Group { replicas, reconfigured_at, committed, .. } = &mut self.groups[group];
            let replica = &mut replicas[machine];
            if let Some(status) = status {
                (replica.id, replica.term) =
                    (Some(status.member), replica.term.max(status.hard.term));
                if replica.elected_at.is_some() && status.membership != *members {
                    *reconfigured_at = now;
                }
            } else if replica.elected_at < Some(now) {
                (replica.term, replica.elected_at) = (Term(0), None);
            }
            replica.is_member =
                is_open && replica.id.is_some_and(|id| members.names.contains_key(&id));
            let ready = status.filter(|it| it.not_ready.is_none() && it.no_space.is_none());
            if !(replica.is_member && is_led && is_sound(machine)) {
                replica.catches_up = (due, committed.index);
                replica.transfers = 0;
            } else if ready.is_some_and(|it| {
                it.applied.last.index.min(it.durable.index) >= replica.catches_up.1
            }) {
                replica.catches_up.0 = now;
                replica.transfers = 0;
            }
            latest.push(status.map(|it| &it.membership));
        }
        latest
    }

    fn sample_quorums(
        &mut self,
        group: usize,
        latest: &[Option<&Membership>],
        committed: &Membership,
    ) {
        let Self { hosts, paths, groups, sampled_at, .. } = self;
        let (now, group, all) = (*sampled_at, &mut groups[group], || 0..latest.len());
        let is_sound = |it: usize| hosts[it].sound_from <= now && group.replicas[it].is_member;
        let follows = |it: usize| group.replicas[it].catches_up.0 <= now;
        let is_linked =
            |a: usize, b: usize| is_sound(a) && is_sound(b) && paths[a][b].sound_from <= now;
        let leader =
            group.leader().and_then(|it| Some((it, latest[it]?))).filter(|(leader, members)| {
                let has_quorum = |members| group.has_quorum(members, follows);
                let stays =
                    group.replicas[*leader].id.is_some_and(|id| members.voters.contains(&id));
                group.calm_from <= now
                    && stays
                    && follows(*leader)
                    && has_quorum(members)
                    && has_quorum(committed)
            });
        let works = Vec::from_iter(all().map(|it| {
            let known = leader.zip(group.replicas[it].id);
            known.is_some_and(|((_, members), id)| follows(it) && members.names.contains_key(&id))
        }));
        let running = || all().filter(|it| latest[*it].is_some());
        let is_vacant = group.leader().is_none()
            && running().all(|a| running().all(|b| is_linked(a, b)))
            && latest.iter().flatten().chain([&committed]).all(|it| group.has_quorum(it, is_sound));
        group.vacant_since = is_vacant.then(|| group.vacant_since.unwrap_or(now));
        for (replica, works) in group.replicas.iter_mut().zip(works) {
            replica.works_since = works.then(|| replica.works_since.unwrap_or(now));
            if works {
                replica.works_at = now;
            } else if now >= replica.works_at + LOST_AFTER {
                replica.lost_at = now;
            }
        }
    }

    fn sample_contact(&mut self, group: usize, latest: &[Option<&Membership>], has_backlog: bool) {
        let Self { hosts, paths, groups, sampled_at, .. } = self;
        let (now, group) = (*sampled_at, &mut groups[group]);
        let reaches = |from: usize, to: usize| paths[from][to].heard_at == now;
        let leaders = Vec::from_iter((0..latest.len()).filter(|leader| {
            let responds = |it| reaches(*leader, it) && reaches(it, *leader);
            group.replicas[*leader].elected_at.is_some()
                && latest[*leader].is_none_or(|it| group.has_quorum(it, responds))
        }));
        // Votes that were in flight can elect a leader whose quorum has just failed.
        let elected = group.replicas.iter().position(|it| it.elected_at == Some(now));
        for (machine, replica) in group.replicas.iter_mut().enumerate() {
            if replica.elected_at.is_some() {
                replica.leads_at = now;
            }
            let is_unknown = has_backlog || hosts[machine].absent_at == now;
            let mut heard = leaders.iter().filter(|it| reaches(**it, machine)).peekable();
            if is_unknown
                || heard.peek().is_some()
                || elected.is_some_and(|it| reaches(it, machine))
            {
                replica.led_at = now;
            }
            if is_unknown || heard.any(|it| reaches(machine, *it)) {
                replica.contact_at = now;
            }
        }
    }
}

/// On a scaled-down disk, the workload or a backlog can outrun the snapshots and checkpoints. A log that exceeds its share, or
/// a store near the end of the budget, then acts as on a full disk.
pub(super) fn on_full(world: &World, machine: &Machine, group: usize, may_be_store: bool) {
    let Some(budget) = world.setup.disks.space(machine.number) else { return };
    let files = machine.disk().list(&format!("{}/log", Machine::directory(group)));
    if files.is_ok_and(|it| it.len() > LOG_SEGMENTS)
        || may_be_store
            && machine.disk().used() > budget / 2 + world.setup.disks.foreign_bytes(machine.number)
    {
        machine.excused_until.update(|it| it.max(world.now() + SECOND));
    }
}

/// The truth as of now.
pub(crate) fn truth(world: &World) -> std::cell::Ref<'_, Truth> {
    if world.truth.borrow().sampled_at < world.now() {
        world.truth.borrow_mut().sample(world);
    }
    world.truth.borrow()
}
