//! Durability on disk images. Recovery from the bytes that survive a power failure restores every
//! committed entry that the member's log reported as durable. A majority of the images contains all
//! committed entries, so any quorum can restore them. The check ignores process memory and does not
//! modify the disks.

use super::commit_safety::Committed;
use super::ground_truth::GroundTruth;
use super::quorum::Quorum;
use super::{Verdict, Violation};
use crate::shadow::Shadow;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::{HardState, Index, LogId, MemberId, Membership};
use holdfast_log::{MemDisk, inspect};
use std::collections::BTreeSet;

/// The name of this property.
pub const PROPERTY: &str = "disk-images";

/// The state that recovery restores from a disk.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// The log.
    pub log: Shadow,
    /// Its hard state.
    pub hard: HardState,
    /// Corrupt entries.
    pub corrupt: BTreeSet<Index>,
    /// The member is fenced, because its term, vote or last entry cannot be verified.
    pub fenced: bool,
}

impl Image {
    /// Recovers from the synced bytes of a disk, which is the worst case after a power failure.
    ///
    /// # Errors
    /// Recovery rejects the disk.
    pub fn of(who: &str, disk: &MemDisk) -> Result<Self, Violation> {
        Self::recover(disk).map_err(|e| {
            Violation::new(PROPERTY, format!("cannot recover the synced data of {who}: {e}"))
        })
    }

    /// Like [`Image::of`], for a corrupted disk. An unreadable log yields an image that verifies
    /// nothing.
    ///
    /// # Errors
    /// Recovery fails for another reason.
    pub fn of_damaged(who: &str, disk: &MemDisk) -> Result<Self, Violation> {
        match Self::recover(disk) {
            Err(LogFault::Fenced { .. } | LogFault::Refused(_)) => {
                Ok(Self { fenced: true, ..Self::default() })
            }
            Ok(image) => Ok(image),
            Err(_) => Self::of(who, disk),
        }
    }

    fn recover(disk: &MemDisk) -> Result<Self, LogFault> {
        let recovered = inspect::proved(&disk.synced(&["log/", "snap/"]))?;
        Ok(Self {
            log: Shadow::of(&recovered),
            hard: recovered.hard,
            corrupt: recovered.corrupt.iter().map(|hole| hole.index).collect(),
            fenced: recovered.fenced.is_some(),
        })
    }

    fn holds(&self, id: LogId) -> bool {
        let intact = !self.fenced && !self.corrupt.contains(&id.index);
        intact && (id.index < self.log.base().index || self.log.at(id.index) == Some(id))
    }
}

/// Checks the image of a member whose synced data was corrupted. Every affected entry must be
/// reported as corrupt, or the member must be fenced. Treating such corruption as a torn tail would
/// lose acknowledged entries.
///
/// # Errors
/// A committed entry is neither present nor reported as corrupt, or the hard state or last entry is
/// not recovered.
pub fn check_damaged(
    who: &str,
    image: &Image,
    ground: &GroundTruth,
    committed: &Committed,
) -> Verdict {
    if image.fenced {
        return Ok(());
    }
    let reach = ground.last().index.min(committed.last().index);
    let is_intact = |id: &LogId| !image.corrupt.contains(&id.index);
    if let Some(id) = committed.at(reach).filter(is_intact) {
        let holds = image.holds(id);
        if ground.holds(id) && !holds {
            return violation(format!(
                "{who} had synced the committed entry {id}, but its disk does not report \
                 that entry as corrupt"
            ));
        }
    }
    check_term_and_last_entry(who, image, ground)
}

/// Checks a member's image against what its log reported as durable.
///
/// # Errors
/// A committed entry or the hard state is missing.
pub fn check_member(
    who: &str,
    image: &Image,
    ground: &GroundTruth,
    committed: &Committed,
) -> Verdict {
    let reach = ground.last().index.min(committed.last().index);
    if let Some(id) = committed.at(reach).filter(|id| ground.holds(*id) && !image.holds(*id)) {
        return violation(format!(
            "{who} had synced the committed entry {id}, but its disk recovers a log from \
             {} to {}",
            image.log.base(),
            image.log.last()
        ));
    }
    check_term_and_last_entry(who, image, ground)
}

fn check_term_and_last_entry(who: &str, image: &Image, ground: &GroundTruth) -> Verdict {
    if image.hard.term < ground.hard().term || image.log.last() < ground.last_kept() {
        return violation(format!(
            "{who} had synced {:?} and a log up to {}, but its disk recovers {:?} and {}",
            ground.hard(),
            ground.last(),
            image.hard,
            image.log.last()
        ));
    }
    Ok(())
}

