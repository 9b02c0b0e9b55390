//! Starts that are rejected because of the directory's content or permissions. They modify nothing,
//! and `explain` predicts the same error.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::{ClusterId, MemberId, Membership};
use holdfast_fsm::explain::{Configured, End, Stage, explain};
use holdfast_fsm::records::VolumeId;
use holdfast_fsm::startup::{Directory, Partitions, preflight};
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::{DataDir, HomeOptions, IdentityState, LogOptions, MemDisk, MemFile, RealDisk};
use holdfast_partitions::plane::PartitionStorage;
use std::io;

/// A disk on which some paths belong to another user.
#[derive(Clone, Debug)]
struct RestrictedDisk {
    disk: MemDisk,
    /// Paths that are read-only.
    unwritable: Vec<&'static str>,
    /// Paths that can be neither read nor written.
    unreadable: Vec<&'static str>,
}

impl RestrictedDisk {
    fn check_readable(&self, path: &str) -> io::Result<()> {
        if self.unreadable.contains(&path) {
            let why = format!("open {path}: Permission denied");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Ok(())
    }
}

impl Disk for RestrictedDisk {
    type File = MemFile;

    fn open(&self, path: &str, mode: Mode) -> io::Result<MemFile> {
        self.check_readable(path)?;
        self.disk.open(path, mode)
    }
    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.check_readable(dir)?;
        self.disk.list(dir)
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn unlink(&self, path: &str) -> io::Result<()> {
        self.disk.unlink(path)
    }
    fn make_dir(&self, path: &str) -> io::Result<()> {
        self.disk.make_dir(path)
    }
    fn is_dir(&self, path: &str) -> io::Result<bool> {
        self.disk.is_dir(path)
    }
    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.disk.remove_dir(path)
    }
    fn sync_dir(&self, path: &str) -> io::Result<()> {
        self.disk.sync_dir(path)
    }
    fn permits(&self, path: &str) -> io::Result<()> {
        if self.unwritable.contains(&path) {
            let why = format!("use {path}: Permission denied");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        self.check_readable(path)
    }
    fn lock(&self, path: &str) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock(path)
    }
}

fn home_options() -> HomeOptions {
    let log = LogOptions { segment_bytes: 32_768 };
    HomeOptions { name: "n1".to_owned(), fresh_member: MemberId(1), log }
}

/// The disk of a cluster member, with a store and partition storage.
fn member_disk() -> MemDisk {
    let disk = MemDisk::new();
    let mut home = DataDir::open(disk.clone(), &home_options()).expect("the data directory opens");
    home.bootstrap(CLUSTER, 1, Membership::of_voters([(MemberId(1), "n1".to_owned())]))
        .expect("bootstraps");
    drop(home);
    Metastore::open(disk.clone(), options()).expect("a store");
    PartitionStorage::open(disk.clone(), CLUSTER, "n1", VolumeId(5))
        .expect("the partition storage opens");
    disk
}

fn configured() -> Configured {
    Configured { name: Some("n1".to_owned()), segment_bytes: Some(32_768), store: options_of }
}

fn options_of(cluster: holdfast_consensus::ClusterId, epoch: u64) -> StoreOptions {
    StoreOptions::small(cluster, epoch)
}

/// Returns why the start is rejected. Checks that `explain` and two real starts agree, and that
/// none of them modifies a file.
fn rejection<D: Disk>(disk: &D, below: &MemDisk, what: &str) -> String {
    let before = below.files();
    let explained = explain(disk, &configured()).expect("it can be read");
    let End::Refused { by, why } = explained.end else { panic!("{what}: {:?}", explained.end) };
    let why = why.message;
    for _ in 0..2 {
        let (part, error) = preflight::open(disk.clone(), &home_options(), options_of)
            .err()
            .expect("the start is rejected");
        // Only one of the two messages has the error kind after the path.
        let normalize = |text: &str| text.replace(": is a directory", "");
        assert_eq!((part, normalize(&error.to_string())), (by, normalize(&why)), "{what}");
        assert!(below.files() == before, "{what}: nothing is changed");
    }
    assert!(why.to_lowercase().contains("nothing was changed"), "{what}: {why}");
    why
}

#[test]
fn directory_in_place_of_file_is_rejected() {
    let paths = ["log/spare-0000000099", "log/spare-0000000099.tmp", "log/newest", "store/reserve"];
    for path in paths {
        let disk = member_disk();
        if disk.files().contains_key(path) {
            disk.unlink(path).expect("it is there");
        }
        disk.make_dir(path).expect("made");
        let why = rejection(&disk, &disk, path);
        assert!(why.contains("move it out of the data directory"), "{why}");
    }
}

#[test]
fn dangling_link_is_rejected() {
    for path in ["store/reserve", "store/meta.redb", "log/newest"] {
        check_dangling_link(path);
    }
}

fn check_dangling_link(link: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = RealDisk::open(dir.path()).expect("a disk");
    for (path, bytes) in member_disk().files() {
        let parents = path.match_indices('/').map(|(end, _)| &path[..end]);
        parents.for_each(|parent| disk.make_dir(parent).expect("made"));
        if path != link {
            let file = disk.open(&path, Mode::CreateNew).expect("made");
            file.write_at(0, &bytes).expect("written");
        }
    }
    std::os::unix::fs::symlink("nowhere", dir.path().join(link)).expect("a link");
    let rejected = preflight::open(disk.clone(), &home_options(), options_of)
        .err()
        .expect("the start is rejected");
    assert!(
        rejected.1.to_string().contains(&format!("`{link}` is a dangling link")),
        "{}",
        rejected.1
    );
    for part in ["store", "log"] {
        assert!(!disk.list(part).expect("listed").contains(&"nowhere".to_owned()));
    }
}

