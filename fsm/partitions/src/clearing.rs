//! Which tombstones a node needs no more.
//!
//! A copy needs that of its topic or its move, and a cursor that of its attachment, until it has left the trash, where
//! it is proved gone once more. What a broker keeps elsewhere, such as accepted records, nobody can see here: it has
//! the time between two looks to let that go.

use crate::guard::Claim;
use crate::keeper::PassError;
use crate::metadata::{Metadata, Trust};
use crate::plane::Plane;
use crate::stamp::CopyStamp;
use holdfast_consensus::Index;
use holdfast_disk::Disk;

/// What one process has found out about it.
#[derive(Clone, Debug, Default)]
pub struct Clearing {
    /// What was clear at the look before.
    earlier: Option<Index>,
}

impl Clearing {
    /// Looks through the directories of a node that has caught up, and had `applied` this entry before the call.
    /// Returns the entry up to which no tombstone was needed at this look nor at the one before; `None` if that is
    /// not known yet.
    ///
    /// # Errors
    /// [`PassError`].
    pub fn look<D: Disk>(
        &mut self,
        plane: &Plane<D>,
        metadata: &dyn Metadata,
        applied: Index,
    ) -> Result<Option<Index>, PassError> {
        let earlier = self.earlier.take();
        self.earlier = clear_through(plane, metadata, applied)?;
        Ok(earlier.zip(self.earlier).map(|(earlier, now)| earlier.min(now)))
    }
}

/// What lives when it is looked at is deleted behind `applied`, if ever.
fn clear_through<D: Disk>(
    plane: &Plane<D>,
    metadata: &dyn Metadata,
    applied: Index,
) -> Result<Option<Index>, PassError> {
    let mut through = applied;
    let Some(claims) = claims(plane)? else { return Ok(None) };
    for claim in claims {
        let evidence = metadata.evidence(&claim)?;
        if evidence.trust != Trust::Walked {
            return Ok(None);
        }
        for needed in evidence.tombstones {
            through = through.min(Index(needed.deleted_at.saturating_sub(1)));
        }
    }
    Ok(Some(through))
}

/// What will be asked of the guard, some day, about all that is here; `None` if a stamp cannot be read, and may be
/// of anything. A copy of another disk is quarantined whatever the metadata say. The trash comes last, so that a copy
/// on its way there is met.
fn claims<D: Disk>(plane: &Plane<D>) -> Result<Option<Vec<Claim>>, PassError> {
    let is_mine = |copy: &CopyStamp| copy.volume == plane.volume().volume;
    let mut claims = Vec::new();
    for found in plane.list()? {
        let Ok(copy) = found.stamp else { return Ok(None) };
        if is_mine(&copy) {
            let Ok(cursors) = plane.cursors(&copy) else { return Ok(None) };
            claims.extend(cursors.into_iter().map(|(_, cursor)| Claim::Gone(cursor.attachment)));
            claims.push(Claim::CopyGone(copy));
        }
    }
    for entry in plane.trashed()? {
        match (entry.copy, entry.reason) {
            (Some(Ok(copy)), _) => claims.extend(is_mine(&copy).then_some(Claim::CopyGone(copy))),
            (None, Ok(note)) => claims.push(note.claim),
            (Some(Err(_)), _) | (None, Err(_)) => return Ok(None),
        }
    }
    Ok(Some(claims))
}
