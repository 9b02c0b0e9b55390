//! Starting and ending a node.

use super::forming::form;
use super::history::History;
use super::inbox::{Inbox, Sender, inbox};
use super::lanes::Lanes;
use super::levels::Levels;
use super::members::Wished;
use super::probation::serve_probation;
use super::runtime::{End, Runtime};
use super::scrub::Scrubber;
use super::state::{Phase, State};
use super::walk::Walker;
use super::{BURST_BYTES, CALL_BYTES, Input, Node, age, compared, expiry, lease, remembered, tend};
use crate::auth::{self, Auth};
use crate::clock;
use crate::config::{Config, Timing};
use crate::group::Groups;
use crate::metrics::Metrics;
use crate::peer::pace::Pace;
use crate::peer::{Deliver, PeerAddress, Peers, Setup};
use crate::plane::worker::Worker;
use crate::plane::{assign, moves, reaping, takeover};
use crate::streams::{self, Streams};
use crate::tls::{self, Security};
use crate::vital::vital;
use holdfast_consensus::fault::{LogFault, StopReason};
use holdfast_consensus::handshake::{Hello, PROTOCOL_VERSION};
use holdfast_consensus::replica::{Lag, ReplicaConfig};
use holdfast_consensus::testimony::Past;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Membership, Term};
use holdfast_fsm::command::kind;
use holdfast_fsm::plane::{Plane, PlaneError};
use holdfast_fsm::records::VolumeId;
use holdfast_fsm::start::{Plan, StartError};
use holdfast_fsm::startup::{Directory, Member, Partitions, Refusal};
use holdfast_fsm::{Metastore, StoreOptions, View};
use holdfast_log::disk::Watch;
use holdfast_log::home::hold;
use holdfast_log::{HomeError, HomeOptions, Identity, LogOptions, RealDisk};
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, RwLock};
use std::thread::JoinHandle;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, oneshot};

/// The reason a node failed to start or stopped.
#[derive(Debug, Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error("data_dir {dir}: {error}")]
    Home {
        /// The directory.
        dir: String,
        /// The cause.
        error: HomeError,
    },
    /// The data directory cannot be used during bootstrap.
    #[error(transparent)]
    Forming(#[from] HomeError),
    /// The directory cannot be created or read.
    #[error("data_dir {dir}: {error}")]
    Disk {
        /// The directory.
        dir: String,
        /// The cause.
        error: io::Error,
    },
    /// The log, snapshots and store are inconsistent or unreadable.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The directories of the node's partitions cannot be used.
    #[error(transparent)]
    Plane(#[from] PlaneError),
    /// The replica stopped, or never started.
    #[error("{0}")]
    Stopped(StopReason),
    /// The log failed during shutdown.
    #[error("{0}")]
    Log(#[from] LogFault),
    /// The system's random number generator failed.
    #[error("the system's random number generator failed: {0}")]
    Random(io::Error),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// A thread of the node panicked.
    #[error("a thread of the node panicked; the log has the message")]
    Panicked,
}

impl From<Refusal> for NodeError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Directory { why, .. } => Self::Forming(why),
            Refusal::Store(why) => Self::Start(why),
            Refusal::Replica(why) => Self::Stopped(why),
            // A part that a later build adds to the start.
            other => Self::Stopped(StopReason::NeedsOperator(other.to_string())),
        }
    }
}

/// A running node.
pub struct Running {
    /// The handle for clients.
    pub node: Arc<Node>,
    ended: oneshot::Receiver<Result<(), NodeError>>,
    thread: JoinHandle<()>,
}

impl Running {
    /// Waits for the core loop to exit. Returns `Ok` after a graceful shutdown.
    ///
    /// # Errors
    /// [`NodeError`] if the replica stopped itself.
    pub async fn join(self) -> Result<(), NodeError> {
        let Self { node, ended, thread } = self;
        let opening = async {
            node.stopping.notified().await;
            if node.published().phase != Phase::Starting {
                std::future::pending::<()>().await;
            }
        };
        let end = tokio::select! {
            end = ended => end,
            // Reading a long log is not worth waiting for: nothing was told to anybody yet, and an open that
            // ends anywhere can be repeated.
            () = opening => return Ok(()),
        };
        node.groups.stop();
        node.groups.ended().await;
        // The sender is dropped before the thread ends, so this does not wait for long.
        if thread.join().is_err() {
            return Err(NodeError::Panicked);
        }
        end.unwrap_or(Err(NodeError::Panicked))
    }
}

