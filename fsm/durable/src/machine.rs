//! The [`StateMachine`] implementation.

use crate::advice::Advised;
use crate::application::Application;
use crate::entry::Operation;
use crate::spool::{Finish, SharedSpool, Spool};
use crate::state::{Effect, State};
use crate::version::supported;
use crate::{Image, Poisoned, Restore, View, checkpoint};
use bytes::Bytes;
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, StateMachine};
use holdfast_consensus::types::{Body, Entry, Index, LogId, SnapshotMeta};
use holdfast_disk::{Disk, DiskFile};
use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Mutex, Weak};
use std::thread::{self, JoinHandle};

/// The last entry and the size of a checkpoint that was written.
type Written = Result<(LogId, u64), StoreFault>;

thread_local! {
    /// True on the thread of a simulation, whose disk no other thread may use.
    pub static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

enum Writer {
    Thread(JoinHandle<Written>),
    /// It runs when its result is next asked for. The mutex only keeps [`Durable`] `Sync`.
    Simulated(Mutex<Box<dyn FnOnce() -> Written + Send>>),
}

/// A state machine that keeps an [`App`](crate::App) in memory and checkpoints it to one file.
///
/// A checkpoint needs free space for a second copy of that file. If it fails, the previous
/// checkpoint and the state in memory stay intact, and the replica retries.
pub struct Durable<A: Application, D: Disk> {
    disk: D,
    view: View<A>,
    /// The last entry of the newest checkpoint that is known to be durable.
    durable: LogId,
    skipped: u64,
    /// The checkpoint in progress. Invariant: at most one thread writes the file at a time.
    writer: Option<Writer>,
    /// True from a failed write until the next successful one.
    write_failed: bool,
    /// The last entry and the content of the newest snapshot image.
    pinned: Option<(LogId, Weak<SharedSpool<D>>)>,
}

pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref().copied()).unwrap_or("no message")
}

/// Adds the index of an entry to the message of a panic.
fn with_index<T>(entry: &Entry, execute: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(execute)).unwrap_or_else(|payload| {
        let message = format!("at entry {}: {}", entry.id.index.0, panic_message(&*payload));
        resume_unwind(Box::new(message))
    })
}

impl From<Poisoned> for StoreFault {
    fn from(poisoned: Poisoned) -> Self {
        Self::Poisoned { detail: poisoned.to_string() }
    }
}

impl<A: Application, D: Disk> Durable<A, D> {
    /// Opens the state machine at its last checkpoint. `disk` is the group's directory, and the
    /// checkpoint is `store/checkpoint` in it. The caller must hold the directory's lock. Opening
    /// creates, changes and removes nothing.
    ///
    /// # Errors
    /// [`StoreFault::Untrusted`] if the checkpoint is corrupt or was written by an incompatible
    /// build, or if `A::default()` does not survive its round trip. The message names the remedy.
    /// Otherwise a disk fault.
    pub fn open(disk: D) -> Result<Self, StoreFault> {
        Self::open_advised(disk).map_err(|advised| advised.error)
    }

    /// Like [`Durable::open`], with the remedy as data.
    #[doc(hidden)]
    pub fn open_advised(disk: D) -> Result<Self, Advised<StoreFault>> {
        // Report an unsupported type now rather than at the first checkpoint, where possible.
        State::new(A::default()).serialize().map_err(|e| StoreFault::Untrusted(e.to_string()))?;
        let (state, bytes) = checkpoint::load(&disk)?;
        let durable = state.metadata.applied;
        let view = View::new(state);
        view.summary_mut().checkpoint_bytes = bytes;
        Ok(Self {
            disk,
            view,
            durable,
            skipped: 0,
            writer: None,
            write_failed: false,
            pinned: None,
        })
    }

    #[cfg(test)]
    pub(crate) const fn disk(&self) -> &D {
        &self.disk
    }

    /// Captures the state, and returns the remaining work of a checkpoint, which needs no lock.
    fn prepare_checkpoint(
        &mut self,
    ) -> Result<impl FnOnce() -> Written + Send + use<A, D>, StoreFault> {
        let state = self.view.lock()?;
        let (last, disk) = (state.metadata.applied, self.disk.clone());
        let spool = Spool::new(disk.clone(), checkpoint::TEMPORARY, false);
        // A checkpoint follows every snapshot. Commands then wait for only one serialization.
        let pinned = self.pinned.take().filter(|(at, _)| *at == last);
        let finish: Finish<D> = match pinned.and_then(|(_, image)| image.upgrade()) {
            Some(image) => Box::new(move || spool.copy(image.get()?)),
            None => Box::new(spool.capture(&state)),
        };
        let sync = move |mut spool: Spool<D>| spool.file()?.sync().map(|()| (last, spool.len));
        Ok(move || checkpoint::publish(&disk, finish().and_then(sync)))
    }

    /// The fault that stops the replica at an entry. It has no room for the cause, so the view keeps that.
    fn unsupported(&self, at: Index, kind: u16, why: String) -> StoreFault {
        self.view.summary_mut().unsupported = Some(why);
        StoreFault::UnknownType { at, kind }
    }

    fn record_write(&mut self, result: Written) -> Result<(), StoreFault> {
        self.write_failed = result.is_err();
        (self.durable, self.view.summary_mut().checkpoint_bytes) = result?;
        Ok(())
    }

    /// Waits for the checkpoint in progress, if there is one.
    fn join_writer(&mut self) -> Result<(), StoreFault> {
        let Some(writer) = self.writer.take() else { return Ok(()) };
        let panicked = || StoreFault::Poisoned { detail: "the checkpoint thread panicked".into() };
        self.record_write(match writer {
            Writer::Thread(thread) => thread.join().unwrap_or_else(|_| Err(panicked())),
            Writer::Simulated(write) => write.into_inner().map_err(|_| panicked())?(),
        })
    }

