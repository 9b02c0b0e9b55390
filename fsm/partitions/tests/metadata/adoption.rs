//! Compares the directory that a placement gets with a model, for any copies on the disk and a power
//! failure at any point. Each copy with records has a different byte in its log.

use super::covering::{Side, moved};
use super::{CLUSTER, DISK, Fixed, Node, copy, deleted, empty, status};
use holdfast_disk::mem_disk::LoseAll;
use holdfast_disk::{Disk, DiskFile, MemDisk, Mode};
use holdfast_partitions::guard::{Claim, Guard};
use holdfast_partitions::keeper::{PassError, Reconciler, Shortfall, Wanted};
use holdfast_partitions::metadata::Evidence;
use holdfast_partitions::plane::{PartitionStorage, Place};
use holdfast_partitions::stamp::CopyStamp;
use proptest::option;
use proptest::prelude::*;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

const CASES: u32 = 1_500;
const LOG: &str = "records";
/// More disk operations than one pass takes.
const OPERATIONS: u64 = 30;

/// How a copy on the disk relates to the wanted one.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Relation {
    Same,
    Previous,
    Oldest,
    Later,
    OtherPartition,
    OtherIncarnation,
}

impl Relation {
    const ALL: [Self; 6] = [
        Self::Same,
        Self::Previous,
        Self::Oldest,
        Self::Later,
        Self::OtherPartition,
        Self::OtherIncarnation,
    ];

    fn stamp(self) -> CopyStamp {
        let mut stamp = copy(u32::from(self == Self::OtherPartition));
        stamp.topic.incarnation -= u64::from(self == Self::OtherIncarnation);
        match self {
            Self::Same => {}
            Self::Later => stamp.placed.incarnation += 1,
            Self::OtherPartition | Self::OtherIncarnation => stamp.placed.incarnation -= 1,
            Self::Previous => stamp.placed.incarnation -= 2,
            Self::Oldest => stamp.placed.incarnation -= 3,
        }
        stamp
    }
}

#[derive(Copy, Clone, Debug)]
struct Directory {
    has_records: bool,
    is_trashed: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Lost,
    Empty,
    Continues(Relation),
}

#[derive(Debug)]
struct Case {
    directories: [Option<Directory>; Relation::ALL.len()],
    /// The number of records at the takeover, or `None` for the target of a move.
    length: Option<u64>,
    /// An earlier pass gave this placement a directory.
    was_provided: bool,
    /// The metadata was restored after the placement.
    is_restored: bool,
    /// If the owner's copy is in the trash, a move is the reason, and not a deletion.
    has_moved: bool,
}

impl Case {
    fn expected(&self) -> Verdict {
        let directory = |relation: Relation| self.directories[relation as usize];
        let may_have_had_records = self.length > Some(0) || self.was_provided || self.is_restored;
        let sources: &[_] = match directory(Relation::Same) {
            Some(own) if own.is_trashed && self.has_moved => return Verdict::Lost,
            Some(_) => &[Relation::Same],
            None if self.length.is_none() => &[],
            None if may_have_had_records => return Verdict::Lost,
            None => &[Relation::Previous, Relation::Oldest],
        };
        let has_records =
            |source: &&Relation| directory(**source).is_some_and(|found| found.has_records);
        sources
            .iter()
            .find(has_records)
            .map_or(Verdict::Empty, |source| Verdict::Continues(*source))
    }

    fn disk(&self) -> Fallible<MemDisk> {
        let disk = MemDisk::new();
        if self.was_provided {
            provide(open(&disk), false, Some(0))?;
            disk.rename(&Place::of(&copy(0)).dir(), "elsewhere")?;
            disk.sync_dir("data/topics")?;
            disk.sync_dir("")?;
        }
        let storage = open(&disk);
        for (relation, directory) in Relation::ALL.into_iter().zip(self.directories) {
            let Some(Directory { has_records, is_trashed }) = directory else { continue };
            let stamp = relation.stamp();
            let dir = storage.create(&stamp)?.dir();
            let log = disk.open(&format!("{dir}/{LOG}"), Mode::CreateNew)?;
            if has_records {
                log.write_at(0, &[relation as u8])?;
            }
            log.sync()?;
            disk.sync_dir(&dir)?;
            if is_trashed && self.has_moved && relation == Relation::Same {
                move_away(&disk)?;
            } else if is_trashed {
                let state = deleted(&stamp.topic);
                let permit = Guard::new().prove(Claim::CopyGone(stamp), &state, &status())?;
                storage.trash(permit, &state)?;
            }
        }
        Ok(disk)
    }
}

fn open(disk: &MemDisk) -> PartitionStorage<MemDisk> {
    PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).expect("the storage opens")
}

