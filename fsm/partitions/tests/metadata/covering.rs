//! The comparison of an old copy with its owner's, as a program that calls the guard itself runs it.

use super::{CLUSTER, DISK, Fixed, copy, empty, status};
use holdfast_disk::mem_disk::{LoseAll, Op};
use holdfast_disk::tree::remove_file;
use holdfast_disk::{Disk, DiskFile, MemDisk, Mode};
use holdfast_partitions::guard::{Claim, Comparison, Gap, Guard, Keep, Permit};
use holdfast_partitions::metadata::{Deletion, Evidence, Placement};
use holdfast_partitions::plane::{PartitionStorage, Place};
use holdfast_partitions::stamp::{CopyStamp, Owner, Stamp, VolumeId};
use proptest::prelude::*;

pub(super) type Files<'a> = &'a [(&'a str, &'a [u8])];

/// The copy of placement 8 on the node n2.
pub(super) fn successor() -> CopyStamp {
    CopyStamp { volume: VolumeId(2), placed: Stamp { incarnation: 8, ..copy(0).placed }, ..copy(0) }
}

/// A state in which this copy is the owner's.
pub(super) fn owned_by(owned: &CopyStamp) -> Evidence {
    let placement = Placement {
        stamp: owned.placed.clone(),
        topic: owned.topic.clone(),
        partition: 0,
        owner: Owner { node: "n2".to_owned(), volume: owned.volume },
        length: u64::MAX,
        forced_at: None,
    };
    let live = vec![owned.topic.clone(), owned.placed.clone()];
    Evidence { live, placement: Some(placement), ..empty() }
}

pub(super) fn moved() -> Fixed {
    Fixed(Ok(owned_by(&successor())))
}

/// A state in which the partition has a new placement after a restore.
pub(super) fn restored(forced_at: Option<u64>) -> Fixed {
    let mut state = Evidence { state_epoch: 1, ..owned_by(&successor()) };
    let row = state.placement.as_mut().expect("it is placed");
    row.stamp.epoch = 1;
    row.forced_at = forced_at;
    Fixed(Ok(state))
}

/// One node's disk with its copy.
pub(super) struct Side {
    pub(super) disk: MemDisk,
    pub(super) storage: PartitionStorage<MemDisk>,
    pub(super) copy: CopyStamp,
}

impl Side {
    fn new(copy: CopyStamp, files: Files<'_>) -> Self {
        let disk = MemDisk::new();
        let storage = PartitionStorage::open(disk.clone(), CLUSTER, "node", copy.volume)
            .expect("the storage opens");
        storage.create(&copy).expect("the disk works");
        let side = Self { disk, storage, copy };
        files.iter().for_each(|(name, bytes)| side.write(name, bytes));
        side
    }

    pub(super) fn source(files: Files<'_>) -> Self {
        Self::new(copy(0), files)
    }

    pub(super) fn owner(files: Files<'_>) -> Self {
        Self::new(successor(), files)
    }

    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", Place::of(&self.copy).dir())
    }

    /// Replaces a file, and syncs nothing.
    pub(super) fn write(&self, name: &str, bytes: &[u8]) {
        if let Some((parent, _)) = name.rsplit_once('/') {
            self.disk.make_dir(&self.path(parent)).expect("the disk works");
        }
        write(&self.disk, &self.path(name), bytes);
    }

    fn start(&self, state: &Fixed) -> Result<Comparison, Keep> {
        Guard::new().compare(&self.copy, &self.storage, state, &status(), 1)
    }

    fn compare_in(&self, state: &Fixed, owner: &Self) -> Result<Permit, Keep> {
        let mut comparison = self.start(state)?;
        while let Some(question) = comparison.question() {
            comparison.receive(&self.storage, &owner.storage.respond(&question)?)?;
        }
        comparison.conclude(state, &status())
    }

    pub(super) fn compare_with(&self, owner: &Self) -> Result<Permit, Keep> {
        self.compare_in(&moved(), owner)
    }

    fn retire(&self, owner: &Self) {
        let permit = self.compare_with(owner).expect("it is covered");
        self.storage.trash(permit, &moved()).expect("it has not changed");
    }

    fn gap(&self, owner: &Self) -> Option<Gap> {
        match self.compare_with(owner) {
            Ok(_) => None,
            Err(Keep::Uncovered { gap, .. }) => Some(gap),
            Err(why) => panic!("{why}"),
        }
    }
}

