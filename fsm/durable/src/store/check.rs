//! Tests an implementation of [`Store`] on real files.

use super::settings::StoreSettings;
use super::{Directory, Note, Result, Store};
use crate::application::Context;
use crate::deadline::NO_COMMAND;
use crate::hash::named_hash;
use crate::value;
use holdfast_disk::tree::remove_tree;
use holdfast_disk::{Disk, RealDisk};
use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

const ORIGINAL: &str = "original";
const RENAMED: &str = "renamed";
const COPY: &str = "copy";

/// Tests a store with these commands, in an empty `directory`. `read` must return all of its data, without using
/// [`Store::export`].
///
/// Around each command, it checks that:
///
/// - data and notes commit together, and a dropped transaction changes neither;
/// - a reader does not see later transactions;
/// - an import of the export has all data and no notes, and applies the next command alike;
/// - data and notes survive when the store is closed, moved and opened again.
///
/// It cannot cut the power, so it does not find a missing sync. Each command copies the whole database, so a few dozen
/// commands that touch every table are enough.
///
/// # Errors
/// The first broken rule, or an error of the store.
pub fn check<S: Store, T: PartialEq + Debug>(
    directory: impl AsRef<Path>,
    commands: impl IntoIterator<Item = S::Command>,
    read: impl Fn(&S) -> Result<T>,
) -> Result<()> {
    let disk = RealDisk::create(directory.as_ref())?;
    if disk.count("")? > 0 {
        return Err(
            format!("{} is not empty; choose another directory", disk.root().display()).into()
        );
    }
    let checker = Checker { disk, read: &read };
    let mut store = checker.create(ORIGINAL)?;
    let mut transaction = store.begin().map_err(during("begin"))?;
    for version in 0..=S::VERSION {
        let context = Context::new(1, Duration::ZERO).with_version(version);
        S::migrate(&mut transaction, &context).map_err(during("migrate"))?;
    }
    S::commit(transaction).map_err(during("commit"))?;
    let initial = checker.observe(&store)?.data;
    let mut has_changed = false;
    for (number, command) in (1..).zip(commands) {
        let step = Step { number, command: value::encode(&command, false)? };
        store = checker.step(store, &step).map_err(|why| format!("at command {number}: {why}"))?;
        has_changed |= checker.observe(&store)?.data != initial;
    }
    ensure(has_changed, "no command has changed what `read` returns, so nothing was tested")?;
    checker.import(&checker.observe(&store)?).map(drop)
}

fn during(method: &'static str) -> impl Fn(super::Error) -> super::Error {
    move |error| format!("`{method}` has failed: {error}").into()
}

fn ensure(holds: bool, otherwise: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

fn ensure_equal<T: PartialEq + Debug>(found: &T, expected: &T, otherwise: &str) -> Result<()> {
    if found == expected {
        return Ok(());
    }
    Err(format!("{otherwise}: expected {expected:?}, found {found:?}").into())
}

fn export<S: Store>(reader: S::Reader) -> Result<Vec<u8>> {
    let export = move || {
        let mut bytes = Vec::new();
        S::export(reader, &mut bytes).map_err(during("export")).map(|()| bytes)
    };
    // A host also exports on another thread.
    std::thread::spawn(export).join().map_err(|_| "`export` has panicked")?
}

struct Observation<T> {
    data: T,
    export: Vec<u8>,
    notes: Vec<Note>,
}

/// One command, and the notes that accompany it.
struct Step {
    number: u64,
    command: Vec<u8>,
}

impl Step {
    /// A key with bytes that are no text.
    fn key(number: u64) -> Vec<u8> {
        [&[u8::MAX][..], &number.to_be_bytes()].concat()
    }

    /// The notes after this step: one that each step overwrites, and one that the next step removes.
    fn notes(&self) -> Vec<Note> {
        vec![(vec![0], Self::key(self.number)), (Self::key(self.number), vec![0, u8::MAX])]
    }

    /// Returns the uncommitted transaction, and a hash of the reply and the deadline.
    fn run<'a, S: Store>(&self, store: &'a mut S) -> Result<(S::Transaction<'a>, u64)> {
        let time = Duration::from_secs(self.number);
        let context = Context::new(self.number + 1, time).with_version(S::VERSION);
        let mut transaction = store.begin().map_err(during("begin"))?;
        let reply = S::apply(&mut transaction, value::decode(&self.command)?, &context).map_err(
            |error| format!("`apply` has failed: {error}. Reject a command with a reply"),
        )?;
        S::set_note(&mut transaction, &Self::key(self.number - 1), None)
            .map_err(during("set_note"))?;
        for (key, value) in self.notes() {
            S::set_note(&mut transaction, &key, Some(&value)).map_err(during("set_note"))?;
        }
        let deadline = S::deadline(&transaction, S::VERSION).map_err(during("deadline"))?;
        ensure(deadline.is_none() || S::deadline_command().is_some(), NO_COMMAND)?;
        Ok((transaction, named_hash(&(reply, deadline))))
    }

    fn commit<S: Store>(&self, store: &mut S) -> Result<u64> {
        let (transaction, reply) = self.run(store)?;
        S::commit(transaction).map_err(during("commit")).map(|()| reply)
    }
}

