//! The trash keeps removed data and the reason for its removal, until it is restored or permanently
//! deleted.

use super::files::{self, Checksummed};
use super::layout::{TMP_DIR, TOPICS_DIR, TRASH_DIR, note_name, note_number, reason_of};
use super::{Area, PartitionStorage, Place, PlaneError, consume, disk};
use crate::guard::{Claim, Keep, Permit, Verdict, local};
use crate::metadata::Metadata;
use crate::stamp::CopyStamp;
use holdfast_consensus::Micros;
use holdfast_disk::Disk;
use holdfast_disk::tree::exists;
use serde::{Deserialize, Serialize};
use std::sync::PoisonError;

/// The content of a reason file, which explains why something is in the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// The claim that was granted; for the content of a replaced cursor, that its attachment is
    /// gone.
    pub claim: Claim,
    /// A description of the proof.
    pub proof: String,
    /// How many things: copies, cursors or records.
    pub count: u64,
    /// The replaced or discarded content. It is empty for a copy, which is stored next to the
    /// reason file.
    pub content: Vec<u8>,
}

impl Checksummed for Reason {
    const MAGIC: [u8; 8] = *b"HFREASON";
    const WHAT: &'static str = "reason file";
}

impl Reason {
    /// True if the copy's partition has moved to another node.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_moved(&self) -> bool {
        matches!(self.claim, Claim::MovedAway { .. })
    }

    /// True if the copy has moved, and its next owner had all of its bytes.
    #[doc(hidden)]
    #[must_use]
    pub const fn was_compared(&self) -> bool {
        matches!(self.claim, Claim::MovedAway { length: u64::MAX, .. })
    }

    pub(super) fn of(permit: &Permit, count: u64, content: Vec<u8>) -> Self {
        let claim = match permit.claim() {
            Claim::Current { file: Some(file), .. } => Claim::Gone(file.clone()),
            claim => claim.clone(),
        };
        Self { claim, proof: permit.proof().to_string(), count, content }
    }
}

/// An entry of the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trashed {
    /// Its name in the trash.
    pub name: String,
    /// The copy, if it is one.
    pub copy: Option<Result<CopyStamp, Keep>>,
    /// The reason it is there, or the error from reading that.
    pub reason: Result<Reason, Keep>,
}

impl<D: Disk> PartitionStorage<D> {
    /// Everything in the trash.
    ///
    /// # Errors
    /// [`PlaneError::Disk`].
    pub fn trashed(&self) -> Result<Vec<Trashed>, PlaneError> {
        self.retry_failed_sync()?;
        let mut all = Vec::new();
        for name in self.disk.list(TRASH_DIR)? {
            if note_number(&name).is_some() {
                let reason = self.reason(&name);
                all.push(Trashed { name, copy: None, reason });
            } else if reason_of(&name).is_none() {
                let place = Place::named(name.clone());
                let Some(copy) = self.listed_stamp(&place.trash_dir()) else { continue };
                let reason = self.reason(&place.reason_name());
                all.push(Trashed { name, copy: Some(copy), reason });
            }
        }
        Ok(all)
    }

    fn reason(&self, name: &str) -> Result<Reason, Keep> {
        let path = format!("{TRASH_DIR}/{name}");
        match files::read(&self.disk, &path).map_err(disk)? {
            Some(bytes) => Reason::decode(&bytes).map_err(Keep::BadStamp),
            None => Err(Keep::BadStamp("its reason is missing".to_owned())),
        }
    }

    /// Restores a copy whose stamp is live again. This destroys nothing and needs no permit.
    ///
    /// # Errors
    /// [`Keep`]: it stays in the trash.
    pub fn put_back(&self, copy: &CopyStamp, view: &dyn Metadata) -> Result<Place, Keep> {
        let place = Place::of(copy);
        self.locked(&copy.topic.name, || {
            self.same_stamp(&place.trash_dir(), copy)?;
            live_again(copy, view)?;
            // If a restore has revived a placement that had moved away, its successor may have more records.
            if self.reason(&place.reason_name()).is_ok_and(|it| it.has_moved()) {
                local::same_epoch(copy.placed.epoch, view.state_id()?.state_epoch)?;
            }
            self.move_from_trash(&place)
        })?;
        Ok(place)
    }

    /// Restores an old copy that its partition's owner no longer covers.
    pub(crate) fn put_back_uncovered(&self, copy: &CopyStamp) -> Result<(), Keep> {
        let place = Place::of(copy);
        self.locked(&copy.topic.name, || {
            self.same_stamp(&place.trash_dir(), copy)?;
            self.move_from_trash(&place)
        })
    }