fn write(disk: &MemDisk, path: &str, bytes: &[u8]) {
    remove_file(disk, path).expect("the disk works");
    let file = disk.open(path, Mode::CreateNew).expect("the disk works");
    file.write_at(0, bytes).expect("the disk works");
}

fn missing(file: &str) -> Option<Gap> {
    Some(Gap::Missing { file: file.to_owned() })
}

fn differs(file: &str, offset: u64) -> Option<Gap> {
    Some(Gap::Differs { file: file.to_owned(), offset })
}

#[test]
fn a_copy_is_covered_only_by_files_that_start_with_its_bytes() {
    let shorter = Some(Gap::Shorter { file: "log".to_owned(), offset: 2 });
    let cases: [(Files<'_>, Files<'_>, _); 9] = [
        (&[("log", b"abc")], &[("log", b"abc")], None),
        (&[("log", b"abc")], &[("log", b"abcd"), ("more", b"e")], None),
        (&[("log", b"abc")], &[("log", b"ab")], shorter),
        (&[("log", b"abcd")], &[("log", b"abab")], differs("log", 2)),
        (&[("log", b"abc")], &[("other", b"abc")], missing("log")),
        (&[("old/stamp", b"a")], &[("old/other", b"a")], missing("old/stamp")),
        (&[("log", b"abc")], &[("log/log", b"abc")], missing("log")),
        (&[("lock", b""), ("closed", b"7"), ("holdfast-handover", b"7")], &[], None),
        (&[("cursor-of-the-broker", b"7")], &[], missing("cursor-of-the-broker")),
    ];
    for (own, theirs, expected) in cases {
        assert_eq!(Side::source(own).gap(&Side::owner(theirs)), expected, "{own:?} {theirs:?}");
    }
}

#[test]
fn only_the_declaration_of_the_owner_exempts_files() {
    let declaration = ("holdfast-ignore", &b"*.index\nbefore 2.log\n"[..]);
    let old: Files<'_> = &[("1.log", b"a"), ("2.index", b"x"), ("2.log", b"b"), declaration];
    let source = Side::source(old);
    let owner = Side::owner(&[("2.index", b"y"), ("2.log", b"b")]);
    assert_eq!(source.gap(&owner), missing("1.log"));
    owner.write(declaration.0, declaration.1);
    assert_eq!(source.gap(&owner), None);
    owner.write("2.log", b"c");
    assert_eq!(source.gap(&owner), differs("2.log", 0));
    owner.write(declaration.0, b"*\n");
    let why = source.compare_with(&owner).unwrap_err().to_string();
    assert!(why.contains("holdfast-ignore") && why.contains("line 1"), "{why}");
}

/// The new owner started empty, and has since expired other records at the same offsets.
#[test]
fn retention_releases_no_copy_that_a_forced_move_has_left_behind() {
    let source = Side::source(&[("1.log", b"a")]);
    let owner = Side::owner(&[("2.log", b"z"), ("holdfast-ignore", b"before 2.log\n")]);
    let mut forced = owned_by(&successor());
    forced.placement.as_mut().unwrap().forced_at = Some(8);
    let why = source.compare_in(&Fixed(Ok(forced)), &owner).unwrap_err();
    assert!(matches!(why, Keep::Uncovered { gap: Gap::Expired { .. }, .. }), "{why}");
    assert_eq!(source.gap(&owner), None, "after an ordinary move, they were its records");
}

#[test]
fn a_large_copy_takes_several_questions_and_every_part_of_it_counts() {
    let bytes = vec![7; 9 << 20];
    let names = Vec::from_iter((0..300).map(|number| format!("{number:03}.log")));
    let mut files = Vec::from_iter(names.iter().map(|name| (name.as_str(), &b"a"[..])));
    files.push(("large", &bytes));
    let source = Side::source(&files);
    let owner = Side::owner(&files);
    let proof = source.compare_with(&owner).unwrap().proof().to_string();
    assert!(proof.contains(&format!("all its {} bytes", bytes.len() + 300)), "{proof}");

    let large = owner.disk.open(&owner.path("large"), Mode::Write).unwrap();
    large.write_at((9 << 20) - 1, b"x").unwrap();
    assert_eq!(source.gap(&owner), differs("large", (9 << 20) - 1));
    large.write_at((9 << 20) - 1, &[7]).unwrap();

    // The owner loses a file that was already compared.
    let mut comparison = source.start(&moved()).unwrap();
    let mut result = Ok(());
    while let Some(question) = comparison.question() {
        if comparison.compared() > 0 {
            owner.write("000.log", b"");
        }
        result = comparison.receive(&source.storage, &owner.storage.respond(&question).unwrap());
    }
    assert_eq!(result.unwrap_err().code(), "uncovered");
    assert_eq!(comparison.conclude(&moved(), &status()).unwrap_err().code(), "uncovered");
}

