//! The last stage of startup: opens the store as planned, then the replica.

use super::decision::{Decide, Plan, Refused, StoreFacts, decide_online};
use crate::metastore::{Metastore, read_standing};
use crate::storage::STALE_PREFIX;
use crate::storage::corruption_marker::read_marker;
use crate::store::{OpenError, STORE_DIR, STORE_FILE, StoreOptions, disk_fault};
use holdfast_consensus::Recovered;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::fault::{HasRemedy, Remedy};
use holdfast_consensus::traits::LogStore;
use holdfast_log::disk::Disk;
use holdfast_log::{DataDir, Identity, Log};
use thiserror::Error;

/// A replica's parts, ready for the driver.
pub struct Started<D: Disk> {
    /// The lock of the directory: keep it for the life of the process.
    pub lock: Box<dyn Send + Sync>,
    /// The directory's identity.
    pub identity: Identity,
    /// The log.
    pub log: Log<D>,
    /// The store.
    pub store: Metastore<D>,
    /// The startup plan, for logging. The driver carries out [`Plan::Install`].
    pub plan: Plan,
}

/// Why a replica was not started.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StartError {
    /// The directory belongs to no cluster yet: form or join one first.
    #[error("the data directory belongs to no cluster yet")]
    NotFormed,
    /// The startup checks failed. The store was not modified.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The store could not be read or opened.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl HasRemedy for StartError {
    fn remedy(&self) -> Option<Remedy> {
        match self {
            Self::Refused(why) => why.remedy(),
            Self::Open(OpenError::Disk(fault)) => fault.remedy(),
            Self::NotFormed | Self::Open(_) => None,
        }
    }
}

/// Opens the store of an open data directory for a member that will run. `options` must have the
/// cluster and epoch of the directory's identity.
///
/// # Errors
/// [`StartError`].
pub fn start<D: Disk>(
    home: DataDir<D>,
    disk: D,
    options: StoreOptions,
) -> Result<Started<D>, StartError> {
    let facts = facts(&disk, &options)?;
    open_store(home, disk, options, &facts, decide_online)
}

/// Like [`start`], for a store that was already inspected. The directory has been locked since
/// then, so `facts` is current.
pub(super) fn open_store<D: Disk>(
    mut home: DataDir<D>,
    disk: D,
    options: StoreOptions,
    facts: &StoreFacts,
    decide: Decide,
) -> Result<Started<D>, StartError> {
    if !home.is_formed() {
        return Err(StartError::NotFormed);
    }
    if read_marker(&disk).map_err(OpenError::from)?.is_some_and(|marker| marker.is_final) {
        distrust_snapshots(home.log(), facts, decide).map_err(OpenError::from)?;
    }
    let plan = decide(&home.log().recovered(), facts);
    match &plan {
        Plan::Refuse(why) => return Err(why.clone().into()),
        Plan::Look { .. } => {
            let store = Metastore::look(disk, options)?;
            let (lock, identity, log) = home.into_parts();
            return Ok(Started { lock, identity, log, store, plan });
        }
        Plan::SetAside { .. } => set_aside(&disk).map_err(OpenError::from)?,
        Plan::Fresh | Plan::Replay { .. } | Plan::Install { .. } | Plan::Keep { .. } => {}
    }
    let opened = match &plan {
        Plan::Keep { fault } => {
            Ok(Metastore::open_stand_in(disk.clone(), options.clone(), fault.clone())?)
        }
        _ => Metastore::open(disk.clone(), options.clone()),
    };
    let mut store = match opened {
        // The inspection does not verify the pages of a large store.
        Err(why @ OpenError::Untrusted(_))
            if matches!(facts, StoreFacts::Empty | StoreFacts::Holds(_)) =>
        {
            let facts = corrupt(&disk, &why)?;
            return open_store(home, disk, options, &facts, decide);
        }
        Err(why @ OpenError::Unreadable(_)) if !matches!(plan, Plan::SetAside { .. }) => {
            let facts = StoreFacts::Unreadable(why.to_string());
            return open_store(home, disk, options, &facts, decide);
        }
        // The disk does not return the store that was just created. Each further start would set another one aside.
        Err(why @ (OpenError::Untrusted(_) | OpenError::Unreadable(_)))
            if matches!(plan, Plan::SetAside { .. }) =>
        {
            match decide(&home.log().recovered(), &StoreFacts::Unreadable(why.to_string())) {
                Plan::Keep { fault } => Metastore::open_stand_in(disk, options, fault)?,
                _ => return Err(why.into()),
            }
        }
        opened => opened?,
    };
    let (lock, identity, mut log) = home.into_parts();
    store.attach_log(&log);
    if matches!(plan, Plan::SetAside { .. }) {
        store.mark_rebuilt();
    }
    let header = store.header();
    log.recall(header.membership_index, &header.membership);
    Ok(Started { lock, identity, log, store, plan })
}

