//! The lifecycle of a host whose directory holds only a log and the embedder's state machine.

use crate::admin::Admin;
use crate::clock;
use crate::error::HostError;
use crate::host::Host;
use crate::host_core::{HostCore, Settings};
use crate::peer::Listener;
use crate::restore::{BackupFile, HostDirectory};
use crate::runner::{OnDivergence, RealLog};
use crate::startup::Startup;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{LogId, Micros};
use holdfast_log::startup::{Directory, open_replica};
use holdfast_log::{IdentityState, RealDisk};
use std::sync::Arc;
use tokio::sync::oneshot;

/// A quarter of a node's cache of entries, because the memory belongs to the embedder. Older entries are read from the log.
const CACHE_BYTES: usize = 4 << 20;

type Prepare<M> =
    fn(&Arc<HostCore>, &<M as StateMachine>::View, &RealLog, &RealDisk) -> Result<(), Problem>;

/// What an application adds to the settings of its host.
#[derive(Default)]
pub(crate) struct Options {
    pub(crate) backup: Option<BackupFile>,
    /// A failing state machine is reopened for as long as it takes.
    pub(crate) outlasts_faults: bool,
    pub(crate) on_divergence: Option<OnDivergence>,
}

/// Stops a host whose start is cancelled, because no handle to it would exist.
struct StopOnDrop<'a>(Option<&'a HostCore>);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(host) = self.0 {
            host.stop();
        }
    }
}

/// Starts the core thread, and returns once the state machine is open. `prepare` runs before the replica starts.
pub(crate) async fn start<M: StateMachine>(
    settings: Settings,
    mut application: Options,
    listener: Listener,
    open: impl FnOnce(&RealDisk) -> Result<M, Problem> + Send + 'static,
    prepare: Prepare<M>,
) -> Result<Host<M>, HostError> {
    let startup = Startup::new(settings)?;
    let (host, (send_view, view)) = (Arc::clone(&startup.host), oneshot::channel());
    let admin = Admin::install(&host);
    let running = startup.spawn(async move |mut startup| {
        let options = startup.host.settings.home().map_err(HostError::Random)?;
        let host = Arc::clone(&startup.host);
        let (mut home, machine) = HostDirectory::open(&startup.disk, &options, |identity| {
            let machine = open(&startup.disk).map_err(HostError::Machine)?;
            // Invariant: a new member starts from the empty state, like every other replica of its cluster.
            if identity.state == IdentityState::Empty && machine.applied().last != LogId::default() {
                return Err(HostError::Machine(
                    "it has applied entries, but the directory has no log for them; restore the whole directory, or \
                     start a new member in another one"
                        .into(),
                ));
            }
            Ok(machine)
        })?;
        if let Some(file) = application.backup.take().filter(|_| !home.is_formed()) {
            let backup = file.read()?;
            startup.backup = Some(home.backup.insert(backup).label.clone());
        }
        prepare(&startup.host, &machine.view(), home.home.log(), &startup.disk).map_err(HostError::Machine)?;
        if send_view.send(machine.view()).is_err() {
            // The caller has cancelled the start.
            return Ok(());
        }
        run(startup, listener, application, home, machine).await.inspect_err(|error| {
            if let HostError::Stopped(reason) = error {
                host.report_stop(0, reason);
            }
            tracing::error!("the host stops: {}", host.explain(error));
        })
    })?;
    let mut cancelled = StopOnDrop(Some(&host));
    let view = view.await;
    cancelled.0 = None;
    drop(cancelled);
    match view {
        Ok(view) => Ok(Host::new(host, admin, view, running)),
        Err(_) => Err(running.join().await.err().unwrap_or(HostError::Panicked)),
    }
}

/// Parameters are dropped last to first, so the state machine is closed before the directory is unlocked.
async fn run<M: StateMachine>(
    startup: Startup,
    listener: Listener,
    Options { outlasts_faults, on_divergence, .. }: Options,
    mut directory: HostDirectory,
    machine: M,
) -> Result<(), HostError> {
    startup.listen(&mut directory, listener)?;
    if !startup.admit::<_, HostError>(&mut directory, || ()).await? {
        return Ok(());
    }
    let (_lock, identity, mut log) = directory.home.into_parts();
    let (mut machine, disk) = (machine, startup.disk.clone());
    let mut config = startup.host.settings.replica(identity.member);
    config.core.cache_bytes = CACHE_BYTES;
    if outlasts_faults {
        config.store_retry = Micros::MAX;
    }
    let seed = clock::random_u64().map_err(HostError::Random)?;
    let replica = open_replica(config, seed, &mut log, &mut machine, clock::now());
    let stopped = startup.run(replica.map_err(HostError::Stopped)?, log, machine).await?;
    stopped.close(&disk, on_divergence)
}