/// Checks the images of all members after some were corrupted.
///
/// # Errors
/// No image has the last committed entry.
pub fn check_anybody(images: &[(MemberId, Image)], committed: &Committed) -> Verdict {
    let last = committed.last();
    if last == LogId::default() || images.iter().any(|(_, image)| image.holds(last)) {
        return Ok(());
    }
    violation(format!("{last} is committed, but no disk has an intact copy"))
}

/// Checks the images of all members against the committed log.
///
/// # Errors
/// Fewer than a majority of a voter set have all committed entries.
pub fn check_quorum(
    membership: &Membership,
    images: &[(MemberId, Image)],
    committed: &Committed,
) -> Verdict {
    let last = committed.last();
    if last == LogId::default() {
        return Ok(());
    }
    for half in [&membership.voters, &membership.outgoing] {
        let holders =
            images.iter().filter(|(m, image)| half.contains(m) && image.holds(last)).count();
        if !half.is_empty() && holders < Quorum::Replication.size(half.len()) {
            return violation(format!(
                "{last} is committed, but only {holders} of {} disks have it",
                half.len()
            ));
        }
    }
    Ok(())
}

fn violation(what: String) -> Verdict {
    Err(Violation::new(PROPERTY, what))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::ground_truth::tests::batch;
    use crate::check::log_matching::History;
    use holdfast_consensus::io::Persist;
    use holdfast_consensus::traits::LogStore;
    use holdfast_consensus::{ClusterId, Seq};
    use holdfast_log::{Log, LogOptions, Owner};

    fn log(disk: &MemDisk) -> Log<MemDisk> {
        let owner = Owner { member: MemberId(7), group: 0, cluster: ClusterId(1), epoch: 1 };
        let options = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
        Log::open(disk.clone(), owner, options).expect("opens")
    }

    fn committed(batches: &[Persist]) -> Committed {
        let (mut history, mut committed) = (History::default(), Committed::default());
        let mut prev = LogId::default();
        for entry in batches.iter().flat_map(|b| b.append.iter()) {
            history.on_entry("a", prev, entry).expect("new");
            prev = entry.id;
        }
        committed.on_commit("a", prev, &history).expect("fine");
        committed
    }

    #[test]
    fn truncation_may_be_durable_before_confirmation() {
        let (disk, mut ground) = (MemDisk::new(), GroundTruth::default());
        let mut log = log(&disk);
        let own = [Persist { seq: Seq(1), ..batch(None, &[(1, 1), (3, 2)], 3) }];
        let replaced = [Persist { seq: Seq(2), ..batch(Some(2), &[(2, 2)], 4) }];
        ground.writes(&own);
        log.persist(&own).and_then(|_| log.persist(&replaced)).expect("writes");
        ground.written();
        let (image, nothing) = (Image::of("n1", &disk).expect("recovers"), Committed::default());
        assert!(
            check_member("n1", &image, &ground, &nothing).is_err(),
            "no truncation was submitted"
        );
        ground.writes(&replaced);
        assert_eq!(check_member("n1", &image, &ground, &nothing), Ok(()));
    }

    #[test]
    fn missing_synced_entry_is_detected() {
        let disk = MemDisk::new();
        let mut log = log(&disk);
        let first = Persist { seq: Seq(1), ..batch(None, &[(1, 1), (1, 2)], 1) };
        let more = Persist { seq: Seq(2), ..batch(None, &[(1, 3)], 2) };
        log.persist(std::slice::from_ref(&first)).expect("writes");
        let image = Image::of("n1", &disk).expect("recovers");
        assert_eq!((image.log.last(), image.hard.term.0), (LogId::new(1, 2), 1));
        let mut ground = GroundTruth::default();
        ground.writes(std::slice::from_ref(&first));
        ground.written();
        let both = committed(&[first, more.clone()]);
        assert_eq!(check_member("n1", &image, &ground, &both), Ok(()));
        // The log reports this batch as synced, but it was never written.
        ground.writes(&[more]);
        ground.written();
        assert!(check_member("n1", &image, &ground, &both).is_err());
        assert!(check_member("n1", &image, &ground, &Committed::default()).is_err(), "a promise");
    }

    #[test]
    fn committed_entry_on_a_minority_is_detected() {
        let membership = Membership::of_voters((1..=3).map(|n| (MemberId(n), format!("n{n}"))));
        let disk = MemDisk::new();
        let entries = batch(None, &[(1, 1)], 1);
        log(&disk).persist(std::slice::from_ref(&entries)).expect("writes");
        let full = Image::of("n1", &disk).expect("recovers");
        let committed = committed(&[entries]);
        let check = |holders: usize| {
            let image = |n: u64| if n <= holders as u64 { full.clone() } else { Image::default() };
            let images: Vec<_> = (1..=3).map(|n| (MemberId(n), image(n))).collect();
            check_quorum(&membership, &images, &committed)
        };
        assert_eq!(check(2), Ok(()));
        assert!(check(1).is_err());
    }
}
