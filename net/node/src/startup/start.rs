//! The core thread of a node: opens the metadata store, runs it on the host, and closes it.

use super::{private, walk};
use crate::node::history::History;
use crate::node::store::{diverged, prepare_store, report_corruption, report_plan};
use crate::node::worker::Worker;
use crate::node::{Node, NodeError};
use crate::restore::{Expected, init};
use holdfast_consensus::bootstrap::AwaitedRestore;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{Index, LogId};
use holdfast_fsm::command::kind;
use holdfast_fsm::records::VolumeId;
use holdfast_fsm::startup::{Directory, Member, Partitions, Refusal};
use holdfast_fsm::{MemoryShares, Metastore, StoreOptions};
use holdfast_host::clock;
use holdfast_host::internal::{Listener, Startup};
use holdfast_log::layout::EXPECTED_MEMBERS;
use holdfast_log::{Identity, RealDisk};
use holdfast_partitions::plane::PartitionStorage;
use std::sync::Arc;

/// The weight of entries after which a checkpoint starts. The store asks for a checkpoint earlier if its overlay fills up,
/// and writes it in small steps, so a long interval does not delay the log.
const CHECKPOINT_BYTES: u64 = 64 << 20;
/// The largest command: a transaction of etcd's API with 1.5 MiB of keys and values, plus the encoding of its parts.
const COMMAND_BYTES: usize = 2 << 20;

/// Runs until the node stops.
pub(super) async fn run(
    node: &Arc<Node>,
    mut startup: Startup,
    listener: Listener,
) -> Result<(), NodeError> {
    // These errors are not logged, because the caller prints them as the last line of the process.
    let mut directory = open_directory(node, startup.disk.clone())?;
    private::restrict(&node.config.data_dir);
    reject_newer_store(&startup.disk, directory.identity(), node.levels.newest)?;
    if !directory.is_formed() {
        startup.restore = awaited_restore(&startup.disk)?;
    }
    startup.listen(&mut directory, listener)?;
    run_replica(node, startup, directory).await.inspect_err(|error| {
        if let NodeError::Stopped(reason) = error {
            node.host.report_stop(0, reason);
        }
        tracing::error!("the node stops: {error}");
    })
}

/// The member id is durable before the first handshake, so a node that restarts during bootstrap presents the same one.
fn open_directory(node: &Node, disk: RealDisk) -> Result<Directory<RealDisk>, NodeError> {
    let options = node.host.settings.home().map_err(NodeError::Random)?;
    Directory::open(disk, &options, StoreOptions::new, Partitions::Here).map_err(|refusal| {
        match refusal {
            Refusal::Directory { why: error, .. } => {
                NodeError::Home { dir: node.config.data_dir.display().to_string(), error }
            }
            other => other.into(),
        }
    })
}

/// Without its record, a restored node could bootstrap an empty cluster. So it does not start if that is unreadable.
fn awaited_restore(disk: &RealDisk) -> Result<Option<AwaitedRestore>, NodeError> {
    Expected::awaited(disk).map_err(|why| {
        NodeError::Stopped(StopReason::NeedsOperator(format!(
            "this node was restored, but {} cannot be read ({why}); run `holdfast restore` again",
            disk.root().join(EXPECTED_MEMBERS).display()
        ).into()))
    })
}

/// A node that acts as an older build does not touch what that build could not read.
fn reject_newer_store(disk: &RealDisk, of: &Identity, newest_type: u16) -> Result<(), NodeError> {
    if newest_type == kind::NEWEST {
        return Ok(());
    }
    // The normal start reports any other problem with the store.
    let found = Metastore::inspect(disk, &StoreOptions::new(of.cluster, of.epoch)).ok().flatten();
    match found.filter(|header| header.newest_type > newest_type) {
        Some(header) => Err(NodeError::Stopped(StopReason::NeedsOperator(
            format!(
                "the store has applied entries of type {}, but this node is configured to act as \
             a build that knows types up to {newest_type}; nothing was changed. Raise or \
             remove upgrade.entry_types",
                header.newest_type
            )
            .into(),
        ))),
        None => Ok(()),
    }
}

