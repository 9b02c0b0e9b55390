//! The broker with the deletion guard enabled. Every destructive action needs a permit.

use super::accepted::Accepted;
use super::delayed_actions::Authority;
use super::engine::{Broker, BrokerView, Pending};
use super::io::{Act, Seen};
use super::layout::{self, Copy};
use super::ledger::Place;
use super::records;
use super::sweeper::{self, BrokerReconciler};
use holdfast_consensus::ClusterId;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::View;
use holdfast_fsm::records::{CopyStamp, Link, Owner, ResourceKind, Stamp, VolumeId};
use holdfast_fsm::view::{DigestWalk, ReadError, Trust, WalkStep};
use holdfast_log::mem_disk::MemDisk;
use holdfast_partitions::guard::{Claim, Guard, Inquiry, Keep, Permit, RuntimeStatus};
use holdfast_partitions::plane::{Cursor as Position, Entered, PartitionStorage, PlaneError};
use std::io;
use std::sync::Arc;

/// The number of store rows that one pass scans.
const SCAN_ROWS: usize = 500;

/// The partition storage and the deletion guard.
pub(super) struct Guarded {
    guard: Guard,
    walk: Option<DigestWalk>,
    nonce: u64,
    /// The reconciler with its partition storage, or the reason why that is unusable. Without it,
    /// the broker neither creates nor destroys data.
    pub(super) reconciler: Result<Arc<BrokerReconciler>, String>,
}

impl Guarded {
    /// Opens a node's partition storage.
    ///
    /// # Errors
    /// A disk operation failed.
    pub(super) fn open(disk: MemDisk, owner: &Owner, view: &View) -> io::Result<Self> {
        let held = view.held().map_err(|e| io::Error::other(e.to_string()))?;
        let storage = PartitionStorage::open(disk.clone(), held.cluster, &owner.node, owner.volume);
        let reconciler = match storage {
            Ok(storage) => Ok(sweeper::reconciler(storage, view.clone())),
            Err(PlaneError::Foreign(why)) => Err(why.message),
            Err(e) => return Err(io::Error::other(e.to_string())),
        };
        Ok(Self { guard: Guard::new(), walk: None, nonce: 0, reconciler })
    }

    fn plane(&self) -> Result<&PartitionStorage<MemDisk>, &String> {
        self.reconciler.as_ref().map(|reconciler| reconciler.plane())
    }

    /// Returns the reason if the partition storage is unusable.
    pub(super) fn refusal(&self) -> Option<&str> {
        self.plane().err().map(String::as_str)
    }

    /// Scans part of the store. The guard issues no permit until a scan has verified the entire
    /// store against its digest.
    pub(super) fn scan_store(&mut self, view: &View) {
        if view.trust().ok() != Some(Trust::Unwalked) {
            self.walk = None;
            return;
        }
        let walk = self.walk.take().map_or_else(|| view.walk(), Ok);
        if let Ok(mut walk) = walk
            && matches!(walk.step(SCAN_ROWS), Ok(WalkStep::More))
        {
            self.walk = Some(walk);
        }
    }

    /// Reads a copy's stamp from disk, or returns the reason why it is not trusted.
    fn stamp(&self, copy: &Copy) -> io::Result<Result<CopyStamp, Keep>> {
        let Ok(plane) = self.plane() else {
            return Ok(Err(Keep::BadStamp(
                "the partition storage belongs to another node or cluster".to_owned(),
            )));
        };
        let all = plane.list().map_err(|e| io::Error::other(e.to_string()))?;
        let found = all.into_iter().find(|found| found.place.dir() == copy.dir);
        Ok(found.map_or_else(|| Err(Keep::Changed), |found| found.stamp))
    }

    /// Pins a copy for the duration of one write.
    pub(super) fn enter(&self, copy: &Copy) -> io::Result<Entered> {
        let stamp = self.stamp(copy)?.map_err(|keep| io::Error::other(keep.to_string()))?;
        let plane = self.plane().map_err(|why| io::Error::other(why.clone()))?;
        let pin = plane.lease(&stamp).and_then(|lease| lease.enter());
        pin.map_err(|e| io::Error::other(e.to_string()))
    }
}

/// Builds the replica status that the guard needs.
pub(super) fn runtime_status(
    local: &BrokerView<'_>,
    cluster: ClusterId,
    volume: VolumeId,
    state_epoch: u64,
) -> RuntimeStatus {
    RuntimeStatus {
        member: local.status.member,
        cluster,
        volume,
        state_epoch,
        now: local.shown,
        contact: local.status.contact,
        stopped: local.stopped,
        // A simulated process never shuts down gracefully.
        shutting_down: false,
        held: local.status.fenced.is_some(),
        // Divergence fails a run unless a script modified a store, and no broker deletes data in
        // those scripts.
        dispute: false,
    }
}

