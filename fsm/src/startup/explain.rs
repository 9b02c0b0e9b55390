//! A dry run of startup. The real startup code runs on an [`Overlay`], which records what it would
//! have changed.
//!
//! The directory is not modified, and this module makes no decisions of its own. The result
//! describes the directory as it was read. If a node is running on it, the result is what a start
//! would find if that process were killed now and no unwritten page were lost.
//!
//! The dry run does not cover disk space, because an overlay is never full, or anything after
//! startup, such as messages from peers. If bootstrap is unfinished, it writes the first entry to
//! the overlay as a real start would.

use super::decision::{Plan, StoreFacts};
use super::{Directory, Partitions, Refusal};
use crate::records::VolumeId;
use crate::store::StoreOptions;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::replica::{ReplicaConfig, ReplicaStatus};
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{ClusterId, MemberId, Recovered};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::inspect::{self, Report};
use holdfast_log::overlay::{Changed, Overlay};
use holdfast_log::{HomeOptions, Identity, LogOptions};
use std::io;

/// The configuration for the dry run.
#[derive(Clone, Debug)]
pub struct Configured {
    /// The node name; `None` for that of the directory.
    pub name: Option<String>,
    /// Length of a log segment in bytes; `None` for the length that the directory's files have.
    pub segment_bytes: Option<u64>,
    /// The settings of the store, for a cluster and epoch.
    pub store: fn(ClusterId, u64) -> StoreOptions,
}

/// The startup stage that failed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The data directory: its identity and its log.
    Home,
    /// The directories of the node's partitions.
    Plane,
    /// Log, snapshots and store together.
    Store,
    /// The replica that would run on them.
    Replica,
}

/// How the start would end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It would not start.
    Refused {
        /// The stage that rejected it.
        by: Stage,
        /// Why, with the remedy.
        why: Problem,
    },
    /// It would wait to form or join a cluster.
    Waits,
    /// It would run.
    Runs {
        /// What it does with the store.
        plan: Plan,
        /// The recovered log, including the boot counter that the start would have.
        recovered: Box<Recovered>,
        /// The replica before its first input.
        status: Box<ReplicaStatus>,
    },
}

/// What a start on a directory would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The directory's identity, if it has a readable one.
    pub identity: Option<Identity>,
    /// The log's verification report, or the fault that prevented verification.
    pub log: Result<Report, LogFault>,
    /// What is known of the store before it is opened; `None` if the start does not get that far.
    pub store: Option<StoreFacts>,
    /// How it would end.
    pub end: End,
    /// The changes that startup would make before running or failing, by path.
    pub changes: Vec<Changed>,
}

/// Reports what a start on the directory would do, without modifying it.
///
/// # Errors
/// An I/O error from the directory or from comparing a changed file. `PermissionDenied` if this
/// user cannot read all of it, since the result could then differ for the node's user.
pub fn explain<D: Disk>(disk: &D, configured: &Configured) -> io::Result<Explained> {
    let scratch = Overlay::over(disk.clone())?;
    // A read error here also fails the start below, which reports it.
    let identity = inspect::identity(&scratch).ok().flatten();
    let log = inspect::verify(&scratch);
    let mut store = None;
    let end = try_start(&scratch, identity.as_ref(), configured, &mut store);
    let end = end.unwrap_or_else(|(by, why)| End::Refused { by, why });
    let changes = scratch.changes()?;
    if let Some(what) = scratch.denied() {
        let why = format!(
            "{what}: it cannot be read by this user; run this as the user that the node runs as"
        );
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    Ok(Explained { identity, log, store, end, changes })
}

/// Runs the startup steps in the same order as a node.
fn try_start<D: Disk>(
    disk: &Overlay<D>,
    identity: Option<&Identity>,
    configured: &Configured,
    store: &mut Option<StoreFacts>,
) -> Result<End, (Stage, Problem)> {
    let name = configured.name.clone().or_else(|| identity.map(|identity| identity.name.clone()));
    let segment_bytes = configured.segment_bytes.unwrap_or_else(|| segment_bytes(disk));
    let options = HomeOptions {
        name: name.unwrap_or_default(),
        // A real node picks a random id. Its value does not matter here.
        fresh_member: MemberId(u64::MAX),
        log: LogOptions { segment_bytes },
    };
    let rejected = |rejection: Refusal| (rejection.by(), Problem::of(&rejection));
    let directory = Directory::open(disk.clone(), &options, configured.store, Partitions::Here)
        .map_err(rejected)?;
    if !directory.is_formed() {
        return Ok(End::Waits);
    }
    *store = Some(directory.store().clone());
    // The seed and the clock affect only timeouts, which a dry run never reaches.
    let member =
        directory.start(|identity| ReplicaConfig::new(identity.member), 0, 0).map_err(rejected)?;
    member.open_partitions(VolumeId(u128::MAX)).map_err(|e| (Stage::Plane, Problem::of(&e)))?;
    let status = Box::new(member.replica.status(0));
    Ok(End::Runs { plan: member.plan, recovered: Box::new(member.log.recovered()), status })
}

/// Infers the configured segment length from the log's files. A spare has exactly that length,
/// whereas a segment may be shorter.
fn segment_bytes<D: Disk>(disk: &D) -> u64 {
    let names = disk.list("log").unwrap_or_default();
    let longest = |wanted: &dyn Fn(&str) -> bool| {
        let lengths = names.iter().filter(|name| wanted(name)).filter_map(|name| {
            let file = disk.open(&format!("log/{name}"), Mode::Read).ok()?;
            file.len().ok()
        });
        lengths.filter(|len| *len >= LogOptions::SEGMENT_MIN && len.is_multiple_of(4096)).max()
    };
    let spare = longest(&|name| name.starts_with("spare-") && !name.ends_with(".tmp"));
    let segment = || longest(&|name| name.starts_with(|c: char| c.is_ascii_digit()));
    spare.or_else(segment).unwrap_or(LogOptions::default().segment_bytes)
}
