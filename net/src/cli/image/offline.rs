//! Reads the state of every group from the data directory of a stopped node.

use super::{Failure, failed, home, owned};
use holdfast_consensus::fault::StoreFault;
use holdfast_fsm::StoreOptions;
use holdfast_fsm::backup::{BackupError, LastState, last_state_of};
use holdfast_log::home::group_dir;
use holdfast_log::{HomeError, IdentityState, RealDisk, inspect};
use holdfast_node::group::{record_key, was_bootstrapped};
use holdfast_node::stderr::say;
use std::path::Path;

pub(in crate::cli) type State = LastState<RealDisk>;

/// The last state of one group. With `accept_loss` the member may be fenced or corrupt.
pub(in crate::cli) fn state(
    data_dir: &Path,
    group: u64,
    accept_loss: bool,
) -> Result<State, Failure> {
    open(data_dir, group, accept_loss)?.map_err(failed)
}

/// The outer error is a directory without a member. The inner one is a member whose state cannot be read.
fn open(
    data_dir: &Path,
    group: u64,
    accept_loss: bool,
) -> Result<Result<State, BackupError>, Failure> {
    let dir = if group == 0 { data_dir.to_owned() } else { data_dir.join(group_dir(group)) };
    owned(&dir)?;
    let unread = |e: &dyn std::fmt::Display| {
        Failure::environment(format!("data directory {}: {e}", dir.display()))
    };
    let disk = RealDisk::open(&dir).map_err(|e| unread(&e))?;
    let identity = inspect::identity(&disk).map_err(|e| unread(&e))?;
    // Opening an empty directory would give it an identity.
    let identity = identity.filter(|identity| identity.state == IdentityState::Formed);
    let identity = identity.ok_or_else(|| {
        Failure::check(format!("{} holds no member of a cluster, and no state", dir.display()))
    })?;
    Ok(last_state_of(disk, group, &home(identity.name)?, StoreOptions::new, accept_loss))
}

/// True if the disk failed or is full, so that the stored state may be intact.
const fn is_disk_error(error: &BackupError) -> bool {
    matches!(
        error,
        BackupError::Store(StoreFault::Full { .. } | StoreFault::Poisoned { .. })
            | BackupError::Log(_)
            | BackupError::Home(HomeError::Disk(_) | HomeError::Log(_))
    )
}

/// The streams group of a stopped node.
pub(in crate::cli) struct Streams {
    pub(in crate::cli) group: u64,
    /// Its state, or why this node cannot provide one.
    pub(in crate::cli) state: Result<State, Failure>,
}

/// The streams that belong to this metadata; `None` if the cluster never stored any.
///
/// The group's record is left out of the metadata image. It names the old members and their epoch, and the restored
/// member writes a new one when it starts.
pub(in crate::cli) fn streams(
    data_dir: &Path,
    metadata: &mut State,
    accept_loss: bool,
) -> Result<Option<Streams>, Failure> {
    let Some(group) = metadata.image.stream_group().map_err(|e| failed(e.into()))? else {
        return Ok(None);
    };
    let record = metadata.image.omit_key(record_key(group).as_bytes());
    let (record, cluster) = (record.map_err(|e| failed(e.into()))?, metadata.identity.cluster);
    let is_formed = data_dir.join(group_dir(group)).join("formed").exists();
    if !is_formed && !was_bootstrapped(record.as_deref(), cluster) {
        return Ok(None);
    }
    let opened = open(data_dir, group, accept_loss);
    // Accepting a loss must not discard streams that the next attempt could read.
    if accept_loss
        && let Ok(Err(error)) = &opened
        && is_disk_error(error)
    {
        return Err(Failure::environment(format!(
            "the streams (group {group}) cannot be read: {error}. Free space or repair the disk, and try again. To \
             continue without the streams, move {} out of the data directory",
            data_dir.join(group_dir(group)).display()
        )));
    }
    let state = opened.and_then(|state| state.map_err(failed)).and_then(|state| {
        if state.identity.cluster != cluster {
            return Err(Failure::check("its directory belongs to another cluster"));
        }
        if state.last.index.0 == 0 {
            return Err(Failure::check("this node has not received any of its entries"));
        }
        Ok(state)
    });
    let state = state.map_err(|failure| {
        let message = format!("the streams (group {group}) cannot be read: {}", failure.message);
        Failure { message, ..failure }
    });
    Ok(Some(Streams { group, state }))
}

/// Warns if a state lacks entries, or has some that may not have been committed.
pub(super) fn warn_of_tail(what: &str, state: &State) {
    if let Some((from, to)) = state.lost {
        say(format_args!(
            "{what}: entries {from} to {to} are corrupt, so the image ends before them"
        ));
    }
    if state.last.index > state.committed {
        say(format_args!(
            "{what}: entries after {} are in the image, and may never have been acknowledged",
            state.committed
        ));
    }
}