/// The stamp of the topic that a record was accepted for.
fn topic_of(accepted: &Accepted, view: &View) -> Result<Stamp, Keep> {
    let held = view.held().map_err(|e| Keep::Unreadable(e.to_string()))?;
    Ok(Stamp {
        cluster: held.cluster,
        epoch: held.state_epoch,
        group: 0,
        kind: ResourceKind::Topic,
        name: accepted.topic.clone(),
        incarnation: accepted.incarnation,
    })
}

impl Broker {
    fn status(&self, local: &BrokerView<'_>) -> Result<RuntimeStatus, ReadError> {
        let held = local.view.held()?;
        Ok(runtime_status(local, held.cluster, self.owner.volume, held.state_epoch))
    }

    /// Returns the claim that must be true before an action on a cursor or a record.
    fn claim(act: &Act, local: &BrokerView<'_>) -> Result<Claim, Keep> {
        match act {
            Act::Anchor { link, seen, .. } => match &**seen {
                Seen::Unreadable(keep) => Err(keep.clone()),
                Seen::Nothing | Seen::Offset(_) => {
                    Ok(Claim::Current { attachment: link.stamp.clone(), file: None })
                }
                Seen::Cursor(seen) => Ok(Claim::Current {
                    attachment: link.stamp.clone(),
                    file: Some(seen.cursor.attachment.clone()),
                }),
            },
            Act::Clean { link, .. } => Ok(Claim::Gone(link.stamp.clone())),
            Act::Discard(accepted) => topic_of(accepted, local.view).map(Claim::Gone),
            // Only the reconciler removes copies and trash.
            Act::Remove(_) | Act::Reclaim { .. } => Err(Keep::WrongPermit),
        }
    }

    /// Requests a permit on local evidence, and falls back to an inquiry to the leader.
    pub(super) fn request_permit(&mut self, act: Act, local: &BrokerView<'_>) -> io::Result<()> {
        let claim = match Self::claim(&act, local) {
            Ok(claim) => claim,
            Err(keep) => return self.kept(&act, &keep),
        };
        let status = match self.status(local) {
            Ok(status) => status,
            Err(why) => return self.kept(&act, &Keep::Unreadable(why.to_string())),
        };
        match self.guard.guard.prove(claim.clone(), local.view, &status) {
            Ok(permit) => return self.permitted(&act, permit, local),
            Err(keep) if !keep.needs_leader() => return self.kept(&act, &keep),
            Err(_) => {}
        }
        self.guard.nonce += 1;
        let nonce = self.guard.nonce;
        let inquiry = self.guard.guard.inquire(claim, local.view, &status, nonce);
        let pending = inquiry.and_then(|inquiry| Ok((inquiry.question().encode()?, inquiry)));
        match pending {
            Ok((question, inquiry)) => {
                self.mark_busy(&act, local);
                let pending = Pending::Guard(act, Box::new(inquiry));
                self.call(pending, Call::Confirm { question }, local);
                Ok(())
            }
            Err(keep) => self.kept(&act, &keep),
        }
    }

    /// Completes an inquiry with the leader's response.
    pub(super) fn conclude(
        &mut self,
        act: &Act,
        inquiry: Inquiry,
        outcome: &Outcome,
        local: &BrokerView<'_>,
    ) -> io::Result<()> {
        let status = match self.status(local) {
            Ok(status) => status,
            Err(why) => return self.kept(act, &Keep::Unreadable(why.to_string())),
        };
        match self.guard.guard.conclude(inquiry, outcome, local.view, &status) {
            Ok(permit) => self.permitted(act, permit, local),
            Err(keep) => self.kept(act, &keep),
        }
    }

    fn kept(&mut self, act: &Act, keep: &Keep) -> io::Result<()> {
        self.keep(act, &keep.to_string());
        Ok(())
    }

    /// Performs a permitted action, immediately or after the broker's delay.
    fn permitted(&mut self, act: &Act, permit: Permit, local: &BrokerView<'_>) -> io::Result<()> {
        match self.defer(act, Authority::Permit(Box::new(permit)), local.now) {
            Some(Authority::Permit(permit)) => self.use_permit(act, *permit, local),
            _ => Ok(()),
        }
    }

    /// Uses a permit. The partition storage checks it again, and may still keep the data.
    pub(super) fn use_permit(
        &mut self,
        act: &Act,
        permit: Permit,
        local: &BrokerView<'_>,
    ) -> io::Result<()> {
        let proof = permit.proof().clone();
        match self.execute(act, permit, local)? {
            Ok(()) => self.report_permit(&act.describe(), &proof),
            Err(keep) => self.keep(act, &keep.to_string()),
        }
        Ok(())
    }