    /// Collects the result of the checkpoint in progress, if it has finished.
    fn poll_writer(&mut self) -> Result<(), StoreFault> {
        match &self.writer {
            Some(Writer::Thread(thread)) if !thread.is_finished() => Ok(()),
            _ => self.join_writer(),
        }
    }
}

impl<A: Application, D: Disk> StateMachine for Durable<A, D> {
    type View = View<A>;
    type Image = Image;
    type Restore = Restore;

    fn applied(&self) -> Applied {
        let (last, digest) = self.view.metadata(|metadata| (metadata.applied, metadata.digest));
        Applied { last, durable: self.durable, digest, skipped: self.skipped }
    }

    fn view(&self) -> View<A> {
        self.view.clone()
    }

    fn apply(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault> {
        self.poll_writer()?;
        let last = self.applied().last;
        let new = entries.starting_at(last.index.next());
        if let Some(first) = new.first().filter(|first| first.index != last.index.next()) {
            return Err(StoreFault::Untrusted(format!("entry {first} does not follow {last}")));
        }
        // Decode first, so that a batch with an unknown command has no effect.
        let decode = |entry: &Entry| match &entry.body {
            Body::Command(bytes) => match Operation::<A>::decode(bytes) {
                (needs, Ok(operation)) => Ok(Some((needs, operation))),
                (needs, Err(why)) => Err(self.unsupported(entry.id.index, needs, why)),
            },
            Body::Blank | Body::Membership(_) => Ok(None),
        };
        let operations = new.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
        let mut state = self.view.lock_mut()?;
        let mut observers = self.view.observers();
        for (entry, operation) in new.iter().zip(operations) {
            if let (Body::Command(bytes), Some((needs, operation))) = (&entry.body, operation) {
                let done = with_index(entry, || state.execute(entry, needs, operation));
                let (result, effect) =
                    done.map_err(|why| self.unsupported(entry.id.index, needs, why))?;
                match effect {
                    Effect::Executed(at) => {
                        observers.retain_mut(|it| it.executed(at, bytes, &result))
                    }
                    Effect::Replaced => observers.clear(),
                    Effect::Tried(trial) => self.view.record_trial(entry.id.index, trial),
                    Effect::None => {}
                }
                replies.push((entry.id.index, result));
            }
            state.metadata.advance(entry);
        }
        self.view.summarize(&state);
        drop((observers, state));
        self.skipped += (entries.len() - new.len()) as u64;
        Ok(self.applied())
    }

    fn checkpoint(&mut self) -> Result<Applied, StoreFault> {
        self.join_writer()?;
        let write = self.prepare_checkpoint()?;
        self.record_write(write())?;
        Ok(self.applied())
    }

    fn begin_checkpoint(&mut self) -> Result<Applied, StoreFault> {
        if self.writer.is_some() {
            self.poll_writer()?;
        } else if self.durable != self.applied().last {
            let write = self.prepare_checkpoint()?;
            if IS_SIMULATED.get() {
                self.writer = Some(Writer::Simulated(Mutex::new(Box::new(write))));
                return Ok(self.applied());
            }
            match thread::Builder::new().name("checkpoint".into()).spawn(write) {
                Ok(thread) => self.writer = Some(Writer::Thread(thread)),
                // The process is out of threads. A blocking checkpoint is slower but equally safe.
                Err(_) => return self.checkpoint(),
            }
        }
        Ok(self.applied())
    }

    fn checkpoint_bytes(view: &View<A>) -> u64 {
        view.summary_mut().checkpoint_bytes
    }

    fn replay_floor(view: &View<A>) -> Index {
        view.summary_mut().replay_floor
    }

    fn pin(&mut self) -> Result<(SnapshotMeta, Image), StoreFault> {
        let state = self.view.lock()?;
        let (image, content) = Image::of(&state, self.disk.clone());
        self.pinned = Some((state.metadata.applied, content));
        Ok((state.metadata.snapshot_meta(), image))
    }

    fn restore(&mut self, meta: &SnapshotMeta) -> Result<Restore, StoreFault> {
        Restore::new(meta, supported::<A>())
    }

    fn adopt(&mut self, restored: Restore) -> Result<Applied, StoreFault> {
        self.join_writer()?;
        if restored.meta.last.index > self.applied().last.index {
            let state = restored.load(|why| {
                self.unsupported(restored.meta.last.index, restored.meta.newest_type, why)
            })?;
            let stored = checkpoint::store(&self.disk, &restored.content);
            self.record_write(
                stored.map(|()| (restored.meta.last, restored.content.len() as u64)),
            )?;
            self.view.replace(state);
        }
        Ok(self.applied())
    }

    fn reopen(&mut self) -> Result<Applied, StoreFault> {
        self.join_writer()?;
        // A failed write does not harm the state in memory, and the next checkpoint starts a new
        // file. Keeping the state means that readers never see it move backwards.
        if !self.write_failed || self.view.lock().is_err() {
            let (state, _) = checkpoint::load(&self.disk).map_err(|advised| advised.error)?;
            self.durable = state.metadata.applied;
            self.view.replace(state);
        }
        Ok(self.applied())
    }
}

impl<A: Application, D: Disk> Drop for Durable<A, D> {
    /// Waits for the checkpoint in progress, which must not write after the directory is unlocked.
    /// Its result does not matter: the log still holds every entry after the previous checkpoint.
    fn drop(&mut self) {
        drop(self.join_writer());
    }
}
