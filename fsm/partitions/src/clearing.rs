//! Determines which tombstones a node no longer needs.
//!
//! A partition copy needs the tombstone of its topic, and a cursor needs that of its
//! attachment, until it has left the trash, where the deletion is verified again. Data that a
//! broker keeps elsewhere, such as accepted records, is not visible here. The broker has the
//! interval between two checks to discard it.

use crate::guard::Claim;
use crate::keeper::PassError;
use crate::metadata::{Metadata, Trust};
use crate::plane::PartitionStorage;
use crate::stamp::CopyStamp;
use holdfast_consensus::Index;
use holdfast_disk::Disk;

/// The results of this process's checks so far.
#[derive(Clone, Debug, Default)]
pub struct Clearing {
    /// The result of the previous check.
    earlier: Option<Index>,
    unreadable: Option<String>,
}

impl Clearing {
    /// Checks the directories of a node that has caught up and had `applied` this entry before the
    /// call. Returns the index up to which neither this check nor the previous one needed a
    /// tombstone, or `None` if that is not known yet.
    ///
    /// # Errors
    /// [`PassError`].
    pub fn look<D: Disk>(
        &mut self,
        storage: &PartitionStorage<D>,
        metadata: &dyn Metadata,
        applied: Index,
    ) -> Result<Option<Index>, PassError> {
        let earlier = self.earlier.take();
        let claims = claims(storage)?;
        self.unreadable = claims.as_ref().err().cloned();
        let Ok(claims) = claims else { return Ok(None) };
        self.earlier = clear_through(claims, metadata, applied)?;
        Ok(earlier.zip(self.earlier).map(|(earlier, now)| earlier.min(now)))
    }

    /// Returns what the last check could not read, and why. It might need any tombstone, so it
    /// blocks the removal of all of them.
    #[must_use]
    pub fn unreadable(&self) -> Option<&str> {
        self.unreadable.as_deref()
    }
}

/// Returns the index up to which these claims need no tombstone. A resource that is still live can
/// only be deleted after `applied`.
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

/// Returns the claims that removing each stored item would need. The inner error names an
/// unreadable item, which might need any tombstone.
///
/// Copies from another volume are skipped, because they are always quarantined. The trash is listed
/// last, so that a copy that is moved there concurrently is not missed.
fn claims<D: Disk>(storage: &PartitionStorage<D>) -> Result<Result<Vec<Claim>, String>, PassError> {
    let is_mine = |copy: &CopyStamp| copy.volume == storage.volume().volume;
    let mut claims = Vec::new();
    for found in storage.list()? {
        let copy = match found.stamp {
            Ok(copy) => copy,
            Err(why) => return Ok(Err(format!("the stamp in {}: {why}", found.place.dir()))),
        };
        if is_mine(&copy) {
            let cursors = match storage.cursors(&copy) {
                Ok(cursors) => cursors,
                Err(why) => return Ok(Err(format!("a cursor in {}: {why}", found.place.dir()))),
            };
            claims.extend(cursors.into_iter().map(|(_, cursor)| Claim::Gone(cursor.attachment)));
            claims.push(Claim::Gone(copy.topic));
        }
    }
    for entry in storage.trashed()? {
        match (entry.copy, entry.reason) {
            (Some(Ok(copy)), _) => claims.extend(is_mine(&copy).then_some(Claim::Gone(copy.topic))),
            (None, Ok(note)) => claims.push(note.claim),
            (Some(Err(why)), _) | (None, Err(why)) => {
                return Ok(Err(format!("{} in the trash: {why}", entry.name)));
            }
        }
    }
    Ok(Ok(claims))
}
