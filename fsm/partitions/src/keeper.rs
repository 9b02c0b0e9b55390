//! Reconciles a node's partition copies with the metadata. It creates missing copies, moves deleted
//! ones to the trash and processes the trash. All state is on disk or in the metadata, so a pass
//! can be interrupted at any point and the next one continues.

use crate::guard::{Claim, Guard, Keep, Permit, Proof, RuntimeStatus};
use crate::metadata::{Metadata, Unreadable};
use crate::plane::{Place, Plane, PlaneError, Reason, Sweep, Volume};
use crate::stamp::CopyStamp;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::message::Outcome;
use holdfast_disk::Disk;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use thiserror::Error;

/// Most questions to the leader in one look through the trash.
const REAP_QUESTIONS: usize = 16;

/// The node that the reconciler runs on.
pub trait Host {
    /// Returns the replica's current status for the guard, with this volume and state epoch.
    /// Nothing is destroyed once it reports a shutdown.
    fn standing(&self, volume: &Volume, state_epoch: u64) -> RuntimeStatus;

    /// Returns a number that is unique to each question from this process.
    fn nonce(&self) -> u64;

    /// Puts a question to the leader ([`Call::Confirm`](holdfast_consensus::job::Call::Confirm)),
    /// and waits for the outcome.
    fn ask(&self, question: Bytes) -> Outcome;

