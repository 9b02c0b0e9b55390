//! The steps of the local proof. Each is a separate function with a test that fails if it is
//! removed.

use super::standing::{AppliedCaughtUp, RuntimeStatus, awake, identified};
use super::{Claim, Keep, Verdict};
use crate::metadata::{Deletion, Evidence, Metadata, Placement, Trust};
use crate::stamp::{CopyStamp, ResourceKind, Stamp};

/// What the own state says to the claim, if it may be believed and grants it.
pub(super) fn first_line(
    claim: &Claim,
    view: &dyn Metadata,
    standing: &RuntimeStatus,
) -> Result<(Evidence, Verdict), Keep> {
    let evidence = believed(claim, view, standing)?;
    let verdict = judge(claim, &evidence)?;
    granted(claim, &verdict)?;
    Ok((evidence, verdict))
}

/// Whether it makes sense to ask the leader: the replica is current, and its own state does not
/// speak against the claim already. What cannot change back may be unknown here; the rest must be
/// seen here too.
pub(super) fn may_ask(
    claim: &Claim,
    view: &dyn Metadata,
    standing: &RuntimeStatus,
) -> Result<(), Keep> {
    let evidence = believed(claim, view, standing)?;
    AppliedCaughtUp::check(standing, evidence.applied)?;
    match judge(claim, &evidence) {
        Err(Keep::Unknown { .. }) if claim.is_monotone() => Ok(()),
        Err(keep) => Err(keep),
        Ok(verdict) => granted(claim, &verdict),
    }
}

/// Reads the state, and checks everything that must hold before it is believed.
pub(super) fn believed(
    claim: &Claim,
    view: &dyn Metadata,
    standing: &RuntimeStatus,
) -> Result<Evidence, Keep> {
    awake(standing)?;
    identified(standing)?;
    let evidence = view.evidence(claim)?;
    trusted(&evidence)?;
    own_cluster(claim, &evidence, standing)?;
    same_epoch(standing.state_epoch, evidence.state_epoch)?;
    own_volume(claim, standing)?;
    Ok(evidence)
}

/// A store that nobody has walked since it was opened may have rotted, and a rebuilt one may lack
/// rows: neither proves anything.
pub(super) fn trusted(evidence: &Evidence) -> Result<(), Keep> {
    match evidence.trust {
        Trust::Walked => Ok(()),
        Trust::Unwalked => Err(Keep::Unwalked),
        Trust::Rebuilt => Err(Keep::Rebuilt),
    }
}

/// Store, data plane and thing are of one cluster: one that was founded anew on emptied disks knows
/// nothing of what was here before, and would truthfully own none of it.
fn own_cluster(claim: &Claim, evidence: &Evidence, standing: &RuntimeStatus) -> Result<(), Keep> {
    let mine = evidence.cluster;
    for found in [claim.subject().cluster, standing.cluster] {
        if found != mine {
            return Err(Keep::OtherCluster { found, mine });
        }
    }
    Ok(())
}

/// What was established in another state epoch proves nothing in this one: a cluster that was
/// restored from an export does not know what was created after that export.
pub(super) const fn same_epoch(found: u64, mine: u64) -> Result<(), Keep> {
    if found == mine { Ok(()) } else { Err(Keep::OtherEpoch { found, mine }) }
}

/// A copy from another disk is quarantined, whatever the metadata say: on a volume that was mounted
/// at the wrong node every partition seems to have moved away.
fn own_volume(claim: &Claim, standing: &RuntimeStatus) -> Result<(), Keep> {
    let Some(copy) = claim.copy() else { return Ok(()) };
    if !copy.is_consistent() {
        return Err(Keep::BadStamp("its parts do not belong together".to_owned()));
    }
    if copy.volume != standing.volume {
        return Err(Keep::OtherVolume { found: copy.volume, mine: standing.volume });
    }
    Ok(())
}

/// Only the verdict that a claim needs grants it.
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
        Claim::MovedAway { copy, length } => moved_away(copy, *length, evidence),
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

/// The tombstone of exactly this stamp: under the same name something else may live by now.
fn tombstone_of<'a>(stamp: &Stamp, evidence: &'a Evidence) -> Option<&'a Deletion> {
    evidence.tombstones.iter().find(|tombstone| tombstone.stamp == *stamp)
}

/// True if exactly this lives, in whatever epoch it was made: a row keeps the stamp of its creation
/// when the cluster is restored.
fn is_live(stamp: &Stamp, evidence: &Evidence) -> bool {
    evidence.live.contains(stamp)
}

fn copy_gone(copy: &CopyStamp, evidence: &Evidence) -> Result<Verdict, Keep> {
    match gone(&copy.topic, evidence) {
        Ok(Verdict::Live { .. }) => gone(&copy.placed, evidence),
        verdict => verdict,
    }
}

/// A copy goes for a move only if the placement in force is newer than the copy's, is of another
/// owner, came with as many records, and no owner was forced out in between.
fn moved_away(copy: &CopyStamp, length: u64, evidence: &Evidence) -> Result<Verdict, Keep> {
    let row = evidence.placement.as_ref().ok_or(Keep::NoOwner)?;
    of_the_same_topic(copy, row)?;
    newer_placement(copy, row)?;
    another_owner(copy, row)?;
    long_enough(length, row)?;
    not_forced(copy, row)?;
    Ok(Verdict::Moved { incarnation: row.stamp.incarnation, length: row.length })
}

fn of_the_same_topic(copy: &CopyStamp, row: &Placement) -> Result<(), Keep> {
    same_epoch(copy.placed.epoch, row.stamp.epoch)?;
    if row.topic == copy.topic && row.partition == copy.partition {
        return Ok(());
    }
    Err(Keep::NoOwner)
}

/// Ownership may come back to the same node; a placement never comes back.
fn newer_placement(copy: &CopyStamp, row: &Placement) -> Result<(), Keep> {
    let (placed, mine) = (row.stamp.incarnation, copy.placed.incarnation);
    if placed > mine { Ok(()) } else { Err(Keep::NotNewer { placed, mine }) }
}

fn another_owner(copy: &CopyStamp, row: &Placement) -> Result<(), Keep> {
    if row.owner.volume == copy.volume { Err(Keep::OwnPartition) } else { Ok(()) }
}

/// The owner holds at least what would be destroyed, and has said so in the log.
const fn long_enough(length: u64, row: &Placement) -> Result<(), Keep> {
    if row.length >= length {
        return Ok(());
    }
    Err(Keep::Shorter { reported: row.length, mine: length })
}

/// A forced move does not wait for the old owner: its copy may hold the only last records.
fn not_forced(copy: &CopyStamp, row: &Placement) -> Result<(), Keep> {
    match row.forced_at {
        Some(at) if at > copy.placed.incarnation => Err(Keep::Forced { at }),
        _ => Ok(()),
    }
}

/// Which attachment is in force. A file of a newer one means that this replica is behind.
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
    same_epoch(file.epoch, attachment.epoch)?;
    let (file, mine) = (file.incarnation, attachment.incarnation);
    if file > mine { Err(Keep::Behind { file, mine }) } else { Ok(()) }
}
