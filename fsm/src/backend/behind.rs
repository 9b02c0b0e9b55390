//! A store's file whose syncs somebody else waits for, by a [`Backlog`].

use super::{Gate, StoreFile, patch};
use crate::backlog::{Backlog, Behind, Op, Worker, Writeback};
use bytes::Bytes;
use holdfast_log::disk::DiskFile;
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// A transaction does not begin while more bytes wait: a disk that cannot keep up holds the apply lane up after all.
const WAITING_MAX: usize = 8 << 20;
/// Unsynced bytes at which the worker syncs, and at which the apply lane does: the log waits for the same disk.
const UNSYNCED: (u64, u64) = (4 << 20, 64 << 20);

/// What a file has whose syncs are not waited for.
pub(super) struct Deferred {
    worker: Worker,
    /// The file itself, for the worker.
    file: Weak<dyn Behind>,
    backlog: Mutex<Backlog>,
    /// A sync is wanted that no write has to wait for: it only keeps the next one short.
    settles: AtomicBool,
    /// A checkpoint hands over its pages: all of them join the backlog, and the worker hears of it at the end.
    gathers: AtomicBool,
}

impl fmt::Debug for Deferred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deferred").finish_non_exhaustive()
    }
}

impl Deferred {
    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake(&self) {
        if let Some(file) = self.file.upgrade() {
            (self.worker)(Writeback(file));
        }
    }

    /// Takes a sync. It reaches the file behind all that came before.
    pub(super) fn sync(&self) {
        let mut backlog = self.backlog();
        let was_idle = backlog.is_empty();
        backlog.push(Op::Sync);
        drop(backlog);
        if was_idle && !self.gathers.load(Ordering::Acquire) {
            self.wake();
        }
    }

    /// Takes a write of a checkpoint, or one that must not overtake what waits; false of any other.
    pub(super) fn write(&self, offset: u64, data: &[u8]) -> bool {
        let mut backlog = self.backlog();
        let waits = !backlog.is_empty() || self.gathers.load(Ordering::Acquire);
        if waits {
            backlog.push(Op::Write(offset, Bytes::copy_from_slice(data)));
        }
        waits
    }

    /// Reads the file as it will be. The backlog is asked first: what leaves it before that is in the file.
    pub(super) fn read(&self, file: &impl DiskFile, at: u64, out: &mut [u8]) -> io::Result<()> {
        let over = self.backlog().over(at, out.len());
        file.read_at(at, out)?;
        over.iter().for_each(|(offset, data)| patch(at, out, *offset, data));
        Ok(())
    }
}

/// The file of a store, as far as its backlog is concerned.
pub(crate) trait Deferring: fmt::Debug + Send + Sync {
    /// From now on `worker` waits for its syncs.
    fn defer(self: Arc<Self>, worker: Worker);
    /// Says whether a checkpoint is handing over its pages.
    fn gather(&self, gathers: bool);
    /// How many operations of the backlog were ever done, and how many taken in.
    fn counts(&self) -> (u64, u64);
    /// Does all that waits, here and now.
    fn catch_up(&self) -> io::Result<()>;
    /// Closes the gate, and waits for the operation that is under way: nothing reaches the file afterwards.
    fn retire(&self) -> &Gate;
}

impl<F: DiskFile> StoreFile<F> {
    /// Does the next operation; false if there was none. Whatever fails closes the gate: what waits behind it rests on
    /// it, and redb has been told that all went well.
    fn work(&self, deferred: &Deferred) -> io::Result<bool> {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        self.gate.pass()?;
        let first = deferred.backlog().first();
        let done = match &first {
            Some(Op::Write(offset, data)) => self.write_through(*offset, data),
            Some(Op::Sync) => self.sync_through(),
            None if deferred.settles.swap(false, Ordering::AcqRel) => self.sync_through(),
            None => return Ok(false),
        };
        done.inspect_err(|_| self.gate.seal())?;
        if first.is_some() {
            deferred.backlog().pop();
        }
        Ok(true)
    }

    /// Before a transaction: keeps bounded what waits in memory, and what waits in the system for a sync.
    pub(super) fn keep_up(&self, deferred: &Deferred) -> io::Result<()> {
        let unsynced = || self.unsynced.load(Ordering::Acquire);
        if unsynced() > UNSYNCED.0 && !deferred.settles.swap(true, Ordering::AcqRel) {
            deferred.wake();
        }
        let lags = || deferred.backlog().bytes() > WAITING_MAX || unsynced() > UNSYNCED.1;
        while lags() && self.work(deferred)? {}
        Ok(())
    }
}

impl<F: DiskFile> Behind for StoreFile<F> {
    fn step(&self) -> bool {
        // The gate keeps the error for the apply lane.
        self.deferred.get().is_some_and(|deferred| self.work(deferred).unwrap_or(false))
    }
}

impl<F: DiskFile> Deferring for StoreFile<F> {
    fn defer(self: Arc<Self>, worker: Worker) {
        let file = Arc::downgrade(&self) as Weak<dyn Behind>;
        let (backlog, settles, gathers) = Default::default();
        self.deferred.get_or_init(|| Deferred { worker, file, backlog, settles, gathers });
    }

    fn gather(&self, gathers: bool) {
        let Some(deferred) = self.deferred.get() else { return };
        // Under the lock, so that no write joins behind the worker's back.
        let backlog = deferred.backlog();
        deferred.gathers.store(gathers, Ordering::Release);
        drop(backlog);
        if !gathers {
            deferred.wake();
        }
    }

    fn counts(&self) -> (u64, u64) {
        self.deferred.get().map_or((0, 0), |deferred| deferred.backlog().counts())
    }

    fn catch_up(&self) -> io::Result<()> {
        let Some(deferred) = self.deferred.get() else { return Ok(()) };
        while self.work(deferred)? {}
        Ok(())
    }

    fn retire(&self) -> &Gate {
        self.gate.seal();
        drop(self.turn.lock().unwrap_or_else(PoisonError::into_inner));
        &self.gate
    }
}
