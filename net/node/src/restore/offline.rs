//! Reads the state of every group from the data directory of a stopped node, without changing it.

use super::{RestoreError, home, open_owned, unusable};
use crate::group::{record_key, was_bootstrapped};
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_env as env;
use holdfast_fsm::StoreOptions;
use holdfast_fsm::backup::{BackupError, LastState, last_state_of};
use holdfast_host::restore::files::{last_member_set_aside, preview};
use holdfast_log::disk::tree::{exists, remove_file};
use holdfast_log::home::group_dir;
use holdfast_log::layout::{IMAGE, RECOVERY};
use holdfast_log::{Disk, HomeError, IdentityState, Mode, Overlay, RealDisk, inspect};
use std::path::Path;

pub type State = LastState<Overlay<RealDisk>>;

/// The last state of one group. With `accept_loss` the member may be fenced or corrupt.
/// `is_running` takes no lock, so the caller must verify the image.
pub fn state(
    data_dir: &Path,
    group: u64,
    accept_loss: bool,
    is_running: bool,
) -> Result<State, RestoreError> {
    open(data_dir, group, accept_loss, is_running)?.map_err(RestoreError::from)
}

/// The outer error is a directory without a member. The inner one is a member whose state cannot be read.
fn open(
    data_dir: &Path,
    group: u64,
    accept_loss: bool,
    is_running: bool,
) -> Result<Result<State, BackupError>, RestoreError> {
    let dir = if group == 0 { data_dir.to_owned() } else { data_dir.join(group_dir(group)) };
    read(&open_owned(&dir)?, group, accept_loss, is_running)
}

/// Like [`open`], for the directory of that group. It may be locked already.
pub(super) fn read(
    disk: &RealDisk,
    group: u64,
    accept_loss: bool,
    is_running: bool,
) -> Result<Result<State, BackupError>, RestoreError> {
    let dir = disk.root();
    let unread = |e: &dyn std::fmt::Display| unusable(dir, e);
    let failed = |e: &dyn std::fmt::Display| HomeError::Disk(unread(e).to_string());
    let identity = match inspect::identity(disk) {
        Ok(identity) => identity,
        // The file can be opened, so its content is corrupt.
        Err(e @ LogFault::NeedsOperator(_)) if disk.open("identity", Mode::Read).is_ok() => {
            return Err(unread(&e));
        }
        Err(e) => return Ok(Err(failed(&e).into())),
    };
    // Opening an empty directory would give it an identity.
    let identity = identity.filter(|identity| identity.state == IdentityState::Formed);
    let Some(identity) = identity else {
        let rest = match last_member_set_aside(disk).map_err(|e| unread(&e))? {
            Some(folder) => format!(
                ". Its state was set aside in {folder}; `holdfast restore --undo --data-dir {}` puts it back",
                dir.display()
            ),
            None => ", and no state".to_owned(),
        };
        return Err(RestoreError::Rejected(
            format!("{} holds no member of a cluster{rest}", dir.display()).into(),
        ));
    };
    let last_state = || {
        let locked =
            (!is_running).then(|| disk.exclusive("lock")).transpose().map_err(|e| {
                match e.kind() {
                    std::io::ErrorKind::WouldBlock => HomeError::Locked { path: "lock".into() },
                    _ => failed(&e),
                }
            })?;
        let (disk, options) =
            (preview(disk).map_err(|e| failed(&e))?, home(identity.name).map_err(|e| failed(&e))?);
        // A folder that was set aside keeps the record of its finished recovery, which has no image any more.
        if !exists(&disk, IMAGE).map_err(|e| failed(&e))? {
            remove_file(&disk, RECOVERY).map_err(|e| failed(&e))?;
        }
        let settings =
            |cluster, epoch| StoreOptions { reserve: false, ..StoreOptions::new(cluster, epoch) };
        let mut state = last_state_of(disk, group, &options, settings, accept_loss)?;
        state.lock = Box::new(locked);
        Ok(state)
    };
    Ok(last_state())
}

/// True if the disk failed or is full, so that the stored state may be intact.
fn is_disk_error(error: &BackupError) -> bool {
    matches!(
        error,
        BackupError::Store(
            StoreFault::Full { .. } | StoreFault::Poisoned { .. } | StoreFault::Unreadable { .. }
        ) | BackupError::Log(_)
            | BackupError::Home(HomeError::Disk(_) | HomeError::Log(_) | HomeError::Locked { .. })
    )
}

/// The streams group of a stopped node.
pub struct Streams {
    pub group: u64,
    /// Its state, or why this node cannot provide one.
    pub state: Result<State, RestoreError>,
}

/// The streams that belong to this metadata; `None` if the cluster never stored any.
///
/// The group's record is left out of the metadata image. It names the old members and their epoch, and the restored
/// member writes a new one when it starts.
pub fn streams(
    data_dir: &Path,
    metadata: &mut State,
    accept_loss: bool,
    is_running: bool,
) -> Result<Option<Streams>, RestoreError> {
    let Some(group) = metadata.image.stream_group().map_err(BackupError::from)? else {
        return Ok(None);
    };
    let record = metadata.image.omit_key(record_key(group).as_bytes());
    let (record, cluster) = (record.map_err(BackupError::from)?, metadata.identity.cluster);
    let marker = format!("{}/{}", group_dir(group), holdfast_log::layout::FORMED);
    let is_formed = env::open_disk(data_dir)
        .and_then(|disk| holdfast_log::disk::tree::exists(&disk, &marker))
        .map_err(|why| RestoreError::Rejected(format!("cannot look for {marker}: {why}").into()))?;
    if !is_formed && !was_bootstrapped(record.as_deref(), cluster) {
        return Ok(None);
    }
    let opened = open(data_dir, group, accept_loss, is_running);
    // Accepting a loss must not discard streams that the next attempt could read.
    if accept_loss
        && let Ok(Err(error)) = &opened
        && is_disk_error(error)
    {
        return Err(RestoreError::Environment(format!(
            "the streams (group {group}) cannot be read: {error}. Free space or repair the disk, and try again. To \
             continue without the streams, move {} out of the data directory and keep it",
            data_dir.join(group_dir(group)).display()
        ).into()));
    }
    let state = opened.and_then(|state| state.map_err(RestoreError::from)).and_then(|state| {
        if state.identity.cluster != cluster {
            return Err(RestoreError::Rejected("its directory belongs to another cluster".into()));
        }
        if state.last.index.0 == 0 {
            return Err(RestoreError::Rejected(
                "this node has not received any of its entries".into(),
            ));
        }
        Ok(state)
    });
    let state = state.map_err(|error| {
        error.map(|why| format!("the streams (group {group}) cannot be read: {why}"))
    });
    Ok(Some(Streams { group, state }))
}
