//! The order between the durable states of a replica, checked on what the worst power loss would leave right now.

use super::ledger::Log;
use super::quorum::{GROUPS, published};
use super::{broken, ensure};
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{ProcessId, World};
use holdfast_consensus::message::Message;
use holdfast_consensus::{LogId, MemberId, Micros, Recovered};
use holdfast_fsm::store::STORE_FILE;
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::{Disk, DiskFile, Identity, IdentityState, Mode, inspect, promise};
use holdfast_sim::check::durable_promises;
use holdfast_sim::check::ground_truth::GroundTruth;
use std::fmt::Display;

/// Recovering a log is too slow for each acknowledgement, so one in this many is checked.
const SAMPLED: u64 = 64;
/// So is verifying a store. After this many commits by one process, one in [`SAMPLED_COMMITS`] is checked.
const CHECKED_IN_FULL: u64 = 4;
const SAMPLED_COMMITS: u64 = 16;
const FILES: &[&str] = &["identity", "formed", "promise", "log/", "snap/", STORE_FILE];

/// What the directory of one replica held when it last changed.
#[derive(Default)]
pub(super) struct Durable {
    generation: u64,
    commits: (Option<ProcessId>, u64),
    /// The store was not read at its last commit, and may have moved on.
    is_store_old: bool,
    /// The files were not read at their last change, because they may have been corrupt.
    is_unknown: bool,
    /// The names of its files, and the start of the store, which each commit rewrites.
    names: Vec<String>,
    superblock: Vec<u8>,
    identity: Option<Identity>,
    log: Recovered,
    store: LogId,
    snapshot: u64,
    lease: Micros,
    /// When the last read lease that it has granted ends.
    promised_until: Micros,
    acknowledged: (LogId, u64),
}

fn unreadable(why: impl Display) -> String {
    format!("could not start after a power loss: {why}")
}

fn superblock(disk: &impl Disk) -> Result<Vec<u8>, String> {
    let mut superblock = Vec::new();
    if let Ok(file) = disk.open(STORE_FILE, Mode::Read) {
        let length = file.len().map_err(unreadable)?.min(512);
        superblock.resize(length.try_into().map_err(unreadable)?, 0);
        file.read_at(0, &mut superblock).map_err(unreadable)?;
    }
    Ok(superblock)
}

/// Only damaged files are exempt. A member that may stop for another reason still keeps its order.
fn is_exempt(machine: &Machine) -> bool {
    machine.may_fail.get() && machine.is_tampered.get() || machine.is_scarred.get()
}

impl Durable {
    /// Reads the directory if its files or its store have changed, or if `is_due`.
    pub(super) fn check(
        &mut self,
        world: &World,
        at @ (machine, group): (&Machine, usize),
        is_due: bool,
    ) -> Result<(), String> {
        if self.generation != machine.generation.get() || is_exempt(machine) {
            *self = Self { generation: machine.generation.get(), ..Self::default() };
        }
        self.is_unknown = is_exempt(machine);
        if self.is_unknown {
            return Ok(());
        }
        let disk = machine.synced(group, FILES).map_err(unreadable)?;
        self.lease = promise::longest(&disk);
        self.covers_leases(world)?;
        let identity = inspect::identity(&disk).map_err(unreadable)?;
        // A directory without a synced file is absent.
        let names = ["", "log", "snap"].map(|dir| disk.list(dir).unwrap_or_default()).concat();
        let superblock = superblock(&disk)?;
        let reads_store = superblock != self.superblock && self.samples_store(machine);
        if !is_due && !reads_store && (&names, &identity) == (&self.names, &self.identity) {
            self.superblock = superblock;
            return Ok(());
        }
        let is_same = |old: &Identity| {
            identity.as_ref().is_some_and(|new| {
                new == old || new.member == old.member && old.state != IdentityState::Formed
            })
        };
        ensure!(
            self.identity.as_ref().is_none_or(is_same),
            "changes its identity from {:?} to {identity:?}",
            self.identity
        );
        let is_formed = identity.as_ref().is_some_and(|it| it.state == IdentityState::Formed);
        ensure!(
            is_formed || superblock.is_empty() && !names.iter().any(|it| it == "formed"),
            "has {names:?}, but its identity is {identity:?}"
        );
        let Some(identity) = identity else { return Ok(()) };
        let old =
            std::mem::replace(&mut self.log, inspect::proved(&disk).map_err(unreadable)?).hard;
        let snapshots =
            names.iter().filter_map(|it| it.strip_suffix(".snap")?.split_once('-')?.0.parse().ok());
        self.snapshot = snapshots.max().unwrap_or(0);
        let relies_on_store = self.log.base.index.0 > self.snapshot;
        if relies_on_store {
            world.mark("log-released-by-a-checkpoint");
        }
        if reads_store || relies_on_store && self.log.base.index > self.store.index {
            let options = StoreOptions {
                group: GROUPS[group],
                ..StoreOptions::small(identity.cluster, identity.epoch)
            };
            self.store = Metastore::inspect(&disk, &options)
                .map_err(unreadable)?
                .map(|it| it.last)
                .unwrap_or_default();
        }
        let new = self.log.hard;
        // A log that is reopened after a failed sync drops what that sync has not confirmed.
        ensure!(
            machine.is_excused(world.now())
                || new.term > old.term
                || new.term == old.term && old.voted_for.is_none()
                || new == old,
            "replaces {old:?} with {new:?}"
        );
        (self.names, self.superblock, self.identity) = (names, superblock, Some(identity.clone()));
        self.check_order(world, at, &identity)
    }