/// Starts a node. Call it inside a tokio runtime.
///
/// The handle is usable immediately, while the core thread opens the data directory and reads the
/// log. If the directory is unusable, it is left unmodified and [`Running::join`] returns the
/// error.
///
/// # Errors
/// [`NodeError`] if the directory cannot be created or a thread cannot be started.
pub fn start(config: Config, peer_listener: TcpListener) -> Result<Running, NodeError> {
    start_with(config, None, peer_listener)
}

/// Like [`start`], for a node with TLS certificates.
///
/// # Errors
/// As [`start`].
pub fn start_with(
    config: Config,
    security: Option<Arc<Security>>,
    peer_listener: TcpListener,
) -> Result<Running, NodeError> {
    start_as(config, security, peer_listener, kind::NEWEST)
}

/// Like [`start_with`], for a node that acts as an older build with this newest entry type. It
/// announces that type so that the cluster uses no newer one, and it rejects a store that already
/// has.
///
/// # Errors
/// As [`start`].
pub fn start_as(
    config: Config,
    security: Option<Arc<Security>>,
    peer_listener: TcpListener,
    newest_type: u16,
) -> Result<Running, NodeError> {
    start_within(config, security, peer_listener, newest_type, Lag::default())
}

/// Like [`start_as`], for a node that is ready only while it lags its leader by no more than this.
///
/// # Errors
/// As [`start`].
pub fn start_within(
    config: Config,
    security: Option<Arc<Security>>,
    peer_listener: TcpListener,
    newest_type: u16,
    lag: Lag,
) -> Result<Running, NodeError> {
    // Looks whether the directory is new, before anything is made there.
    let auth = Auth::new(&config, security.is_some()).map_err(NodeError::Random)?;
    let disk = RealDisk::create(&config.data_dir).map_err(|error| {
        let dir = config.data_dir.display().to_string();
        NodeError::Disk { dir, error }
    })?;
    let (inbox, inputs) = inbox();
    let metrics = Arc::new(Metrics::default());
    let disk = disk.watched(Arc::clone(&metrics) as Arc<dyn Watch>);
    let deliver = to_core(inbox.clone());
    let remembered = remembered::read(&config.data_dir);
    let addresses = remembered.memory.addresses.clone();
    let setup = Setup { security: security.clone(), ..setup(&config, addresses) };
    let peers = Peers::new(nobody(&config, newest_type), setup, Arc::clone(&metrics), deliver);
    let view = Arc::new(OnceLock::new());
    if let Some(security) = &security {
        vital("certificates", tls::watch(Arc::clone(security), Arc::clone(&metrics)));
    }
    let node = Arc::new(Node {
        config,
        security,
        auth,
        metrics,
        peers,
        state: Arc::new(State::new()),
        view: Arc::clone(&view),
        history: OnceLock::new(),
        inbox: inbox.clone(),
        calls: Arc::new(Semaphore::new(CALL_BYTES)),
        bursts: Arc::new(Semaphore::new(BURST_BYTES)),
        request_prefix: clock::random_u64().map_err(NodeError::Random)?,
        requests: AtomicU64::new(0),
        report: RwLock::default(),
        partitions: RwLock::default(),
        remote_keys: OnceLock::new(),
        currency: age::Currency::default(),
        log_clock: expiry::LogClock::default(),
        stopping: Notify::new(),
        groups: Groups::default(),
        streams: Streams::default(),
        levels: Levels::new(newest_type),
        wished: Wished::default(),
    });
    vital("memory of addresses", remembered::keep(Arc::clone(&node), remembered.written()));
    vital("promises to leaders", lease::run(Arc::clone(&node), disk.clone()));
    begin_tasks(&node);
    let (ending, ended) = oneshot::channel();
    let handle = tokio::runtime::Handle::current();
    let core = Core { node: Arc::clone(&node), inbox, view, handle, disk, remembered, lag };
    let thread = std::thread::Builder::new()
        .name("holdfast-core".into())
        .spawn(move || {
            let end = core.run(peer_listener, inputs);
            if ending.send(end).is_err() {
                tracing::debug!("no task is waiting for the core loop to end");
            }
        })
        .map_err(NodeError::Thread)?;
    Ok(Running { node, ended, thread })
}

