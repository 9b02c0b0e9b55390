//! The [`StateMachine`] implementation.

use crate::application::App;
use crate::batch::Batch;
use crate::in_memory::InMemory;
use crate::snapshot::{check_content, check_type};
use crate::spool::{Finish, SharedSpool, Spool};
use crate::state::State;
use crate::{Image, Poisoned, Restore, View, checkpoint};
use bytes::Bytes;
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, StateMachine};
use holdfast_consensus::types::{Index, LogId, SnapshotMeta};
use holdfast_consensus::verdict::Standing;
use holdfast_disk::{Disk, DiskFile};
use std::cell::Cell;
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
pub struct Durable<A: App, D: Disk> {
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

impl From<Poisoned> for StoreFault {
    fn from(poisoned: Poisoned) -> Self {
        Self::Poisoned { detail: poisoned.to_string() }
    }
}

impl<A: App, D: Disk> Durable<A, D> {
    /// Opens the state machine at its last checkpoint. `disk` is the group's directory, and the
    /// checkpoint is `store/checkpoint` in it. The caller must hold the directory's lock. Opening
    /// creates, changes and removes nothing.
    ///
    /// # Errors
    /// [`StoreFault::Untrusted`] if the checkpoint is corrupt, or if `A::default()` does not survive
    /// its round trip. [`StoreFault::NeedsOperator`] if it has diverged, or needs another build.
    /// Otherwise a disk fault.
    pub fn open(disk: D) -> Result<Self, StoreFault> {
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
        self.view.examiner().store_standing(&self.disk)?;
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

impl<A: App, D: Disk> StateMachine for Durable<A, D> {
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
        self.view.examiner().store_standing(&self.disk)?;
        let batch = Batch::decode(&self.view, entries, self.applied().last)?;
        let skipped = batch.skipped;
        let mut state = self.view.lock_mut()?;
        let executed = batch.execute(&self.view, &mut state, &mut InMemory)?;
        executed.publish(&self.view, &state, replies);
        drop(state);
        self.skipped += skipped;
        Ok(self.applied())
    }

    fn applies_in_memory(_: &View<A>) -> bool {
        true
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
        check_type::<A>(meta).map(|()| Restore::new(meta))
    }

    fn adopt(&mut self, restored: Restore) -> Result<Applied, StoreFault> {
        self.join_writer()?;
        if restored.meta.last.index > self.applied().last.index {
            let state = check_content(&self.view, &restored.meta, State::load(&restored.content))?;
            self.view.examiner().before_install(&self.disk)?;
            let stored = checkpoint::store(&self.disk, &restored.content);
            self.record_write(
                stored.map(|()| (restored.meta.last, restored.content.len() as u64)),
            )?;
            self.view.replace(state);
        }
        Ok(self.applied())
    }

    fn standing(&self) -> Standing {
        self.view.examiner().digest_standing()
    }

    fn reopen(&mut self) -> Result<Applied, StoreFault> {
        self.join_writer()?;
        // A failed write does not harm the state in memory, and the next checkpoint starts a new
        // file. Keeping the state means that readers never see it move backwards.
        if !self.write_failed || self.view.lock().is_err() {
            let (state, _) = checkpoint::load(&self.disk)?;
            self.durable = state.metadata.applied;
            self.view.replace(state);
        }
        Ok(self.applied())
    }
}

impl<A: App, D: Disk> Drop for Durable<A, D> {
    /// Waits for the checkpoint in progress, which must not write after the directory is unlocked.
    /// Its result does not matter: the log still holds every entry after the previous checkpoint.
    fn drop(&mut self) {
        drop(self.join_writer());
    }
}
