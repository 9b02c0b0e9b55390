//! Opening a group: its directory, its founding, its replica.

use super::founding::{Current, Founded, Here, fresh_epoch, read_current, replace};
use super::handle::Handle;
use super::probation::{self, Account};
use super::runtime::{Input, Runtime};
use super::{Group, GroupError, scrub, tend};
use crate::clock;
use crate::node::{Node, Phase, RealLog, RealStore, plan_text, replica_config, write_behind};
use crate::peer::groups::{Place, Port};
use crate::said::Said;
use holdfast_consensus::replica::Replica;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{ClusterId, MemberId, Ticket};
use holdfast_fsm::{Started, StoreOptions};
use holdfast_log::home::group_dir;
use holdfast_log::{Home, HomeError, HomeOptions, Identity, LogOptions, RealDisk};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// How often somebody who waits looks again.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The number of a group that is being opened, or runs. It is free again when this drops, and nothing that comes for
/// the group is taken any more.
pub(super) struct Seat {
    pub(super) node: Arc<Node>,
    pub(super) group: u64,
    pub(super) port: Option<Arc<Port>>,
}

impl Seat {
    fn take(node: &Arc<Node>, group: u64) -> Result<Self, GroupError> {
        node.groups().enter(group)?;
        Ok(Self { node: Arc::clone(node), group, port: None })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        if let Some(port) = &self.port {
            self.node.peers().close_port(port);
        }
        self.node.groups().leave(self.group);
    }
}

/// A replica that is ready to run.
pub(super) struct Opened<M: StateMachine> {
    pub(super) replica: Replica<RealLog, M>,
    pub(super) log: RealLog,
    pub(super) machine: M,
    /// Keeps other processes out of the directory.
    pub(super) lock: Box<dyn Send + Sync>,
    pub(super) first_ticket: Ticket,
    pub(super) disk: RealDisk,
    pub(super) account: Account,
}

/// Runs what waits for the disk where it holds up nobody.
async fn blocking<T: Send + 'static>(
    group: u64,
    work: impl FnOnce() -> Result<T, GroupError> + Send + 'static,
) -> Result<T, GroupError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or(Err(GroupError::Panicked(group)))
}

/// The lock of a directory, its log, and the state machine that the log feeds.
type Parts<M> = (Box<dyn Send + Sync>, RealLog, M);

/// Runs a group with a store like that of the metadata group, which is set aside and rebuilt as that would be.
pub(crate) async fn open_store(
    node: &Arc<Node>,
    group: u64,
) -> Result<Group<RealStore>, GroupError> {
    let metrics = Arc::clone(node.metrics());
    let open = move |home: Home<RealDisk>, disk: &RealDisk| {
        let Identity { cluster, epoch, .. } = *home.identity();
        let options = StoreOptions { group, ..StoreOptions::new(cluster, epoch) };
        let started = holdfast_fsm::start(home, disk.clone(), options);
        let Started { lock, log, mut store, plan, .. } = started.map_err(|e| e.to_string())?;
        tracing::info!(group, "group {group}: {}", plan_text(&plan));
        write_behind(&mut store, &metrics).map_err(|e| format!("cannot start a thread: {e}"))?;
        store.observe(crate::node::observe::notices(group, &metrics));
        Ok::<_, String>((lock, log, store))
    };
    start(node, group, open).await
}

pub(super) async fn start<M: StateMachine, E: Display>(
    node: &Arc<Node>,
    group: u64,
    parts: impl FnOnce(Home<RealDisk>, &RealDisk) -> Result<Parts<M>, E> + Send + 'static,
) -> Result<Group<M>, GroupError> {
    if group == 0 {
        return Err(GroupError::Zero);
    }
    let mut seat = Seat::take(node, group)?;
    node_runs(node, group).await?;
    let (name, dir) = (node.config().name.clone(), node.config().data_dir.join(group_dir(group)));
    let segment_bytes = node.config().segment_bytes;
    let member = clock::random_u64().map_err(GroupError::Random)?.max(1);
    let options =
        HomeOptions { name, fresh_member: MemberId(member), log: LogOptions { segment_bytes } };
    let (disk, home) = blocking(group, {
        let dir = dir.clone();
        move || open_home(&dir, group, &options)
    })
    .await?;
    let (mut home, place) = enter(node, group, &dir, home).await?;
    let account = Account::of(node, group, &home.log().recovered());
    let config = replica_config(node.config(), place.member);
    let seed = clock::random_u64().map_err(GroupError::Random)?;
    let opened = blocking(group, move || {
        let why = |e: E| GroupError::Machine { group, why: e.to_string() };
        let (lock, mut log, mut machine) = parts(home, &disk).map_err(why)?;
        let replica = Replica::open(config, seed, &mut log, &mut machine, clock::now());
        let replica = replica.map_err(GroupError::Replica)?;
        // Tickets are unique across restarts: a late answer must not be taken for one of this process.
        let first_ticket = Ticket((log.recovered().boot << 40) + 1);
        Ok(Opened { replica, log, machine, lock, first_ticket, disk, account })
    })
    .await?;
    let (inputs, taken) = mpsc::unbounded_channel();
    let to_group = inputs.clone();
    let port = Port::new(
        place,
        Arc::new(move |event| {
            if to_group.send(Input::Peer(event)).is_err() {
                tracing::debug!("a peer spoke to a group that has ended");
            }
        }),
    );
    seat.port = Some(Arc::clone(&port));
    node.peers().open_port(&port);
    let (view, scrubbed) = (opened.machine.view(), opened.log.reader().scrub());
    let (runtime, status) = Runtime::new(seat, port, opened);
    let handle = Handle::new(inputs.clone(), status.clone());
    node.groups().runs(group, handle.clone());
    tokio::spawn(tend::run(Arc::clone(node), place, status.clone(), inputs.clone()));
    tokio::spawn(scrub::run(Arc::clone(node), scrubbed, status, inputs));
    tokio::spawn(runtime.run(taken));
    Ok(Group { number: group, node: Arc::clone(node), view, handle })
}

