//! Continues with one member after a majority was permanently lost. The directory is locked throughout.
//!
//! 1. The member's last state is read through a [preview](super::files::preview), and written to an image.
//! 2. A record of the recovery is written. While it exists the member does not start, and a new attempt resumes here.
//! 3. The files of the old member move into a folder of their own, unchanged.
//! 4. The image is restored under a new member id and recovery epoch.
//! 5. The record is moved away.

use super::files::{RECORD_MAX, failed, lock, member_files, move_old_files};
use crate::error::HostError;
use holdfast_consensus::{Index, MemberId, Membership};
use holdfast_log::layout::{IMAGE, RECOVERY};
use holdfast_log::{HomeError, RealDisk, disk::atomic_file};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The steps that depend on the state machine and on the format of its record.
pub trait Recovery {
    /// The content of `recovery.json`.
    type Record: Serialize + DeserializeOwned;
    /// The opened image.
    type Image;
    /// The result of the recovery.
    type Outcome;
    /// Why a step failed.
    type Error: From<HostError>;

    /// Writes and syncs [`IMAGE`]. A rejection must change nothing.
    fn save(&mut self, disk: &RealDisk) -> Result<Self::Record, Self::Error>;
    /// Opens the image. Returns `None` if an earlier attempt has restored it.
    fn open(disk: &RealDisk, record: &Self::Record) -> Result<Option<Self::Image>, Self::Error>;
    /// The directory of an additional group that is in the image. Other groups stay in place.
    fn group(_: &Self::Record) -> Option<String> {
        None
    }
    /// Creates the new member.
    fn restore(
        &mut self,
        disk: &RealDisk,
        record: &Self::Record,
        image: Self::Image,
    ) -> Result<(), Self::Error>;
    /// Moves the record away.
    fn finish(self, disk: &RealDisk, record: Self::Record) -> std::io::Result<Self::Outcome>;
}

/// Why recovering a member may lose acknowledged writes that another one has. Only the operator can accept that.
///
/// `corrupt` is the range of entries that could not be applied.
#[must_use]
pub fn risk(
    member: MemberId,
    membership: &Membership,
    corrupt: Option<(Index, Index)>,
    fenced: Option<&str>,
) -> Option<String> {
    let corrupt = corrupt.map(|(from, to)| format!("entries {from} to {to} are corrupt"));
    let fenced = fenced.map(|why| format!("it is fenced: {why}"));
    let unlisted = (!membership.names.contains_key(&member)).then(|| {
        "its log does not list it as a member, so others may have continued without it".to_owned()
    });
    let risks = Vec::from_iter([unlisted, corrupt, fenced].into_iter().flatten());
    (!risks.is_empty()).then(|| risks.join(", and "))
}

/// Recovers a stopped member, or completes an interrupted recovery.
pub fn run<R: Recovery>(disk: &RealDisk, mut steps: R) -> Result<R::Outcome, R::Error> {
    let ((_lock, disk), failed) = (lock(disk)?, failed(disk));
    let record =
        if let Some(text) = atomic_file::read(&disk, RECOVERY, RECORD_MAX).map_err(&failed)? {
            serde_json::from_slice(&text)
                .map_err(|error| {
                    let why = format!("{RECOVERY} is corrupt ({error}); use {IMAGE} as a backup");
                    HomeError::Disk(format!(
                        "{} has an unfinished recovery, but {why}",
                        disk.root().display()
                    ))
                })
                .map_err(HostError::from)?
        } else {
            let record = steps.save(&disk)?;
            let write = || disk.replace_private(RECOVERY, &serde_json::to_vec_pretty(&record)?);
            write().map_err(&failed)?;
            record
        };
    if let Some(image) = R::open(&disk, &record)? {
        let group = R::group(&record);
        let old = member_files(&disk, group.as_deref());
        old.and_then(|names| move_old_files(&disk, &names)).map_err(&failed)?;
        steps.restore(&disk, &record, image)?;
    }
    Ok(steps.finish(&disk, record).map_err(failed)?)
}
