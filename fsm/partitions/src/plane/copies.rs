//! Creates, lists, leases and removes partition copies.

use super::files::{self, Checksummed};
use super::layout::{TMP_DIR, TOPICS_DIR, TRASH_DIR, stamp_file};
use super::trash::Reason;
use super::{Area, Lease, PartitionStorage, Place, PlaneError, consume, disk};
use crate::guard::{Claim, Guard, Keep, Permit, Proof, RuntimeStatus};
use crate::metadata::Metadata;
use crate::stamp::CopyStamp;
use holdfast_disk::Disk;
use holdfast_disk::tree::exists;

impl Checksummed for CopyStamp {
    const MAGIC: [u8; 8] = *b"HFCOPYST";
    const WHAT: &'static str = "copy stamp";
}

/// A directory among the copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Its location.
    pub place: Place,
    /// Its stamp, or the reason it is quarantined.
    pub stamp: Result<CopyStamp, Keep>,
}

/// The result of a pass over the copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sweep {
    /// Copies that went to the trash.
    pub trashed: Vec<Place>,
    /// Copies that stay, and why.
    pub kept: Vec<(Place, Keep)>,
}

impl<D: Disk> PartitionStorage<D> {
    /// Durably creates a copy's directory with its stamp, so that records are never written to an
    /// unidentified directory. Succeeds if the copy already exists.
    ///
    /// # Errors
    /// [`PlaneError`].
    pub fn create(&self, copy: &CopyStamp) -> Result<Place, PlaneError> {
        if copy.volume != self.volume.volume || copy.cluster() != self.volume.cluster {
            return Err(PlaneError::Foreign(
                format!(
                    "cannot create a copy for cluster {} and volume {} on volume {} of cluster {}",
                    copy.cluster(),
                    copy.volume,
                    self.volume.volume,
                    self.volume.cluster,
                )
                .into(),
            ));
        }
        let place = Place::of(copy);
        self.locked(&copy.topic.name, || self.create_locked(copy, &place))?;
        Ok(place)
    }

    fn create_locked(&self, copy: &CopyStamp, place: &Place) -> Result<(), PlaneError> {
        self.retry_failed_sync()?;
        if exists(&self.disk, &place.dir())? {
            return self
                .same_stamp(&place.dir(), copy)
                .map_err(|keep| PlaneError::Occupied { path: place.dir(), why: keep.to_string() });
        }
        if exists(&self.disk, &place.trash_dir())? {
            return Err(PlaneError::InTrash(place.clone()));
        }
        let tmp = place.tmp_dir();
        if exists(&self.disk, &tmp)? {
            // A failed attempt left this directory. It never contained records.
            files::remove_all(&self.disk, &tmp)?;
            self.disk.remove_dir(&tmp)?;
        }
        self.disk.make_dir(&tmp)?;
        files::write_new(&self.disk, &stamp_file(&tmp), &copy.encode()?)?;
        self.disk.sync_dir(&tmp)?;
        self.disk.rename(&tmp, &place.dir())?;
        self.sync_rename([TOPICS_DIR, TMP_DIR])?;
        Ok(())
    }

    /// Lists the copies' directories. The list may be stale by the time it is used, so destructive
    /// operations check again.
    ///
    /// # Errors
    /// [`PlaneError::Disk`].
    pub fn list(&self) -> Result<Vec<Found>, PlaneError> {
        self.retry_failed_sync()?;
        let names = self.disk.list(TOPICS_DIR)?.into_iter();
        Ok(names
            .filter_map(|name| {
                let place = Place::named(name);
                let stamp = self.listed_stamp(&place.dir())?;
                Some(Found { stamp: stamp.and_then(|copy| in_place(copy, &place)), place })
            })
            .collect())
    }

    /// Reads the stamp of a directory from a listing. Returns `None` if the directory has gone since.
    pub(super) fn listed_stamp(&self, dir: &str) -> Option<Result<CopyStamp, Keep>> {
        let stamp = self.stamp_in(dir);
        let has_gone = stamp.is_err() && matches!(exists(&self.disk, dir), Ok(false));
        (!has_gone).then_some(stamp)
    }

    /// Finds exactly this copy.
    pub(crate) fn area_of(&self, copy: &CopyStamp) -> Result<Area, Keep> {
        self.retry_failed_sync().map_err(disk)?;
        for area in [Area::Topics, Area::Trash] {
            let dir = area.dir(&Place::of(copy));
            if exists(&self.disk, &dir).map_err(disk)? {
                return self.same_stamp(&dir, copy).map(|()| area);
            }
        }
        Err(Keep::StampChanged)
    }

    /// True if exactly this copy is here, and not in the trash.
    pub(crate) fn has_copy(&self, copy: &CopyStamp) -> Result<bool, Keep> {
        match self.area_of(copy) {
            Ok(area) => Ok(area == Area::Topics),
            Err(Keep::StampChanged) => Ok(false),
            Err(why) => Err(why),
        }
    }

    /// Checks that a permit's comparison, if it needed one, is still true of the copy in `area`.
    pub(super) fn still_covered(
        &self,
        permit: &Permit,
        place: &Place,
        area: Area,
    ) -> Result<(), Keep> {
        let Some(coverage) = permit.coverage() else { return Ok(()) };
        if coverage.area != area {
            return Err(Keep::WrongPermit);
        }
        let has_returned = area == Area::Trash && coverage.returns != self.returns();
        if has_returned || self.broker_files(&area.dir(place)).map_err(disk)? != coverage.files {
            return Err(Keep::Changed);
        }
        Ok(())
    }