#[test]
fn file_in_place_of_directory_is_rejected() {
    for dir in ["data", "snap"] {
        let files = member_disk().files();
        let prefix = format!("{dir}/");
        let rest = files.into_iter().filter(|(path, _)| !path.starts_with(&prefix));
        let disk = MemDisk::from_files(rest.chain([(dir.to_owned(), vec![1])]).collect());
        let why = rejection(&disk, &disk, dir);
        assert!(why.contains(&format!("`{dir}` is not a directory")), "{why}");
        assert!(why.contains("move it out of the data directory"), "{why}");
    }
}

#[test]
fn unwritable_path_is_rejected_before_any_write() {
    for path in
        ["", "log", "snap", "store", "data/trash", "store/meta.redb", "log/newest", "store/reserve"]
    {
        let below = member_disk();
        if path == "store/reserve" && !below.files().contains_key(path) {
            below.open(path, Mode::CreateNew).and_then(|file| file.sync()).expect("made");
        }
        let (unwritable, unreadable) = (vec![path], Vec::new());
        let disk = RestrictedDisk { disk: below.clone(), unwritable, unreadable };
        let why = rejection(&disk, &below, path);
        assert!(why.contains("Permission denied") && why.contains("mode u+rwX"), "{why}");
        assert!(!why.contains("poisoned"), "{why}");
    }
}

#[test]
fn explain_fails_without_read_permission() {
    for path in ["log", "log/newest", "identity", "data/volume", "store/meta.redb"] {
        let below = member_disk();
        let (unwritable, unreadable) = (Vec::new(), vec![path]);
        let disk = RestrictedDisk { disk: below.clone(), unwritable, unreadable };
        let error = explain(&disk, &configured()).expect_err("explain fails");
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "{path}: {error}");
        assert!(error.to_string().contains("cannot be read by this user"), "{path}: {error}");
        let opened = preflight::open(disk.clone(), &home_options(), options_of);
        let why = opened.err().expect("the start is rejected").1.to_string();
        assert!(why.contains("Permission denied") && !why.contains("poisoned"), "{path}: {why}");
    }
}

#[test]
fn foreign_store_or_bad_volume_is_rejected_with_remedy() {
    let flip = |path: &str| {
        let disk = member_disk();
        let file = disk.open(path, Mode::Write).expect("it is there");
        file.write_at(20, &[0xff; 4]).expect("written");
        disk
    };
    let why = rejection_of(&flip("data/volume"), "a flipped volume file");
    assert!(why.contains("data/volume cannot be read") && why.contains("new volume id"), "{why}");

    let disk = member_disk();
    disk.unlink("data/volume").expect("it is there");
    disk.make_dir("data/topics/a-copy").expect("made");
    let why = rejection_of(&disk, "a lost volume file");
    assert!(why.contains("data/volume is missing") && why.contains("stay assigned"), "{why}");

    let disk = member_disk();
    disk.unlink("store/meta.redb").expect("it is there");
    let foreign = StoreOptions::small(holdfast_consensus::ClusterId(77), 1);
    Metastore::open(disk.clone(), foreign).expect("a store");
    let why = rejection_of(&disk, "another cluster's store");
    assert!(why.contains("Move the file aside") && !why.contains("an empty one"), "{why}");
    disk.rename("store/meta.redb", "store/theirs").expect("moved");
    preflight::open(disk, &home_options(), options_of).map(drop).expect("the remedy helps");
}

fn rejection_of(disk: &MemDisk, what: &str) -> String {
    rejection(disk, disk, what)
}

#[test]
fn foreign_partitions_block_bootstrap_and_join() {
    let (disk, theirs) = (MemDisk::new(), ClusterId(77));
    PartitionStorage::open(disk.clone(), theirs, "n1", VolumeId(5))
        .expect("the partition storage opens");
    let open = || Directory::open(disk.clone(), &home_options(), options_of, Partitions::Here);
    let mut directory = open().expect("it may still join the partitions' cluster");
    let before = disk.files();
    let voters = Membership::of_voters([(MemberId(1), "n1".to_owned())]);
    for rejection in [directory.found(CLUSTER, 1, voters), directory.adopt(CLUSTER, 1)] {
        let rejection = rejection.expect_err("the partitions belong to another cluster");
        assert_eq!(rejection.by(), Stage::Plane, "{rejection}");
        assert!(rejection.to_string().contains("mount the volume that belongs"), "{rejection}");
    }
    assert!(disk.files() == before && !directory.is_formed(), "no cluster was bootstrapped");
    directory.adopt(theirs, 1).expect("their own cluster");
    drop(directory);
    assert!(open().expect("it opens").is_formed());
}

#[test]
fn foreign_store_blocks_interrupted_bootstrap() {
    let disk = MemDisk::new();
    let mut home = DataDir::open(disk.clone(), &home_options()).expect("the data directory opens");
    let voters = Membership::of_voters([(MemberId(1), "n1".to_owned())]);
    // The identity is written before the first entry: stop between the two.
    let left = (1..40).find(|left| {
        disk.set_fuse(Some(*left));
        let cut = home.bootstrap(CLUSTER, 1, voters.clone()).is_err();
        let bootstrap = holdfast_log::inspect::identity(&disk);
        cut && matches!(bootstrap, Ok(Some(i)) if matches!(i.state, IdentityState::Founding { .. }))
    });
    assert!(left.is_some(), "the fuse never blew between identity and entry");
    drop(home);
    let disk = disk.kill();
    let foreign = StoreOptions::small(ClusterId(77), 1);
    Metastore::open(disk.clone(), foreign).expect("a store");
    let why = rejection_of(&disk, "a bootstrap node with another cluster's store");
    assert!(why.contains("belongs to cluster"), "{why}");
}