/// Becomes a member, or shows that this is the directory that the others remember.
async fn enter(
    node: &Arc<Node>,
    group: u64,
    dir: &Path,
    home: Home<RealDisk>,
) -> Result<(Home<RealDisk>, Place), GroupError> {
    // Whoever becomes a member only now has no past.
    let was_member = home.is_formed();
    let mut home = if was_member { home } else { form(node, group, dir, home).await? };
    let place = place(node, group, dir, home.identity())?;
    let recovered = home.log().recovered();
    if was_member && let Some(why) = probation::serve(node, place, &recovered).await {
        tracing::error!(group, "this member of group {group} is fenced: {why}");
        let dir = dir.to_path_buf();
        let hold = move || home.hold(&why).map(|()| (home, place)).map_err(|e| of_home(&dir, e));
        return blocking(group, hold).await;
    }
    Ok((home, place))
}

/// Waits until group 0 runs here: a node that is held takes part in no group.
async fn node_runs(node: &Node, group: u64) -> Result<(), GroupError> {
    let mut stopping = node.groups().stopping();
    loop {
        let published = node.published();
        match (&published.phase, &published.replica) {
            (Phase::Stopping | Phase::Stopped(_), _) => return Err(GroupError::Stopping(group)),
            (Phase::Running, Some(replica)) => match &replica.held {
                Some(why) => return Err(GroupError::Held(why.clone())),
                None => return Ok(()),
            },
            _ => pause(&mut stopping, group).await?,
        }
    }
}

async fn pause(stopping: &mut watch::Receiver<bool>, group: u64) -> Result<(), GroupError> {
    match tokio::time::timeout(LOOK_EVERY, stopping.wait_for(|stopping| *stopping)).await {
        Ok(_) => Err(GroupError::Stopping(group)),
        Err(_) => Ok(()),
    }
}

fn shown(dir: &Path) -> String {
    dir.display().to_string()
}

fn open_home(
    dir: &Path,
    group: u64,
    options: &HomeOptions,
) -> Result<(RealDisk, Home<RealDisk>), GroupError> {
    let disk =
        RealDisk::create(dir).map_err(|error| GroupError::Disk { dir: shown(dir), error })?;
    let home = Home::open_group(disk.clone(), group, options).map_err(|e| of_home(dir, e))?;
    Ok((disk, home))
}

fn of_home(dir: &Path, error: HomeError) -> GroupError {
    GroupError::Home { dir: shown(dir), error }
}

/// Who this member is, if its directory belongs to the cluster of its node.
fn place(node: &Node, group: u64, dir: &Path, identity: &Identity) -> Result<Place, GroupError> {
    let Identity { member, cluster, epoch, .. } = *identity;
    let ours = node.peers().me().cluster;
    if cluster != ours {
        let (theirs, ours) = (cluster.to_string(), ours.to_string());
        return Err(GroupError::Foreign { dir: shown(dir), theirs, ours });
    }
    Ok(Place { cluster, epoch, group, member })
}

/// Takes part in the founding of the group, or joins it. The member id is durable in the directory before anybody
/// hears of it.
async fn form(
    node: &Arc<Node>,
    group: u64,
    dir: &Path,
    mut home: Home<RealDisk>,
) -> Result<Home<RealDisk>, GroupError> {
    let me = node.peers().me();
    let here = Here { node: me.member.0, member: home.identity().member.0 };
    let (said, mut stopping) = (Said::default(), node.groups().stopping());
    loop {
        let until = Instant::now() + node.config().write_timeout;
        if let Some(Current { known, nodes }) = read_current(node, group, until).await {
            let announced = known.record.here.get(&me.name) == Some(&here);
            if let Some(founded) = known.record.founded.clone().filter(|_| announced) {
                let dir = dir.to_path_buf();
                return blocking(group, move || {
                    let formed = found(&mut home, me.cluster, &founded);
                    formed.map(|()| home).map_err(|e| of_home(&dir, e))
                })
                .await;
            }
            let epoch = fresh_epoch().map_err(GroupError::Random)?;
            let next = known.record.joined((&me.name, here), &nodes, epoch);
            let missing = next.missing(&nodes).join(", ");
            if !missing.is_empty() && said.is_news("missing", &missing) {
                tracing::info!(group, "waiting for {missing} to bootstrap group {group}");
            }
            if next != known.record && replace(node, group, known, &next).await {
                continue;
            }
        }
        pause(&mut stopping, group).await?;
    }
}

/// A first member writes the first configuration into its log, so that each of them can lead. Any other one has no
/// configuration until the group takes it in.
fn found(
    home: &mut Home<RealDisk>,
    cluster: ClusterId,
    founded: &Founded,
) -> Result<(), HomeError> {
    let membership = founded.membership();
    match membership.is_voter(home.identity().member) {
        true => home.found(cluster, founded.epoch, membership),
        false => {
            tracing::warn!(
                "this member of an additional group is empty, and waits for the group's leader to add it"
            );
            home.adopt(cluster, founded.epoch)
        }
    }
}
