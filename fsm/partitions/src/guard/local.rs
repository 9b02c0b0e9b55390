//! The steps of the local proof. Each is a separate function with a test that fails if it is
//! removed.

use super::standing::{AppliedCaughtUp, RuntimeStatus, healthy, identified};
use super::{Claim, Keep, Verdict};
use crate::metadata::{Deletion, Evidence, Metadata, Placement, StateId, Trust};
use crate::stamp::{CopyStamp, Owner, ResourceKind, Stamp};

/// Evaluates the claim locally. Succeeds if the local state is trusted and grants the claim.
pub(super) fn local_proof(
    claim: &Claim,
    view: &dyn Metadata,
    status: &RuntimeStatus,
) -> Result<(Evidence, Verdict), Keep> {
    let evidence = trusted_evidence(claim, view, status)?;
    let verdict = judge(claim, &evidence)?;
    granted(claim, &verdict)?;
    Ok((evidence, verdict))
}

/// Checks that asking the leader can succeed: the replica is caught up and does not contradict the
/// claim. An irreversible claim may be unknown locally, but any other must hold locally too.
pub(super) fn may_ask(
    claim: &Claim,
    view: &dyn Metadata,
    status: &RuntimeStatus,
) -> Result<(), Keep> {
    let evidence = trusted_evidence(claim, view, status)?;
    AppliedCaughtUp::check(status, evidence.applied)?;
    match judge(claim, &evidence) {
        Err(Keep::Unknown { .. }) if claim.is_monotone() => Ok(()),
        Err(keep) => Err(keep),
        Ok(verdict) => granted(claim, &verdict),
    }
}

/// What the local state knows about an old copy.
#[derive(Debug)]
pub(crate) struct Superseded {
    /// The reason that is stored with the copy in the trash.
    pub(crate) claim: Claim,
    pub(crate) owner: Owner,
    /// The owner's copy.
    pub(crate) successor: CopyStamp,
    /// True if a move since the copy's placement was forced.
    pub(crate) is_forced: bool,
    pub(crate) state: StateId,
}

/// Finds the copy that has superseded this one. That permits nothing but a comparison.
pub(crate) fn superseded(
    copy: &CopyStamp,
    view: &dyn Metadata,
    status: &RuntimeStatus,
) -> Result<Superseded, Keep> {
    let gone = Claim::CopyGone(copy.clone());
    let evidence = trusted_evidence(&gone, view, status)?;
    let Some(row) = successor(copy, &evidence) else {
        granted(&gone, &copy_gone(copy, &evidence)?)?;
        return Err(Keep::NotAttached { incarnation: copy.topic.incarnation });
    };
    let successor = copy_of(row);
    let was_aborted =
        tombstone_of(&copy.placed, &evidence).is_some() || copy.age() > successor.age();
    let claim =
        if was_aborted { gone } else { Claim::MovedAway { copy: copy.clone(), length: u64::MAX } };
    let Evidence { cluster, state_epoch, generation, .. } = evidence;
    let state = StateId { cluster, state_epoch, generation };
    let is_forced = row.forced_at > Some(copy.placed.incarnation);
    Ok(Superseded { claim, owner: row.owner.clone(), successor, is_forced, state })
}

/// Reads the local state and checks every precondition for trusting it.
pub(super) fn trusted_evidence(
    claim: &Claim,
    view: &dyn Metadata,
    status: &RuntimeStatus,
) -> Result<Evidence, Keep> {
    healthy(status)?;
    identified(status)?;
    let evidence = view.evidence(claim)?;
    trusted(&evidence)?;
    own_cluster(claim, &evidence, status)?;
    same_epoch(status.state_epoch, evidence.state_epoch)?;
    own_volume(claim, status)?;
    Ok(evidence)
}

/// A store that was not scanned since it was opened may be corrupt, and a rebuilt one may lack
/// rows. Neither can justify a deletion.
pub(super) fn trusted(evidence: &Evidence) -> Result<(), Keep> {
    match evidence.trust {
        Trust::Walked => Ok(()),
        Trust::Unwalked => Err(Keep::Unwalked),
        Trust::Rebuilt => Err(Keep::Rebuilt),
    }
}

/// The store, the partition storage and the resource must belong to one cluster. A newly
/// bootstrapped cluster has no record of an earlier cluster's data. The exception is an old copy from
/// before a restore, which only a comparison can remove.
fn own_cluster(claim: &Claim, evidence: &Evidence, status: &RuntimeStatus) -> Result<(), Keep> {
    let mine = evidence.cluster;
    let is_old_copy = claim.copy().is_some_and(|copy| successor(copy, evidence).is_some());
    let subject = if is_old_copy { mine } else { claim.subject().cluster };
    for found in [subject, status.cluster] {
        if found != mine {
            return Err(Keep::OtherCluster { found, mine });
        }
    }
    Ok(())
}

/// Evidence from another state epoch is invalid. A cluster that was restored from an export lacks
/// everything created after that export.
pub(crate) const fn same_epoch(found: u64, mine: u64) -> Result<(), Keep> {
    if found == mine { Ok(()) } else { Err(Keep::OtherEpoch { found, mine }) }
}

/// A copy from another volume is always quarantined. If a volume is mounted on the wrong node, all
/// of its partitions appear to have moved away.
fn own_volume(claim: &Claim, status: &RuntimeStatus) -> Result<(), Keep> {
    let Some(copy) = claim.copy() else { return Ok(()) };
    if !copy.is_consistent() {
        return Err(Keep::BadStamp("its parts do not belong together".to_owned()));
    }
    if copy.volume != status.volume {
        return Err(Keep::OtherVolume { found: copy.volume, mine: status.volume });
    }
    Ok(())
}

