//! Opens an additional group: its directory, its bootstrap and its replica.

use super::record::{Current, Founded, Here, fresh_epoch, read_current, replace};
use super::rollback;
use super::{Group, GroupError, reconcile};
use crate::clock;
use crate::error::HostError;
use crate::handle::Handle;
use crate::handle::inbox::{Inbox, Input, inbox};
use crate::handle::state::Phase;
use crate::host_core::HostCore;
use crate::log_limiter::LogLimiter;
use crate::peer::groups::{LocalMember, Port};
use crate::runner::lanes::Workers;
use crate::runner::link::Link;
use crate::runner::rollback::RollbackDetector;
use crate::runner::{OnDivergence, Opened, RealLog, Runner};
use holdfast_consensus::duty::rollback::VoteFloor;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{ClusterId, Recovered};
use holdfast_env as env;
use holdfast_log::home::group_dir;
use holdfast_log::startup::{Directory, open_replica};
use holdfast_log::{HomeError, HomeOptions, Identity, RealDisk};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The pause between two checks while a group waits to start.
const POLL_EVERY: Duration = Duration::from_millis(50);
/// The limit of one group's in-flight calls, in bytes.
const CALL_BYTES: usize = 32 << 20;

/// Reserves the number of a group while it is being opened or runs. Dropping it also closes the group's port.
struct Reservation {
    host: Arc<HostCore>,
    group: u64,
    port: Option<Arc<Port>>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(port) = &self.port {
            self.host.peers.close_port(port);
        }
        self.host.peers.present_group_log(self.group, None);
        self.host.groups.release(self.group);
    }
}

async fn blocking<T: Send + 'static>(
    group: u64,
    work: impl FnOnce() -> Result<T, GroupError> + Send + 'static,
) -> Result<T, GroupError> {
    let done = env::blocking(work).await;
    done.unwrap_or(Err(GroupError::Panicked(group)))
}

/// The lock of a directory.
type Lock = Box<dyn Send + Sync>;

/// The directory of a group, which moves between blocking jobs.
pub trait GroupDirectory: Directory<Error: Into<HomeError>> + Send + 'static {}

impl<D: Directory<Error: Into<HomeError>> + Send + 'static> GroupDirectory for D {}

/// Opens a group. `open` checks and locks its directory. `storage` returns that lock, its log and its state machine.
pub async fn start<D: GroupDirectory, M: StateMachine, E: Display>(
    host: &Arc<HostCore>,
    group: u64,
    open: impl FnOnce(RealDisk, &HomeOptions) -> Result<D, D::Error> + Send + 'static,
    storage: impl FnOnce(D, &RealDisk) -> Result<(Lock, RealLog, M), E> + Send + 'static,
    on_divergence: Option<OnDivergence>,
) -> Result<Group<M>, GroupError> {
    if group == 0 {
        return Err(GroupError::Zero);
    }
    host.registry().ok_or(GroupError::NoRegistry)?;
    host.groups.reserve(group)?;
    let mut reservation = Reservation { host: Arc::clone(host), group, port: None };
    wait_for_host(host, group).await?;
    let dir = host.settings.data_dir.join(group_dir(group));
    let (path, options) = (dir.clone(), host.settings.home().map_err(GroupError::Random)?);
    let (disk, home) = blocking(group, move || {
        let disk = env::create_disk(&path)
            .map_err(|error| GroupError::Disk { dir: display_path(&path), error })?;
        let home = open(disk.clone(), &options).map_err(|e| data_dir_error(&path, e))?;
        Ok((disk, home))
    })
    .await?;
    let (mut home, local) = join_or_check(host, group, &dir, home).await?;
    let detector = RollbackDetector::of(host, group, &home.recovered());
    let (config, seed) =
        (host.settings.replica(local.member), clock::random_u64().map_err(GroupError::Random)?);
    let (mut opened, lock, disk) = blocking(group, move || {
        let why = |e: E| GroupError::Machine { group, why: e.to_string() };
        let (lock, mut log, mut machine) = storage(home, &disk).map_err(why)?;
        let replica = open_replica(config, seed, &mut log, &mut machine, clock::now());
        Ok((Opened { replica: replica.map_err(GroupError::Replica)?, log, machine }, lock, disk))
    })
    .await?;
    opened.replica.set_snapshot_policy(host.settings.snapshot_policy);
    if let Some(floor) = host.copied_groups.floor(group) {
        opened.replica.set_vote_floor(floor);
    }
    let (sender, inbox) = inbox();
    let handle = Handle::of_group(sender, Arc::clone(&host.metrics), CALL_BYTES);
    let to_loop = handle.clone();
    let port = Port::new(
        local,
        Arc::new(move |event| {
            to_loop.send(Input::Peer(event));
        }),
    );
    reservation.port = Some(Arc::clone(&port));
    host.peers.open_port(&port);
    let (view, link) =
        (opened.machine.view(), Link::additional(Arc::clone(host), group, port, detector));
    let workers = Workers::pooled();
    let runner = Runner::start(opened, link, handle.clone(), workers);
    host.groups.register(group, &handle);
    env::spawn(reconcile::run(Arc::clone(host), local, handle.clone()));
    env::spawn(run(runner, inbox, handle.clone(), (disk, lock), reservation, on_divergence));
    Ok(Group { number: group, host: Arc::clone(host), view, handle })
}

