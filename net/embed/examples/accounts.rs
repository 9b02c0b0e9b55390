//! Replicated accounts in redb, with a line protocol. The book's chapter on databases explains it.

// ANCHOR: imports
use holdfast::store::{Directory, Note, Result};
use holdfast::{Builder, Context, Host, OnDisk, Store};
// ANCHOR_END: imports
use redb::{Database, Durability, ReadTransaction, WriteTransaction};
use redb::{ReadableDatabase, ReadableTable, TableDefinition};
use serde::{Deserialize, Serialize};
use std::env;
use std::io::{BufRead, BufReader, Read, Write};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

// ANCHOR: store
const BALANCES: TableDefinition<&str, u64> = TableDefinition::new("balances");
const NOTES: TableDefinition<&[u8], &[u8]> = TableDefinition::new("holdfast_notes");
/// The operating system also caches the file, so this can be small.
const CACHE_BYTES: usize = 8 << 20;

/// A program can choose another size for the cache with `Builder::store_settings`.
pub(crate) struct CacheBytes(pub(crate) usize);

pub(crate) struct Accounts(pub(crate) Database);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Deposit { to: String, amount: u64 },
    Transfer { from: String, to: String, amount: u64 },
}

impl Store for Accounts {
    type Command = Command;
    /// The recipient's new balance, or `None` if the command is rejected.
    type Reply = Option<u64>;
    type Transaction<'a> = WriteTransaction;
    type Reader = ReadTransaction;

    const NAME: &'static str = "accounts";

    fn open(directory: &Directory) -> Result<Self> {
        let path = directory.path().join("accounts.redb");
        let CacheBytes(cache_bytes) = directory.settings().unwrap_or(&CacheBytes(CACHE_BYTES));
        Ok(Self(Database::builder().set_cache_size(*cache_bytes).create(path)?))
    }

    fn begin(&mut self) -> Result<WriteTransaction> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_durability(Durability::None)?;
        Ok(transaction)
    }

    fn migrate(transaction: &mut WriteTransaction, _: &Context) -> Result<()> {
        transaction.open_table(BALANCES)?;
        Ok(())
    }

    fn apply(
        transaction: &mut WriteTransaction,
        command: Command,
        _: &Context,
    ) -> Result<Option<u64>> {
        let mut table = transaction.open_table(BALANCES)?;
        let (from, to, amount) = match command {
            Command::Deposit { to, amount } => (None, to, amount),
            Command::Transfer { from, to, .. } if from == to => return Ok(None),
            Command::Transfer { from, to, amount } => (Some(from), to, amount),
        };
        let Some(credited) = balance(&table, &to)?.checked_add(amount) else { return Ok(None) };
        if let Some(from) = from {
            let Some(debited) = balance(&table, &from)?.checked_sub(amount) else {
                return Ok(None);
            };
            table.insert(from.as_str(), debited)?;
        }
        table.insert(to.as_str(), credited)?;
        Ok(Some(credited))
    }

    fn set_note(
        transaction: &mut WriteTransaction,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        let mut table = transaction.open_table(NOTES)?;
        match value {
            Some(value) => table.insert(key, value)?,
            None => table.remove(key)?,
        };
        Ok(())
    }

    fn commit(transaction: WriteTransaction) -> Result<()> {
        Ok(transaction.commit()?)
    }

    fn sync(&self) -> Result<()> {
        // By default a commit is durable, and so are all before it.
        let mut transaction = self.0.begin_write()?;
        // Without quick repair, redb reads the whole file after a crash.
        transaction.set_quick_repair(true);
        Ok(transaction.commit()?)
    }

    fn notes(&self) -> Result<Vec<Note>> {
        let mut notes = Vec::new();
        for row in self.0.begin_write()?.open_table(NOTES)?.iter()? {
            let (key, value) = row?;
            notes.push((key.value().to_vec(), value.value().to_vec()));
        }
        Ok(notes)
    }

    fn reader(&self) -> Result<ReadTransaction> {
        Ok(self.0.begin_read()?)
    }

    fn export(reader: ReadTransaction, to: &mut dyn Write) -> Result<()> {
        for row in reader.open_table(BALANCES)?.iter()? {
            let (name, balance) = row?;
            writeln!(to, "{}", serde_json::to_string(&(name.value(), balance.value()))?)?;
        }
        Ok(())
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        let transaction = self.begin()?;
        let mut table = transaction.open_table(BALANCES)?;
        for line in BufReader::new(from).lines() {
            let (name, balance): (String, u64) = serde_json::from_str(&line?)?;
            table.insert(name.as_str(), balance)?;
        }
        drop(table);
        Self::commit(transaction)
    }
}