struct Checker<'a, S, T> {
    disk: RealDisk,
    read: &'a dyn Fn(&S) -> Result<T>,
}

impl<S: Store, T: PartialEq + Debug> Checker<'_, S, T> {
    fn open(&self, folder: &str) -> Result<S> {
        let disk = self.disk.subdirectory(folder)?;
        S::open(&Directory { disk, settings: StoreSettings::default() }).map_err(during("open"))
    }

    fn create(&self, folder: &str) -> Result<S> {
        remove_tree(&self.disk, folder)?;
        self.disk.make_dir(folder)?;
        let store = self.open(folder)?;
        let notes = store.notes().map_err(during("notes"))?;
        ensure(notes.is_empty(), "a new store has notes; keep every file in its `Directory`")?;
        Ok(store)
    }

    fn observe(&self, store: &S) -> Result<Observation<T>> {
        let mut notes = store.notes().map_err(during("notes"))?;
        notes.sort();
        let export = export::<S>(store.reader().map_err(during("reader"))?)?;
        Ok(Observation { data: (self.read)(store).map_err(during("read"))?, export, notes })
    }

    fn import(&self, original: &Observation<T>) -> Result<S> {
        let mut copy = self.create(COPY)?;
        copy.import(&mut &original.export[..]).map_err(during("import"))?;
        let imported = self.observe(&copy).map_err(|why| format!("after an import, {why}"))?;
        ensure_equal(&imported.data, &original.data, "the export or the import omits data")?;
        ensure(imported.notes.is_empty(), "the export includes the notes; leave them out")?;
        ensure(
            imported.export == original.export,
            "equal data gives different exports; write the rows in order",
        )?;
        Ok(copy)
    }

    fn step(&self, mut store: S, step: &Step) -> Result<S> {
        let before = self.observe(&store)?;
        let mut copy = self.import(&before)?;

        drop(step.run(&mut store)?);
        let dropped = self.observe(&store)?;
        ensure(dropped.notes == before.notes, "a note is written outside the transaction")?;
        ensure_equal(&dropped.data, &before.data, "a dropped transaction has changed the data")?;

        let earlier_reader = store.reader().map_err(during("reader"))?;
        let reply = step.commit(&mut store)?;
        store.sync().map_err(during("sync"))?;
        ensure(export::<S>(earlier_reader)? == before.export, "a reader sees later writes")?;
        let after = self.observe(&store)?;
        ensure_equal(&after.notes, &step.notes(), "the notes differ from what was committed")?;

        let differs = "`apply` is not deterministic, or depends on data that the export omits";
        ensure(step.commit(&mut copy)? == reply, differs)?;
        let copied = self.observe(&copy)?;
        ensure_equal(&copied.data, &after.data, differs)?;
        ensure(copied.export == after.export, differs)?;

        drop(store);
        let (from, to) =
            if step.number % 2 == 1 { (ORIGINAL, RENAMED) } else { (RENAMED, ORIGINAL) };
        self.disk.rename(from, to)?;
        let store = self.open(to)?;
        let reopened = self.observe(&store)?;
        ensure(reopened.notes == after.notes, "notes are lost when the store is opened again")?;
        ensure_equal(&reopened.data, &after.data, "data is lost when the store is opened again")?;
        Ok(store)
    }
}