/// Trashes the only copy on the disk, because another node has taken over its records.
fn move_away(disk: &MemDisk) -> Fallible<()> {
    let records = disk.files().remove(&format!("{}/{LOG}", Place::of(&copy(0)).dir()));
    let owner = Side::owner(&[(LOG, &records.ok_or("the copy has a log")?)]);
    let source = Side { disk: disk.clone(), storage: open(disk), copy: copy(0) };
    source.storage.trash(source.compare_with(&owner)?, &moved())?;
    Ok(())
}

fn provide(
    storage: PartitionStorage<MemDisk>,
    is_restored: bool,
    length: Option<u64>,
) -> Result<Shortfall, PassError> {
    let live = vec![copy(0).topic, copy(0).placed];
    let metadata = Fixed(Ok(Evidence { state_epoch: is_restored.into(), live, ..empty() }));
    Reconciler::new(storage, metadata, Node::default()).provide(
        vec![Wanted { copy: copy(0), length }],
        1,
        &Clone::clone,
        &|_| true,
    )
}

/// The bytes of all logs under a directory, in ascending order.
fn records(disk: &MemDisk, dir: &str) -> Vec<u8> {
    let logs =
        disk.files().into_iter().filter(|(path, _)| path.starts_with(dir) && path.ends_with(LOG));
    let mut records = Vec::from_iter(logs.flat_map(|(_, bytes)| bytes));
    records.sort_unstable();
    records
}

fn check(case: &Case, fails_after: u64, loses_power: bool) -> Fallible<()> {
    let disk = case.disk()?;
    let before = records(&disk, "");
    let storage = open(&disk);
    disk.set_fuse(Some(fails_after));
    let interrupted = provide(storage, case.is_restored, case.length);
    assert!(interrupted.is_ok() || disk.is_blown(), "{interrupted:?}");
    assert!(fails_after < OPERATIONS || !disk.is_blown(), "the end of a pass is never interrupted");
    let disk = if loses_power { disk.crash(&mut LoseAll) } else { disk.kill() };
    disk.set_fuse(None);

    let shortfall = provide(open(&disk), case.is_restored, case.length)?;
    assert!(shortfall.pending == 0 && shortfall.failed.is_none(), "{shortfall:?}");
    let disk = disk.crash(&mut LoseAll);
    assert_eq!(records(&disk, ""), before, "records were destroyed or duplicated");

    let place = Place::of(&copy(0));
    let found = open(&disk).list()?.into_iter().find(|found| found.place == place);
    let verdict = found.map_or(Verdict::Lost, |found| {
        assert_eq!(found.stamp, Ok(copy(0)));
        let source = records(&disk, &place.dir()).pop();
        source.map_or(Verdict::Empty, |byte| Verdict::Continues(Relation::ALL[usize::from(byte)]))
    });
    assert_eq!(verdict, case.expected());
    assert_eq!(shortfall.lost.is_empty(), verdict != Verdict::Lost);
    Ok(())
}

fn case() -> impl Strategy<Value = Case> {
    let seldom = prop::bool::weighted(0.25);
    let directory = (seldom, seldom)
        .prop_map(|(is_empty, is_trashed)| Directory { has_records: !is_empty, is_trashed });
    let directories = prop::array::uniform(option::weighted(0.4, directory));
    let length = prop::sample::select(&[None, Some(0), Some(0), Some(1)][..]);
    (directories, length, seldom, seldom, any::<bool>()).prop_map(
        |(directories, length, was_provided, is_restored, has_moved)| Case {
            directories,
            length,
            was_provided,
            is_restored,
            has_moved: has_moved && length.is_some(),
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(CASES))]

    #[test]
    fn placement_gets_its_records_or_is_reported_lost(
        case in case(),
        fails_after in 0..=OPERATIONS,
        loses_power: bool,
    ) {
        check(&case, fails_after, loses_power).expect("the disk works");
    }
}

#[test]
fn directory_from_a_long_interrupted_pass_is_reported_lost() -> Fallible<()> {
    const COPIES: u32 = 1_000;
    let placed = |partition| {
        let mut stamp = copy(partition);
        stamp.placed.incarnation += u64::from(partition);
        stamp
    };
    let pass = |storage, creates| {
        let wanted = (0..COPIES).map(|it| Wanted { copy: placed(it), length: Some(0) });
        let reconciler = Reconciler::new(storage, Fixed(Ok(empty())), Node::default());
        reconciler.provide(wanted.collect(), creates, &Clone::clone, &|_| true)
    };
    let disk = MemDisk::new();
    let storage = open(&disk);
    disk.set_fuse(Some(5_000));
    assert!(pass(storage, usize::MAX)?.failed.is_some(), "the power fails during the pass");
    let disk = disk.crash(&mut LoseAll);
    disk.set_fuse(None);
    assert!(open(&disk).list()?.len() > 256, "the pass was long");

    disk.rename(&Place::of(&placed(0)).dir(), "elsewhere")?;
    assert_eq!(pass(open(&disk), 0)?.lost, [placed(0)]);
    Ok(())
}
