//! A layer without overrides forwards every operation, including those with a trait default.
#![forbid(unsafe_code)]

use holdfast_disk::layer::{DiskLayer, FileLayer};
use holdfast_disk::{Disk, DiskFile, MemDisk, MemFile, Mode};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A disk that overrides the defaults of [`Disk`] and [`DiskFile`].
#[derive(Clone, Debug)]
struct Custom {
    disk: MemDisk,
    device_offset: Arc<AtomicU64>,
}

#[derive(Debug)]
struct CustomFile {
    file: MemFile,
    device_offset: Arc<AtomicU64>,
}

impl DiskLayer for Custom {
    type Below = MemDisk;
    type File = CustomFile;

    fn below(&self) -> &MemDisk {
        &self.disk
    }
    fn open(&self, path: &str, mode: Mode) -> io::Result<CustomFile> {
        let file = self.disk.open(path, mode)?;
        Ok(CustomFile { file, device_offset: Arc::clone(&self.device_offset) })
    }
    fn lanes(&self) -> usize {
        3
    }
    fn permits(&self, path: &str) -> io::Result<()> {
        Err(io::Error::other(path.to_owned()))
    }
}

impl FileLayer for CustomFile {
    type Below = MemFile;

    fn below(&self) -> &MemFile {
        &self.file
    }
    fn read_from_device(&self, offset: u64, _: &mut [u8]) -> io::Result<()> {
        self.device_offset.store(offset, Ordering::Relaxed);
        Ok(())
    }
    fn skip_hole(&self, offset: u64) -> u64 {
        offset + 2
    }
}

/// A layer that changes nothing.
#[derive(Clone, Debug)]
struct Plain(Custom);

#[derive(Debug)]
struct PlainFile(CustomFile);

impl DiskLayer for Plain {
    type Below = Custom;
    type File = PlainFile;

    fn below(&self) -> &Custom {
        &self.0
    }
    fn open(&self, path: &str, mode: Mode) -> io::Result<PlainFile> {
        Disk::open(&self.0, path, mode).map(PlainFile)
    }
}

impl FileLayer for PlainFile {
    type Below = CustomFile;

    fn below(&self) -> &CustomFile {
        &self.0
    }
}

fn plain() -> Plain {
    Plain(Custom { disk: MemDisk::new(), device_offset: Arc::default() })
}

/// Runs every required operation and returns the bytes read.
fn exercise(disk: &impl Disk) -> io::Result<Vec<u8>> {
    disk.make_dir("d")?;
    disk.make_dir("gone")?;
    disk.remove_dir("gone")?;
    let file = disk.open("d/a", Mode::CreateNew)?;
    assert!(file.is_empty()?);
    file.set_len(100)?;
    file.write_at(90, b"written")?;
    file.sync()?;
    disk.open("d/b", Mode::CreateNew)?;
    disk.unlink("d/b")?;
    disk.rename("d/a", "d/c")?;
    disk.sync_dir("d")?;
    disk.sync_dir("")?;
    assert!(disk.is_dir("d")? && !disk.is_dir("d/c")?);
    assert_eq!(disk.list("d")?, ["c"]);
    let lock = disk.lock("lock")?;
    assert!(disk.lock("lock").is_err(), "it is held");
    drop(lock);
    let mut read = vec![0; 4];
    file.read_at(90, &mut read)?;
    read.extend_from_slice(&file.share(94, 3)?);
    assert_eq!(file.len()?, 100);
    Ok(read)
}

#[test]
fn layer_forwards_required_operations() {
    let (bare, layered) = (MemDisk::new(), plain());
    assert_eq!(exercise(&bare).expect("no faults"), b"written");
    assert_eq!(exercise(&layered).expect("no faults"), b"written");
    let below = &layered.0.disk;
    assert_eq!((below.trace_hash(), below.counts()), (bare.trace_hash(), bare.counts()));
    assert_eq!(below.files(), bare.files());
}

#[test]
fn layer_forwards_defaulted_operations() {
    let disk = plain();
    assert_eq!(Disk::lanes(&disk), 3);
    assert_eq!(Disk::permits(&disk, "a").expect_err("refused below").to_string(), "a");
    let file = Disk::open(&disk, "a", Mode::CreateNew).expect("no faults");
    assert!(!DiskFile::is_shared(&file), "a disk in memory gives out copies");
    DiskFile::read_from_device(&file, DiskFile::skip_hole(&file, 40), &mut []).expect("no faults");
    assert_eq!(disk.0.device_offset.load(Ordering::Relaxed), 42);
}