#[test]
fn the_compared_bytes_survive_a_power_failure_of_the_owner() {
    let files: Files<'_> = &[("log", b"abc"), ("old/log", b"def")];
    let owner = Side::owner(files);
    Side::source(files).retire(&owner);
    let durable = owner.disk.crash(&mut LoseAll).files();
    for (name, bytes) in files {
        assert_eq!(durable.get(&owner.path(name)).map(Vec::as_slice), Some(*bytes));
    }
}

#[test]
fn an_owner_that_cannot_sync_covers_nothing() {
    for op in [Op::Sync, Op::SyncDir] {
        let owner = Side::owner(&[("log", b"abc")]);
        owner.disk.fail_next(op, "data/topics/");
        let gap = Side::source(&[("log", b"abc")]).gap(&owner);
        assert!(matches!(gap, Some(Gap::Unusable { .. })), "{op:?}: {gap:?}");
    }
}

#[test]
fn a_copy_that_has_changed_since_its_comparison_stays() {
    let owner = Side::owner(&[("log", b"abc")]);
    for (name, bytes) in [("log", &b"abcd"[..]), ("next", b"d")] {
        let source = Side::source(&[("log", b"abc")]);
        let permit = source.compare_with(&owner).unwrap();
        source.write(name, bytes);
        assert_eq!(source.storage.trash(permit, &moved()), Err(Keep::Changed));
    }
}

#[test]
fn a_permanent_removal_needs_a_comparison_in_the_trash() {
    let source = Side::source(&[("log", b"abc")]);
    let owner = Side::owner(&[("log", b"abc")]);
    let early = source.compare_with(&owner).unwrap();
    source.retire(&owner);
    assert_eq!(source.storage.reap(early, &moved(), 0, 0), Err(Keep::WrongPermit));

    // A copy that was back in use may have released the other one.
    let permit = source.compare_with(&owner).unwrap();
    source.storage.put_back(&source.copy, &Fixed(Ok(owned_by(&source.copy)))).unwrap();
    source.retire(&owner);
    assert_eq!(source.storage.reap(permit, &moved(), 0, 0), Err(Keep::Changed));

    owner.write("log", b"abd");
    assert_eq!(source.gap(&owner), differs("log", 2));
    owner.write("log", b"abc");
    source.storage.reap(source.compare_with(&owner).unwrap(), &moved(), 0, 0).unwrap();
    assert_eq!(source.storage.trashed().unwrap(), []);
}

#[test]
fn a_copy_in_the_trash_covers_nothing() {
    let files: Files<'_> = &[("log", b"abc")];
    let source = Side::source(files);
    let owner = Side::owner(files);
    let deletion = Deletion { stamp: copy(0).topic, epoch: 0, deleted_at: 9 };
    let deleted = Fixed(Ok(Evidence { tombstones: vec![deletion], ..empty() }));
    let its_status = holdfast_partitions::guard::RuntimeStatus { volume: VolumeId(2), ..status() };
    let permit = Guard::new().prove(Claim::CopyGone(successor()), &deleted, &its_status).unwrap();
    owner.storage.trash(permit, &deleted).unwrap();
    assert_eq!(source.gap(&owner), Some(Gap::NoCopy));
}

#[test]
fn only_the_response_of_the_owner_to_the_open_question_counts() {
    let source = Side::source(&[("log", b"abc")]);
    let owner = Side::owner(&[("log", b"abc")]);
    assert_eq!(source.gap(&source), Some(Gap::NoCopy), "a copy cannot cover itself");
    let unanswered = source.start(&moved()).unwrap();
    let earlier = owner.storage.respond(&unanswered.question().unwrap()).unwrap();
    assert_eq!(unanswered.conclude(&moved(), &status()), Err(Keep::NotCompared));

    let mut later =
        Guard::new().compare(&copy(0), &source.storage, &moved(), &status(), 2).unwrap();
    assert_eq!(later.receive(&source.storage, &earlier), Err(Keep::StrangeReply));
    assert_eq!(later.conclude(&moved(), &status()), Err(Keep::StrangeReply));
    assert_eq!(owner.storage.respond(b"nonsense"), Err(Keep::StrangeReply));
}