    /// Returns a lease for writing to a copy.
    ///
    /// # Errors
    /// [`PlaneError`].
    pub fn lease(&self, copy: &CopyStamp) -> Result<Lease, PlaneError> {
        let place = Place::of(copy);
        self.locked(&copy.topic.name, || {
            self.retry_failed_sync()?;
            if !exists(&self.disk, &place.dir())? {
                return Err(PlaneError::Missing(place.clone()));
            }
            self.same_stamp(&place.dir(), copy).map_err(|keep| PlaneError::Occupied {
                path: place.dir(),
                why: keep.to_string(),
            })?;
            self.gates.lease(place.clone())
        })
    }

    /// Reads a directory's stamp. Any error is a reason to keep the copy.
    pub(super) fn stamp_in(&self, dir: &str) -> Result<CopyStamp, Keep> {
        match files::read(&self.disk, &stamp_file(dir)) {
            Ok(Some(bytes)) => CopyStamp::decode(&bytes).map_err(Keep::BadStamp),
            Ok(None) => Err(Keep::BadStamp("it has none".to_owned())),
            Err(e) => Err(Keep::BadStamp(format!("it cannot be read: {e}"))),
        }
    }

    /// Rereads the stamp and checks that the directory contains exactly this copy.
    pub(super) fn same_stamp(&self, dir: &str, copy: &CopyStamp) -> Result<(), Keep> {
        let found = self.stamp_in(dir)?;
        if found.volume != self.volume.volume {
            return Err(Keep::OtherVolume { found: found.volume, mine: self.volume.volume });
        }
        if found == *copy { Ok(()) } else { Err(Keep::StampChanged) }
    }

    /// Moves a copy to the trash, because its topic was deleted or another copy covers it.
    ///
    /// # Errors
    /// [`Keep`]: the copy stays as it is.
    pub fn trash(&self, permit: Permit, view: &dyn Metadata) -> Result<Place, Keep> {
        let copy = permit.claim().copy().ok_or(Keep::WrongPermit)?;
        let place = Place::of(copy);
        self.locked(&copy.topic.name, || {
            self.same_stamp(&place.dir(), copy)?;
            permit.still_stands(view)?;
            // If a write is in progress, the gate stays closed so that the next pass can succeed.
            self.gates.close(&place)?;
            let moved = (self.still_covered(&permit, &place, Area::Topics))
                .and_then(|()| self.move_to_trash(&place, &permit));
            match (&moved, exists(&self.disk, &place.dir())) {
                (Err(_), Ok(true)) => self.gates.open(&place),
                (_, Ok(false)) => self.gates.forget(&place),
                // The copy may or may not still exist, so keep writers out.
                _ => {}
            }
            moved
        })?;
        consume(permit);
        Ok(place)
    }

    /// Writes the reason file first, so that every copy in the trash has one.
    fn move_to_trash(&self, place: &Place, permit: &Permit) -> Result<(), Keep> {
        let reason = Reason::of(permit, 1, Vec::new()).encode().map_err(disk)?;
        let path = format!("{TRASH_DIR}/{}", place.reason_name());
        self.replace(TRASH_DIR, &path, &reason).map_err(disk)?;
        self.disk.rename(&place.dir(), &place.trash_dir()).map_err(disk)?;
        self.sync_rename([TOPICS_DIR, TRASH_DIR]).map_err(disk)
    }

    /// Runs one pass over all copies. Each copy for which `permit` returns a permit is moved to the
    /// trash and reported to `trashed`. Copies are evaluated individually, because the state may
    /// change during a long pass.
    ///
    /// # Errors
    /// [`PlaneError::Disk`] if the copies cannot be listed.
    pub fn sweep_with(
        &self,
        view: &dyn Metadata,
        mut permit: impl FnMut(CopyStamp) -> Result<Permit, Keep>,
        mut trashed: impl FnMut(&Place, &Proof),
    ) -> Result<Sweep, PlaneError> {
        let mut sweep = Sweep::default();
        for Found { place, stamp } in self.list()? {
            let gone = stamp.and_then(&mut permit).and_then(|permit| {
                let proof = permit.proof().clone();
                let place = self.trash(permit, view)?;
                trashed(&place, &proof);
                Ok(place)
            });
            match gone {
                Ok(place) => sweep.trashed.push(place),
                Err(keep) => sweep.kept.push((place, keep)),
            }
        }
        Ok(sweep)
    }

    /// Runs one pass over all copies using only local proof. Only copies that the local state
    /// proves deleted are moved to the trash.
    ///
    /// # Errors
    /// As [`PartitionStorage::sweep_with`].
    pub fn sweep(
        &self,
        guard: Guard,
        view: &dyn Metadata,
        status: &RuntimeStatus,
    ) -> Result<Sweep, PlaneError> {
        let proved = |copy| guard.prove(Claim::CopyGone(copy), view, status);
        self.sweep_with(view, proved, |_, _| {})
    }
}

/// Rejects a directory whose name does not match its stamp. Holdfast did not put it there.
fn in_place(copy: CopyStamp, place: &Place) -> Result<CopyStamp, Keep> {
    if Place::of(&copy) == *place {
        return Ok(copy);
    }
    Err(Keep::BadStamp(format!("it belongs to {}", Place::of(&copy))))
}
