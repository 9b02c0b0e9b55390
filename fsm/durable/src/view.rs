//! Reads of the state from any thread.

use crate::App;
use crate::state::{Metadata, State};
use bytes::Bytes;
use holdfast_consensus::types::Membership;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use thiserror::Error;

/// [`App::apply`] panicked, so the state in memory may hold part of a command.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error)]
#[error("`apply` panicked and may have left the state half changed; fix it, then restart")]
pub struct Poisoned;

/// Reads the local replica's state, which may lag behind the leader's.
pub struct View<A> {
    /// Invariant: a panic in `apply` poisons this lock, and the application's state is neither read
    /// nor stored until it has been replaced.
    state: Arc<RwLock<State<A>>>,
}

impl<A> Clone for View<A> {
    fn clone(&self) -> Self {
        Self { state: Arc::clone(&self.state) }
    }
}

impl<A: App> View<A> {
    /// Calls `f` with the state. Commands wait until it returns, so keep it short, and do not use
    /// the view again inside it.
    ///
    /// # Panics
    /// If [`App::apply`] has panicked. [`View::try_read`] returns an error instead.
    pub fn read<R>(&self, f: impl FnOnce(&A) -> R) -> R {
        self.try_read(f).unwrap_or_else(|poisoned| panic!("{poisoned}"))
    }

    /// Like [`View::read`], but does not panic.
    ///
    /// # Errors
    /// [`Poisoned`] if [`App::apply`] has panicked.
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
        self.metadata(|metadata| metadata.groups_index.0)
    }

    /// The last configuration that was applied.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.metadata(|metadata| metadata.membership.clone())
    }

    pub(crate) fn new(state: State<A>) -> Self {
        Self { state: Arc::new(RwLock::new(state)) }
    }

    /// Reads the metadata. The application cannot touch it, so it stays valid after a panic.
    pub(crate) fn metadata<R>(&self, f: impl FnOnce(&Metadata) -> R) -> R {
        f(&self.state.read().unwrap_or_else(PoisonError::into_inner).metadata)
    }

    pub(crate) fn lock(&self) -> Result<RwLockReadGuard<'_, State<A>>, Poisoned> {
        self.state.read().map_err(|_| Poisoned)
    }

    pub(crate) fn lock_mut(&self) -> Result<RwLockWriteGuard<'_, State<A>>, Poisoned> {
        self.state.write().map_err(|_| Poisoned)
    }

    pub(crate) fn replace(&self, state: State<A>) {
        let mut guard = self.state.write().unwrap_or_else(PoisonError::into_inner);
        let old = std::mem::replace(&mut *guard, state);
        self.state.clear_poison();
        // Freeing a large state takes time, and readers need not wait for it.
        drop(guard);
        drop(old);
    }
}
