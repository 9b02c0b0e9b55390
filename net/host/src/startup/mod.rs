//! The lifecycle of group 0, which runs on the host's core thread:
//!
//! 1. The caller opens and locks the data directory.
//! 2. [`Startup::listen`] starts the transport.
//! 3. [`Startup::admit`] bootstraps or joins a cluster, or checks an existing member for a rollback.
//! 4. The caller opens the state machine and the replica.
//! 5. [`Startup::run`] runs the event loop, and [`Stopped::close`] closes the storage.

mod bootstrap;
mod remembered;
mod rollback;

pub use rollback::wait_of_copy;

use crate::copies::CopiedGroups;
use crate::critical::spawn_critical;
use crate::error::HostError;
use crate::handle::Handle;
use crate::handle::inbox::{Inbox, Input, inbox};
use crate::handle::state::{Phase, Published};
use crate::host_core::{HostCore, Settings};
use crate::log_limiter::LogLimiter;
use crate::metrics::Metrics;
use crate::peer::pace::PeerTimeouts;
use crate::peer::{Listener, PeerEvent, Peers, Setup};
use crate::runner::lanes::Workers;
use crate::runner::link::Link;
use crate::runner::{Opened, RealLog, Runner, Stopped};
use crate::tls;
use holdfast_consensus::bootstrap::AwaitedRestore;
use holdfast_consensus::fault::HasRemedy;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::handshake::{Hello, PROTOCOL_VERSION};
use holdfast_consensus::peer_records::StateAtOpen;
use holdfast_consensus::replica::Replica;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Membership, Term};
use holdfast_env::{self as env, Executor};
use holdfast_log::RealDisk;
use holdfast_log::disk::Watch;
use holdfast_log::startup::Directory;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The limit of group 0's in-flight calls, in bytes.
const CALL_BYTES: usize = 64 << 20;
/// How often a waiting host updates its list of unreachable peers.
const UPDATE_EVERY: Duration = Duration::from_secs(1);

/// An input that matters before the replica runs.
enum Event {
    Hello { hello: Box<Hello>, is_witness: bool },
    Gone(String),
    Stop,
}

/// A host whose replica does not run yet.
pub struct Startup {
    /// The host.
    pub host: Arc<HostCore>,
    /// Its data directory.
    pub disk: RealDisk,
    /// The label of the backup that an empty directory restores.
    pub(crate) backup: Option<String>,
    /// The restore whose cluster an empty directory waits for. Set it before [`Self::listen`].
    pub restore: Option<AwaitedRestore>,
    inbox: Inbox,
    /// Runs the transport and the event loop.
    executor: Arc<Executor>,
    remembered: remembered::PeersFile,
}

/// The result of the core thread.
pub struct Running<E>(oneshot::Receiver<Result<(), E>>);

impl<E: From<HostError>> Running<E> {
    /// Waits until the host has stopped and released its directory.
    pub async fn join(self) -> Result<(), E> {
        self.0.await.unwrap_or_else(|_| Err(HostError::Panicked.into()))
    }
}

impl Startup {
    /// Creates the data directory and the transport. Call it inside a tokio runtime.
    pub fn new(settings: Settings) -> Result<Self, HostError> {
        let dir = &settings.data_dir;
        let disk_error = |error| HostError::Disk { dir: dir.display().to_string(), error };
        let disk = env::create_disk(dir).map_err(disk_error)?;
        let executor = Arc::new(Executor::start("holdfast-raft").map_err(HostError::Thread)?);
        let ((sender, inbox), metrics) = (inbox(), Arc::new(Metrics::default()));
        let disk = disk.watched(Arc::clone(&metrics) as Arc<dyn Watch>);
        let primary = Handle::new(sender, Arc::clone(&metrics), CALL_BYTES);
        let remembered = remembered::read(dir).map_err(disk_error)?;
        remembered.report();
        crate::rivals::check_source(&disk).map_err(disk_error)?;
        let to_loop = primary.clone();
        let deliver = Arc::new(move |event| {
            to_loop.send(Input::Peer(event));
        });
        let peers = {
            let _entered = executor.enter();
            Peers::new(initial_hello(&settings), setup(&settings, &remembered), metrics, deliver)
        };
        peers.close_with_runtime();
        let builds = remembered.contents.builds.clone();
        let copies = CopiedGroups::new(remembered.copied_groups(&disk).map_err(disk_error)?);
        let host = Arc::new(HostCore::new(settings, peers, primary, builds, copies)?);
        spawn_critical(
            "peers file writer",
            remembered::write_loop(Arc::clone(&host), remembered.written()),
        );
        if let Some(security) = host.settings.security.clone() {
            let reload =
                tls::watch(security, Arc::clone(&host.metrics), host.settings.reload_on_sighup);
            let state = Arc::clone(&host.primary.state);
            spawn_critical("certificate reload", async move {
                tokio::select! {
                    biased;
                    () = reload => {}
                    _ = state.wait_for(Published::is_ending) => {}
                }
            });
        }
        Ok(Self { host, disk, backup: None, restore: None, inbox, executor, remembered })
    }

