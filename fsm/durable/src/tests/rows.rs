//! A database for the tests, whose methods can fail or break a rule.

use super::apply;
use crate::application::Context;
use crate::entry;
use crate::internal::StoreMachine;
use crate::store::{Directory, Note, OnDisk, Result, Store};
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use holdfast_disk::{Disk, MemDisk, RealDisk, atomic_file};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::time::Duration;

const FILE: &str = "tables";

thread_local! {
    /// The next call of this method fails with this kind of error.
    pub(super) static FAULT: Cell<Option<(&'static str, ErrorKind)>> = const { Cell::new(None) };
    /// The method that breaks its rule.
    pub(super) static FLAW: Cell<&'static str> = const { Cell::new("") };
}

fn enter(method: &str) -> io::Result<()> {
    let Some((_, kind)) = FAULT.get().filter(|(failing, _)| *failing == method) else {
        return Ok(());
    };
    FAULT.set(None);
    Err(kind.into())
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Tables {
    pub(super) rows: Vec<String>,
    pub(super) notes: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// A command adds its text as a row, and a migration adds its version.
pub(super) struct Rows<const VERSION: u16 = 0> {
    disk: RealDisk,
    pub(super) tables: Tables,
}

impl<const VERSION: u16> Rows<VERSION> {
    pub(super) fn save(&self, tables: &Tables) -> Result<()> {
        Ok(atomic_file::replace(&self.disk, FILE, &postcard::to_vec(tables)?)?)
    }
}

impl<const VERSION: u16> Store for Rows<VERSION> {
    type Command = String;
    type Reply = usize;
    type Transaction<'a> = (&'a mut Self, Tables);
    type Reader = Vec<String>;

    const NAME: &'static str = "rows";
    const VERSION: u16 = VERSION;
    /// The entries of the tests are a microsecond apart.
    const RETRY_WINDOW: Duration = Duration::from_micros(2);

    fn open(directory: &Directory) -> Result<Self> {
        enter("open")?;
        let disk = directory.disk().clone();
        let stored = atomic_file::read(&disk, FILE, u64::MAX)?;
        let tables = stored.map(|bytes| postcard::from_bytes(&bytes)).transpose()?;
        Ok(Self { disk, tables: tables.unwrap_or_default() })
    }

    fn begin(&mut self) -> Result<Self::Transaction<'_>> {
        enter("begin")?;
        let tables = self.tables.clone();
        Ok((self, tables))
    }

    fn migrate(transaction: &mut Self::Transaction<'_>, context: &Context) -> Result<()> {
        enter("migrate")?;
        transaction.1.rows.push(format!("v{}", context.version()));
        Ok(())
    }

    fn apply(transaction: &mut Self::Transaction<'_>, row: String, _: &Context) -> Result<usize> {
        enter("apply")?;
        let (store, tables) = transaction;
        store.tables.rows.extend((FLAW.get() == "apply").then(|| row.clone()));
        tables.rows.extend((!row.is_empty()).then_some(row));
        Ok(tables.rows.len())
    }

    fn set_note(
        transaction: &mut Self::Transaction<'_>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        enter("set_note")?;
        match value {
            Some(value) => _ = transaction.1.notes.insert(key.to_vec(), value.to_vec()),
            None if FLAW.get() == "set_note" => {}
            None => _ = transaction.1.notes.remove(key),
        }
        Ok(())
    }

    fn commit(transaction: Self::Transaction<'_>) -> Result<()> {
        enter("commit")?;
        let (store, tables) = transaction;
        if FLAW.get() != "commit" {
            store.save(&tables)?;
        }
        store.tables = tables;
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(enter("sync")?)
    }

    fn notes(&self) -> Result<Vec<Note>> {
        enter("notes")?;
        Ok(self.tables.notes.clone().into_iter().collect())
    }

    fn reader(&self) -> Result<Vec<String>> {
        enter("reader")?;
        Ok(self.tables.rows.clone())
    }

    fn export(rows: Vec<String>, to: &mut dyn Write) -> Result<()> {
        enter("export")?;
        Ok(rows.iter().try_for_each(|row| writeln!(to, "{row}"))?)
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        enter("import")?;
        let text = io::read_to_string(from)?;
        let lost = usize::from(FLAW.get() == "import");
        self.tables.rows = text.lines().skip(lost).map(str::to_owned).collect();
        self.save(&self.tables)
    }
}

pub(super) type Database<const VERSION: u16 = 0> = StoreMachine<Rows<VERSION>>;

pub(super) fn real(disk: &MemDisk) -> RealDisk {
    RealDisk::simulated("data", disk.clone())
}

pub(super) fn open(disk: &MemDisk) -> Database {
    Database::open(&real(disk)).unwrap()
}

pub(super) fn insert(row: &str) -> Bytes {
    entry::encode_named::<OnDisk<Rows>>(&row.to_owned(), None, 0).unwrap()
}

/// A database that has applied two entries, and has the rows "v0" and "a".
pub(super) fn started(disk: &MemDisk) -> Database {
    let mut machine = open(disk);
    apply(&mut machine, &[entry::start::<OnDisk<Rows>>(0).unwrap(), insert("a")]).unwrap();
    machine
}

/// The rows, or `None` if the database may not be read.
pub(super) fn rows<const VERSION: u16>(machine: &Database<VERSION>) -> Option<String> {
    machine.view().try_read_open(|store| Some(store?.tables.rows.join(" "))).unwrap()
}

/// The names in the directory of the databases.
pub(super) fn folders(disk: &MemDisk) -> String {
    disk.list("store").unwrap().join(" ")
}

pub(super) fn leave_free(disk: &MemDisk, bytes: u64) {
    disk.set_budget(Some(disk.used() + bytes));
}
