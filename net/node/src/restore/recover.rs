//! The steps of a [recovery](sequence) for the metadata and the streams.

use super::import::take_rest;
use super::inventory::Inventory;
use super::offline::{self, State};
use super::space::{Redundant, lacks_space, needed_to_run, remove_files, size_of_files};
use super::{History, RestoreError, of_image, open_owned, random, restore_on};
use bytes::Bytes;
use holdfast_consensus::LogId;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_env as env;
use holdfast_fsm::DiskSurvey;
use holdfast_fsm::backup::{BackupError, Footprint, Verifier};
use holdfast_host::clock;
use holdfast_host::restore::files::{add_to_old_files, last_set_aside};
use holdfast_host::restore::sequence::{self, Recovery};
use holdfast_log::disk::tree::{self, exists, if_present, remove_file, remove_tree};
use holdfast_log::home::group_dir;
use holdfast_log::layout::{self, GROUPS, IMAGE, RECOVERY, Role};
use holdfast_log::{Disk, DiskFile, IdentityState, Mode, RealDisk, RealFile, inspect};
use serde::{Deserialize, Serialize};
use std::io::{self, BufReader, Read};
use std::path::Path;

const PARTIAL_IMAGE: &str = "recovery.image.new";

/// What the operator has confirmed.
#[derive(Copy, Clone, Debug)]
pub struct Consent {
    /// A majority is permanently lost, and no other member will run on its old directory again.
    pub others_are_lost: bool,
    /// The member may be fenced, have corrupt entries or have lost its streams.
    pub accept_loss: bool,
}

/// What is being done with the image.
#[derive(Copy, Clone, Debug)]
pub enum Stage {
    Writing,
    Restoring,
}

/// Receives the number of bytes of each part of the image.
type Progress<'a> = &'a mut dyn FnMut(Stage, usize);

/// The record of a recovery.
#[derive(Debug, Serialize, Deserialize)]
pub struct RecoveryRecord {
    /// By the clock of this machine, in milliseconds since 1970.
    pub at_ms: u64,
    pub name: String,
    pub cluster: String,
    pub old_member: String,
    /// The old recovery epoch, whose members are rejected from now on.
    pub old_epoch: u64,
    /// The new member's recovery epoch.
    pub epoch: u64,
    /// The last entry of the state, as term and index.
    pub through: (u64, u64),
    /// Up to here entries were known to be committed. Later ones may or may not have been acknowledged.
    pub known_committed: u64,
    /// Entries that did not verify and are not in the state.
    pub lost: Option<(u64, u64)>,
    /// Why the old member was fenced, if it was.
    pub held: Option<String>,
    /// The streams, if the cluster had any. Earlier releases did not recover them.
    #[serde(default)]
    pub streams: Option<StreamsRecord>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct StreamsRecord {
    pub group: u64,
    /// The last recovered entry of the group, as term and index. `None` if the streams are lost.
    pub through: Option<(u64, u64)>,
    /// The loss that `--accept-loss` accepted, if any.
    pub loss: Option<String>,
}

/// Recovers the member in `dir`, on which no node may be running. Returns the record of the recovery, and the name of
/// the folder with the old files.
pub fn recover(
    dir: &Path,
    consent: Consent,
    progress: Progress<'_>,
) -> Result<(RecoveryRecord, String), RestoreError> {
    sequence::run(&open_owned(dir)?, Steps { consent, progress })
}

struct Steps<'a> {
    consent: Consent,
    progress: Progress<'a>,
}