async fn run_replica(
    node: &Arc<Node>,
    startup: Startup,
    mut directory: Directory<RealDisk>,
) -> Result<(), NodeError> {
    // Every initial member records the bootstrap first, so that access to the new cluster depends neither on when a
    // node is killed nor on which one survives.
    if !startup
        .admit::<_, NodeError>(&mut directory, || node.auth.on_bootstrap(node.config()))
        .await?
    {
        return Ok(());
    }
    init::remove_mark(&startup.disk).map_err(|error| NodeError::disk(&node.config, error))?;
    let seed = clock::random_u64().map_err(NodeError::Random)?;
    let config = |identity: &Identity| {
        let mut replica = node.host.settings.replica(identity.member);
        replica.checkpoint_bytes = CHECKPOINT_BYTES;
        replica.core.command_bytes = COMMAND_BYTES;
        replica
    };
    directory.share_memory(MemoryShares::of(node.memory_budget));
    let member = directory.start(config, seed, clock::now())?;
    report_plan(&member.plan);
    report_corruption(&member.plan, &member.log, node.metrics());
    let storage = open_partition_storage(&member, node)?;
    // The lock keeps other processes out until this function returns.
    let Member { lock: _lock, log, mut store, replica, .. } = member;
    store.act_as(node.levels.newest);
    store.share_disk(Arc::clone(&node.disk_budget));
    warn_of_new_volume(&storage, log.recovered().last);
    let scanner = walk::start(node, store.view());
    let view = node.view.get_or_init(|| node.reader_of(&store.view()));
    let state = Arc::clone(&node.host.primary.state);
    // With the smallest budget, this admits about 120,000 watchers of short keys.
    let watcher_bytes = 8 * node.transfer_bytes();
    let history = || Arc::new(History::new(log.reader(), view.clone(), state, watcher_bytes));
    store.on_revision(node.history.get_or_init(history).waker());
    prepare_store(&mut store, 0, node.metrics(), node.host.settings.snapshot_policy)
        .map_err(NodeError::Thread)?;
    let worker = Worker::start(Arc::clone(node), storage, store.view());
    // Commands with `--data-dir` need this start's secret as soon as the node is ready.
    if replica.status(clock::now()).fenced.is_none() {
        node.auth.write_access_file();
    }
    let disk = startup.disk.clone();
    let stopped = startup.run(replica, log, store).await;
    // Invariant: no broker writes to a partition after another process can lock the directory.
    *node.unlocked.write().await = true;
    worker.join().await;
    scanner.join().await;
    Ok(stopped?.close(&disk, Some(diverged))?)
}

/// Opens the directories of the node's partitions, and tells the peers which disk they are on.
fn open_partition_storage(
    member: &Member<RealDisk>,
    node: &Node,
) -> Result<PartitionStorage<RealDisk>, NodeError> {
    let mut fresh = [0; 16];
    clock::fill_random(&mut fresh).map_err(NodeError::Random)?;
    // Zero means "no disk".
    let fresh = VolumeId(u128::from_le_bytes(fresh).max(1));
    let storage = member.open_partitions(fresh)?;
    let volume = storage.volume().volume;
    node.peers().present(true, |me| me.volume = volume.0);
    Ok(storage)
}

/// Warns if an existing member gets a new volume, because the partitions of the old one have no copy here.
fn warn_of_new_volume(storage: &PartitionStorage<RealDisk>, last: LogId) {
    // The first entry is the configuration that formed the cluster.
    if storage.is_new() && last.index > Index(1) {
        tracing::warn!(
            "the data directory has entries up to {last} but no partition storage (the directory \
             `data`): this node continues with the new volume {}. Partitions on its previous \
             volume stay assigned to that volume and have no copy here. If you still have the \
             old `data` directory, stop this node, put it back in place of the new one, and \
             start again. Keep the new one too if it has records",
            storage.volume().volume
        );
    }
}
