//! A short run of the crash search, and checks that it detects faulty disks. Run `holdfast-sim
//! crash-explore` for the full search.

use holdfast_log::disk::layer::{DiskLayer, FileLayer};
use holdfast_log::explore::{Bounds, Report, Violation, explore};
use holdfast_log::{Disk, DiskFile, MemDisk, MemFile, Mode};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The operation that a faulty disk skips.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Omission {
    /// Nothing.
    None,
    /// Directories are never synced: names may be undone after their acknowledgement.
    DirectorySync,
    /// The content of segments is never synced: an acknowledgement before the sync.
    SegmentSync,
    /// Every second sync of a segment does nothing.
    EverySecondSync,
    /// A snapshot's content is never synced before it is published.
    SnapshotSync,
    /// Segments are never removed.
    Unlink,
}

/// A disk that skips an operation but reports success.
#[derive(Clone, Debug)]
struct Faulty {
    disk: MemDisk,
    omission: Omission,
    syncs: Arc<AtomicU64>,
}

#[derive(Debug)]
struct FaultyFile {
    file: MemFile,
    /// Selects the omissions that apply to this file.
    kind: Kind,
    disk: Faulty,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// An active segment. The log opens it while it still has a spare's name.
    Segment,
    Snapshot,
    Other,
}

impl DiskLayer for Faulty {
    type Below = MemDisk;
    type File = FaultyFile;

    fn below(&self) -> &MemDisk {
        &self.disk
    }
    fn open(&self, path: &str, mode: Mode) -> io::Result<FaultyFile> {
        let file = self.disk.open(path, mode)?;
        let kind = match mode {
            Mode::Write if path.starts_with("log/spare-") => Kind::Segment,
            Mode::CreateNew if path.starts_with("snap/") => Kind::Snapshot,
            _ => Kind::Other,
        };
        Ok(FaultyFile { file, kind, disk: self.clone() })
    }
    fn unlink(&self, path: &str) -> io::Result<()> {
        if self.omission == Omission::Unlink && path.starts_with("log/0") {
            return Ok(());
        }
        self.disk.unlink(path)
    }
    fn sync_dir(&self, path: &str) -> io::Result<()> {
        if self.omission == Omission::DirectorySync { Ok(()) } else { self.disk.sync_dir(path) }
    }
}

impl FileLayer for FaultyFile {
    type Below = MemFile;

    fn below(&self) -> &MemFile {
        &self.file
    }
    fn sync(&self) -> io::Result<()> {
        let omitted = match self.disk.omission {
            Omission::SegmentSync => self.kind == Kind::Segment,
            Omission::EverySecondSync => {
                self.kind == Kind::Segment
                    && self.disk.syncs.fetch_add(1, Ordering::Relaxed) % 2 == 1
            }
            Omission::SnapshotSync => self.kind == Kind::Snapshot,
            _ => false,
        };
        if omitted { Ok(()) } else { self.file.sync() }
    }
}

const BOUNDS: Bounds = Bounds { ops: 1, depth: 0, inside: 0, outcomes: 256, draws: 1, seed: 7 };

fn explore_faulty(omission: Omission, bounds: Bounds) -> (Report, Option<Violation>) {
    explore(bounds, &|disk| Faulty { disk, omission, syncs: Arc::default() })
}

#[test]
fn short_histories_survive_every_crash() {
    let (report, violation) = explore(Bounds { ops: 2, ..BOUNDS }, &|disk| disk);
    assert!(
        violation.is_none(),
        "{}\n{report:?}",
        violation.map_or(String::new(), |v| v.to_string())
    );
    assert!(report.sequences > 300 && report.images > 3000, "{report:?}");
    assert_eq!(report.whole + report.subsets, report.points, "nothing had to be sampled");
}

#[test]
fn nested_recovery_crashes_lose_nothing() {
    let bounds = Bounds { ops: 0, depth: 2, inside: 0, outcomes: 64, ..BOUNDS };
    let (report, violation) = explore(bounds, &|disk| disk);
    assert!(
        violation.is_none(),
        "{}\n{report:?}",
        violation.map_or(String::new(), |v| v.to_string())
    );
    assert!(report.inner_points > 1000, "{report:?}");
}

#[test]
fn correct_disk_passes() {
    let (report, violation) = explore_faulty(Omission::None, BOUNDS);
    assert!(
        violation.is_none(),
        "{}\n{report:?}",
        violation.map_or(String::new(), |v| v.to_string())
    );
}

#[test]
fn every_skipped_operation_is_detected() {
    for omission in [
        Omission::DirectorySync,
        Omission::SegmentSync,
        Omission::EverySecondSync,
        Omission::SnapshotSync,
        Omission::Unlink,
    ] {
        let (report, violation) = explore_faulty(omission, BOUNDS);
        let violation =
            violation.unwrap_or_else(|| panic!("{omission:?} was not seen: {report:?}"));
        println!("{omission:?} after {} histories: {violation}", report.sequences);
    }
}

#[test]
fn search_is_determined_by_its_seed() {
    let once = explore(BOUNDS, &|disk| disk).0;
    assert_eq!(once, explore(BOUNDS, &|disk| disk).0);
    let other = explore(Bounds { seed: 8, ..BOUNDS }, &|disk| disk).0;
    assert_eq!((once.points, once.sequences), (other.points, other.sequences));
    assert_ne!(once.images, other.images, "the draws differ");
}