impl Recovery for Steps<'_> {
    type Record = RecoveryRecord;
    type Image = RealFile;
    type Outcome = (RecoveryRecord, String);
    type Error = RestoreError;

    fn save(&mut self, disk: &RealDisk) -> Result<RecoveryRecord, RestoreError> {
        save_state(disk, self.consent, self.progress)
    }

    fn open(disk: &RealDisk, record: &RecoveryRecord) -> Result<Option<RealFile>, RestoreError> {
        let identity = inspect::identity(disk).map_err(|e| undone(disk.root(), &e))?;
        let identity = identity.as_ref();
        if identity.is_some_and(|it| it.state == IdentityState::Formed && it.epoch == record.epoch)
        {
            return Ok(None);
        }
        let image = verified_image(disk)?;
        // The last folder can be an earlier copy of the same member, which an operator has put back.
        if identity.is_none_or(|it| it.member.to_string() != record.old_member) {
            discard_attempt(disk, record).map_err(|e| undone(disk.root(), &e))?;
        }
        Ok(Some(image))
    }

    fn group(record: &RecoveryRecord) -> Option<String> {
        record.streams.as_ref().map(|streams| group_dir(streams.group))
    }

    fn restore(
        &mut self,
        disk: &RealDisk,
        record: &RecoveryRecord,
        file: RealFile,
    ) -> Result<(), RestoreError> {
        let image = ImageReader { file, offset: 0, progress: self.progress };
        let new = History { cluster: None, epoch: record.epoch };
        let mut image = BufReader::with_capacity(64 << 10, image);
        let mut verifier = Verifier::default();
        restore_on(&mut verifier, &mut image, disk, &record.name, new)
            .and_then(|()| verifier.finish().map(drop))
            .map_err(|error| of_image(disk.root().join(IMAGE).display(), error))
    }

    fn finish(self, disk: &RealDisk, record: RecoveryRecord) -> io::Result<Self::Outcome> {
        // The new member has the same state in its snapshots.
        remove_file(disk, IMAGE)?;
        disk.sync_dir("")?;
        Ok((record, add_to_old_files(disk, &[RECOVERY])?))
    }
}

/// The image may have been damaged since an earlier attempt wrote it. That must show before any file is moved.
fn verified_image(disk: &RealDisk) -> Result<RealFile, RestoreError> {
    let verify = || {
        let file = disk.open(IMAGE, Mode::Read)?;
        let mut image = ImageReader { file, offset: 0, progress: &mut |_, _| {} };
        let mut verifier = Verifier::default();
        take_rest(&mut verifier, &mut image)?;
        verifier.finish().map(|_| image.file)
    };
    verify().map_err(|error| {
        of_image(disk.root().join(IMAGE).display(), error).map(|why| {
            format!(
                "{why}; nothing was changed. If that lasts, copy the newest folder `before-recovery-N` of this member to \
                 another directory, add the files that only this directory has, except {RECOVERY}, and recover the copy"
            )
        })
    })
}

/// Removes what an interrupted attempt has restored, because a second copy may not fit.
///
/// Invariant: the old member's identity is moved first, and its log last. If both have moved, the Raft state in the
/// directory is from the image.
fn discard_attempt(disk: &RealDisk, record: &RecoveryRecord) -> io::Result<()> {
    let Some(folder) = last_set_aside(disk)? else { return Ok(()) };
    if !exists(disk, &format!("{folder}/log"))? {
        return Ok(());
    }
    let identity = inspect::identity(&env::open_disk(&disk.root().join(folder))?);
    if !matches!(identity, Ok(Some(old)) if old.member.to_string() == record.old_member) {
        return Ok(());
    }
    // Other groups stay in place, and so does the record of an earlier restore.
    layout::names(&[Role::Restored])
        .filter(|name| !layout::has(name, Role::Node))
        .try_for_each(|name| remove_tree(disk, name))?;
    if let Some(group) = Steps::group(record) {
        remove_tree(disk, &group)?;
        if_present(disk.sync_dir(GROUPS))?;
    }
    disk.sync_dir("")
}

/// A warning if `dir` has groups that a recovery does not cover: abandoned streams, or those of an embedding program.
pub fn other_groups(
    dir: &Path,
    streams: Option<&StreamsRecord>,
) -> Result<Option<String>, RestoreError> {
    let mut names = tree::names(&open_owned(dir)?, GROUPS).map_err(|e| undone(dir, &e))?;
    names.retain(|name| streams.is_none_or(|streams| *name != streams.group.to_string()));
    let warning = "each keeps its files and its old members, and needs a majority of them";
    Ok((!names.is_empty())
        .then(|| format!("groups/{} cannot be recovered: {warning}", names.join(", groups/"))))
}