/// Hands what peers say to the core loop.
fn to_core(inbox: Sender) -> Deliver {
    Arc::new(move |event| {
        if inbox.send(Input::Peer(event)).is_err() {
            tracing::debug!("a peer event arrived after the core loop had ended");
        }
    })
}

/// What a node does all the time, beside its core loop.
fn begin_tasks(node: &Arc<Node>) {
    vital("assignment of partitions", assign::run(Arc::clone(node)));
    vital("moves of partitions", moves::run(Arc::clone(node)));
    vital("partitions that come", takeover::run(Arc::clone(node)));
    vital("removal of tombstones", reaping::run(Arc::clone(node)));
    vital("members that come by themselves", tend::run(Arc::clone(node)));
    vital("keys whose time is over", expiry::run(Arc::clone(node)));
    vital("the group of the streams", streams::run(Arc::clone(node)));
    vital("the age of local reads", age::run(Arc::clone(node)));
    vital("the way into this node", auth::run(Arc::clone(node)));
}

/// What the transport is to know of this configuration.
fn setup(config: &Config, remembered: Vec<PeerAddress>) -> Setup {
    let listed = config.peers();
    // The list has the address that others use; the one that is listened on may be newer.
    let mine = listed.iter().find(|at| at.name == config.name).map(|at| at.address.clone());
    let listens = config.peer_addr.to_string();
    let mine =
        mine.into_iter().filter(|listed| *listed != listens).chain([listens.clone()]).collect();
    let Timing { election_min_ms, election_max_ms, .. } = config.timing;
    let pace = Pace::new(election_min_ms, election_max_ms);
    Setup { listed, remembered, mine, token: config.token.clone(), pace, security: None }
}

fn fresh_member() -> Result<MemberId, NodeError> {
    let id = clock::random_u64().map_err(NodeError::Random)?;
    // Zero means "nobody".
    Ok(MemberId(id.max(1)))
}

/// This node before its directory has said which member it is.
fn nobody(config: &Config, newest_type: u16) -> Hello {
    Hello {
        protocol: PROTOCOL_VERSION,
        name: config.name.clone(),
        member: MemberId(0),
        cluster: ClusterId::default(),
        epoch: 0,
        group: 0,
        boot: 0,
        term: Term(0),
        durable: LogId::default(),
        commit: Index(0),
        forming: None,
        membership: Membership::default(),
        http: config.http_advertise.clone(),
        build: env!("CARGO_PKG_VERSION").to_owned(),
        newest_type: newest_type.min(kind::NEWEST),
        volume: 0,
    }
}

/// The member that the directory belongs to.
fn hello(config: &Config, newest_type: u16, directory: &mut Directory<RealDisk>) -> Hello {
    let recovered = directory.log().recovered();
    let identity = directory.identity();
    let forming = config.forming();
    let unformed = identity.cluster == ClusterId::default();
    Hello {
        member: identity.member,
        cluster: identity.cluster,
        epoch: identity.epoch,
        boot: recovered.boot,
        term: recovered.hard.term,
        durable: recovered.last,
        commit: recovered.commit,
        forming: (unformed && !forming.is_empty()).then_some(forming),
        membership: recovered.memberships.last().map(|(_, m)| m.clone()).unwrap_or_default(),
        ..nobody(config, newest_type)
    }
}

/// Opens the data directory. The member id is durable before the first handshake, so that a node that is
/// started again while its cluster forms presents the same one.
fn open_directory(config: &Config, disk: RealDisk) -> Result<Directory<RealDisk>, NodeError> {
    let options = HomeOptions {
        name: config.name.clone(),
        fresh_member: fresh_member()?,
        log: LogOptions { segment_bytes: config.segment_bytes },
    };
    Directory::open(disk, &options, StoreOptions::new, Partitions::Here).map_err(|refusal| {
        match refusal {
            Refusal::Directory { why: error, .. } => {
                NodeError::Home { dir: config.data_dir.display().to_string(), error }
            }
            other => other.into(),
        }
    })
}

