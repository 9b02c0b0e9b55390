//! The files of restores and recoveries. The metadata node uses the public items too.

use crate::error::HostError;
use crate::peer::Peers;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::handshake::HelloRefusal;
use holdfast_consensus::traits::{LogStore, SNAPSHOT_CHUNK_MAX, SnapshotSink, SnapshotStore};
use holdfast_consensus::{ClusterId, Membership};
use holdfast_durable::internal::Backup;
use holdfast_log::restore::restored_index;
use holdfast_log::{DataDir, Disk, HomeError, RealDisk, remedy, whole};
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::io;

/// The record of an unfinished recovery. No member starts while it exists.
pub(super) const RECOVERY: &str = "recovery.json";
/// Holds the [`Source`] of a restored member until its first start.
pub const RESTORED: &str = "restored.json";
/// The size limit for reading either file.
pub(super) const RECORD_MAX: u64 = 64 << 10;
/// The prefix of the numbered folders. A directory can be recovered several times.
const FOLDER: &str = "before-recovery-";
/// The old member's files. The identity is moved first, because older builds do not start without
/// it.
const OLD_FILES: [&str; 8] =
    ["identity", "formed", "held", "peers", "peers.new", "store", "snap", "log"];

/// The cluster and recovery epoch that a state was restored from.
#[derive(Serialize, Deserialize)]
pub struct Source {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its recovery epoch.
    pub epoch: u64,
}

impl Source {
    /// The name of the peer, unless it is a survivor of the source cluster.
    fn conflicting_peer<'a>(&self, refusal: &'a HelloRefusal) -> Option<&'a str> {
        match refusal {
            HelloRefusal::Cluster { name, .. } => Some(name),
            HelloRefusal::Epoch { name, theirs, .. } if *theirs != self.epoch => Some(name),
            _ => None,
        }
    }
}

/// At the first start after a restore, returns a listed peer that runs a cluster of its own. A member listens before it
/// calls this, so of two restored members that can reach each other, at least one finds the other.
pub async fn find_rival(disk: &RealDisk, peers: &Peers) -> io::Result<Option<String>> {
    let Some(text) = whole::read(disk, RESTORED, RECORD_MAX)? else { return Ok(None) };
    // With a corrupt marker, every foreign peer counts.
    let source: Source = serde_json::from_slice(&text)
        .unwrap_or_else(|_| Source { cluster: peers.me().cluster, epoch: 0 });
    let refusals = peers.probe_listed(source.cluster).await;
    if let Some(peer) = refusals.iter().find_map(|refusal| source.conflicting_peer(refusal)) {
        return Ok(Some(peer.to_owned()));
    }
    disk.unlink(RESTORED)?;
    disk.sync_dir("").map(|()| None)
}

/// Returns the highest folder number, or zero. An operator may have removed older folders.
fn last_folder(disk: &RealDisk) -> io::Result<u32> {
    let number = |name: &String| name.strip_prefix(FOLDER)?.parse().ok();
    Ok(disk.list("")?.iter().filter_map(number).max().unwrap_or(0))
}

/// Moves `name` into the folder `aside` if it exists, and makes that durable.
fn move_into(disk: &RealDisk, name: &str, aside: &str) -> io::Result<()> {
    let parent = name.rsplit_once('/').map_or("", |(parent, _)| parent);
    let target = if parent.is_empty() { aside.to_owned() } else { format!("{aside}/{parent}") };
    if !parent.is_empty() {
        disk.make_private_dir(&target)?;
        disk.sync_dir(aside)?;
    }
    match disk.rename(name, &format!("{aside}/{name}")) {
        Ok(()) => disk.sync_dir(&target).and_then(|()| disk.sync_dir(parent)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(e),
    }
}

/// Moves what is left of the old member, and of a new one that was interrupted, into a new folder.
/// `group` is the directory of an additional group that moves too.
pub fn set_aside(disk: &RealDisk, group: Option<&str>) -> io::Result<()> {
    let aside = format!("{FOLDER}{}", last_folder(disk)?.saturating_add(1));
    disk.make_private_dir(&aside)?;
    disk.sync_dir("")?;
    OLD_FILES.into_iter().chain(group).try_for_each(|name| move_into(disk, name, &aside))
}

/// Moves more files to those that were last set aside, and returns their folder.
pub fn add_to_old_files(disk: &RealDisk, names: &[&str]) -> io::Result<String> {
    let aside = format!("{FOLDER}{}", last_folder(disk)?);
    names.iter().try_for_each(|name| move_into(disk, name, &aside))?;
    Ok(aside)
}

/// Makes an empty member the first of a cluster that starts with the state of `backup`.
pub(super) fn seed(
    home: &mut DataDir<RealDisk>,
    backup: Backup,
    (cluster, epoch): (ClusterId, u64),
    membership: Membership,
    now_ms: u64,
) -> Result<(), HostError> {
    let (index, files) = (restored_index(backup.last.index, now_ms), home.log().snapshots());
    let publish = || {
        let snapshot = backup.into_snapshot(index, membership);
        let (meta, content) = snapshot.map_err(|error| StoreFault::Snapshot(error.to_string()))?;
        let mut file = files.create(&meta)?;
        for chunk in content.chunks(SNAPSHOT_CHUNK_MAX) {
            file.put_chunk(file.offset(), chunk)?;
        }
        files.publish(file)
    };
    let snapshot = publish()
        .map_err(|fault| HomeError::Disk(format!("cannot store the restored state: {fault}")))?;
    Ok(home.bootstrap_from_snapshot(cluster, epoch, &snapshot)?)
}

pub(super) fn exists(disk: &RealDisk, path: &str) -> io::Result<bool> {
    match disk.is_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

pub(super) fn lock(disk: &RealDisk) -> Result<Box<dyn Send + Sync>, HostError> {
    disk.lock("lock").map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => rejected(disk, "is in use; stop its member first"),
        _ => failed(disk)(error),
    })
}

pub(super) fn failed(disk: &RealDisk) -> impl Fn(io::Error) -> HostError {
    |error| HostError::Disk {
        dir: disk.root().display().to_string(),
        error: io::Error::new(error.kind(), format!("{error}; {}", remedy(error.kind()))),
    }
}

pub(super) fn rejected(disk: &RealDisk, why: impl Display) -> HostError {
    HomeError::Refused(format!("the data directory {} {why}", disk.root().display())).into()
}
