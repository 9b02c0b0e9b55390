//! Checks that run before a member opens its data directory for writing. All read-only checks come
//! first, so a rejected start changes nothing.
//!
//! Guarantees: a rejection modifies no file except the lock file, and `explain-restart` runs the same
//! checks in the same order.
//!
//! With the directory locked, they verify that this process can use every file, that the partition
//! directories belong to this node, that the store belongs to this cluster and matches the log
//! (the restart decision), and that a peer exists to repair corrupt entries ([`refuse_alone`]). A fenced log is too
//! unreliable to compare with. A directory without an identity must not contain a store or snapshots,
//! because that means that their log was lost.

use super::decision::{Plan, Refused, StoreFacts, decide_online};
use super::explain::Stage;
use super::open::facts;
use super::{Partitions, StoreSettings};
use crate::metastore::Metastore;
use crate::storage::ballast;
use crate::store::{OpenError, STORE_FILE, StoreOptions};
use holdfast_consensus::fault::{NEVER_OLDER, Problem, StoreFault};
use holdfast_consensus::replica::refuse_alone;
use holdfast_consensus::{ClusterId, Recovered};
use holdfast_log::disk::Disk;
use holdfast_log::disk::tree::exists;
use holdfast_log::layout::{self, IMPORT, RECOVERY, Role};
use holdfast_log::{
    Admit, DataDir, HomeError, HomeOptions, Identity, IdentityState, or_replace, remedy,
};
use holdfast_partitions::plane::{DATA_DIRS, PartitionStorage, Volume};
use std::io;

/// Runs all checks, then opens the log. Like [`super::Directory::open`], for callers that need
/// only the [`DataDir`]. `store` gives the settings of the store for a cluster and epoch.
///
/// # Errors
/// The stage that failed, and the reason. Nothing was changed, unless the disk failed while the log was
/// being opened.
pub fn open<D: Disk>(
    disk: D,
    options: &HomeOptions,
    store: fn(ClusterId, u64) -> StoreOptions,
) -> Result<DataDir<D>, (Stage, HomeError)> {
    let mut checks = Preflight::new(0, store, Partitions::Here);
    checks.open(disk, options).map_err(|why| (checks.rejected_by, why))
}

/// The checks of one group's directory, and what they have found.
pub(crate) struct Preflight {
    pub(super) group: u64,
    pub(super) store: StoreSettings,
    pub(super) partitions: Partitions,
    /// Overrides the last verdict, [`refuse_alone`], for a member that is only read.
    pub(crate) accepts_unrepairable_log: bool,
    /// The store as it was found.
    pub(super) facts: StoreFacts,
    pub(crate) rejected_by: Stage,
    /// A file could not be used, so the rejection says nothing about its content.
    pub(crate) has_disk_failed: bool,
}

impl Preflight {
    pub(crate) const fn new(group: u64, store: StoreSettings, partitions: Partitions) -> Self {
        Self {
            group,
            store,
            partitions,
            accepts_unrepairable_log: false,
            facts: StoreFacts::Empty,
            rejected_by: Stage::Home,
            has_disk_failed: false,
        }
    }

    /// Runs all checks, then opens the log.
    pub(super) fn open<D: Disk>(
        &mut self,
        disk: D,
        options: &HomeOptions,
    ) -> Result<DataDir<D>, HomeError> {
        DataDir::open_group_if(disk, self.group, options, Some(self))
    }

    fn settings(&self, identity: &Identity) -> StoreOptions {
        let group = self.group;
        StoreOptions { group, ..(self.store)(identity.cluster, identity.epoch) }
    }

    fn reject<T>(&mut self, by: Stage, why: impl Into<Problem>) -> Result<T, Problem> {
        self.rejected_by = by;
        Err(why.into())
    }

    /// Adds the store's configuration to the recovered log. If the entries that added peers to a
    /// single-member cluster are corrupt, the log alone shows no peer to repair from.
    fn with_store_membership<D: Disk>(
        &self,
        disk: &D,
        identity: &Identity,
        log: &Recovered,
    ) -> Recovered {
        let mut log = log.clone();
        let options = self.settings(identity);
        if !log.corrupt.is_empty()
            && matches!(self.facts, StoreFacts::Holds(_))
            && let Ok(Some(header)) = Metastore::inspect(disk, &options)
        {
            log.recall(header.membership_index, &header.membership);
        }
        log
    }

    /// Rejects a store in a directory that belongs to no cluster.
    fn check_no_store<D: Disk>(&mut self, disk: &D) -> Result<(), Problem> {
        match disk.is_dir(STORE_FILE) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(e) => self.reject(Stage::Store, access_error(&e)),
            Ok(_) => self.reject(
                Stage::Store,
                lost_log_error(self.group, &format!("a store ({STORE_FILE})")),
            ),
        }
    }
}

impl<D: Disk> Admit<D> for Preflight {
    fn files(&mut self, disk: &D) -> Result<(), Problem> {
        let has = |name| {
            let found = exists(disk, name);
            found.map_err(|e| format!("cannot look for `{name}`: {e}; nothing was changed"))
        };
        // The old member is partly removed, and the new one does not exist yet.
        if has(RECOVERY)? {
            return Err(format!(
                "a recovery was interrupted here (`{RECOVERY}`): nothing was changed; run `holdfast recover` on this data directory again"
            ).into());
        }
        if has(IMPORT)? {
            return Err(format!(
                "an import into this data directory has not finished (`{IMPORT}`): nothing was changed; run `holdfast import` again, or `holdfast restore` if that was interrupted"
            ).into());
        }
        Ok(check_files(disk, self.partitions).inspect_err(|_| self.has_disk_failed = true)?)
    }