/// Checks that the verdict is the one that the claim requires.
pub(super) fn granted(claim: &Claim, verdict: &Verdict) -> Result<(), Keep> {
    if claim.is_granted_by(verdict) {
        return Ok(());
    }
    match *verdict {
        Verdict::Live { incarnation } | Verdict::Moved { incarnation, .. } => {
            Err(Keep::Live { incarnation })
        }
        Verdict::Gone { .. } => Err(Keep::NotAttached { incarnation: claim.subject().incarnation }),
        Verdict::Unknown => Err(Keep::LeaderUnknown),
    }
}

/// Evaluates a claim against a state. This pure function is used for both the local state and the
/// leader's.
///
/// # Errors
/// [`Keep`] if the state shows neither that the claim holds nor what exists instead.
pub fn judge(claim: &Claim, evidence: &Evidence) -> Result<Verdict, Keep> {
    match claim {
        Claim::Gone(stamp) => gone(stamp, evidence),
        Claim::CopyGone(copy) => copy_gone(copy, evidence),
        Claim::MovedAway { .. } => Err(Keep::NotCompared),
        Claim::Current { attachment, file } => current(attachment, file.as_ref(), evidence),
    }
}

/// Only a tombstone proves a deletion. A missing row proves nothing: the replica may be behind, or
/// may have skipped the entry that wrote the row.
fn gone(stamp: &Stamp, evidence: &Evidence) -> Result<Verdict, Keep> {
    if is_live(stamp, evidence) {
        return Ok(Verdict::Live { incarnation: stamp.incarnation });
    }
    match tombstone_of(stamp, evidence) {
        Some(tombstone) => {
            same_epoch(tombstone.epoch, evidence.state_epoch)?;
            Ok(Verdict::Gone { deleted_at: tombstone.deleted_at })
        }
        None if stamp.epoch != evidence.state_epoch => {
            Err(Keep::OtherEpoch { found: stamp.epoch, mine: evidence.state_epoch })
        }
        None => Err(Keep::Unknown { incarnation: stamp.incarnation, applied: evidence.applied }),
    }
}

/// Finds the tombstone of exactly this incarnation. The name may have been reused since.
fn tombstone_of<'a>(stamp: &Stamp, evidence: &'a Evidence) -> Option<&'a Deletion> {
    evidence.tombstones.iter().find(|tombstone| tombstone.stamp == *stamp)
}

/// True if exactly this incarnation is live, in any epoch. Rows keep their original stamps when the
/// cluster is restored.
fn is_live(stamp: &Stamp, evidence: &Evidence) -> bool {
    evidence.live.contains(stamp)
}

/// The metadata alone can release only the copies of a deleted topic. It cannot know which bytes an
/// owner has now, so even the target of an aborted move may be the last copy.
fn copy_gone(copy: &CopyStamp, evidence: &Evidence) -> Result<Verdict, Keep> {
    if successor(copy, evidence).is_some() {
        return Err(Keep::NotCompared);
    }
    match gone(&copy.topic, evidence)? {
        Verdict::Live { .. } => match gone(&copy.placed, evidence)? {
            live @ Verdict::Live { .. } => Ok(live),
            _ => Err(Keep::NoOwner("the partition has none".to_owned())),
        },
        verdict => Ok(verdict),
    }
}

/// The placement of the copy's partition, if the topic is live and the copy is neither the owner's
/// nor the target of a move.
///
/// A copy from a history that a restore has lost has no successor until a repair has placed its
/// partition again. Until then, it is evidence for that repair.
fn successor<'a>(copy: &CopyStamp, evidence: &'a Evidence) -> Option<&'a Placement> {
    let row = evidence.placement.as_ref().filter(|row| is_live(&row.topic, evidence))?;
    let owned = copy_of(row);
    let is_known_to_state = copy.cluster() == evidence.cluster
        && copy.placed.epoch == evidence.state_epoch
        && copy.placed.incarnation <= evidence.applied.0;
    let has_ended = copy.age() < owned.age()
        || is_known_to_state
        || tombstone_of(&copy.placed, evidence).is_some();
    let is_old = has_ended && copy.age() != owned.age() && !is_live(&copy.placed, evidence);
    (is_old && copy.is_of_partition(&owned)).then_some(row)
}

fn copy_of(row: &Placement) -> CopyStamp {
    CopyStamp {
        volume: row.owner.volume,
        topic: row.topic.clone(),
        partition: row.partition,
        placed: row.stamp.clone(),
    }
}

/// Checks that the attachment is current. A file from a newer attachment means that this replica is
/// stale.
fn current(attachment: &Stamp, file: Option<&Stamp>, evidence: &Evidence) -> Result<Verdict, Keep> {
    if let Some(file) = file {
        older_file(attachment, file)?;
    }
    match evidence.live.iter().find(|live| live.kind == ResourceKind::Attachment) {
        Some(live) if live == attachment => {
            Ok(Verdict::Live { incarnation: attachment.incarnation })
        }
        _ => Err(Keep::NotAttached { incarnation: attachment.incarnation }),
    }
}

fn older_file(attachment: &Stamp, file: &Stamp) -> Result<(), Keep> {
    let comparable = (file.cluster, file.group) == (attachment.cluster, attachment.group);
    if !comparable || file.kind != attachment.kind || file.name != attachment.name {
        return Err(Keep::BadStamp("the file belongs to another attachment".to_owned()));
    }
    // A link that was created after a restore supersedes every link from before it.
    if file.epoch < attachment.epoch {
        return Ok(());
    }
    same_epoch(file.epoch, attachment.epoch)?;
    let (file, mine) = (file.incarnation, attachment.incarnation);
    if file > mine { Err(Keep::Behind { file, mine }) } else { Ok(()) }
}
