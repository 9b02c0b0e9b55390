//! Writes that take effect exactly once, even if they are retried.

use crate::Error;
use crate::client::{Client, Written, rejected, stored_index};
use bytes::Bytes;
use holdfast_command::{Answer, Command, SessionRef};
use holdfast_env::{clock, timeout_at};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::Semaphore;

/// Concurrent writes that each take effect exactly once.
///
/// Each write in flight uses a slot in the cluster's session table, which stores the slot's last
/// result. A retry at any node returns that result and is not applied again. Slots are registered
/// on demand, and [`Session::close`] releases them. A slot expires after 24 hours without use. At
/// 16,384 slots the cluster evicts the least recently used sixteenth.
///
/// A write that ends with [`Error::Unknown`] may still take effect for a while, even after later
/// writes of the session. Read the key to find out.
pub struct Session {
    client: Client,
    window: Semaphore,
    idle: Mutex<Vec<Slot>>,
}

/// A slot in the cluster's session table.
#[derive(Copy, Clone, Debug)]
struct Slot {
    client: u64,
    /// The sequence number of its last command.
    sequence: u64,
}

/// Returns a slot to the pool when the write ends, even if it is cancelled. The slot's next command
/// has a higher sequence number, so a delayed copy of this one cannot execute after it.
struct SlotGuard<'a> {
    session: &'a Session,
    slot: Option<Slot>,
}

impl Drop for SlotGuard<'_> {
    fn drop(&mut self) {
        self.session.idle().extend(self.slot.take());
    }
}

impl Session {
    /// Creates a session with up to `window` writes in flight. Further writes wait.
    #[must_use]
    pub fn new(client: &Client, window: usize) -> Self {
        let window = window.clamp(1, Semaphore::MAX_PERMITS);
        Self { client: client.clone(), window: Semaphore::new(window), idle: Mutex::default() }
    }

    /// Stores a value. Returns the log index of the last attempt.
    ///
    /// # Errors
    /// [`Error`]; [`Error::Unknown`] if the call timed out without a response, or the session
    /// expired during the call.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<u64, Error> {
        let command = Command::KvPut { key: key.into(), value: value.into() };
        stored_index(self.write(&command).await?)
    }

    /// Applies any command. Returns the log index of the last attempt and the state machine's
    /// response.
    ///
    /// # Errors
    /// As [`Session::put`].
    pub async fn command(&self, command: &Command) -> Result<(u64, Answer), Error> {
        self.write(command).await.map(|written| (written.index, written.answer))
    }

    /// Releases the session's slots.
    ///
    /// # Errors
    /// [`Error`]: the remaining slots expire after a day.
    pub async fn close(self) -> Result<(), Error> {
        let slots = std::mem::take(&mut *self.idle());
        for Slot { client, .. } in slots {
            self.client.command(&Command::CloseSession { client }).await?;
        }
        Ok(())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Slot>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn write(&self, command: &Command) -> Result<Written, Error> {
        command.validate().map_err(|rule| Error::Invalid(rule.to_string()))?;
        let deadline = clock::instant() + self.client.timeout();
        let Ok(_permit) = timeout_at(deadline, self.window.acquire()).await else {
            let message = "the session's window was full until the timeout".to_owned();
            return Err(Error::Refused { code: "busy".to_owned(), message });
        };
        loop {
            let idle = self.idle().pop();
            let slot = match idle {
                Some(slot) => slot,
                None => self.register(deadline).await?,
            };
            let slot = Slot { sequence: slot.sequence + 1, ..slot };
            let mut guard = SlotGuard { session: self, slot: Some(slot) };
            let session = SessionRef { client: slot.client, sequence: slot.sequence };
            let bytes = command.encode(Some(session)).map_err(|e| Error::Invalid(e.to_string()))?;
            let (written, in_doubt) = self.client.write_bytes(bytes, deadline, true).await?;
            if written.answer != Answer::SessionExpired {
                return Ok(written);
            }
            guard.slot = None;
            // The slot has expired, so the outcome of an earlier attempt can no longer be
            // determined.
            if let Some(why) = in_doubt {
                return Err(Error::Unknown(why));
            }
        }
    }

    /// Registers a slot. If a response is lost, that slot is never used and expires after a day.
    async fn register(&self, deadline: Instant) -> Result<Slot, Error> {
        let command = Command::RegisterSession;
        let bytes = command.encode(None).map_err(|e| Error::Invalid(e.to_string()))?;
        let registered = self.client.write_bytes(bytes, deadline, true).await;
        // The caller's own command was not sent.
        let registered = registered.map_err(|error| match error {
            Error::Unknown(why) => Error::Unreachable(format!("no session was registered: {why}")),
            other => other,
        });
        match registered?.0.answer {
            Answer::SessionRegistered { client } => Ok(Slot { client, sequence: 0 }),
            other => Err(rejected(&other)),
        }
    }
}
