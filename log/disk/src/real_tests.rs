use super::*;

fn scratch() -> (tempfile::TempDir, RealDisk) {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(dir.path()).unwrap();
    (dir, disk)
}

#[test]
fn written_bytes_are_read_and_shared() {
    let (_dir, disk) = scratch();
    let file = disk.open("a", Mode::CreateNew).unwrap();
    file.write_at(0, &[0; 8192]).unwrap();
    file.write_at(4096, b"hello").unwrap();
    file.sync().unwrap();
    let mut five = [0; 5];
    file.read_at(4096, &mut five).unwrap();
    assert_eq!(&five, b"hello");
    assert_eq!(&file.share(4096, 5).unwrap()[..], b"hello");
}

#[derive(Debug, Default)]
struct Counting(Mutex<(u64, Vec<(PathBuf, u64)>)>);

impl Watch for Counting {
    fn now(&self) -> u64 {
        let mut counting = self.0.lock().unwrap();
        counting.0 += 7;
        counting.0
    }

    fn synced(&self, path: &Path, micros: u64) {
        self.0.lock().unwrap().1.push((path.to_owned(), micros));
    }
}

#[test]
fn observer_sees_every_sync() {
    let (_dir, disk) = scratch();
    let watch = Arc::new(Counting::default());
    disk.make_dir("log").unwrap();
    disk.open("unseen", Mode::CreateNew).unwrap().sync().unwrap();
    let disk = disk.watched(Arc::clone(&watch) as Arc<dyn Watch>);
    disk.open("log/a", Mode::CreateNew).unwrap().sync().unwrap();
    assert_eq!(watch.0.lock().unwrap().1, [(PathBuf::from("log/a"), 7)]);
}

#[test]
fn a_view_outlives_its_file_and_its_name() {
    let (_dir, disk) = scratch();
    let file = disk.open("a", Mode::CreateNew).unwrap();
    file.write_at(0, b"some bytes").unwrap();
    let view = file.share(5, 5).unwrap();
    disk.unlink("a").unwrap();
    drop(file);
    assert_eq!(&view[..], b"bytes");
}

#[test]
fn read_past_end_reports_the_path() {
    let (_dir, disk) = scratch();
    let file = disk.open("short", Mode::CreateNew).unwrap();
    file.write_at(0, b"abc").unwrap();
    for error in [
        file.read_at(1, &mut [0; 3]).unwrap_err(),
        file.share(1, 3).unwrap_err(),
        file.share(u64::MAX, 2).unwrap_err(),
    ] {
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        assert!(error.to_string().contains("short"), "{error}");
    }
}

#[test]
fn grown_file_is_remapped() {
    let (_dir, disk) = scratch();
    let file = disk.open("a", Mode::CreateNew).unwrap();
    file.write_at(0, b"abc").unwrap();
    let old = file.share(0, 3).unwrap();
    file.write_at(3, b"def").unwrap();
    assert_eq!(&file.share(2, 3).unwrap()[..], b"cde");
    assert_eq!(&old[..], b"abc");
}

