//! The store that wrote the fixtures of releases 0.1.5 and 0.1.6: the example on redb, with request ids that do not
//! expire. The example's tables and commands must stay able to read them.

use crate::accounts::example::{Accounts, Command};
use holdfast::store::{Directory, Note, Result};
use holdfast::{Context, Store};
use redb::{ReadTransaction, WriteTransaction};
use std::io::{Read, Write};
use std::time::Duration;

const FIFTY_YEARS: Duration = Duration::from_secs(50 * 365 * 86_400);

pub(crate) struct Bank(pub(crate) Accounts);

impl Store for Bank {
    type Command = Command;
    type Reply = Option<u64>;
    type Transaction<'a> = WriteTransaction;
    type Reader = ReadTransaction;

    const NAME: &'static str = "bank";
    const RETRY_WINDOW: Duration = FIFTY_YEARS;

    fn open(directory: &Directory) -> Result<Self> {
        Accounts::open(directory).map(Self)
    }

    fn begin(&mut self) -> Result<WriteTransaction> {
        self.0.begin()
    }

    fn migrate(transaction: &mut WriteTransaction, context: &Context) -> Result<()> {
        Accounts::migrate(transaction, context)
    }

    fn apply(
        transaction: &mut WriteTransaction,
        command: Command,
        context: &Context,
    ) -> Result<Option<u64>> {
        Accounts::apply(transaction, command, context)
    }

    fn set_note(
        transaction: &mut WriteTransaction,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        Accounts::set_note(transaction, key, value)
    }

    fn commit(transaction: WriteTransaction) -> Result<()> {
        Accounts::commit(transaction)
    }

    fn sync(&self) -> Result<()> {
        self.0.sync()
    }

    fn notes(&self) -> Result<Vec<Note>> {
        self.0.notes()
    }

    fn reader(&self) -> Result<ReadTransaction> {
        self.0.reader()
    }

    fn export(reader: ReadTransaction, to: &mut dyn Write) -> Result<()> {
        Accounts::export(reader, to)
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        self.0.import(from)
    }
}