    fn execute(
        &mut self,
        act: &Act,
        permit: Permit,
        local: &BrokerView<'_>,
    ) -> io::Result<Result<(), Keep>> {
        let view = local.view;
        let Ok(plane) = self.guard.plane() else { return Ok(Err(Keep::NoIdentity)) };
        match act {
            Act::Discard(accepted) => {
                let accepted_for = match topic_of(accepted, view) {
                    Ok(stamp) => stamp,
                    Err(keep) => return Ok(Err(keep)),
                };
                let bytes = accepted.line();
                match plane.discard(permit, view, &accepted_for, 1, bytes.as_bytes()) {
                    Ok(_discarded) => {
                        self.accepted.done(accepted.sequence);
                        self.accepted.advance().map(Ok)
                    }
                    Err(keep) => Ok(Err(keep)),
                }
            }
            Act::Clean { link, copy } => Ok(match self.guard.stamp(copy)? {
                Ok(copy) => plane.drop_cursor(permit, view, &copy, &link.child),
                Err(keep) => Err(keep),
            }),
            Act::Anchor { link, copy, seen } => {
                let stamp = match self.guard.stamp(copy)? {
                    Ok(stamp) => stamp,
                    Err(keep) => return Ok(Err(keep)),
                };
                let partition = copy.place.partition;
                let next = link.tails.get(partition as usize).copied().unwrap_or(0);
                let seen = match &**seen {
                    Seen::Cursor(seen) => Some(seen),
                    _ => None,
                };
                let to = position(link, next);
                let done = plane.replace_cursor(permit, view, &stamp, &link.child, seen, &to);
                if done.is_ok() {
                    self.run_from(link, copy, next);
                }
                Ok(done)
            }
            Act::Remove(_) | Act::Reclaim { .. } => Ok(Err(Keep::WrongPermit)),
        }
    }

    /// Durably creates a partition's copy and stamp before its first record is written. Returns
    /// `None` if the local store has no matching assignment or the partition storage is unusable.
    pub(super) fn ensure_copy(&mut self, place: &Place, view: &View) -> io::Result<Option<Copy>> {
        let Ok(Some(row)) = view.assignment(&place.topic, place.partition).map(|at| at.value)
        else {
            return Ok(None);
        };
        let Ok(plane) = self.guard.plane() else { return Ok(None) };
        if row.topic.incarnation != place.incarnation {
            return Ok(None);
        }
        let mine = row.target.filter(|target| target.owner == self.owner);
        let placed = mine.map_or(row.stamp, |target| target.stamp);
        let (volume, partition) = (self.owner.volume, place.partition);
        let stamp = CopyStamp { volume, topic: row.topic, partition, placed };
        let made = match plane.create(&stamp) {
            Err(PlaneError::InTrash(_)) => match plane.put_back(&stamp, view) {
                Ok(place) => place,
                Err(_) => return Ok(None),
            },
            Err(e) => return Err(io::Error::other(e.to_string())),
            Ok(place) => place,
        };
        let dir = made.dir();
        if records::content(&self.disk, &layout::whose_file(&dir))?.is_none() {
            records::replace(&self.disk, &layout::whose_file(&dir), &layout::whose(place))?;
        }
        Ok(Some(Copy { place: place.clone(), dir }))
    }

    /// The cursor of a child in a copy of its parent.
    pub(super) fn cursor_in(&self, copy: &Copy, link: &Link) -> io::Result<Seen> {
        let Ok(plane) = self.guard.plane() else { return Ok(Seen::Nothing) };
        let stamp = match self.guard.stamp(copy)? {
            Ok(stamp) => stamp,
            Err(keep) => return Ok(Seen::Unreadable(keep)),
        };
        Ok(match plane.cursor(&stamp, &link.child) {
            Ok(Some(seen)) => Seen::Cursor(seen),
            Ok(None) => Seen::Nothing,
            Err(keep) => Seen::Unreadable(keep),
        })
    }

    /// Advances a cursor. Returns `false` if its file now belongs to another attachment.
    pub(super) fn advance_cursor(&self, copy: &Copy, link: &Link, next: u64) -> io::Result<bool> {
        let Ok(plane) = self.guard.plane() else { return Ok(false) };
        let Ok(stamp) = self.guard.stamp(copy)? else { return Ok(false) };
        match plane.advance_cursor(&stamp, &link.child, &position(link, next)) {
            Ok(()) => Ok(true),
            Err(Keep::Disk(why)) => Err(io::Error::other(why)),
            Err(_) => Ok(false),
        }
    }
}

fn position(link: &Link, next: u64) -> Position {
    Position { attachment: link.stamp.clone(), parent: link.parent.clone(), next }
}