fn balance(table: &impl ReadableTable<&'static str, u64>, name: &str) -> Result<u64> {
    Ok(table.get(name)?.map_or(0, |balance| balance.value()))
}
// ANCHOR_END: store

impl Accounts {
    pub(crate) fn balance(&self, name: &str) -> Result<u64> {
        balance(&self.0.begin_read()?.open_table(BALANCES)?, name)
    }
}

async fn respond(host: &Host<OnDisk<Accounts>>, line: &str) -> Result<String> {
    // ANCHOR: calls
    Ok(match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["deposit", id, to, amount] => {
            let deposit = Command::Deposit { to: to.into(), amount: amount.parse()? };
            host.execute_once(id, &deposit).await?.ok_or("it is rejected")?.to_string()
        }
        ["transfer", id, from, to, amount] => {
            let (from, to) = (from.into(), to.into());
            let transfer = Command::Transfer { from, to, amount: amount.parse()? };
            host.execute_once(id, &transfer).await?.ok_or("it is rejected")?.to_string()
        }
        ["balance", name] => {
            let name = name.to_owned();
            host.read(move |accounts| accounts.balance(&name)).await??.to_string()
        }
        ["status"] => format!("{:?}", host.status()),
        _ => {
            return Err(
                "use: deposit ID TO N | transfer ID FROM TO N | balance NAME | status".into()
            );
        }
    })
    // ANCHOR_END: calls
}

async fn serve(host: Host<OnDisk<Accounts>>, client: TcpStream) -> std::io::Result<()> {
    let mut lines = tokio::io::BufReader::new(client).lines();
    while let Some(line) = lines.next_line().await? {
        let response = respond(&host, &line).await.unwrap_or_else(|why| format!("error: {why}"));
        lines.get_mut().write_all(format!("{response}\n").as_bytes()).await?;
    }
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> std::result::Result<(), Box<dyn std::error::Error>> {
    let setting = |key| env::var(key).map_err(|why| format!("{key}: {why}"));
    let name = setting("ACCOUNTS_NAME")?;
    let members = setting("ACCOUNTS_MEMBERS")?;
    let members: Option<Vec<_>> = members.split(',').map(|member| member.split_once('=')).collect();
    let members = members.ok_or("ACCOUNTS_MEMBERS must be NAME=HOST:PORT,NAME=HOST:PORT,...")?;
    let clients = TcpListener::bind(setting("ACCOUNTS_CLIENT")?).await?;
    let peers = TcpListener::bind(setting("ACCOUNTS_PEER")?).await?;
    // ANCHOR: start
    let host = Builder::new(&name, format!("accounts-data/{name}"))
        .bootstrap(env::var("ACCOUNTS_BOOTSTRAP").is_ok_and(|value| value == "1"))
        .initial_members(members)
        .start::<OnDisk<Accounts>>(peers)
        .await?;
    // ANCHOR_END: start
    loop {
        tokio::select! {
            client = clients.accept() => tokio::spawn(serve(host.clone(), client?.0)),
            result = host.stopped() => return Ok(result?),
        };
    }
}
