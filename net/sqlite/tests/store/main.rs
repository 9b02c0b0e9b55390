//! The store's methods, called directly.

mod determinism;
mod files;
mod statements;

use holdfast::store::{Directory, Note, Result};
use holdfast::{Context, Store};
use holdfast_sqlite::{Rows, Sqlite, Statement};
use std::cell::Cell;
use std::io::{Read, Write};
use std::time::Duration;
use tempfile::TempDir;

const DATABASE: &str = "data.sqlite";
const WAL: &str = "data.sqlite-wal";

type Reply = <Sqlite as Store>::Reply;

thread_local! {
    static OPENED: Cell<Option<Directory>> = const { Cell::new(None) };
}

/// Only Holdfast can make a `Directory`. This store keeps the one that it is given, and never opens.
enum Capture {}

impl Store for Capture {
    type Command = ();
    type Reply = ();
    type Transaction<'a> = Self;
    type Reader = Self;

    const NAME: &'static str = "capture";

    fn open(directory: &Directory) -> Result<Self> {
        OPENED.set(Some(directory.clone()));
        Err("it never opens".into())
    }
    fn begin(&mut self) -> Result<Self> {
        match *self {}
    }
    fn migrate(never: &mut Self, _: &Context) -> Result<()> {
        match *never {}
    }
    fn apply(never: &mut Self, (): (), _: &Context) -> Result<()> {
        match *never {}
    }
    fn set_note(never: &mut Self, _: &[u8], _: Option<&[u8]>) -> Result<()> {
        match *never {}
    }
    fn commit(never: Self) -> Result<()> {
        match never {}
    }
    fn sync(&self) -> Result<()> {
        match *self {}
    }
    fn notes(&self) -> Result<Vec<Note>> {
        match *self {}
    }
    fn reader(&self) -> Result<Self> {
        match *self {}
    }
    fn export(never: Self, _: &mut dyn Write) -> Result<()> {
        match never {}
    }
    fn import(&mut self, _: &mut dyn Read) -> Result<()> {
        match *self {}
    }
}

struct Member {
    store: Sqlite,
    directory: Directory,
    root: TempDir,
}

impl Member {
    fn new() -> Result<Self> {
        Self::inheriting("")
    }

    /// Opens a database that SQLite's default settings have filled, as they did in the released example.
    fn inheriting(script: &str) -> Result<Self> {
        let root = tempfile::tempdir()?;
        holdfast::store::check(&root, [], |_: &Capture| Ok(())).expect_err("it never opens");
        let directory = OPENED.take().ok_or("`open` was not called")?;
        rusqlite::Connection::open(directory.path().join(DATABASE))?.execute_batch(script)?;
        Ok(Self { store: Sqlite::open(&directory)?, directory, root })
    }

    /// Applies and commits one statement.
    fn execute(&mut self, sql: &str) -> Result<Reply> {
        self.execute_at(Sqlite::VERSION, sql)
    }

    fn execute_at(&mut self, version: u16, sql: &str) -> Result<Reply> {
        let mut transaction = self.store.begin()?;
        let context = Context::new(1, Duration::ZERO).with_version(version);
        let reply = Sqlite::apply(&mut transaction, Statement::new(sql, []), &context)?;
        Sqlite::commit(transaction)?;
        Ok(reply)
    }

    fn query(&self, sql: &str) -> Result<Rows> {
        self.store.query(&Statement::new(sql, []))
    }

    fn export(&self) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        Sqlite::export(self.store.reader()?, &mut bytes)?;
        Ok(bytes)
    }

    /// A new member that has imported this one's export.
    fn copy(&self) -> Result<Self> {
        let export = self.export()?;
        let mut copy = Self::new()?;
        copy.store.import(&mut &export[..])?;
        if copy.export()? == export { Ok(copy) } else { Err("the copy differs".into()) }
    }
}