    /// Runs `lifecycle` on the core thread. However it ends, the host then publishes that and closes its connections.
    pub fn spawn<E: From<HostError> + HasRemedy + Send + 'static>(
        self,
        lifecycle: impl AsyncFnOnce(Self) -> Result<(), E> + Send + 'static,
    ) -> Result<Running<E>, HostError> {
        let (host, (sender, result)) = (Arc::clone(&self.host), oneshot::channel());
        let core = move || async move {
            let executor = Arc::clone(&self.executor);
            let end = env::catch_panic(pin!(lifecycle(self))).await;
            let end = end.unwrap_or_else(|_| Err(HostError::Panicked.into()));
            let phase =
                end.as_ref().map_or_else(|e| Phase::Stopped(host.explain(e)), |()| Phase::Stopping);
            host.primary.state.update(|p| p.phase = phase);
            host.groups.stop();
            host.peers.close();
            drop(executor);
            if sender.send(end).is_err() {
                tracing::debug!("no task is waiting for the host to stop");
            }
        };
        env::thread("holdfast-core", core).map_err(HostError::Thread)?;
        Ok(Running(result))
    }

    /// Starts to listen and dial as the member that owns the directory.
    pub fn listen(
        &self,
        directory: &mut impl Directory,
        listener: Listener,
    ) -> Result<(), HostError> {
        let listener = {
            let _entered = self.executor.enter();
            listener.reregistered().map_err(HostError::Thread)?
        };
        let peers = &self.host.peers;
        let (recovered, identity) = (directory.recovered(), directory.identity());
        let bootstraps = identity.cluster == ClusterId::default();
        peers.present(false, |me| {
            (me.member, me.cluster, me.epoch) = (identity.member, identity.cluster, identity.epoch);
            (me.boot, me.term) = (recovered.boot, recovered.hard.term);
            (me.durable, me.commit) = (recovered.last, recovered.commit);
            me.initial_members =
                self.bootstrap_for(identity.member).advertised().filter(|_| bootstraps);
            me.membership =
                recovered.memberships.last().map(|(_, m)| m.clone()).unwrap_or_default();
        });
        peers.present_doubt(0, self.remembered.is_copy || recovered.fenced.is_some());
        peers.rivals().is_lineage_unknown = self.host.settings.is_lineage_unknown;
        self.remembered.restore_records(peers);
        peers.start_on(listener);
        Ok(())
    }

    /// Waits until the replica may start. Returns false if the host was asked to stop first.
    /// `on_bootstrap` runs just before the directory becomes an initial member of a new cluster.
    pub async fn admit<D: Directory, E: From<D::Error> + From<HostError>>(
        &self,
        directory: &mut D,
        on_bootstrap: impl FnOnce(),
    ) -> Result<bool, E> {
        // A new member has not voted or acknowledged anything, so it cannot have been rolled back.
        if directory.is_formed() {
            self.host.look_for_rivals(&self.disk).await?;
            if !self.check_for_rollback(directory).await? {
                return Ok(false);
            }
            // As in `next_event`, the timer must outlive the caller's runtime.
            let _entered = self.executor.enter();
            self.host.look_for_descendants().await;
            Ok(true)
        } else {
            self.bootstrap(directory, on_bootstrap).await
        }
    }

    /// Runs the replica until it stops, then stops the additional groups.
    pub async fn run<M: StateMachine>(
        self,
        mut replica: Replica<RealLog, M>,
        log: RealLog,
        machine: M,
    ) -> Result<Stopped<M>, HostError> {
        let Self { host, inbox, executor, .. } = self;
        if let Some(floor) = host.copied_groups.floor(0) {
            replica.set_vote_floor(floor);
        }
        replica.allow_lag(host.settings.lag);
        replica.set_snapshot_policy(host.settings.snapshot_policy);
        let link = Link::primary(
            Arc::clone(&host),
            replica.core().member(),
            StateAtOpen::of(&log.recovered()),
        );
        let workers = Workers::dedicated().map_err(HostError::Thread)?;
        let runner =
            Runner::start(Opened { replica, log, machine }, link, host.primary.clone(), workers);
        let event_loop = {
            let _entered = executor.enter();
            env::spawn(runner.run(inbox))
        };
        let mut stopped = event_loop.await.map_err(|_| HostError::Panicked)?;
        // The additional groups transfer their leadership while the transport still receives
        // messages.
        host.groups.stop();
        host.groups.ended().await;
        host.peers.hang_up();
        host.registry().inspect(|registry| registry.cancel_exports());
        stopped.join().await;
        if stopped.is_clean() {
            remembered::write_at_shutdown(&host);
        }
        Ok(stopped)
    }

    /// Publishes why the host waits, and logs it when it changes.
    fn report(&self, log_limiter: &LogLimiter, text: String, is_error: bool) {
        if log_limiter.is_news("waiting", &text) {
            match is_error {
                true => tracing::error!("{text}"),
                false => tracing::info!("{text}"),
            }
        }
        let (state, waiting) = (&self.host.primary.state, Phase::Waiting(text));
        if state.get().phase != waiting {
            state.update(|p| p.phase = waiting);
        }
    }

    /// Waits for an input. Calls are rejected, and peer messages are dropped because Raft resends what matters.
    async fn next_event(&self, within: Duration) -> Option<Event> {
        // The timer must outlive the caller's runtime. This thread runs nothing else while it waits.
        let _entered = self.executor.enter();
        match self.inbox.next(within).await? {
            Input::Peer(PeerEvent::Hello { hello, is_witness }) => {
                return Some(Event::Hello { hello, is_witness });
            }
            Input::Peer(PeerEvent::Gone(name)) => return Some(Event::Gone(name)),
            Input::Stop => return Some(Event::Stop),
            Input::Call(call) => {
                self.host.metrics.inbox_depth.fetch_sub(1, std::sync::atomic::Ordering::Relaxed);
                if !call.reply.reject(Refusal::NotLeader { hint: None }) {
                    tracing::debug!("a caller left before the replica started");
                }
            }
            Input::Request(pending) => pending.not_leader(),
            _ => {}
        }
        None
    }
}

