//! Keeps the copies of one node in step with the metadata: makes what is missing, lets go of what
//! was deleted, and looks through the trash. All state is on the disk and in the metadata, so that
//! a pass may end anywhere and the next one goes on.

use crate::guard::{Claim, Guard, Keep, Permit, Proof, Standing};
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

/// The node that a keeper works for.
pub trait Host {
    /// The replica, now, as the guard has to see it: with this volume and state epoch. Once it is
    /// shutting down, nothing more is destroyed.
    fn standing(&self, volume: &Volume, state_epoch: u64) -> Standing;

    /// A number that tells a question of this process from every other.
    fn nonce(&self) -> u64;

    /// Puts a question to the leader ([`Call::Confirm`](holdfast_consensus::job::Call::Confirm)),
    /// and waits for the outcome.
    fn ask(&self, question: Bytes) -> Outcome;

    /// Hears what was done, for logs and metrics.
    fn done(&self, event: Event<'_>);

    /// Hears that the disk failed when something was to go or to come back, and why. It is tried again at the next look; of one
    /// look only the first failure is told.
    fn failed(&self, what: &str, why: &Keep) {
        let _ = (what, why);
    }

    /// How many records a copy has from which its partition has moved away. `None` while somebody may still write
    /// into it: then it stays.
    fn length(&self, place: &Place) -> Option<u64> {
        let _ = place;
        None
    }
}

/// What a keeper did.
#[derive(Debug)]
pub enum Event<'a> {
    /// It made the directory of a copy.
    Created(&'a Place, &'a CopyStamp),
    /// The guard permitted that a copy goes.
    Permitted(&'a Proof),
    /// A copy went to the trash.
    Trashed(&'a Place, &'a Proof),
    /// A copy came back from the trash: it lives again.
    PutBack(&'a Place),
    /// A copy was removed from the trash for good.
    Reaped(&'a Place),
    /// Something else stands where a copy belongs: a person must look.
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

/// Makes copies and lets them go.
#[derive(Debug)]
pub struct Keeper<D: Disk, M, H> {
    plane: Plane<D>,
    metadata: M,
    host: H,
    guard: Guard,
    /// The state epoch in which all copies were last looked through.
    state_epoch: Mutex<Option<u64>>,
}

impl<D: Disk, M: Metadata, H: Host> Keeper<D, M, H> {
    /// A keeper of these directories.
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

    fn standing(&self) -> Standing {
        let state_epoch = self.state_epoch().unwrap_or_default();
        self.host.standing(self.plane.volume(), state_epoch)
    }

    /// The state epoch of now. After a change of it nothing is permitted until one sweep has kept everything.
    fn note_epoch(&self) -> Result<u64, Unreadable> {
        let epoch = self.metadata.state_id()?.state_epoch;
        self.state_epoch().get_or_insert(epoch);
        Ok(epoch)
    }

    /// Leave for what a broker destroys itself, a cursor or accepted records: by the own state, or else by the
    /// leader's word, for which it waits.
    ///
    /// # Errors
    /// [`Keep`]; ask again later.
    pub fn ask_permit(&self, claim: Claim) -> Result<Permit, Keep> {
        self.note_epoch()?;
        let proved = self.guard.prove(claim.clone(), &self.metadata, &self.standing());
        self.permit(claim, proved, &mut 1)
    }

    /// Drops the cursors of attachments that the own state proves gone; how many.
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

    /// Makes the directory of a copy, or takes it back from the trash. Where something else stands,
    /// that stays, and the host hears of it.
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

    /// One pass over the copies: what was deleted goes to the trash, and what its partition has moved away from if
    /// the new owner has all of it. Where the own state proves nothing, the leader is asked, for at most `questions`
    /// copies.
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

    /// Looks through the trash. What lives again comes back; what has lain there for `delay`, and is
    /// proved gone once more, goes for good. The number of entries that were there.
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
