//! Reads of the state from any thread.

use crate::application::Context;
use crate::examiner::Examiner;
use crate::protocol::Protocol;
use crate::schema::Schema;
use crate::state::{Metadata, State};
use crate::turnstile::{Closed, Turnstile};
use crate::version::Unsupported;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::types::{Index, Membership, Micros};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::sync::{Mutex, MutexGuard, TryLockError};
use std::time::Duration;
use thiserror::Error;

/// `apply` panicked, so the state in memory may hold part of a command.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error)]
#[error("`apply` panicked and may have left the state half changed; fix it, then restart")]
pub struct Poisoned;

/// Follows the commands that a replica executes. It is dropped if the state changes in any other way, as it does when a
/// snapshot is installed.
pub trait Observer: Send {
    /// Receives an entry and its result. It must not block. Returns false to unsubscribe.
    fn executed(&mut self, context: Context, entry: &[u8], result: &Bytes) -> bool;
    /// True if nobody listens any more.
    fn is_closed(&self) -> bool;
}

/// Facts about the state that can be read without waiting for a command or a reader.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The newest entry type that a build must support.
    pub newest_type: u16,
    /// The size of the last checkpoint, or of the last export of a database.
    pub checkpoint_bytes: u64,
    /// True if the members have compared the current state.
    pub is_compared: bool,
    /// Why this build cannot apply the next entry.
    pub unsupported: Option<String>,
    /// Why the cluster does not move to this build, although every member that is up runs it.
    pub withheld: Option<Unsupported>,
    /// The index of the last applied entry.
    pub applied: Index,
    /// The log time of that entry.
    pub time: Micros,
    /// The log time at which the application next needs its command for deadlines.
    pub deadline: Option<Duration>,
    /// It exceeds `applied` while a reopened store replays the log.
    pub highest_applied: Index,
    /// The last entry at which the members have hashed their states, or tried an upgrade.
    pub captured_at: Index,
    groups_index: u64,
    pub(crate) own: Arc<Schema>,
    pub(crate) recorded: Option<Arc<Schema>>,
    pub(crate) replay_floor: Index,
    pub(crate) has_too_many_requests: bool,
}

impl Summary {
    /// True if the cluster has moved to this build's version and types.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.recorded
            .as_ref()
            .is_some_and(|it| it.fingerprint == self.own.fingerprint && it.name == self.own.name)
    }

    /// True if the cluster stores names, and has yet to move to this build's version and types.
    #[must_use]
    pub fn is_upgrading(&self) -> bool {
        self.recorded.as_ref().is_some_and(|it| it.fingerprint != self.own.fingerprint)
    }

    /// The cluster's version, once it stores names.
    #[must_use]
    pub fn version(&self) -> Option<u16> {
        self.recorded.as_ref().and(crate::version::version_of(self.newest_type))
    }
}

#[derive(Clone, Default)]
pub(crate) struct SharedSummary(Arc<Mutex<Summary>>);

impl SharedSummary {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Summary> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Exclusive access to the state.
pub(crate) struct WriteGuard<'a, A> {
    state: RwLockWriteGuard<'a, State<A>>,
    /// It is dropped after the lock.
    _closed: Closed<'a>,
}

impl<A> Deref for WriteGuard<'_, A> {
    type Target = State<A>;

    fn deref(&self) -> &State<A> {
        &self.state
    }
}

impl<A> DerefMut for WriteGuard<'_, A> {
    fn deref_mut(&mut self) -> &mut State<A> {
        &mut self.state
    }
}

/// Reads the local replica's state, which may lag behind the leader's.
pub struct View<A> {
    /// Invariant: a panic in `apply` poisons this lock, and the application's state is neither read
    /// nor stored until it has been replaced.
    state: Arc<RwLock<State<A>>>,
    /// Invariant: observers are added and called under the lock of the state, so none misses a command.
    observers: Arc<Mutex<Vec<Box<dyn Observer>>>>,
    summary: SharedSummary,
    turnstile: Arc<Turnstile>,
    examiner: Examiner,
}

