//! Interrupts the offline commands of a data directory at their crash points, with the crash model of the log.
//!
//! After each crash, a start must serve the state from before or after the command, wait as an empty member, or be
//! rejected without a change. Repeating the command must reach its result, and undoing it the earlier state. Both must
//! then survive a power loss.

use super::disk::locate;
use super::failed_calls::fail_each_call;
use super::state;
use super::volumes::ROOT;
use holdfast_consensus::traits::{LogReader, LogStore, StateMachine};
use holdfast_log::mem_disk::{Call, CrashPoint, KeepAll, LoseAll, Reach};
use holdfast_log::restore::install_snapshot;
use holdfast_log::{Disk, DiskFile, MemDisk, Mode};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Every subset of the unsynced names. Each has every outcome of its unsynced bytes if those are few, or else the extremes.
const REACH: Reach = Reach { bound: 8, samples: 0, draws: 0, seed: 0 };
/// Logs, snapshots and stores are larger, and have checksums and tests of their own.
const SMALL_BYTES: u64 = 2048;

/// The result of starting a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// It fails with this message.
    Rejected(String),
    /// It waits for a cluster.
    Empty,
    /// It is a member.
    Serves {
        /// What it would serve if its whole log were committed.
        state: String,
        /// The size of its configuration.
        voters: usize,
    },
}

impl Start {
    /// The same state as the only voter.
    #[must_use]
    pub fn alone(&self) -> Self {
        match self.clone() {
            Self::Serves { state, .. } => Self::Serves { state, voters: 1 },
            other => panic!("there is no state: {other:?}"),
        }
    }
}

/// Runs a command on the directory.
pub type Run<'a> = &'a dyn Fn() -> Result<(), String>;

/// Receives a command, and a directory that it applies to.
pub type Visit<'a> = &'a dyn Fn(&Image, &Command<'_>);

/// An offline command.
pub struct Command<'a> {
    /// For messages.
    pub name: &'a str,
    /// The command itself.
    pub run: Run<'a>,
    /// What a start finds afterwards.
    pub result: Start,
    /// A recovery is never taken for an empty member, and can only be completed.
    pub is_recovery: bool,
    /// The command that undoes it, and what a start then finds.
    pub undo: Option<(Run<'a>, Start)>,
}

/// A directory that a crash has left.
pub struct Image {
    /// How it came about.
    pub story: String,
    point: CrashPoint,
}

impl Image {
    /// The directory as it is now.
    #[must_use]
    pub fn of(dir: &Path, story: &str) -> Self {
        Self { story: story.to_owned(), point: locate(dir).0.point() }
    }

    /// Replaces the directory with a copy of this one.
    pub fn mount(&self, dir: &Path) {
        state().volumes.borrow_mut().mount(dir, self.point.killed());
    }

    /// Its paths.
    #[must_use]
    pub fn paths(&self) -> Vec<String> {
        self.point.killed().paths()
    }

    /// True if both have the same files, apart from lock files.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        let files = |image: &Self| {
            image.point.killed().files().into_iter().filter(|(path, _)| !path.ends_with("/lock"))
        };
        files(self).eq(files(other))
    }

    /// The kinds of snapshots and stores that group 0 has.
    fn shape(&self) -> BTreeSet<String> {
        let is_state = |path: &String| {
            ["snap", "store"].iter().any(|it| path.starts_with(&format!("{ROOT}/{it}/")))
        };
        self.paths().into_iter().filter(is_state).map(|path| without_digits(&path)).collect()
    }

    /// A copy for each small file that is torn, and one for each that is missing.
    #[must_use]
    pub fn with_damaged_files(&self) -> Vec<(String, Self)> {
        let mut damaged = Vec::new();
        for path in self.paths() {
            let torn = self.point.killed();
            let Ok(file) = torn.open(&path, Mode::Write) else { continue };
            let len = file.len().expect("the disk works");
            if len > SMALL_BYTES || path.ends_with(".snap") || path.contains("/database-") {
                continue;
            }
            file.set_len(len / 2).and_then(|()| file.sync()).expect("the disk works");
            let missing = self.point.killed();
            missing.unlink(&path).expect("the disk works");
            let name = path.trim_prefix(ROOT).trim_start_matches('/');
            for (how, disk) in [("torn", torn), ("missing", missing)] {
                let story = format!("{}, with {name} {how}", self.story);
                damaged.push((name.to_owned(), Self { story, point: disk.point() }));
            }
        }
        damaged
    }
}