/// Runs the replica and closes its storage. The lock is released before the number, so the group can be opened again.
async fn run<M: StateMachine>(
    runner: Runner<M>,
    inbox: Inbox,
    handle: Handle,
    (disk, lock): (RealDisk, Lock),
    reservation: Reservation,
    on_divergence: Option<OnDivergence>,
) {
    let (mut stopped, group) = (runner.run(inbox).await, reservation.group);
    stopped.join().await;
    let closed = env::blocking(move || {
        let closed = stopped.close(&disk, on_divergence);
        drop(lock);
        closed
    });
    let why = match closed.await.unwrap_or(Err(HostError::Panicked)) {
        Ok(()) => "it was asked to stop".to_owned(),
        Err(error) => {
            if let HostError::Stopped(reason) = &error {
                reservation.host.report_stop(group, reason);
            }
            let why = reservation.host.explain(&error);
            tracing::error!(group, "group {group} stops: {why}");
            why
        }
    };
    handle.state.update(|p| p.phase = Phase::Stopped(why));
}

/// Joins the group, or checks an existing member for a rollback.
async fn join_or_check<D: GroupDirectory>(
    host: &HostCore,
    group: u64,
    dir: &Path,
    mut home: D,
) -> Result<(D, LocalMember), GroupError> {
    // A new member has not voted or acknowledged anything, so it cannot have been rolled back.
    let was_member = home.is_formed();
    let Recovered { hard, last, fenced, .. } = home.recovered();
    host.peers.present_doubt(group, fenced.is_some() || host.copied_groups.contains(group));
    host.peers.present_group_log(group, Some(VoteFloor { term: hard.term, last }));
    let mut home =
        if was_member { home } else { bootstrap_or_join(host, group, dir, home).await? };
    let local = local_member(host, group, dir, home.identity())?;
    if !was_member {
        host.copied_groups.set_floor(group, None);
    } else if let Some(why) = rollback::check(host, local, &home.recovered()).await? {
        host.peers.present_doubt(group, true);
        tracing::error!(group, "this member of group {group} is fenced: {why}");
        let dir = dir.to_path_buf();
        let fence =
            move || home.fence(&why).map(|()| (home, local)).map_err(|e| data_dir_error(&dir, e));
        return blocking(group, fence).await;
    }
    Ok((home, local))
}

/// Waits until group 0 runs here: a fenced host takes part in no group.
async fn wait_for_host(host: &HostCore, group: u64) -> Result<(), GroupError> {
    let mut stopping = host.groups.stopping();
    loop {
        let published = host.primary.state.get();
        match (&published.phase, &published.replica) {
            (Phase::Stopping | Phase::Stopped(_), _) => return Err(GroupError::Stopping(group)),
            (Phase::Running, Some(replica)) => match &replica.fenced {
                Some(why) => return Err(GroupError::Fenced(why.clone())),
                None => return Ok(()),
            },
            _ => pause(&mut stopping, group).await?,
        }
    }
}

pub(super) async fn pause(
    stopping: &mut watch::Receiver<bool>,
    group: u64,
) -> Result<(), GroupError> {
    match env::timeout(POLL_EVERY, stopping.wait_for(|stopping| *stopping)).await {
        Ok(_) => Err(GroupError::Stopping(group)),
        Err(_) => Ok(()),
    }
}

fn display_path(dir: &Path) -> String {
    dir.display().to_string()
}

fn data_dir_error(dir: &Path, error: impl Into<HomeError>) -> GroupError {
    GroupError::Home { dir: display_path(dir), error: error.into() }
}

/// Returns this member's identity, if its directory belongs to the node's cluster.
fn local_member(
    host: &HostCore,
    group: u64,
    dir: &Path,
    identity: &Identity,
) -> Result<LocalMember, GroupError> {
    let Identity { member, cluster, epoch, .. } = *identity;
    let ours = host.peers.me().cluster;
    if cluster != ours {
        let (theirs, ours) = (cluster.to_string(), ours.to_string());
        return Err(GroupError::Foreign { dir: display_path(dir), theirs, ours });
    }
    Ok(LocalMember { cluster, epoch, group, member })
}

/// Bootstraps or joins the group. The member id is durable before any peer learns it.
async fn bootstrap_or_join<D: GroupDirectory>(
    host: &HostCore,
    group: u64,
    dir: &Path,
    mut home: D,
) -> Result<D, GroupError> {
    let me = host.peers.me();
    let here = Here { node: me.member.0, member: home.identity().member.0 };
    let (log_limiter, mut stopping) = (LogLimiter::default(), host.groups.stopping());
    loop {
        let until = clock::instant() + host.settings.write_timeout;
        if let Some(Current { known, nodes }) = read_current(host, group, until).await {
            let announced = known.record.here.get(&me.name) == Some(&here);
            if let Some(founded) = known.record.founded.clone().filter(|_| announced) {
                let dir = dir.to_path_buf();
                return blocking(group, move || {
                    let formed = initialize(&mut home, me.cluster, &founded);
                    formed.map(|()| home).map_err(|e| data_dir_error(&dir, e))
                })
                .await;
            }
            let epoch = fresh_epoch().map_err(GroupError::Random)?;
            let next = known.record.joined((&me.name, here), &nodes, epoch, clock::wall_millis());
            let missing = next.missing(&nodes).join(", ");
            if !missing.is_empty() && log_limiter.is_news("missing", &missing) {
                tracing::info!(group, "waiting for {missing} to bootstrap group {group}");
            }
            if next != known.record && replace(host, group, known, &next).await {
                continue;
            }
        }
        pause(&mut stopping, group).await?;
    }
}

/// An initial member writes the first configuration to its log, so that any of them can become
/// leader. Other members have no configuration until the group adds them.
fn initialize<D: Directory>(
    home: &mut D,
    cluster: ClusterId,
    founded: &Founded,
) -> Result<(), D::Error> {
    let membership = founded.membership();
    match membership.is_voter(home.identity().member) {
        true => home.create(cluster, founded.epoch, membership),
        false => {
            tracing::warn!(
                "this member of an additional group is empty, and waits for the group's leader to add it"
            );
            home.join(cluster, founded.epoch, None)
        }
    }
}