/// The error for a step that failed and can be repeated.
pub fn undone(dir: &Path, error: &dyn std::fmt::Display) -> RestoreError {
    let again = "nothing is lost; run the same command again to resume";
    RestoreError::Environment(format!("{}: {error}; {again}", dir.display()).into())
}

fn risk(state: &State) -> Option<String> {
    sequence::risk(state.identity.member, &state.membership, state.lost, state.fenced.as_deref())
}

/// Fails unless the operator has confirmed the recovery, and accepted each loss.
fn confirm(
    consent: Consent,
    state: &State,
    streams: Option<&StreamsRecord>,
) -> Result<(), RestoreError> {
    let name = &state.identity.name;
    let loss = risk(state).or_else(|| streams?.loss.clone());
    if !consent.others_are_lost {
        let through = streams.and_then(|streams| streams.through);
        let streams = through
            .map(|(term, index)| format!(" and the streams through {}", LogId::new(term, index)));
        return Err(RestoreError::Rejected(format!(
            "{name} holds the state through {}{}{}. Compare this with the other surviving members, and recover the one \
             with the highest term (t), then the highest index (i). Ignore members that have left or were replaced. If a \
             majority is permanently lost, and no other member will run on its old directory again, confirm with \
             --others-are-lost",
            state.last,
            streams.unwrap_or_default(),
            loss.map(|loss| format!(", but {loss}")).unwrap_or_default(),
        ).into()));
    }
    match loss.filter(|_| !consent.accept_loss) {
        Some(loss) => Err(RestoreError::Rejected(format!(
            "{name}: {loss}. Another member may have more; --accept-loss recovers this one anyway"
        ).into())),
        None => Ok(()),
    }
}

/// Continues a request for consent with the access whose revocation this member may have missed.
fn access_at_risk(state: &mut State) -> String {
    const RISK: &str = "Access returns if this member has missed its revocation.";
    let inventory = match Inventory::read(&mut state.image) {
        Ok(inventory) => inventory,
        Err(why) => return format!("\n{RISK} It cannot be listed: {why}"),
    };
    let lines = Vec::from_iter(inventory.revocable().map(|item| format!("\n  may return: {item}")));
    if lines.is_empty() { String::new() } else { format!("\n{RISK}{}", lines.concat()) }
}

/// Writes the image of the old member's last state, and returns the record of the recovery.
fn save_state(
    disk: &RealDisk,
    consent: Consent,
    progress: Progress<'_>,
) -> Result<RecoveryRecord, RestoreError> {
    let dir = disk.root();
    let mut state = offline::read(disk, 0, consent.accept_loss, false)??;
    let streams = offline::streams(dir, &mut state, consent.accept_loss, false)?;
    let streams_record = streams.as_ref().map(|offline::Streams { group, state }| StreamsRecord {
        group: *group,
        through: state.as_ref().ok().map(|state| (state.last.term.0, state.last.index.0)),
        loss: match state {
            Ok(state) => risk(state).map(|why| format!("in the streams (group {group}), {why}")),
            Err(failure) => Some(failure.to_string()),
        },
    });
    let others = other_groups(dir, streams_record.as_ref())?.map(|it| format!(". {it}"));
    if let Err(error) = confirm(consent, &state, streams_record.as_ref()) {
        let access = access_at_risk(&mut state);
        return Err(error.map(|why| why + &others.unwrap_or_default() + &access));
    }
    let record = RecoveryRecord {
        at_ms: clock::wall_millis(),
        name: state.identity.name.clone(),
        cluster: state.identity.cluster.to_string(),
        old_member: state.identity.member.to_string(),
        old_epoch: state.identity.epoch,
        epoch: random()?,
        through: (state.last.term.0, state.last.index.0),
        known_committed: state.committed.0,
        lost: state.lost.map(|(from, to)| (from.0, to.0)),
        held: state.fenced.clone(),
        streams: streams_record,
    };
    let groups = streams.iter().map(|streams| streams.group).chain([0]);
    let redundant = Redundant::of(disk, groups).map_err(|e| undone(dir, &e))?;
    let streams = streams.and_then(|streams| streams.state.ok());
    let mut states = Vec::from_iter(streams.into_iter().chain([state]));
    require_space(disk, &states, &redundant)?;
    remove_files(disk, &redundant.reserves)
        .and_then(|()| remove_file(disk, IMAGE))
        .map_err(|e| undone(dir, &e))?;
    let parts = states
        .iter_mut()
        .flat_map(|state| std::iter::from_fn(|| state.image.next_chunk().transpose()));
    let parts = parts.map(|it| {
        Ok(it.inspect(|it| progress(Stage::Writing, it.len())).map_err(BackupError::from)?)
    });
    write_image(disk, [PARTIAL_IMAGE, IMAGE], parts, |e| undone(dir, &e))?;
    drop(states);
    redundant.remove_stores(disk).map_err(|e| undone(dir, &e))?;
    Ok(record)
}