    fn member(&mut self, disk: &D, identity: &Identity) -> Result<(), Problem> {
        if identity.state == IdentityState::Empty {
            return self.check_no_store(disk);
        }
        // A new member may start on any records. A restored cluster also takes back those of its predecessor.
        let may_inherit = |owner: &Volume| match Metastore::inspect(disk, &self.settings(identity))
        {
            Ok(Some(store)) => store.state_epoch != 0 && owner.node == identity.name,
            _ => disk.is_dir(STORE_FILE).is_err_and(|e| e.kind() == io::ErrorKind::NotFound),
        };
        if self.partitions == Partitions::Here
            && let Err(why) =
                PartitionStorage::check_heir(disk, identity.cluster, &identity.name, may_inherit)
        {
            return self.reject(Stage::Plane, Problem::of(&why));
        }
        let found = facts(disk, &self.settings(identity));
        self.has_disk_failed = found.is_err();
        self.facts = match found {
            Ok(facts) => facts,
            Err(OpenError::Disk(StoreFault::Poisoned { detail })) => {
                let why = format!(
                    "the store cannot be read: {detail}; nothing was changed; check that file"
                );
                return self.reject(Stage::Store, why);
            }
            Err(why) => return self.reject(Stage::Store, why.to_string()),
        };
        match &self.facts {
            StoreFacts::Foreign(why) => {
                let why = Refused::Foreign(why.clone()).to_string();
                self.reject(Stage::Store, why)
            }
            _ => Ok(()),
        }
    }

    fn log(&mut self, disk: &D, identity: &Identity, log: &Recovered) -> Result<(), Problem> {
        if let (IdentityState::Empty, Some(snapshot)) = (&identity.state, &log.snapshot) {
            let what = format!("a snapshot through {} (directory snap)", snapshot.last);
            return self.reject(Stage::Store, lost_log_error(self.group, &what));
        }
        match decide_online(log, &self.facts) {
            Plan::Refuse(why) => {
                self.has_disk_failed = matches!(why, Refused::Unreadable { .. });
                self.reject(Stage::Store, Problem::of(&why))
            }
            // During bootstrap, the identity file has a copy of the log's only entry.
            _ if identity.state != IdentityState::Formed => Ok(()),
            _ if self.accepts_unrepairable_log => Ok(()),
            _ => refuse_alone(&self.with_store_membership(disk, identity, log), identity.member)
                .or_else(|why| self.reject(Stage::Replica, Problem::of(&why))),
        }
    }
}

/// The error for a directory that has a store or a snapshot, but no identity and no log.
fn lost_log_error(group: u64, what: &str) -> Problem {
    let why = format!(
        "the data directory holds {what}, but no log and no identity file of the member that it belonged to: that log was \
         lost. Nothing was changed. Put back the whole data directory as it was when the node last ran, {NEVER_OLDER}; \
         if the files are those of a former member, set its Raft state aside"
    );
    or_replace(group, &why)
}

/// Checks that this process can use every file.
fn check_files<D: Disk>(disk: &D, partitions: Partitions) -> Result<(), String> {
    let ours = partitions == Partitions::Here;
    let own = [""].into_iter().chain(layout::names(&[Role::Private]));
    for dir in own.chain(DATA_DIRS.into_iter().filter(|_| ours)) {
        check_dir(disk, dir)?;
    }
    // A directory that cannot be listed was rejected above or does not exist. Opening the log
    // reports any other error before it writes.
    for name in disk.list("log").unwrap_or_default() {
        // Ignore files that are not part of the log.
        let ours = name.starts_with(|c: char| c.is_ascii_digit())
            || name.starts_with("spare-")
            || name == "newest";
        if ours {
            check_file(disk, &format!("log/{name}"))?;
        }
    }
    check_file(disk, ballast::BALLAST_FILE)?;
    check_file(disk, STORE_FILE)
}

/// Checks that the path is a usable directory or does not exist.
fn check_dir<D: Disk>(disk: &D, dir: &str) -> Result<(), String> {
    match disk.is_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        // It may be a symbolic link to a directory.
        Ok(false) if disk.list(dir).is_err() => {
            return Err(format!(
                "`{dir}` is not a directory, but the node needs one there: nothing was changed; move it out of the \
                 data directory"
            ));
        }
        Err(e) => return Err(access_error(&e)),
        Ok(_) => {}
    }
    check_access(disk, dir)
}

/// Checks that the path is a usable file or does not exist. Otherwise the error would appear only
/// after other files were written, or while the node is running.
fn check_file<D: Disk>(disk: &D, path: &str) -> Result<(), String> {
    let found = match disk.is_dir(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(access_error(&e)),
        Ok(true) => "a directory",
        Ok(false) => match disk.permits(path) {
            // The link exists, but its target does not.
            Err(e) if e.kind() == io::ErrorKind::NotFound => "a dangling link",
            Err(e) => return Err(access_error(&e)),
            Ok(()) => return Ok(()),
        },
    };
    Err(format!(
        "`{path}` is {found}, and the node needs a file there: nothing was changed; move it out of the data directory"
    ))
}

/// Checks that this process can read and write the path, if it exists.
fn check_access<D: Disk>(disk: &D, path: &str) -> Result<(), String> {
    match disk.permits(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(access_error(&e)),
        _ => Ok(()),
    }
}

fn access_error(e: &io::Error) -> String {
    format!(
        "{e}: the node must be able to read and write it; nothing was changed; {}",
        remedy(e.kind())
    )
}