    /// Receives an event, for logs and metrics.
    fn done(&self, event: Event<'_>);

    /// Receives a disk error from removing or restoring data. The next pass retries. Only the first
    /// error of each pass is reported.
    fn failed(&self, what: &str, why: &Keep) {
        let _ = (what, why);
    }

    /// Returns the number of records in a copy whose partition has moved away. Return `None` if it
    /// may still be written to, and the copy is kept.
    fn length(&self, place: &Place) -> Option<u64> {
        let _ = place;
        None
    }
}

/// An action of the reconciler.
#[derive(Debug)]
pub enum Event<'a> {
    /// It made the directory of a copy.
    Created(&'a Place, &'a CopyStamp),
    /// The guard permitted the removal of a copy.
    Permitted(&'a Proof),
    /// A copy went to the trash.
    Trashed(&'a Place, &'a Proof),
    /// A copy was restored from the trash because it is live again.
    PutBack(&'a Place),
    /// A copy was removed from the trash permanently.
    Reaped(&'a Place),
    /// Something else occupies a copy's path. An operator must inspect it.
    Occupied(&'a PlaneError),
}

/// Why a pass ended early.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PassError {
    /// The directories.
    #[error(transparent)]
    Plane(#[from] PlaneError),
    /// The metadata.
    #[error(transparent)]
    Metadata(#[from] Unreadable),
}

/// The reconciler, which creates and removes partition copies to match the metadata.
#[derive(Debug)]
pub struct Reconciler<D: Disk, M, H> {
    plane: Plane<D>,
    metadata: M,
    host: H,
    guard: Guard,
    /// The state epoch in which all copies were last looked through.
    state_epoch: Mutex<Option<u64>>,
}

/// The former name of [`Reconciler`].
#[deprecated(note = "renamed to `Reconciler`")]
pub type Keeper<D, M, H> = Reconciler<D, M, H>;

impl<D: Disk, M: Metadata, H: Host> Reconciler<D, M, H> {
    /// Creates a reconciler for these directories.
    pub const fn new(plane: Plane<D>, metadata: M, host: H) -> Self {
        Self { plane, metadata, host, guard: Guard::new(), state_epoch: Mutex::new(None) }
    }

    /// The directories.
    pub const fn plane(&self) -> &Plane<D> {
        &self.plane
    }

    /// The metadata.
    pub const fn metadata(&self) -> &M {
        &self.metadata
    }

    /// The node.
    pub const fn host(&self) -> &H {
        &self.host
    }

    fn state_epoch(&self) -> MutexGuard<'_, Option<u64>> {
        self.state_epoch.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn standing(&self) -> RuntimeStatus {
        let state_epoch = self.state_epoch().unwrap_or_default();
        self.host.standing(self.plane.volume(), state_epoch)
    }

    /// The state epoch of now. After a change of it nothing is permitted until one sweep has kept everything.
    fn note_epoch(&self) -> Result<u64, Unreadable> {
        let epoch = self.metadata.state_id()?.state_epoch;
        self.state_epoch().get_or_insert(epoch);
        Ok(epoch)
    }

    /// Gets a permit for data that the broker destroys itself, such as a cursor or accepted
    /// records. It tries the local proof, and otherwise waits for leader confirmation.
    ///
    /// # Errors
    /// [`Keep`]; ask again later.
    pub fn ask_permit(&self, claim: Claim) -> Result<Permit, Keep> {
        self.note_epoch()?;
        let proved = self.guard.prove(claim.clone(), &self.metadata, &self.standing());
        self.permit(claim, proved, &mut 1)
    }

    /// Drops the cursors of attachments that the local state proves deleted, and returns how many.
    ///
    /// # Errors
    /// [`PassError`].
    pub fn drop_ended_cursors(&self) -> Result<usize, PassError> {
        self.note_epoch()?;
        let permit = |claim| self.guard.prove(claim, &self.metadata, &self.standing());
        Ok(self.plane.drop_ended_cursors_with(&self.metadata, permit, self.first_failure())?)
    }

    /// Hears why things stay, and tells the host of the first for which the disk is to blame.
    fn first_failure(&self) -> impl FnMut(&str, &Keep) {
        let mut told = false;
        move |what, why| {
            if matches!(why, Keep::Disk(_)) && !std::mem::replace(&mut told, true) {
                self.host.failed(what, why);
            }
        }
    }

    /// Creates a copy's directory or restores it from the trash. If something else occupies the
    /// path, it is left alone and reported to the host.
    ///
    /// # Errors
    /// [`PlaneError`].
    pub fn make(&self, copy: &CopyStamp) -> Result<(), PlaneError> {
        match self.plane.create(copy) {
            Ok(place) => self.host.done(Event::Created(&place, copy)),
            Err(PlaneError::InTrash(place)) => {
                if let Err(why) = self.put_back(copy) {
                    self.first_failure()(&format!("{place} in the trash"), &why);
                }
            }
            Err(occupied @ PlaneError::Occupied { .. }) => {
                self.host.done(Event::Occupied(&occupied));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Runs one pass over the copies. A copy is moved to the trash if it was deleted, or if its
    /// partition moved to an owner that has all of its records. If the local state has no proof,
    /// the leader is asked, for at most `questions` copies.
    ///
    /// # Errors
    /// [`PassError`].
    pub fn sweep(&self, mut questions: usize) -> Result<Sweep, PassError> {
        let epoch = self.note_epoch()?;
        let mut moved = BTreeMap::new();
        let mut sweep = self.plane.sweep_with(
            &self.metadata,
            |copy| {
                let claim = Claim::CopyGone(copy.clone());
                let proved = self.guard.prove(claim.clone(), &self.metadata, &self.standing());
                if matches!(proved, Err(Keep::Unknown { .. })) && self.has_moved(&copy)? {
                    moved.insert(Place::of(&copy), copy);
                    return Err(Keep::AskLeader);
                }
                self.permit(claim, proved, &mut questions)
            },
            |place, proof| self.host.done(Event::Trashed(place, proof)),
        )?;
        for (place, keep) in std::mem::take(&mut sweep.kept) {
            let gone = match moved.remove(&place) {
                Some(copy) => self.let_moved_go(copy, &place, &mut questions),
                None => Err(keep),
            };
            match gone {
                Ok(()) => sweep.trashed.push(place),
                Err(keep) => sweep.kept.push((place, keep)),
            }
        }
        *self.state_epoch() = Some(epoch);
        Ok(sweep)
    }

    /// What the first line has given, or else the second where it may help.
    fn permit(
        &self,
        claim: Claim,
        proved: Result<Permit, Keep>,
        questions: &mut usize,
    ) -> Result<Permit, Keep> {
        let permit = match proved {
            Err(keep) if keep.needs_leader() && *questions > 0 => {
                *questions -= 1;
                let (standing, ask) = (|| self.standing(), |question| self.host.ask(question));
                self.guard.ask_leader(claim, &self.metadata, standing, self.host.nonce(), ask)
            }
            proved => proved,
        }?;
        self.host.done(Event::Permitted(permit.proof()));
        Ok(permit)
    }

    /// True if a later placement of the partition is in force. Whether that lets the copy go is for the guard to say.
    fn has_moved(&self, copy: &CopyStamp) -> Result<bool, Keep> {
        let placement = self.metadata.evidence(&Claim::CopyGone(copy.clone()))?.placement;
        Ok(placement.is_some_and(|row| {
            row.topic == copy.topic && row.stamp.incarnation > copy.placed.incarnation
        }))
    }

    /// Lets a copy go that its partition has moved away from.
    fn let_moved_go(
        &self,
        copy: CopyStamp,
        place: &Place,
        questions: &mut usize,
    ) -> Result<(), Keep> {
        let length = || self.host.length(place).ok_or(Keep::InUse);
        let claim = Claim::MovedAway { copy, length: length()? };
        let proved = self.guard.prove(claim.clone(), &self.metadata, &self.standing());
        let permit = self.permit(claim, proved, questions)?;
        let proof = permit.proof().clone();
        self.plane.trash_moved(permit, &self.metadata, length)?;
        self.host.done(Event::Trashed(place, &proof));
        Ok(())
    }

    /// Processes the trash and returns the number of entries it had. Copies that are live again are
    /// restored. Entries that have been there for `delay` are removed permanently if their deletion
    /// is verified again.
    ///
    /// # Errors
    /// [`PlaneError::Disk`] if the trash cannot be listed.
    pub fn look_through_trash(&self, now: Micros, delay: Micros) -> Result<usize, PlaneError> {
        let trashed = self.plane.trashed()?;
        let (entries, mut questions) = (trashed.len(), REAP_QUESTIONS);
        let mut stays = self.first_failure();
        for entry in trashed {
            let standing = self.standing();
            if standing.shutting_down {
                break;
            }
            if let (None, Ok(reason)) = (&entry.copy, &entry.reason)
                && let Err(why) = self.reap_note(&entry.name, reason, now, delay)
            {
                stays(&format!("{} in the trash", entry.name), &why);
            }
            let Some(Ok(copy)) = entry.copy else { continue };
            match self.put_back(&copy) {
                Ok(()) => continue,
                Err(why) => stays(&format!("{} in the trash", entry.name), &why),
            }
            let gone = self.guard.prove(Claim::CopyGone(copy), &self.metadata, &standing);
            let permit = match (gone, entry.reason) {
                // The leader is asked once it is time: who owns a partition may change back until then.
                (Err(Keep::Unknown { .. }), Ok(Reason { claim, .. }))
                    if matches!(claim, Claim::MovedAway { .. }) =>
                {
                    self.plane.old_enough(&entry.name, now, delay).and_then(|()| {
                        let proved = self.guard.prove(claim.clone(), &self.metadata, &standing);
                        self.permit(claim, proved, &mut questions)
                    })
                }
                (gone, _) => gone,
            };
            let reaped =
                permit.and_then(|permit| self.plane.reap(permit, &self.metadata, now, delay));
            match reaped {
                Ok(place) => self.host.done(Event::Reaped(&place)),
                Err(why) => stays(&format!("{} in the trash", entry.name), &why),
            }
        }
        Ok(entries)
    }

    /// Removes the note of a cursor or of discarded records, if its time has come and what it says is proved again.
    fn reap_note(
        &self,
        name: &str,
        reason: &Reason,
        now: Micros,
        delay: Micros,
    ) -> Result<(), Keep> {
        let permit = self.guard.prove(reason.claim.clone(), &self.metadata, &self.standing())?;
        self.plane.reap_note(permit, name, &self.metadata, now, delay)
    }

    fn put_back(&self, copy: &CopyStamp) -> Result<(), Keep> {
        let place = self.plane.put_back(copy, &self.metadata)?;
        self.host.done(Event::PutBack(&place));
        Ok(())
    }
}