fn setup(settings: &Settings, remembered: &remembered::PeersFile) -> Setup {
    // Peers use the listed address, but the one of the listener may be newer.
    let listed = settings.members.iter().find(|at| at.name == settings.name).map(|at| &at.address);
    let listed = listed.filter(|listed| **listed != settings.peer_addr);
    Setup {
        listed: settings.members.clone(),
        remembered: remembered.contents.addresses.clone(),
        mine: listed.into_iter().chain([&settings.peer_addr]).cloned().collect(),
        token: settings.token.clone(),
        pace: PeerTimeouts::new(settings.timing.election_min_ms, settings.timing.election_max_ms),
        security: settings.security.clone(),
    }
}

/// The hello of a host whose directory is not open yet.
fn initial_hello(settings: &Settings) -> Hello {
    Hello {
        protocol: PROTOCOL_VERSION,
        name: settings.name.clone(),
        member: MemberId(0),
        cluster: ClusterId::default(),
        epoch: 0,
        group: 0,
        boot: 0,
        term: Term(0),
        durable: LogId::default(),
        commit: Index(0),
        initial_members: None,
        membership: Membership::default(),
        http: settings.api.clone(),
        build: env!("CARGO_PKG_VERSION").to_owned(),
        newest_type: settings.newest_type,
        volume: 0,
    }
}