impl<A> Clone for View<A> {
    fn clone(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            observers: Arc::clone(&self.observers),
            summary: self.summary.clone(),
            turnstile: Arc::clone(&self.turnstile),
            examiner: self.examiner.clone(),
        }
    }
}

impl<A: Protocol> View<A> {
    /// Calls `f` with the state. Commands wait until it returns, so keep it short, and do not use
    /// the view again inside it.
    ///
    /// # Panics
    /// If `apply` has panicked. [`View::try_read`] returns an error instead.
    pub fn read<R>(&self, f: impl FnOnce(&A) -> R) -> R {
        self.try_read(f).unwrap_or_else(|poisoned| panic!("{poisoned}"))
    }

    /// Like [`View::read`], but does not panic.
    ///
    /// # Errors
    /// [`Poisoned`] if `apply` has panicked.
    pub fn try_read<R>(&self, f: impl FnOnce(&A) -> R) -> Result<R, Poisoned> {
        Ok(f(&self.lock()?.app))
    }

    /// The [registry](crate::registry) record of an additional Raft group.
    #[must_use]
    pub fn group_record(&self, group: u64) -> Option<Bytes> {
        self.metadata(|metadata| metadata.groups.get(&group).cloned())
    }

    /// A number that changes whenever a registry record may have changed.
    #[must_use]
    pub fn group_changes(&self) -> u64 {
        self.summary_mut().groups_index
    }