/// A node that acts as an older build does not touch what that build could not read.
fn refuse_newer(disk: &RealDisk, of: &Identity, newest_type: u16) -> Result<(), NodeError> {
    if newest_type == kind::NEWEST {
        return Ok(());
    }
    // Whatever else is wrong with the store, the start itself says.
    let found = Metastore::inspect(disk, &StoreOptions::new(of.cluster, of.epoch)).ok().flatten();
    match found.filter(|header| header.newest_type > newest_type) {
        Some(header) => Err(NodeError::Stopped(StopReason::NeedsOperator(format!(
            "the store has applied entries of type {}, but this node is configured to act as \
             a build that knows types up to {newest_type}; nothing was changed. Raise or \
             remove upgrade.entry_types",
            header.newest_type
        )))),
        None => Ok(()),
    }
}

/// What the core thread owns before there is a replica.
struct Core {
    node: Arc<Node>,
    inbox: Sender,
    view: Arc<OnceLock<View>>,
    handle: tokio::runtime::Handle,
    disk: RealDisk,
    remembered: remembered::Found,
    lag: Lag,
}

impl Core {
    fn run(self, listener: TcpListener, inputs: Inbox) -> Result<(), NodeError> {
        let state = Arc::clone(&self.node.state);
        let stopped =
            |error: &NodeError| state.update(|p| p.phase = Phase::Stopped(error.to_string()));
        // Why a node never started is the last line of its process, and said once.
        let mut directory =
            open_directory(&self.node.config, self.disk.clone()).inspect_err(stopped)?;
        super::private::restrict(&self.node.config.data_dir);
        let newest_type = self.node.levels.newest;
        refuse_newer(&self.disk, directory.identity(), newest_type).inspect_err(stopped)?;
        let me = hello(&self.node.config, newest_type, &mut directory);
        self.node.peers.present(false, |hello| *hello = me);
        self.remembered.recall(&self.node.peers);
        self.node.peers.begin(listener);
        let node = Arc::clone(&self.node);
        let end = self.run_replica(directory, inputs);
        if let Err(error) = &end {
            if let NodeError::Stopped(reason) = error {
                super::observe::stopped(&node, 0, reason);
            }
            tracing::error!("the node stops: {error}");
            stopped(error);
        }
        end
    }

    fn run_replica(
        self,
        mut directory: Directory<RealDisk>,
        inputs: Inbox,
    ) -> Result<(), NodeError> {
        let node = &self.node;
        // Whoever becomes a member only now has no past.
        let (was_member, moved) = (directory.is_formed(), self.remembered.moved);
        if !form(&mut directory, node, &inputs)? {
            return Ok(());
        }
        if was_member
            && !serve_probation(&mut directory, &node.config, &node.peers, &inputs, moved)?
        {
            return Ok(());
        }
        let seed = clock::random_u64().map_err(NodeError::Random)?;
        let config = |identity: &Identity| replica_config(&node.config, identity.member);
        let member = directory.start(config, seed, clock::now())?;
        report_plan(&member.plan);
        let plane = open_plane(&member, node)?;
        // The lock keeps the directory ours until this function returns.
        let Member { lock: _lock, log, store: mut machine, mut replica, .. } = member;
        replica.allow_lag(self.lag);
        machine.act_as(node.levels.newest);
        let past = Past::of(&log.recovered());
        warn_of_new_volume(&plane, log.recovered().last);
        let (walker, view) = (Walker::start(machine.view())?, machine.view());
        if self.view.set(machine.view()).is_err() {
            tracing::error!("the view was set twice");
        }
        // Half of the connections, so that others are served whoever follows.
        let (state, most) = (Arc::clone(&node.state), node.config.http_connections / 2);
        let history = History::new(log.reader(), view.clone(), state, most);
        node.history.get_or_init(|| Arc::new(history));
        let scrubber = Scrubber::start(log.reader().scrub(), node, &self.inbox)?;
        let lanes =
            Lanes::start(log, machine, &self.inbox, &node.metrics).map_err(NodeError::Thread)?;
        let (keeper, handle) = (Arc::clone(node), self.handle.clone());
        let worker = Worker::start(keeper, plane, view, handle).map_err(NodeError::Thread)?;
        let mut runtime = Runtime::new(replica, inputs, lanes, node, past);
        let end = runtime.run();
        runtime.dismiss();
        let Runtime { replica, lanes, inbox, forgotten, .. } = runtime;
        // Nobody takes anything from here on, and the store is still to be made durable: clients are refused
        // at once, and peers turn to others.
        drop(inbox);
        // The further groups hand over what they lead while they still hear the others.
        node.groups.stop();
        self.handle.block_on(node.groups.ended());
        node.peers.hang_up();
        let status = replica.status(clock::now());
        worker.join();
        walker.join();
        scrubber.join();
        let owned = lanes.join();
        if let Some(why) = forgotten {
            hold(&self.disk, &why)?;
        }
        match end {
            End::Stopped(reason) => Err(compared::end(&replica, &self.disk, reason)),
            // Not a byte of a held member changes, at its end neither.
            End::Asked if status.held.is_some() => Ok(()),
            End::Asked => {
                let (mut log, mut machine) = owned.ok_or(NodeError::Panicked)?;
                remembered::at_end(node);
                close(&mut log, &mut machine, status.proved, status.commit)
            }
        }
    }
}