/// Records the crash points of a directory.
pub struct Recording(MemDisk);

impl Recording {
    /// Starts before the next operation.
    #[must_use]
    pub fn start(dir: &Path) -> Self {
        let (disk, _) = locate(dir);
        disk.watch();
        Self(disk)
    }

    /// The crash points so far, and the present state.
    fn points(self) -> Vec<CrashPoint> {
        let mut points = self.0.take_points();
        points.push(self.0.point());
        points
    }

    /// The directory at each sync so far, once with and once without what is unsynced.
    #[must_use]
    pub fn steps(self, story: &str) -> Vec<Image> {
        let mut steps = Vec::new();
        for (at, point) in self.points().iter().enumerate() {
            if point.next().starts_with("Sync") {
                for (how, disk) in
                    [("lost", point.whole(&mut LoseAll)), ("kept", point.whole(&mut KeepAll))]
                {
                    let story = format!("{story} {at}, all {how} before {}", point.next());
                    steps.push(Image { story, point: disk.point() });
                }
            }
        }
        steps
    }

    /// The operations so far that have changed anything but a lock file.
    #[must_use]
    pub fn changes(self) -> Vec<String> {
        let operations = self.0.take_points().into_iter().map(|point| point.next().to_owned());
        operations.filter(|it| !it.starts_with("Sync") && !it.ends_with("/lock")).collect()
    }
}

fn without_digits(text: &str) -> String {
    text.replace(|c: char| c.is_ascii_digit(), "")
}

/// The results of a power loss at this point that have not been seen.
fn outcomes(point: &CrashPoint, story: &str, seen: &mut BTreeSet<u64>) -> Vec<Image> {
    let mut images = Vec::new();
    let visited = point.outcomes(&REACH, &mut |outcome| {
        if seen.insert(outcome.hash) {
            let story = format!("{story}, power loss {} before {}", images.len(), point.next());
            images.push(Image { story, point: outcome.disk().point() });
        }
        Ok(())
    });
    visited.expect("the visitor never fails");
    images
}

/// Applies the whole log of a replica that has opened. Unlike a recovery, it relies on the replica to have rebased its log.
pub fn replay(log: &impl LogStore, store: &mut impl StateMachine) {
    let recovered = log.recovered();
    if store.applied().last.index < recovered.base.index {
        let snapshot = recovered.snapshot.expect("a snapshot covers the start of the log");
        install_snapshot(log, &snapshot, store).expect("the snapshot is intact");
    }
    while store.applied().last.index < recovered.last.index {
        let next = store.applied().last.index.next();
        let entries = log.reader().read(next, recovered.last.index, usize::MAX);
        store.apply(&entries.expect("the log is intact"), &mut Vec::new()).expect("it applies");
    }
}

/// Checks the commands of one directory.
pub struct Search<'a> {
    dir: PathBuf,
    start: &'a dyn Fn() -> Start,
    origins: Cell<usize>,
    /// The operations that were interrupted, each with its count within the command.
    checked: RefCell<BTreeSet<(String, usize)>>,
    images: Cell<usize>,
}

impl<'a> Search<'a> {
    /// `start` starts a member on `dir`, and stops it.
    #[must_use]
    pub fn new(dir: &Path, start: &'a dyn Fn() -> Start) -> Self {
        Self {
            dir: dir.to_owned(),
            start,
            origins: Cell::new(0),
            checked: RefCell::default(),
            images: Cell::new(0),
        }
    }