#[test]
fn only_a_copy_whose_placement_has_ended_is_compared() {
    let source = Side::source(&[]);
    let code = |state: Evidence| {
        let state = Fixed(Ok(state));
        let status = holdfast_partitions::guard::RuntimeStatus {
            state_epoch: state.0.as_ref().unwrap().state_epoch,
            ..status()
        };
        let started = Guard::new().compare(&copy(0), &source.storage, &state, &status, 1);
        started.map_or_else(|why| why.code(), |_| "compared")
    };
    let placed_at = |epoch, incarnation| {
        let placed = Stamp { epoch, incarnation, ..copy(0).placed };
        owned_by(&CopyStamp { placed, ..successor() })
    };
    assert_eq!(code(owned_by(&copy(0))), "live");
    assert_eq!(code(owned_by(&CopyStamp { volume: DISK, ..successor() })), "compared");
    assert_eq!(code(Evidence { state_epoch: 1, ..placed_at(1, 20) }), "compared");
    let mut moving = placed_at(0, 5);
    assert_eq!(code(moving.clone()), "compared", "its move was aborted");
    assert_eq!(code(Evidence { state_epoch: 1, ..moving.clone() }), "other-epoch");
    moving.live.push(copy(0).placed);
    assert_eq!(code(moving), "live");
    let recreated = CopyStamp { topic: Stamp { incarnation: 7, ..copy(0).topic }, ..successor() };
    assert_eq!(code(owned_by(&recreated)), "unknown");
}

#[cfg(unix)]
#[test]
fn links_and_unnamed_files_hide_no_bytes() {
    use std::os::unix::ffi::OsStrExt;
    let root = tempfile::tempdir().unwrap();
    let open = |name: &str, copy: &CopyStamp| {
        let disk = holdfast_disk::RealDisk::create(root.path().join(name)).unwrap();
        let storage = PartitionStorage::open(disk, CLUSTER, name, copy.volume).unwrap();
        let dir = root.path().join(name).join(storage.create(copy).unwrap().dir());
        (storage, dir)
    };
    let (source, old) = open("n1", &copy(0));
    let (owner, new) = open("n2", &successor());
    let compare = || {
        let mut comparison = Guard::new().compare(&copy(0), &source, &moved(), &status(), 1)?;
        while let Some(question) = comparison.question() {
            comparison.receive(&source, &owner.respond(&question)?)?;
        }
        Ok::<_, Keep>(())
    };
    let files = |dir: &std::path::Path| holdfast_disk::RealDisk::create(dir.join("log")).unwrap();
    holdfast_disk::atomic_file::replace(&files(&old), "0", b"abc").unwrap();
    std::os::unix::fs::symlink(old.join("log"), new.join("log")).unwrap();
    assert!(compare().unwrap_err().to_string().contains("lacks the file \"log/0\""));
    holdfast_disk::RealDisk::open(&new).unwrap().unlink("log").unwrap();
    holdfast_disk::atomic_file::replace(&files(&new), "0", b"abc").unwrap();
    std::os::unix::fs::symlink("log/0", old.join("current")).unwrap();
    compare().unwrap();
    holdfast_disk::RealDisk::create(old.join(std::ffi::OsStr::from_bytes(b"\xff"))).unwrap();
    assert!(compare().unwrap_err().to_string().contains("is not UTF-8"));
}

proptest! {
    #[test]
    fn the_gap_is_the_first_byte_that_the_owner_lacks(
        own in prop::collection::vec(0..2_u8, 1..600),
        kept in 0..600_usize,
        rest in prop::collection::vec(0..2_u8, 0..600),
    ) {
        let theirs = [&own[..kept.min(own.len())], &rest].concat();
        let gap = Side::source(&[("log", &own)]).gap(&Side::owner(&[("log", &theirs)]));
        let file = "log".to_owned();
        let expected = match own.iter().zip(&theirs).position(|(a, b)| a != b) {
            _ if theirs.len() < own.len() => Some(Gap::Shorter { file, offset: theirs.len() as u64 }),
            first => first.map(|offset| Gap::Differs { file, offset: offset as u64 }),
        };
        prop_assert_eq!(gap, expected);
    }
}