/// Opens the directories of the node's partitions, and tells the peers which disk they are on.
fn open_plane(member: &Member<RealDisk>, node: &Node) -> Result<Plane<RealDisk>, NodeError> {
    let mut fresh = [0; 16];
    clock::fill_random(&mut fresh).map_err(NodeError::Random)?;
    // Zero means "no disk".
    let fresh = VolumeId(u128::from_le_bytes(fresh).max(1));
    let plane = member.open_partitions(fresh)?;
    let volume = plane.volume().volume;
    node.peers.present(true, |me| me.volume = volume.0);
    Ok(plane)
}

/// A member that has lived gets a new volume: the partitions of the old one have no copy here.
fn warn_of_new_volume(plane: &Plane<RealDisk>, last: LogId) {
    // The first entry is the configuration that formed the cluster.
    if plane.is_new() && last.index > Index(1) {
        tracing::warn!(
            "the data directory has entries up to {last} but no data plane (the directory \
             `data`): this node continues with the new volume {}. Partitions on its previous \
             volume stay assigned to that volume and have no copy here. If you still have the \
             old `data` directory, stop this node, put it back in place of the new one, and \
             start again",
            plane.volume().volume
        );
    }
}

/// Says how the store starts.
fn report_plan(plan: &Plan) {
    let text = plan_text(plan);
    match plan {
        Plan::Fresh | Plan::Replay { .. } | Plan::Install { .. } => tracing::info!("{text}"),
        Plan::Look { .. } | Plan::SetAside { .. } | Plan::Refuse(_) => tracing::error!("{text}"),
    }
}

/// What a start does with the store, in words.
pub(crate) fn plan_text(plan: &Plan) -> String {
    match plan {
        Plan::Fresh => "the store starts empty".to_owned(),
        Plan::Replay { from } => format!("the log is replayed into the store from {from}"),
        Plan::Install { snapshot } => {
            format!("the store is restored from the snapshot through {snapshot}")
        }
        Plan::Look { held } => format!(
            "this member is fenced: {held}. It neither votes nor acknowledges, \
             does not modify its log or store, and serves its readable entries to peers"
        ),
        Plan::SetAside { why } => format!("the store is set aside and rebuilt: {why}"),
        Plan::Refuse(why) => why.to_string(),
    }
}

/// An orderly end: the store made durable (only what the log holds durably), and the log's
/// end recorded, so that the next start applies nothing again.
pub(crate) fn close<L: LogStore, M: StateMachine>(
    log: &mut L,
    machine: &mut M,
    durable: LogId,
    commit: Index,
) -> Result<(), NodeError> {
    let applied = machine.applied();
    if applied.last.index <= durable.index && applied.durable != applied.last {
        match machine.checkpoint() {
            Ok(applied) => tracing::info!("the store is durable through {}", applied.last),
            // The log feeds it again at the next start.
            Err(fault) => tracing::warn!("the checkpoint at shutdown failed: {fault}"),
        }
    }
    // The second call makes the first one durable.
    log.watermark(commit)?;
    log.watermark(commit)?;
    Ok(())
}

pub(crate) fn replica_config(config: &Config, member: MemberId) -> ReplicaConfig {
    let mut replica = ReplicaConfig::new(member);
    replica.core.heartbeat = config.timing.heartbeat_ms * 1000;
    replica.core.election_min = config.timing.election_min_ms * 1000;
    replica.core.election_max = config.timing.election_max_ms * 1000;
    replica.snapshot_entries = config.snapshot_entries;
    replica.kept_entries = config.kept_entries;
    replica
}