    /// The last configuration that was applied.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.metadata(|metadata| metadata.membership.clone())
    }

    /// Like [`View::try_read`], but returns `f` instead of waiting for the lock.
    #[doc(hidden)]
    pub fn read_now<R, F: FnOnce(&A) -> R>(&self, f: F) -> Result<Result<R, Poisoned>, F> {
        match self.state.try_read() {
            Ok(state) => Ok(Ok(f(&state.app))),
            Err(TryLockError::Poisoned(_)) => Ok(Err(Poisoned)),
            Err(TryLockError::WouldBlock) => Err(f),
        }
    }

    /// Adds an observer. Call it inside a read: it then sees exactly the commands after that state.
    #[doc(hidden)]
    pub fn observe(&self, observer: impl Observer + 'static) {
        let mut observers = self.observers();
        if observers.len() == observers.capacity() {
            observers.retain(|observer| !observer.is_closed());
        }
        observers.push(Box::new(observer));
    }

    #[doc(hidden)]
    #[must_use]
    pub fn summary(&self) -> Summary {
        self.summary_mut().clone()
    }

    /// Sets [`Summary::withheld`], and returns its earlier value.
    #[doc(hidden)]
    pub fn withhold_upgrade(&self, why: Option<Unsupported>) -> Option<Unsupported> {
        std::mem::replace(&mut self.summary_mut().withheld, why)
    }

    /// This member's part of the comparisons and trials.
    #[doc(hidden)]
    #[must_use]
    pub const fn examiner(&self) -> &Examiner {
        &self.examiner
    }

    /// True while commands are being applied, or wait for a reader.
    #[doc(hidden)]
    #[must_use]
    pub fn is_applying(&self) -> bool {
        self.turnstile.is_closed()
    }

    /// True until the initial state is recorded or a command is applied.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_initial(&self) -> bool {
        self.summary_mut().newest_type == 0
    }

    /// Like [`View::try_read`], but `f` gets `None` while a database is closed, or is older than a state that was served.
    #[doc(hidden)]
    pub fn try_read_open<R>(&self, f: impl FnOnce(Option<&A>) -> R) -> Result<R, Poisoned> {
        let state = self.lock()?;
        Ok(f(self.can_serve(&state).then_some(&state.app)))
    }

    /// Like [`View::try_read_open`], but `f` also gets `None` if the state stays locked for this long.
    #[doc(hidden)]
    pub fn try_read_within<R>(
        &self,
        within: Duration,
        f: impl FnOnce(Option<&A>) -> R,
    ) -> Result<R, Poisoned> {
        let state = self.turnstile.pass(within, || self.lock()).transpose()?;
        Ok(f(state.as_deref().filter(|state| self.can_serve(state)).map(|state| &state.app)))
    }

    /// Invariant: reads never go back, even if a reopened store has lost entries that were not synced.
    pub(crate) fn can_serve(&self, state: &State<A>) -> bool {
        state.app.is_open() && state.metadata.applied.index >= self.summary_mut().highest_applied
    }

    /// The fault that stops the replica at an entry. It has no room for the cause, so the view keeps that.
    pub(crate) fn unsupported(&self, at: Index, kind: u16, why: String) -> StoreFault {
        self.summary_mut().unsupported = Some(why);
        StoreFault::UnknownType { at, kind }
    }

    /// The summary, for another thread. It does not keep the state alive.
    pub(crate) fn shared_summary(&self) -> SharedSummary {
        self.summary.clone()
    }

    pub(crate) fn new(state: State<A>) -> Self {
        let state = Arc::new(RwLock::new(state));
        let view = Self {
            state,
            observers: Arc::default(),
            summary: SharedSummary::default(),
            turnstile: Arc::default(),
            examiner: Examiner::default(),
        };
        view.summarize(&view.state.read().unwrap_or_else(PoisonError::into_inner));
        view
    }

    pub(crate) fn observers(&self) -> MutexGuard<'_, Vec<Box<dyn Observer>>> {
        self.observers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn summary_mut(&self) -> MutexGuard<'_, Summary> {
        self.summary.lock()
    }

    pub(crate) fn summarize(&self, state: &State<A>) {
        let State { metadata, extension, types, own, .. } = state;
        let mut summary = self.summary_mut();
        summary.newest_type = metadata.newest_type;
        summary.applied = metadata.applied.index;
        summary.time = metadata.time;
        summary.deadline = state.deadline.filter(|_| state.has_deadlines());
        summary.highest_applied = summary.highest_applied.max(summary.applied);
        summary.captured_at = types.captured_at;
        summary.groups_index = metadata.groups_index.0;
        summary.own = Arc::clone(own);
        if summary.recorded.as_deref() != types.recorded.as_ref() {
            summary.recorded = types.recorded.clone().map(Arc::new);
        }
        if summary.is_current() {
            summary.withheld = None;
        }
        // Without a checkpoint, the floor is only known to be within the snapshot.
        summary.replay_floor =
            if metadata.applied.index == Index(0) { Index(u64::MAX) } else { types.replay_floor };
        summary.has_too_many_requests = extension.requests.is_full();
        summary.is_compared = extension.is_hashed && extension.captured.is_none();
    }

    /// Reads the metadata. The application cannot touch it, so it stays valid after a panic.
    pub(crate) fn metadata<R>(&self, f: impl FnOnce(&Metadata) -> R) -> R {
        f(&self.state.read().unwrap_or_else(PoisonError::into_inner).metadata)
    }

    pub(crate) fn lock(&self) -> Result<RwLockReadGuard<'_, State<A>>, Poisoned> {
        self.state.read().map_err(|_| Poisoned)
    }

    pub(crate) fn lock_mut(&self) -> Result<WriteGuard<'_, A>, Poisoned> {
        let guard = self.lock_to_discard();
        if self.state.is_poisoned() { Err(Poisoned) } else { Ok(guard) }
    }

    /// Locks the state even after a panic, to close or replace it.
    pub(crate) fn lock_to_discard(&self) -> WriteGuard<'_, A> {
        let closed = self.turnstile.close();
        let state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        WriteGuard { state, _closed: closed }
    }

    pub(crate) fn replace(&self, state: State<A>) {
        let mut guard = self.lock_to_discard();
        let old = std::mem::replace(&mut *guard, state);
        self.state.clear_poison();
        self.summarize(&guard);
        self.observers().clear();
        // Freeing a large state takes time, and readers need not wait for it.
        drop(guard);
        drop(old);
    }
}