/// The snapshots of a member that a majority has contradicted may have its wrong state. They are used only if nothing else
/// can rebuild the store, as in the recovery of its cluster.
fn distrust_snapshots<D: Disk>(
    log: &Log<D>,
    facts: &StoreFacts,
    decide: Decide,
) -> Result<(), StoreFault> {
    let without_snapshot = Recovered { snapshot: None, ..log.recovered() };
    let snapshots = log.snapshots();
    match decide(&without_snapshot, facts) {
        Plan::Keep { .. } => snapshots.disregard(),
        // The log is a verified successor. The marker ends with this start, so the files must not outlast it.
        Plan::SetAside { .. } if without_snapshot.corrupt.is_empty() => {
            snapshots.disregard();
            snapshots.remove_disregarded().map_err(|e| disk_fault("remove the snapshots", &e))?;
        }
        _ => {}
    }
    Ok(())
}

/// Inspects the store without writing.
///
/// # Errors
/// [`OpenError::Disk`] if it cannot be read.
pub fn facts<D: Disk>(disk: &D, options: &StoreOptions) -> Result<StoreFacts, OpenError> {
    Ok(match Metastore::inspect(disk, options) {
        Ok(Some(header)) if !header.is_empty() => StoreFacts::Holds(header.last),
        Ok(_) => StoreFacts::Empty,
        Err(error @ OpenError::Untrusted(_)) => corrupt(disk, &error)?,
        Err(error @ OpenError::Unreadable(_)) => StoreFacts::Unreadable(error.to_string()),
        Err(error @ OpenError::Disk(_)) => return Err(error),
        Err(error) => StoreFacts::Foreign(error.to_string()),
    })
}

/// A store that is evidence in a dispute stays in place, like one that cannot be read. The disk may return the right bytes
/// again, and no snapshot could replace its testimony.
fn corrupt<D: Disk>(disk: &D, why: &OpenError) -> Result<StoreFacts, OpenError> {
    let why = why.to_string();
    let is_evidence = read_standing(disk)?.is_evidence();
    Ok(if is_evidence { StoreFacts::Unreadable(why) } else { StoreFacts::Untrusted(why) })
}

/// Renames the store to the first free `stale-N.redb`. The file is kept for inspection.
pub(crate) fn set_aside<D: Disk>(disk: &D) -> Result<(), StoreFault> {
    let names = disk.list(STORE_DIR).map_err(|e| disk_fault("list the store", &e))?;
    let free = (1u32..)
        .map(|n| format!("{STALE_PREFIX}{n}.redb"))
        .find(|name| !names.contains(name))
        .expect("a directory holds fewer than 2^32 names");
    disk.rename(STORE_FILE, &format!("{STORE_DIR}/{free}"))
        .map_err(|e| disk_fault("set the store aside", &e))?;
    disk.sync_dir(STORE_DIR).map_err(|e| disk_fault("sync the directory of the store", &e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn set_aside_uses_an_unused_name() {
        let files = [(STORE_FILE, 1u8), ("store/stale-1.redb", 2)];
        let files = files.map(|(path, byte)| (path.to_owned(), vec![byte]));
        let disk = holdfast_log::MemDisk::from_files(files.into());
        let options = StoreOptions::small(holdfast_consensus::ClusterId(1), 1);
        let found = facts(&disk, &options).unwrap();
        assert_matches!(found, StoreFacts::Untrusted(_));
        set_aside(&disk).unwrap();
        let files = disk.files();
        let names: Vec<_> = files.iter().map(|(path, bytes)| (path.as_str(), bytes[0])).collect();
        assert_eq!(names, [("store/stale-1.redb", 2), ("store/stale-2.redb", 1)]);
        assert_eq!(facts(&disk, &options).unwrap(), StoreFacts::Empty);
        let store = Metastore::open(disk.clone(), options).unwrap();
        assert!(store.header().is_empty());
        assert_eq!(disk.files().len(), 3, "the stale stores are kept");
    }
}