/// Fails unless the image and any new snapshots fit beside the old stores, and the new member beside the files that are set aside.
fn require_space(
    disk: &RealDisk,
    states: &[State],
    redundant: &Redundant,
) -> Result<(), RestoreError> {
    let Some(available) = disk.available() else { return Ok(()) };
    let failed = |error| undone(disk.root(), &error);
    let mut footprint = Footprint::default();
    for state in states {
        state.image.measure(&mut footprint).map_err(BackupError::from)?;
    }
    // An interrupted attempt may have left an image, which this one replaces.
    let mut replaced = redundant.reserves.clone();
    for name in [PARTIAL_IMAGE, IMAGE] {
        replaced.extend(exists(disk, name).map_err(failed)?.then(|| name.to_owned()));
    }
    let for_image = available + size_of_files(disk, &replaced).map_err(failed)?;
    let stores = redundant.freed_by_stores(disk).map_err(failed)?;
    let reserves = size_of_files(disk, &redundant.reserves).map_err(failed)?;
    let for_member = for_image + stores;
    let set_aside = DiskSurvey::of(disk).map_err(failed)?.own.saturating_sub(stores + reserves);
    let missing =
        needed_to_run(footprint, states.len() as u64, set_aside).saturating_sub(for_member);
    let beside_stores = footprint.image_bytes() + redundant.snapshot_bytes();
    match missing.max(beside_stores.saturating_sub(for_image)) {
        0 => Ok(()),
        missing => {
            let elsewhere =
                "copy the directory to a larger disk with `cp -a`, and recover the copy";
            Err(lacks_space(disk, missing, elsewhere))
        }
    }
}

/// Writes and verifies the image. It gets its name only once it is complete and synced.
pub fn write_image(
    disk: &RealDisk,
    [partial, name]: [&str; 2],
    parts: impl Iterator<Item = Result<Bytes, RestoreError>>,
    failed: impl Fn(io::Error) -> RestoreError + Copy,
) -> Result<(), RestoreError> {
    let write = || {
        let file = disk.create_private(partial).map_err(failed)?;
        let (mut verifier, mut offset) = (Verifier::default(), 0);
        for part in parts {
            let part = part?;
            verifier.take(&part)?;
            file.write_at(offset, &part).map_err(failed)?;
            offset += part.len() as u64;
        }
        verifier.finish()?;
        file.sync()
            .and_then(|()| disk.rename(partial, name))
            .and_then(|()| disk.sync_dir(""))
            .map_err(failed)
    };
    write().inspect_err(|_| {
        // The next attempt replaces the file, but a full disk needs its space now.
        if let Err(e) = disk.unlink(partial) {
            tracing::debug!("the partial image was not removed: {e}");
        }
    })
}

struct ImageReader<'a> {
    file: RealFile,
    offset: u64,
    progress: Progress<'a>,
}

impl Read for ImageReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let left = self.file.len()?.saturating_sub(self.offset);
        let length = into.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        self.file.read_at(self.offset, &mut into[..length])?;
        self.offset += length as u64;
        (self.progress)(Stage::Restoring, length);
        Ok(length)
    }
}
