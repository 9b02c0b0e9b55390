//! Continues an application with one member after a majority was permanently lost.
//!
//! 1. The member's last state is written to a backup in its data directory.
//! 2. A record of the recovery is written. While it exists the member does not start, and a new attempt resumes here.
//! 3. The files of the old member move into a folder of their own. Nothing is removed.
//! 4. The backup is restored under a new member id and recovery epoch.
//! 5. The record is renamed. The first start uses it to tell old members from other recovered ones.

use super::files::{RECORD_MAX, RECOVERY, RESTORED, Source};
use super::files::{exists, failed, lock, rejected, seed, set_aside};
use crate::error::HostError;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{LogId, Membership};
use holdfast_durable::Durable;
use holdfast_durable::application::Application;
use holdfast_durable::internal::{Backup, HAS_GROUPS, check_log};
use holdfast_log::restore::{install_snapshot, replay};
use holdfast_log::{DataDir, Disk, HomeOptions, Overlay, RealDisk, inspect, whole};
use std::error::Error;
use std::io;

const IMAGE: &str = "recovery.image";
const USE_ANOTHER: &str = "recover another member, or restore a backup";

/// The state after every entry of a log. Any of them may have been acknowledged, and no quorum is left to ask.
type LastState<A> = Durable<A, Overlay<RealDisk>>;

/// Reads a locked directory without changing it.
fn last_state<A: Application>(
    disk: &RealDisk,
    options: &HomeOptions,
) -> Result<(LastState<A>, Source), HostError> {
    if inspect::identity(disk)?.is_none() {
        return Err(rejected(disk, format!("holds no member; check the path, {USE_ANOTHER}")));
    }
    let overlay = Overlay::over(disk.clone()).map_err(failed(disk))?;
    let (_, identity, log) = DataDir::open(overlay.clone(), options)?.into_parts();
    let apply_log = || -> Result<_, Box<dyn Error>> {
        let recovered = log.recovered();
        if let Some(why) = &recovered.held {
            return Err(format!("its member is fenced: {why}").into());
        }
        let mut state = LastState::<A>::open(overlay)?;
        recovered.reconcile(state.applied().last).map_err(|why| why.to_string())?;
        let mut last = recovered.last.index;
        check_log(&state.view(), &log)?;
        // The snapshot is preferred even if the log still has its entries, which may be in an older encoding.
        if let Some(snapshot) =
            recovered.snapshot.as_ref().filter(|it| it.last.index > state.applied().last.index)
        {
            install_snapshot(&log, snapshot, &mut state)?;
            // A crash during an install can leave entries of another history after the snapshot.
            if !recovered.may_hold(snapshot.last) {
                last = snapshot.last.index;
            }
        }
        if let Some((from, _)) = replay::<Box<dyn Error>>(&log, &mut state, last)? {
            return Err(format!("entry {from} of its log is corrupt").into());
        }
        if !state.view().membership().names.contains_key(&identity.member) {
            return Err(
                "its log does not list it as a member, so others may have continued without it"
                    .into(),
            );
        }
        Ok(state)
    };
    let state = apply_log()
        .map_err(|why| rejected(disk, format!("cannot be recovered ({why}); {USE_ANOTHER}")))?;
    if state.view().group_changes() > 0 {
        return Err(rejected(disk, HAS_GROUPS));
    }
    Ok((state, Source { cluster: identity.cluster, epoch: identity.epoch }))
}

/// Returns the last entry that [`recover`] would keep. It changes nothing.
pub fn last_entry<A: Application>(
    disk: &RealDisk,
    options: &HomeOptions,
) -> Result<LogId, HostError> {
    let _lock = lock(disk)?;
    match exists(disk, RECOVERY).map_err(failed(disk))? {
        true => Ok(saved_state::<A>(disk)?.0.last),
        false => Ok(last_state::<A>(disk, options)?.0.applied().last),
    }
}

/// Makes a stopped member the only voter of the random recovery epoch `epoch`. Returns the last entry that it had.
pub fn recover<A: Application>(
    disk: &RealDisk,
    options: &HomeOptions,
    epoch: u64,
    now_ms: u64,
) -> Result<LogId, HostError> {
    let (locked, failed) = (lock(disk)?, failed(disk));
    if !exists(disk, RECOVERY).map_err(&failed)? {
        let (state, source) = last_state::<A>(disk, options)?;
        save_state(disk, &state, &source).map_err(&failed)?;
    }
    let (backup, source) = saved_state::<A>(disk)?;
    set_aside(disk, None).map_err(&failed)?;
    drop(locked);
    let mut home = DataDir::open(disk.clone(), options)?;
    if home.is_formed() {
        return Err(rejected(disk, "was recovered by another process meanwhile; start the member"));
    }
    let last = backup.last;
    let alone = Membership::of_voters([(home.identity().member, options.name.clone())]);
    seed(&mut home, backup, (source.cluster, epoch), alone, now_ms)?;
    let finish = || {
        disk.rename(RECOVERY, RESTORED)?;
        disk.sync_dir("")?;
        disk.unlink(IMAGE)
    };
    finish().map(|()| last).map_err(failed)
}

fn save_state<A: Application>(
    disk: &RealDisk,
    state: &LastState<A>,
    source: &Source,
) -> io::Result<()> {
    disk.replace_private(IMAGE, &state.view().image()?)?;
    // If the member has not run since an earlier recovery, its old peers still have the epoch before that one.
    let earlier = whole::read(disk, RESTORED, RECORD_MAX)?;
    let earlier = earlier.and_then(|text| serde_json::from_slice(&text).ok());
    disk.replace_private(RECOVERY, &serde_json::to_vec(earlier.as_ref().unwrap_or(source))?)
}

fn saved_state<A: Application>(disk: &RealDisk) -> Result<(Backup, Source), HostError> {
    let read = |name| {
        whole::read(disk, name, u64::MAX).map(Option::unwrap_or_default).map_err(failed(disk))
    };
    let unusable =
        |name, why| rejected(disk, format!("has an unfinished recovery, but {name} {why}"));
    let source = serde_json::from_slice(&read(RECOVERY)?).map_err(|error| {
        unusable(RECOVERY, format!("is corrupt ({error}); use {IMAGE} as a backup"))
    })?;
    Ok((Backup::load::<A>(&read(IMAGE)?).map_err(|why| unusable(IMAGE, why))?, source))
}
