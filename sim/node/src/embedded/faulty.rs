//! A store whose every method can be slow, hang or fail.

use super::builds::{NEW, Types, Versioned};
use super::faults::{Site, enter};
use crate::world::world;
use holdfast::{App, Context};
use holdfast_durable::store::{Directory, Disk, DiskFile, Mode, Note, Result, Store};
use holdfast_sim::lab::Journaled;
use std::io::{Read, Write};
use std::time::Duration;

type Inner<const V: u16> = Journaled<Versioned<V>>;

pub(super) struct Faulty<const V: u16> {
    inner: Inner<V>,
    directory: Directory,
}

impl<const V: u16> Faulty<V> {
    pub(super) const fn state(&self) -> &Versioned<V> {
        self.inner.state()
    }
}

pub(super) struct Transaction<'a, T> {
    inner: T,
    directory: &'a Directory,
    has_migrated: bool,
}

/// Runs a method unless a fault makes it fail. The errors of many libraries do not reveal their cause.
fn run<T>(site: Site, method: impl FnOnce() -> Result<T>) -> Result<T> {
    let is_opaque = world().embedded.scenario.get().has_opaque_errors;
    let result = enter(site).and_then(|()| method());
    result.map_err(|error| if is_opaque { error.to_string().into() } else { error })
}

fn sync_files(directory: &Directory) -> Result<()> {
    let disk = directory.disk();
    for name in disk.list("")? {
        disk.open(&name, Mode::Write)?.sync()?;
    }
    Ok(())
}

/// Changes the data and keeps the notes, as a tool would while the member is down.
fn alter<const V: u16>(store: &mut Inner<V>) -> Result<()>
where
    Versioned<V>: Types,
{
    let mut state = store.reader()?;
    state.1.damage();
    let mut export = Vec::new();
    Inner::<V>::export(state, &mut export)?;
    store.import(&mut &export[..])?;
    store.sync()
}

impl<const V: u16> Store for Faulty<V>
where
    Versioned<V>: Types,
{
    type Command = <Versioned<V> as App>::Command;
    type Reply = usize;
    type Transaction<'a> = Transaction<'a, <Inner<V> as Store>::Transaction<'a>>;
    type Reader = Versioned<V>;

    const NAME: &'static str = Inner::<V>::NAME;
    const VERSION: u16 = V;
    const RETRY_WINDOW: Duration = Inner::<V>::RETRY_WINDOW;

    fn needs(command: &Self::Command) -> u16 {
        Inner::<V>::needs(command)
    }

    fn open(directory: &Directory) -> Result<Self> {
        let mut inner = run(Site::Open, || Inner::<V>::open(directory))?;
        if super::divergence::take_alteration(&world()) {
            alter(&mut inner)?;
        }
        Ok(Self { inner, directory: directory.clone() })
    }

    fn begin(&mut self) -> Result<Self::Transaction<'_>> {
        let Self { inner, directory } = self;
        let inner = run(Site::Begin, move || Store::begin(inner))?;
        Ok(Transaction { inner, directory, has_migrated: false })
    }

    /// Only the last migration is faulty, so that a fault strikes an upgrade once.
    fn migrate(transaction: &mut Self::Transaction<'_>, context: &Context) -> Result<()> {
        if context.version() == NEW {
            run(Site::Migrate, || Ok(()))?;
            transaction.has_migrated = true;
        }
        Inner::<V>::migrate(&mut transaction.inner, context)
    }

    fn apply(
        transaction: &mut Self::Transaction<'_>,
        command: Self::Command,
        context: &Context,
    ) -> Result<usize> {
        run(Site::Apply, || Inner::<V>::apply(&mut transaction.inner, command, context))
    }

    fn deadline(transaction: &Self::Transaction<'_>, version: u16) -> Result<Option<Duration>> {
        Inner::<V>::deadline(&transaction.inner, version)
    }

    fn deadline_command() -> Option<Self::Command> {
        Inner::<V>::deadline_command()
    }

    fn set_note(
        transaction: &mut Self::Transaction<'_>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        run(Site::SetNote, || Inner::<V>::set_note(&mut transaction.inner, key, value))
    }

    fn commit(transaction: Self::Transaction<'_>) -> Result<()> {
        let Transaction { inner, directory, has_migrated } = transaction;
        if has_migrated {
            run(Site::CommitOfMigration, || Ok(()))?;
        }
        run(Site::Commit, || Inner::<V>::commit(inner))?;
        let syncs = world().embedded.scenario.get().syncs_in_commit;
        run(Site::EndOfCommit, || if syncs { sync_files(directory) } else { Ok(()) })
    }

    fn sync(&self) -> Result<()> {
        run(Site::Sync, || self.inner.sync())
    }

    fn notes(&self) -> Result<Vec<Note>> {
        run(Site::Notes, || self.inner.notes())
    }

    fn reader(&self) -> Result<Versioned<V>> {
        run(Site::Reader, || self.inner.reader())
    }

    fn export(state: Versioned<V>, to: &mut dyn Write) -> Result<()> {
        run(Site::Export, || Inner::<V>::export(state, to))
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        run(Site::Import, || self.inner.import(from))
    }
}
