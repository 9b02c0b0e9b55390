//! Writes that take effect exactly once, however often they have to be sent.

use crate::Error;
use crate::client::{Client, Written, refused, stored};
use bytes::Bytes;
use holdfast_command::{Answer, Command, SessionRef};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::Semaphore;
use tokio::time::timeout_at;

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
    idle: Mutex<Vec<Place>>,
}

/// A place in the table of sessions.
#[derive(Copy, Clone, Debug)]
struct Place {
    client: u64,
    /// Of the last command.
    sequence: u64,
}

/// A place that is in use. It comes back whatever ends the write, a caller who leaves too: the next command
/// has a higher number, so a late copy of this one is not carried out behind it.
struct Taken<'a> {
    session: &'a Session,
    place: Option<Place>,
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        self.session.idle().extend(self.place.take());
    }
}

impl Session {
    /// Creates a session with up to `window` writes in flight. Further writes wait.
    #[must_use]
    pub fn new(client: &Client, window: usize) -> Self {
        let window = window.clamp(1, Semaphore::MAX_PERMITS);
        Self { client: client.clone(), window: Semaphore::new(window), idle: Mutex::default() }
    }

    /// Stores a value; returns the index of the entry that was answered: that of the last attempt.
    ///
    /// # Errors
    /// [`Error`]; [`Error::Unknown`] if the call timed out without a response, or the session
    /// expired during the call.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<u64, Error> {
        let command = Command::KvPut { key: key.into(), value: value.into() };
        stored(self.write(&command).await?)
    }

    /// Applies any command; returns the index of the entry that was answered, which is that of the last
    /// attempt, and the answer of the state machine.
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
        let places = std::mem::take(&mut *self.idle());
        for Place { client, .. } in places {
            self.client.command(&Command::CloseSession { client }).await?;
        }
        Ok(())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Place>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn write(&self, command: &Command) -> Result<Written, Error> {
        command.validate().map_err(|rule| Error::Invalid(rule.to_string()))?;
        let until = Instant::now() + self.client.timeout();
        let Ok(_turn) = timeout_at(until.into(), self.window.acquire()).await else {
            let message = "the session's window was full until the timeout".to_owned();
            return Err(Error::Refused { code: "busy".to_owned(), message });
        };
        loop {
            let idle = self.idle().pop();
            let place = match idle {
                Some(place) => place,
                None => self.register(until).await?,
            };
            let place = Place { sequence: place.sequence + 1, ..place };
            let mut taken = Taken { session: self, place: Some(place) };
            let by = SessionRef { client: place.client, sequence: place.sequence };
            let bytes = command.encode(Some(by)).map_err(|e| Error::Invalid(e.to_string()))?;
            let (written, doubt) = self.client.write_bytes(bytes, until, true).await?;
            if written.answer != Answer::SessionExpired {
                return Ok(written);
            }
            taken.place = None;
            // The place is gone, and with it the memory of an attempt before this one.
            if let Some(why) = doubt {
                return Err(Error::Unknown(why));
            }
        }
    }

    /// A new place. One whose registration got lost is never used, and forgotten in a day.
    async fn register(&self, until: Instant) -> Result<Place, Error> {
        let command = Command::RegisterSession;
        let bytes = command.encode(None).map_err(|e| Error::Invalid(e.to_string()))?;
        let registered = self.client.write_bytes(bytes, until, true).await;
        // The caller's own command was not sent.
        let registered = registered.map_err(|error| match error {
            Error::Unknown(why) => Error::Unreachable(format!("no session was registered: {why}")),
            other => other,
        });
        match registered?.0.answer {
            Answer::SessionRegistered { client } => Ok(Place { client, sequence: 0 }),
            other => Err(refused(&other)),
        }
    }
}