#[test]
fn a_mapped_file_is_not_shrunk() {
    let (_dir, disk) = scratch();
    let file = disk.open("a", Mode::CreateNew).unwrap();
    file.write_at(0, b"abc").unwrap();
    file.set_len(2).unwrap();
    let _view = file.share(0, 2).unwrap();
    assert_eq!(file.set_len(1).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    assert_eq!(file.len().unwrap(), 2);
}

#[test]
fn directory_rename_and_removal_check_preconditions() {
    let (_dir, disk) = scratch();
    disk.make_dir("d").unwrap();
    disk.make_dir("e").unwrap();
    disk.open("d/a", Mode::CreateNew).unwrap();
    let taken = disk.rename("d", "e").unwrap_err();
    assert_eq!(taken.kind(), io::ErrorKind::AlreadyExists);
    disk.rename("d", "e/f").unwrap();
    assert_eq!((disk.is_dir("e/f").unwrap(), disk.is_dir("e/f/a").unwrap()), (true, false));
    assert_eq!(disk.is_dir("d").unwrap_err().kind(), io::ErrorKind::NotFound);
    let full = disk.remove_dir("e/f").unwrap_err();
    assert_eq!(full.kind(), io::ErrorKind::DirectoryNotEmpty);
    disk.unlink("e/f/a").unwrap();
    disk.remove_dir("e/f").unwrap();
    assert!(disk.list("e").unwrap().is_empty());
}

#[test]
fn a_lock_excludes_the_second_and_ends_with_its_guard() {
    let (_dir, disk) = scratch();
    let guard = disk.lock("lock").unwrap();
    let refused = disk.lock("lock").err().expect("held");
    assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
    drop(guard);
    assert!(disk.lock("lock").is_ok());
}

#[test]
fn modes_and_paths_follow_the_disk_contract() {
    let (_dir, disk) = scratch();
    assert_eq!(disk.open("x", Mode::Read).unwrap_err().kind(), io::ErrorKind::NotFound);
    disk.make_dir("d").unwrap();
    disk.make_dir("d").unwrap();
    disk.open("d/b", Mode::CreateNew).unwrap();
    disk.open("d/a", Mode::CreateNew).unwrap();
    let again = disk.open("d/a", Mode::CreateNew).unwrap_err();
    assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
    assert_eq!(disk.list("d").unwrap(), ["a", "b"]);
    disk.rename("d/a", "d/b").unwrap();
    disk.sync_dir("d").unwrap();
    disk.sync_dir("").unwrap();
    assert_eq!(disk.list("d").unwrap(), ["b"]);
    for bad in ["/etc", "../x", "d/../x", "./x"] {
        let error = disk.open(bad, Mode::Read).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{bad}");
    }
}

#[test]
fn a_lock_is_seen_without_being_taken() {
    let (dir, disk) = scratch();
    assert!(!disk.is_locked("lock").unwrap());
    assert!(!dir.path().join("lock").exists(), "the check creates no file");
    let held = disk.lock("lock").unwrap();
    assert!(disk.is_locked("lock").unwrap());
    // Removing the lock file does not release the lock.
    disk.unlink("lock").unwrap();
    assert!(disk.is_locked("lock").unwrap());
    let again = disk.lock("lock").map(drop).unwrap_err();
    assert_eq!(again.kind(), io::ErrorKind::WouldBlock, "{again}");
    drop(held);
    assert!(!disk.is_locked("lock").unwrap());
    disk.lock("lock").unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn preallocation_reserves_and_releases_blocks() {
    use std::os::unix::fs::MetadataExt;
    let (dir, disk) = scratch();
    let file = disk.open("a", Mode::CreateNew).unwrap();
    file.write_at(0, &[7; 8192]).unwrap();
    file.sync().unwrap();
    let bytes = || fs::metadata(dir.path().join("a")).unwrap().blocks() * 512;
    if !file.reserve(1 << 20).unwrap() {
        // This file system does not support preallocation.
        return;
    }
    assert_eq!(file.len().unwrap(), 8192);
    assert!(bytes() >= 1 << 20, "{}", bytes());
    file.set_len(1 << 19).unwrap();
    let mut read = [9; 4096];
    file.read_at((1 << 19) - 4096, &mut read).unwrap();
    assert_eq!(read, [0; 4096], "what is new reads as zeros");
    assert!(bytes() >= 1 << 20, "growing took nothing");
    file.set_len(1 << 19).unwrap();
    file.sync().unwrap();
    assert!(bytes() < 1 << 20, "{}", bytes());
    let full = file.reserve(1 << 60).unwrap_err();
    assert!(crate::is_full(&full), "{full}");
    assert_eq!(file.len().unwrap(), 1 << 19);
}

#[test]
fn sync_fails_for_an_unreachable_file() {
    let (dir, disk) = scratch();
    disk.make_dir("log").unwrap();
    let open = || {
        let file = disk.open("log/a", Mode::CreateNew).unwrap();
        file.write_at(0, b"abc").unwrap();
        file.sync().unwrap();
        file
    };
    let sync_error = |file: &RealFile| file.sync().unwrap_err().to_string();
    let file = open();
    disk.unlink("log/a").unwrap();
    assert!(sync_error(&file).contains("it was removed"), "{}", sync_error(&file));
    let file = open();
    fs::rename(dir.path().join("log"), dir.path().join("older")).unwrap();
    file.sync().unwrap();
    disk.make_dir("log").unwrap();
    assert!(sync_error(&file).contains("its directory was replaced"), "{}", sync_error(&file));
    fs::remove_dir(dir.path().join("log")).unwrap();
    fs::rename(dir.path().join("older"), dir.path().join("log")).unwrap();
    file.sync().unwrap();
    let aside = dir.path().with_extension("aside");
    fs::rename(dir.path(), &aside).unwrap();
    assert!(sync_error(&file).contains("the data directory was moved"), "{}", sync_error(&file));
    // Restoring only the file's directory is not enough, because the root was replaced.
    fs::create_dir(dir.path()).unwrap();
    fs::rename(aside.join("log"), dir.path().join("log")).unwrap();
    assert!(sync_error(&file).contains("the data directory was moved"), "{}", sync_error(&file));
    fs::rename(dir.path().join("log"), aside.join("log")).unwrap();
    fs::rename(&aside, dir.path()).unwrap();
    file.sync().unwrap();
}

#[test]
fn a_lock_is_released_although_a_copy_of_its_descriptor_is_open() {
    let directory = tempfile::tempdir().expect("a directory");
    let lock = || lock_parent_dir(&directory.path().join("lock"));
    let locked = Locked(lock().expect("free").expect("supported"));
    let _inherited = locked.0.try_clone().expect("a descriptor");
    assert!(lock().is_err());
    drop(locked);
    assert!(lock().is_ok());
}
