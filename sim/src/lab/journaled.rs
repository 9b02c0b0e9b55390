//! A [`Store`] for Holdfast's own tests, which keeps any application in a journal on a simulated disk.

use crate::hash::of_bytes;
use holdfast_consensus::codec;
use holdfast_durable::application::{App, Context};
use holdfast_durable::internal::{decode_value, encode_value};
use holdfast_durable::store::{Directory, Disk, DiskFile, Mode, Note, RealFile, Result, Store};
use holdfast_log::disk::atomic_file;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::time::Duration;

const FILE: &str = "journal";
/// A record is its length and its hash, both `u64`, and a [`Commit`].
const WORD_BYTES: usize = size_of::<u64>();

#[derive(Default, Serialize, Deserialize)]
struct Commit {
    /// The whole application.
    state: Vec<u8>,
    notes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Commit {
    fn record(&self) -> Result<Vec<u8>> {
        let body = codec::encode("commit", self)?;
        Ok([&(body.len() as u64).to_le_bytes()[..], &of_bytes(&body).to_le_bytes(), &body].concat())
    }

    /// Splits off the first record, unless a crash has torn it.
    fn parse(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (len, rest) = bytes.split_first_chunk::<WORD_BYTES>()?;
        let (hash, rest) = rest.split_first_chunk::<WORD_BYTES>()?;
        let (body, rest) = rest.split_at_checked(u64::from_le_bytes(*len).try_into().ok()?)?;
        (of_bytes(body).to_le_bytes() == *hash).then_some(())?;
        Some((codec::decode("commit", body).ok()?, rest))
    }
}

fn update(notes: &mut BTreeMap<Vec<u8>, Vec<u8>>, commit: Commit) {
    for (key, value) in commit.notes {
        match value {
            Some(value) => notes.insert(key, value),
            None => notes.remove(&key),
        };
    }
}

fn encode<A: App>(state: &A) -> Result<Vec<u8>> {
    Ok(encode_value(state).ok_or("the state cannot be encoded")?)
}

fn decode<A: App>(bytes: &[u8]) -> Result<A> {
    Ok(decode_value(bytes).ok_or("the state cannot be decoded")?)
}

/// Each transaction appends a record without a sync, so a crash keeps any prefix of them.
pub struct Journaled<A> {
    file: RealFile,
    state: A,
    notes: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl<A> Journaled<A> {
    /// The state after the last transaction.
    pub const fn state(&self) -> &A {
        &self.state
    }
}

/// Changes to a copy of the state.
pub struct Transaction<'a, A> {
    store: &'a mut Journaled<A>,
    state: A,
    commit: Commit,
}

#[doc(hidden)]
impl<A: App + Clone> Store for Journaled<A> {
    type Command = A::Command;
    type Reply = A::Reply;
    type Transaction<'a> = Transaction<'a, A>;
    type Reader = A;

    const NAME: &'static str = if A::NAME.is_empty() { "journaled" } else { A::NAME };
    const VERSION: u16 = A::VERSION;
    const RETRY_WINDOW: Duration = A::RETRY_WINDOW;

    fn needs(command: &A::Command) -> u16 {
        A::needs(command)
    }

    fn open(directory: &Directory) -> Result<Self> {
        let disk = directory.disk();
        let journal = atomic_file::read(disk, FILE, u64::MAX)?;
        let exists = journal.is_some();
        let journal = journal.unwrap_or_default();
        let mut rest = &journal[..];
        let mut state = encode(&A::default())?;
        let mut notes = BTreeMap::new();
        while let Some((commit, after)) = Commit::parse(rest) {
            state.clone_from(&commit.state);
            update(&mut notes, commit);
            rest = after;
        }
        // Like a real database, this trusts what it reads, even if the device lacks it after a failed sync.
        let file = if exists { disk.open(FILE, Mode::Write)? } else { disk.create_private(FILE)? };
        if !rest.is_empty() {
            file.set_len((journal.len() - rest.len()) as u64)?;
        }
        Ok(Self { file, state: decode(&state)?, notes })
    }

    fn begin(&mut self) -> Result<Transaction<'_, A>> {
        Ok(Transaction { state: self.state.clone(), store: self, commit: Commit::default() })
    }

    fn migrate(transaction: &mut Transaction<'_, A>, context: &Context) -> Result<()> {
        transaction.state.migrate(context);
        Ok(())
    }

    fn apply(
        transaction: &mut Transaction<'_, A>,
        command: A::Command,
        context: &Context,
    ) -> Result<A::Reply> {
        Ok(transaction.state.apply(command, context))
    }

    fn deadline(transaction: &Transaction<'_, A>, version: u16) -> Result<Option<Duration>> {
        Ok(transaction.state.deadline(version))
    }

    fn deadline_command() -> Option<A::Command> {
        A::deadline_command()
    }

    fn set_note(
        transaction: &mut Transaction<'_, A>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        transaction.commit.notes.push((key.to_vec(), value.map(<[u8]>::to_vec)));
        Ok(())
    }

    fn commit(Transaction { store, state, mut commit }: Transaction<'_, A>) -> Result<()> {
        commit.state = encode(&state)?;
        store.file.write_at(store.file.len()?, &commit.record()?)?;
        store.state = state;
        update(&mut store.notes, commit);
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(self.file.sync()?)
    }

    fn notes(&self) -> Result<Vec<Note>> {
        Ok(self.notes.clone().into_iter().collect())
    }

    fn reader(&self) -> Result<A> {
        Ok(self.state.clone())
    }

    fn export(state: A, to: &mut dyn Write) -> Result<()> {
        Ok(to.write_all(&encode(&state)?)?)
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let mut transaction = self.begin()?;
        transaction.state = decode(&bytes)?;
        Self::commit(transaction)
    }
}
