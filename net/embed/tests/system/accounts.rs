//! The example on redb: as three processes, and under `store::check` with and without mistakes.

#[path = "../../examples/accounts.rs"]
pub(crate) mod example;

use crate::cluster::Cluster;
use crate::processes::with_servers;
use example::{Accounts, Command};
use holdfast::store::{self, Directory, Note, Result};
use holdfast::{Context, OnDisk, Store};
use redb::{ReadTransaction, WriteTransaction};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};

fn deposit(to: &str, amount: u64) -> Command {
    Command::Deposit { to: to.to_owned(), amount }
}

// ANCHOR: check
fn commands() -> [Command; 4] {
    let transfer = |amount| Command::Transfer { from: "ada".into(), to: "bob".into(), amount };
    [deposit("ada", 10), transfer(3), transfer(100), deposit("bob", u64::MAX)]
}

fn balances(accounts: &Accounts) -> Result<[u64; 2]> {
    Ok([accounts.balance("ada")?, accounts.balance("bob")?])
}

#[test]
fn the_example_passes_the_check() -> Result<()> {
    let directory = tempfile::tempdir()?;
    holdfast::store::check(&directory, commands(), balances)?;
    Ok(())
}
// ANCHOR_END: check

#[test]
fn the_check_needs_an_empty_directory_and_commands() -> Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("other"), "")?;
    let reused = store::check(&directory, commands(), balances).expect_err("it is not empty");
    assert!(reused.to_string().contains("choose another directory"), "{reused}");
    let idle = store::check(tempfile::tempdir()?, [], balances).expect_err("it has no commands");
    assert!(idle.to_string().contains("nothing was tested"), "{idle}");
    Ok(())
}

const SEPARATE_NOTES: u8 = 0;
const EMPTY_EXPORT: u8 = 1;
const LIVE_READER: u8 = 2;

type Notes = Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>;

/// The example with one mistake.
struct Flawed<const FLAW: u8> {
    accounts: Arc<Accounts>,
    separate_notes: Notes,
}

impl<const FLAW: u8> Store for Flawed<FLAW> {
    type Command = Command;
    type Reply = Option<u64>;
    type Transaction<'a> = (WriteTransaction, Notes);
    type Reader = (ReadTransaction, Arc<Accounts>);

    const NAME: &'static str = "flawed";

    fn open(directory: &Directory) -> Result<Self> {
        Ok(Self {
            accounts: Arc::new(Accounts::open(directory)?),
            separate_notes: Notes::default(),
        })
    }

    fn begin(&mut self) -> Result<Self::Transaction<'_>> {
        Ok((self.accounts.0.begin_write()?, Arc::clone(&self.separate_notes)))
    }

    fn migrate((transaction, _): &mut Self::Transaction<'_>, context: &Context) -> Result<()> {
        Accounts::migrate(transaction, context)
    }

    fn apply(
        (transaction, _): &mut Self::Transaction<'_>,
        command: Command,
        context: &Context,
    ) -> Result<Option<u64>> {
        Accounts::apply(transaction, command, context)
    }

    fn set_note(
        (transaction, separate): &mut Self::Transaction<'_>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        if FLAW != SEPARATE_NOTES {
            return Accounts::set_note(transaction, key, value);
        }
        separate.lock().expect("a lock").extend(value.map(|value| (key.to_vec(), value.to_vec())));
        Ok(())
    }

    fn commit((transaction, _): Self::Transaction<'_>) -> Result<()> {
        Accounts::commit(transaction)
    }

    fn sync(&self) -> Result<()> {
        self.accounts.sync()
    }

    fn notes(&self) -> Result<Vec<Note>> {
        let mut notes = self.accounts.notes()?;
        notes.extend(self.separate_notes.lock().expect("a lock").clone());
        Ok(notes)
    }

    fn reader(&self) -> Result<Self::Reader> {
        Ok((self.accounts.reader()?, Arc::clone(&self.accounts)))
    }

    fn export((reader, accounts): Self::Reader, to: &mut dyn Write) -> Result<()> {
        match FLAW {
            EMPTY_EXPORT => Ok(()),
            LIVE_READER => Accounts::export(accounts.reader()?, to),
            _ => Accounts::export(reader, to),
        }
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        Arc::get_mut(&mut self.accounts).expect("a new store has no reader").import(from)
    }
}

#[track_caller]
fn assert_found<const FLAW: u8>(expected: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let read = |flawed: &Flawed<FLAW>| balances(&flawed.accounts);
    let found = store::check(&directory, commands(), read).expect_err(expected).to_string();
    assert!(found.contains(expected), "{found}");
}

#[test]
fn the_check_finds_each_mistake() {
    assert_found::<SEPARATE_NOTES>("a note is written outside the transaction");
    assert_found::<EMPTY_EXPORT>("the export or the import omits data");
    assert_found::<LIVE_READER>("a reader sees later writes");
}

#[tokio::test]
async fn real_files_survive_a_recovery_and_a_restore() -> Result<()> {
    let cluster = Cluster::new(1);
    let backup = cluster.root.path().join("backup");
    let host = cluster.start::<OnDisk<Accounts>>(1).await;
    host.execute_once("first", &deposit("ada", 5)).await?;
    host.backup(&backup).await?;
    host.execute(&deposit("ada", 2)).await?;
    host.stop().await?;
    cluster.builder(1).recover::<OnDisk<Accounts>>().await?;
    let host = cluster.start::<OnDisk<Accounts>>(1).await;
    assert_eq!(host.read(|accounts| accounts.balance("ada")).await??, 7);
    host.stop().await?;
    cluster.builder(1).set_aside().await?;
    let restored = cluster.builder(1).restore_from(backup);
    let host = cluster.start_with::<OnDisk<Accounts>>(1, restored).await?;
    assert_eq!(host.execute_once("first", &deposit("ada", 5)).await?, Some(5));
    assert_eq!(host.read(|accounts| accounts.balance("ada")).await??, 5);
    Ok(host.stop().await?)
}

#[test]
fn each_request_takes_effect_once_across_kills() {
    const KILLS: usize = 5;
    const REQUESTS: usize = 30;
    with_servers("ACCOUNTS", example::main, async |mut servers| {
        servers.bootstrap(&[]);
        for round in 0..KILLS {
            let leader = servers.leader(1, "leader: Some(\"n").await;
            let victim = (leader + round % 2 - 1) % 3 + 1;
            let lines = Vec::from_iter((0..REQUESTS).map(|n| format!("deposit {round}-{n} ada 1")));
            let send = |(line, n): (&String, usize)| tokio::spawn(servers.send(n % 3 + 1, line));
            let mut attempts = Vec::from_iter(lines.iter().zip(0..).map(send));
            let mut replies = vec![attempts.remove(0).await.expect("no panic")];
            servers.kill(victim).await;
            servers.start(victim, &[]);
            for attempt in attempts {
                replies.push(attempt.await.expect("no panic"));
            }
            for (line, first) in lines.iter().zip(replies) {
                let retry = servers.ask(victim, line).await;
                assert!(first.as_ref().map_or(true, |it| *it == retry), "{first:?}, then {retry}");
            }
        }
        for n in 1..=3 {
            assert_eq!(servers.ask(n, "balance ada").await, (KILLS * REQUESTS).to_string());
            let first = format!("accounts-data/n{n}/store/database-1");
            assert!(servers.peers.root.path().join(first).exists(), "n{n} has imported a snapshot");
        }
    });
}