    fn move_from_trash(&self, place: &Place) -> Result<(), Keep> {
        if exists(&self.disk, &place.dir()).map_err(disk)? {
            return Err(Keep::Occupied);
        }
        self.count_return();
        self.disk.rename(&place.trash_dir(), &place.dir()).map_err(disk)?;
        self.forget(&place.to_string());
        self.sync_rename([TOPICS_DIR, TRASH_DIR]).map_err(disk)?;
        self.remove_reason(place)
    }

    /// Permanently removes a copy from the trash. It needs a new permit, and this process must have
    /// seen it there for `delay`. A comparison counts only if it started in the trash.
    ///
    /// # Errors
    /// [`Keep`]: it stays in the trash.
    pub fn reap(
        &self,
        permit: Permit,
        view: &dyn Metadata,
        now: Micros,
        delay: Micros,
    ) -> Result<Place, Keep> {
        let copy = permit.claim().copy().cloned().ok_or(Keep::WrongPermit)?;
        let place = Place::of(&copy);
        self.locked(&copy.topic.name, || {
            self.same_stamp(&place.trash_dir(), &copy)?;
            permit.still_stands(view)?;
            self.old_enough(&place.to_string(), now, delay)?;
            self.still_covered(&permit, &place, Area::Trash)?;
            let tmp = format!("{TMP_DIR}/{}", self.number());
            self.disk.rename(&place.trash_dir(), &tmp).map_err(disk)?;
            self.sync_rename([TRASH_DIR, TMP_DIR]).map_err(disk)?;
            self.forget(&place.to_string());
            files::remove_all(&self.disk, &tmp).map_err(disk)?;
            self.disk.remove_dir(&tmp).map_err(disk)?;
            self.remove_reason(&place)
        })?;
        consume(permit);
        Ok(place)
    }

    /// Like [`Self::reap`], for a note.
    ///
    /// # Errors
    /// [`Keep`]: it stays in the trash.
    pub fn reap_note(
        &self,
        permit: Permit,
        name: &str,
        view: &dyn Metadata,
        now: Micros,
        delay: Micros,
    ) -> Result<(), Keep> {
        note_number(name).ok_or(Keep::WrongPermit)?;
        if self.reason(name)?.claim != *permit.claim() {
            return Err(Keep::WrongPermit);
        }
        permit.still_stands(view)?;
        self.old_enough(name, now, delay)?;
        self.disk.unlink(&format!("{TRASH_DIR}/{name}")).map_err(disk)?;
        self.disk.sync_dir(TRASH_DIR).map_err(disk)?;
        self.forget(name);
        consume(permit);
        Ok(())
    }

    /// Writes a note about what is about to be replaced or discarded. The note is durable before
    /// this returns, so that no loss stays unexplained after a crash.
    pub(super) fn note(&self, reason: &Reason) -> Result<(), Keep> {
        let bytes = reason.encode().map_err(disk)?;
        let path = format!("{TRASH_DIR}/{}", note_name(self.number()));
        self.replace(TRASH_DIR, &path, &bytes).map_err(disk)
    }

    /// Checks that this process has seen the entry for `delay`. A restart resets the delay.
    pub(crate) fn old_enough(&self, name: &str, now: Micros, delay: Micros) -> Result<(), Keep> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let since = *seen.entry(name.to_owned()).or_insert(now);
        let age = now.saturating_sub(since);
        if age >= delay { Ok(()) } else { Err(Keep::TooYoung { age, delay }) }
    }

    pub(super) fn forget(&self, name: &str) {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).remove(name);
    }

    pub(super) fn remove_reason(&self, place: &Place) -> Result<(), Keep> {
        let path = format!("{TRASH_DIR}/{}", place.reason_name());
        if exists(&self.disk, &path).map_err(disk)? {
            self.disk.unlink(&path).map_err(disk)?;
            self.disk.sync_dir(TRASH_DIR).map_err(disk)?;
        }
        Ok(())
    }

    /// Removes reason files that a crash left without their copy, and resumes numbering after the
    /// last note.
    pub(super) fn tidy_trash(&self) -> Result<(), PlaneError> {
        let names = self.disk.list(TRASH_DIR)?;
        for name in &names {
            if let Some(place) = reason_of(name)
                && !names.contains(&place.to_string())
            {
                self.disk.unlink(&format!("{TRASH_DIR}/{name}"))?;
            }
        }
        let last = names.iter().filter_map(|name| note_number(name)).max().unwrap_or(0);
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        *next = (*next).max(last);
        Ok(())
    }
}

/// Checks that exactly this copy is live in the metadata.
fn live_again(copy: &CopyStamp, view: &dyn Metadata) -> Result<(), Keep> {
    let claim = Claim::CopyGone(copy.clone());
    let evidence = view.evidence(&claim)?;
    match local::judge(&claim, &evidence)? {
        Verdict::Live { .. } => Ok(()),
        _ => Err(Keep::NotAttached { incarnation: copy.placed.incarnation }),
    }
}