    fn samples_store(&mut self, machine: &Machine) -> bool {
        let count = if self.commits.0 == machine.process() { self.commits.1 + 1 } else { 0 };
        self.commits = (machine.process(), count);
        self.is_store_old = count > CHECKED_IN_FULL && !count.is_multiple_of(SAMPLED_COMMITS);
        !self.is_store_old
    }

    fn check_order(
        &self,
        world: &World,
        (machine, group): (&Machine, usize),
        identity: &Identity,
    ) -> Result<(), String> {
        let (Self { log, store, snapshot, .. }, ledger) = (self, world.ledger.borrow());
        let committed = |index: u64| ledger.log(group).step(index).map(|it| it.entry.id);
        let holds = |id: LogId| {
            id.index < log.base.index || id == log.base || log.term_at(id.index) == Some(id.term)
        };
        let record =
            ledger.metadata.record(&format!("groups/{}", GROUPS[1]), ledger.metadata.end());
        let (is_empty, published) =
            (identity.state == IdentityState::Empty, published(machine, group));
        let status = published.as_ref().and_then(|it| it.replica.as_ref());
        let hello = machine.node().filter(|_| group == 0).map(|it| it.peers().me());
        let is_covered = log.base.index <= store.index;
        let broken = broken! {
            "a corrupt log" unless log.corrupt.is_empty() && log.fenced.is_none(),
            "a term before it has a cluster" unless !is_empty || log.hard.term.0 == 0,
            "an entry of a term that it does not have" unless log.last.term <= log.hard.term,
            "a commit index without the committed entry"
                unless log.commit <= log.last.index && committed(log.commit.0).is_none_or(holds),
            "a store at an entry that is not committed"
                unless committed(store.index.0).unwrap_or_default() == *store,
            "a store that is ahead of its log" unless holds(*store),
            "a log that starts after its snapshot and its store"
                unless log.base.index.0 <= *snapshot || world.setup.may_omit_snapshots() && is_covered,
            "a snapshot of entries that are not committed" unless *snapshot <= ledger.log(group).end(),
            "an epoch that the group's record does not have"
                unless group == 0 || is_empty || record["founded"]["epoch"] == identity.epoch,
            "less than the durable index that it reports"
                unless status.and_then(|it| committed(it.durable.index.min(it.commit).0)).is_none_or(holds),
            "a lower term than it presents to its peers"
                unless hello.is_none_or(|it| it.term <= log.hard.term),
        };
        broken.map_or(Ok(()), |what| {
            Err(format!("has synced {what}: the store is at {store}, the snapshot at {snapshot}, and the log is {log:?}"))
        })
    }

    /// A member that restarts withholds its acknowledgements for the duration on its disk.
    fn covers_leases(&self, world: &World) -> Result<(), String> {
        let left = self.promised_until.saturating_sub(world.now());
        ensure!(
            left <= self.lease,
            "has granted a read lease for another {left} microseconds, but its disk records {}",
            self.lease
        );
        Ok(())
    }

