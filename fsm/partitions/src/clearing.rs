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
    unreadable: Option<String>,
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
        let claims = claims(plane)?;
        self.unreadable = claims.as_ref().err().cloned();
        let Ok(claims) = claims else { return Ok(None) };
        self.earlier = clear_through(claims, metadata, applied)?;
        Ok(earlier.zip(self.earlier).map(|(earlier, now)| earlier.min(now)))
    }

    /// What the last look could not read, and why. It may need any tombstone, and so holds all of them up.
    #[must_use]
    pub fn unreadable(&self) -> Option<&str> {
        self.unreadable.as_deref()
    }
}

/// What lives when it is looked at is deleted behind `applied`, if ever.
fn clear_through(
    claims: Vec<Claim>,
    metadata: &dyn Metadata,
    applied: Index,
) -> Result<Option<Index>, PassError> {
    let mut through = applied;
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

/// What will be asked of the guard, some day, about all that is here; else what cannot be read, and may be
/// of anything. A copy of another disk is quarantined whatever the metadata say. The trash comes last, so that a copy
/// on its way there is met.
fn claims<D: Disk>(plane: &Plane<D>) -> Result<Result<Vec<Claim>, String>, PassError> {
    let is_mine = |copy: &CopyStamp| copy.volume == plane.volume().volume;
    let mut claims = Vec::new();
    for found in plane.list()? {
        let copy = match found.stamp {
            Ok(copy) => copy,
            Err(why) => return Ok(Err(format!("the stamp in {}: {why}", found.place.dir()))),
        };
        if is_mine(&copy) {
            let cursors = match plane.cursors(&copy) {
                Ok(cursors) => cursors,
                Err(why) => return Ok(Err(format!("a cursor in {}: {why}", found.place.dir()))),
            };
            claims.extend(cursors.into_iter().map(|(_, cursor)| Claim::Gone(cursor.attachment)));
            claims.push(Claim::CopyGone(copy));
        }
    }
    for entry in plane.trashed()? {
        match (entry.copy, entry.reason) {
            (Some(Ok(copy)), _) => claims.extend(is_mine(&copy).then_some(Claim::CopyGone(copy))),
            (None, Ok(note)) => claims.push(note.claim),
            (Some(Err(why)), _) | (None, Err(why)) => {
                return Ok(Err(format!("{} in the trash: {why}", entry.name)));
            }
        }
    }
    Ok(Ok(claims))
}