    /// Starts a member on a copy of the image.
    #[must_use]
    pub fn start_on(&self, image: &Image) -> Start {
        image.mount(&self.dir);
        let recording = Recording::start(&self.dir);
        let started = (self.start)();
        if let Start::Rejected(why) = &started {
            assert_eq!(recording.changes(), [""; 0], "{}: rejected: {why}", image.story);
        }
        started
    }

    /// Runs a command, cuts the power if it reports success, and starts a member.
    fn start_after(&self, run: Run<'_>) -> (Result<(), String>, Start) {
        let result = run();
        if result.is_ok() {
            let (disk, _) = locate(&self.dir);
            state().volumes.borrow_mut().mount(&self.dir, disk.crash(&mut LoseAll));
        }
        (result, (self.start)())
    }

    /// Runs a command to its end on a copy of the image, and returns the directory that it leaves.
    #[must_use]
    pub fn complete(&self, from: &Image, command: &Command<'_>) -> Image {
        from.mount(&self.dir);
        let story = format!("{}, then {}", from.story, command.name);
        assert_eq!((command.run)(), Ok(()), "{story}");
        let after = Image::of(&self.dir, &story);
        assert_eq!(self.start_after(&|| Ok(())).1, command.result, "{story}");
        after
    }

    /// Starts a member on each origin, and interrupts the `commands` on those that differ in their shape or their state.
    ///
    /// These share the crash points. Every command runs on each of them, and each of its operations is interrupted on one.
    pub fn share(&self, origins: &[Image], commands: impl Fn(&Image, Visit<'_>)) {
        let mut seen = BTreeSet::new();
        let is_new =
            |origin: &&Image| seen.insert((origin.shape(), format!("{:?}", self.start_on(origin))));
        let distinct = Vec::from_iter(origins.iter().filter(is_new));
        self.origins.set(self.origins.get() + distinct.len());
        // Each gets a part of the operations. The second round takes those that it performs outside its part.
        for (turn, origin) in
            distinct.iter().enumerate().chain(distinct.iter().map(|it| (distinct.len(), it)))
        {
            let end = |points| points * (turn + 1) / distinct.len();
            commands(origin, &|from, command| self.interrupt(from, command, end));
        }
    }

    /// Checks the command's end, and its unchecked crash points before the `end` for their number.
    fn interrupt(&self, from: &Image, command: &Command<'_>, end: impl Fn(usize) -> usize) {
        let before = self.start_on(from);
        from.mount(&self.dir);
        let recording = Recording::start(&self.dir);
        assert_eq!((command.run)(), Ok(()), "{}, then {}", from.story, command.name);
        let points = recording.points();
        let end = end(points.len());
        let after = self.start_after(&|| Ok(())).1;
        assert_eq!(after, command.result, "{}, then {}", from.story, command.name);
        let mut seen = BTreeSet::new();
        let mut repeats = BTreeMap::<String, usize>::new();
        for (at, point) in points.into_iter().enumerate().take(end) {
            // The numbers in the names of files differ between the origins.
            let operation = format!("{} {}", command.name, without_digits(point.next()));
            let repeat = repeats.entry(operation.clone()).or_default();
            *repeat += 1;
            if !self.checked.borrow_mut().insert((operation, *repeat)) {
                continue;
            }
            let story = format!("{}, then {} {at}", from.story, command.name);
            let mut images = outcomes(&point, &story, &mut seen);
            // After a kill, the next attempt must still make the last operations durable.
            if point.next().starts_with("Sync") {
                images.push(Image {
                    story: format!("{story}, killed before {}", point.next()),
                    point,
                });
            }
            images.iter().for_each(|image| self.check(image, &before, command));
        }
    }

    fn check(&self, image: &Image, before: &Start, command: &Command<'_>) {
        self.images.set(self.images.get() + 1);
        let story = &image.story;
        let started = self.start_on(image);
        match &started {
            Start::Rejected(_) => {}
            Start::Empty => {
                assert!(!command.is_recovery, "{story}: it starts empty");
                let (result, after) = self.start_after(command.run);
                assert_eq!(after, command.result, "{story}, started, then repeated: {result:?}");
            }
            serves => assert!([before, &command.result].contains(&serves), "{story}: {serves:?}"),
        }
        image.mount(&self.dir);
        let (result, after) = self.start_after(command.run);
        // A command that was already complete may be rejected.
        assert_eq!(after, command.result, "{story}, then repeated: {result:?}");

        let Some((undo, original)) = &command.undo else { return };
        image.mount(&self.dir);
        let (result, after) = self.start_after(*undo);
        let is_left = command.is_recovery && result.is_err() && after != Start::Empty;
        assert!(is_left || after == *original, "{story}, then undone: {result:?}, {after:?}");
    }

    /// Fails each call of the command in turn, unless an earlier command has made the same one. The directory must then be
    /// as good as one that a crash has left, and a command that reports success must have reached its result.
    /// Returns the number of faults.
    pub fn fail_calls(&self, from: &Image, command: &Command<'_>) -> usize {
        let before = self.start_on(from);
        let is_new = |call: &Call| {
            let operation = format!("{:?} {}", call.method, call.path);
            self.checked.borrow_mut().insert((operation, call.repeat))
        };
        fail_each_call(&self.dir, is_new, |attempt| {
            from.mount(&self.dir);
            attempt.begin();
            let result = (command.run)();
            attempt.end();
            let story = format!("{}, then {} with {attempt}: {result:?}", from.story, command.name);
            let left = Image::of(&self.dir, &story);
            match result {
                Ok(()) => assert_eq!(self.start_after(&|| Ok(())).1, command.result, "{story}"),
                Err(_) if left.is_like(from) => self.images.update(|count| count + 1),
                Err(_) => self.check(&left, &before, command),
            }
        })
    }

    /// Damages each small file of the directories that the command passes through. A start must serve a right state or
    /// none. The command must reach its result or change nothing.
    pub fn damage_small_files(&self, from: &Image, command: &Command<'_>) {
        let before = self.start_on(from);
        from.mount(&self.dir);
        let recording = Recording::start(&self.dir);
        assert_eq!((command.run)(), Ok(()), "{}, then {}", from.story, command.name);
        let mut seen = BTreeSet::new();
        for (at, point) in recording.points().into_iter().enumerate() {
            let image =
                Image { story: format!("{}, then {} {at}", from.story, command.name), point };
            let paths = image.paths();
            // Each file is damaged once in each phase of the command. The small files at the top show the phase.
            let is_marker = |path: &&String| {
                ["identity", ".json", ".incomplete"].iter().any(|it| path.ends_with(it))
            };
            let phase = Vec::from_iter(paths.iter().filter(is_marker).cloned());
            if seen.insert(phase) {
                for (name, damaged) in image.with_damaged_files() {
                    self.check_damaged(&name, &damaged, &before, command);
                }
            }
        }
    }

    fn check_damaged(&self, file: &str, image: &Image, before: &Start, command: &Command<'_>) {
        self.images.set(self.images.get() + 1);
        let story = &image.story;
        if let serves @ Start::Serves { .. } = &self.start_on(image) {
            assert!([before, &command.result].contains(&serves), "{story}: {serves:?}");
        }
        image.mount(&self.dir);
        let recording = Recording::start(&self.dir);
        match (command.run)() {
            Ok(()) => match (self.start)() {
                // The command does not use every file.
                Start::Rejected(why) if why.contains(file.rsplit('/').next().unwrap_or(file)) => {}
                after => assert_eq!(after, command.result, "{story}, then repeated"),
            },
            Err(why) => assert_eq!(recording.changes(), [""; 0], "{story}, then repeated: {why}"),
        }
    }
}

impl std::fmt::Display for Search<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let origins = self.origins.get();
        let points = self.checked.borrow().len();
        let images = self.images.get();
        write!(
            f,
            "{origins} starting directories, {points} crash points, {images} directories checked"
        )
    }
}