    /// The identity, the checkpoint and the snapshot that a replica reports are on its disk.
    pub(super) fn check_claims(&self, (machine, group): (&Machine, usize)) -> Result<(), String> {
        let published =
            published(machine, group).filter(|_| !is_exempt(machine) && !self.is_unknown);
        let Some(status) = published.as_ref().and_then(|it| it.replica.as_ref()) else {
            return Ok(());
        };
        let Self { identity, log, store, snapshot, .. } = self;
        let is_own = identity
            .as_ref()
            .is_some_and(|it| it.member == status.member && it.state == IdentityState::Formed);
        // After a failed sync the store may be rebuilt, and the status follows later.
        let has_store = status.applied.durable.index <= store.index
            || self.is_store_old
            || machine.is_excused(crate::world::world().now());
        // A snapshot that the log has passed may be removed before the replica hears of that compaction.
        let has_snapshot = status.snapshot.0 <= *snapshot || status.snapshot < log.base.index;
        ensure!(
            is_own && has_store && has_snapshot,
            "has synced {identity:?}, a store at {store} and a snapshot at {snapshot}, but reports {status:?}"
        );
        Ok(())
    }

    /// Nothing is promised to a peer before it is durable.
    pub(super) fn on_send(
        &mut self,
        world: &World,
        at: (&Machine, usize),
        to: MemberId,
        message: &Message,
    ) -> Result<(), String> {
        let Some(me) = self.identity.as_ref().map(|it| it.member) else { return Ok(()) };
        let is_due = match *message {
            Message::AppendReply { promise, result, .. } => {
                self.promised_until = self.promised_until.max(world.now() + promise);
                self.covers_leases(world)?;
                let (last, count) = &mut self.acknowledged;
                let is_new = result.is_ok_and(|id| std::mem::replace(last, id) != id);
                *count += u64::from(is_new);
                is_new && *count % SAMPLED == 1
            }
            Message::Vote { pre, .. } | Message::VoteReply { pre, granted: true, .. } => !pre,
            Message::VoteReply { .. }
            | Message::TimeoutNow { .. }
            | Message::Append { .. }
            | Message::SnapshotOffer { .. }
            | Message::SnapshotChunk { .. }
            | Message::SnapshotAck { .. }
            | Message::Forward { .. }
            | Message::ForwardReply { .. }
            | Message::ForwardCommitted { .. }
            | Message::ReadIndex { .. }
            | Message::ReadIndexReply { .. }
            | Message::Confirm { .. }
            | Message::ConfirmReply { .. }
            | Message::Repair { .. }
            | Message::RepairReply { .. }
            | Message::Replicated { .. } => false,
        };
        if !is_due || is_exempt(at.0) {
            return Ok(());
        }
        self.check(world, at, true)?;
        let mut ground = GroundTruth::default();
        ground.proved(&self.log);
        durable_promises::check("is early: it", me, to, message, &ground).map_err(|it| it.evidence)
    }
}

/// Checks a new version of a group's record. A member id is durable before it is registered, and a group bootstraps once.
pub(super) fn on_record(world: &World, log: &Log, name: &str) -> Result<(), String> {
    let (old, new) = (log.record(name, log.end() - 1), log.record(name, log.end()));
    ensure!(
        old["founded"].is_null() || old["founded"] == new["founded"],
        "a group bootstraps again: {new} replaces {old}"
    );
    for machine in world.machines.iter().filter(|it| !it.may_fail.get()) {
        let id = |group| {
            Ok::<_, String>(
                inspect::identity(&machine.synced(group, &["identity"]).map_err(unreadable)?)
                    .map_err(unreadable)?
                    .map_or(0, |it| it.member.0),
            )
        };
        let here = &new["here"][&machine.name];
        let is_new = *here != old["here"][&machine.name] && here["node"] == id(0)?;
        ensure!(
            !is_new || here["member"] == id(1)?,
            "{} registers as {here} before that is durable",
            machine.name
        );
    }
    Ok(())
}

/// A broker may write to a partition's directory as soon as it exists. Its topic, stamp and volume come first.
pub(super) fn check_partitions(world: &World, machine: &Machine) -> Result<(), String> {
    let names = machine.disk().list(&format!("{DATA_DIR}/data/topics")).unwrap_or_default();
    if names.is_empty() {
        return Ok(());
    }
    let (disk, end) =
        (machine.synced(0, &["data/"]).map_err(unreadable)?, world.ledger.borrow().metadata.end());
    let is_synced =
        |path: &str| disk.open(path, Mode::Read).and_then(|it| it.len()).is_ok_and(|it| it > 0);
    let is_early = |name: &&String| {
        !is_synced("data/volume")
            || !is_synced(&format!("data/topics/{name}/stamp"))
            || name[..16] > *format!("{end:016x}")
    };
    names.iter().find(is_early).map_or(Ok(()), |it| {
        Err(format!(
            "{} has the directory {it} before its topic, stamp and volume are durable",
            machine.name
        ))
    })
}
