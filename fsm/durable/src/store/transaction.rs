//! Runs entries in a transaction of the database.

use super::failure::{Failure, failed};
use super::{Error, OnDisk, Store, notes};
use crate::application::Context;
use crate::batch::{Batch, Executed};
use crate::entry::Initial;
use crate::examiner::{Kind, Work};
use crate::state::{CapturedHash, Effect, Executor, Halt, State};
use crate::view::View;
use holdfast_consensus::fault::StoreFault;
use holdfast_disk::RealDisk;
use std::time::Duration;

/// Why a batch has not committed, or may not have.
pub(super) enum Uncommitted {
    BeforeCommit(StoreFault),
    /// A store may sync in its commit, so the kernel may have dropped writes.
    InCommit(Failure),
}

impl From<StoreFault> for Uncommitted {
    fn from(fault: StoreFault) -> Self {
        Self::BeforeCommit(fault)
    }
}

/// Commits a batch together with its notes. Also returns the work that needs the committed state of its last entry.
///
/// After an error, `state` may hold a part of the batch.
pub(super) fn commit<'a, S: Store>(
    store: &mut S,
    disk: &RealDisk,
    view: &View<OnDisk<S>>,
    state: &mut State<OnDisk<S>>,
    batch: Batch<'a, OnDisk<S>>,
) -> Result<(Executed<'a>, Option<Kind>), Uncommitted> {
    let transaction = store.begin().map_err(failed(disk, "begin"))?;
    let mut executor = InTransaction::<S> { transaction, disk, after_commit: None };
    let executed = batch.execute(view, state, &mut executor)?;
    notes::write_changes(&mut executor.transaction, state).map_err(failed(disk, "set_note"))?;
    S::commit(executor.transaction)
        .map_err(|error| Uncommitted::InCommit(Failure::new(disk, "commit", &error)))?;
    Ok((executed, executor.after_commit))
}

struct InTransaction<'a, S: Store> {
    transaction: S::Transaction<'a>,
    disk: &'a RealDisk,
    after_commit: Option<Kind>,
}

impl<S: Store> InTransaction<'_, S> {
    fn halt(&self, method: &str, at: &Context, error: &Error) -> Halt {
        Halt::Store(self.fault(method, at, error))
    }

    fn fault(&self, method: &str, at: &Context, error: &Error) -> StoreFault {
        let mut failure = Failure::new(self.disk, method, error);
        failure.detail = format!("`Store::{method}` has failed: at entry {}: {error}", at.index());
        failure.into()
    }
}

impl<S: Store> Executor<OnDisk<S>> for InTransaction<'_, S> {
    fn apply(
        &mut self,
        _: &mut OnDisk<S>,
        command: S::Command,
        at: &Context,
    ) -> Result<S::Reply, Halt> {
        S::apply(&mut self.transaction, command, at).map_err(|error| self.halt("apply", at, &error))
    }

    fn deadline(&self, _: &OnDisk<S>, at: &Context) -> Result<Option<Duration>, StoreFault> {
        S::deadline(&self.transaction, at.version())
            .map_err(|error| self.fault("deadline", at, &error))
    }

    fn initialize(
        &mut self,
        app: &mut OnDisk<S>,
        _: Initial<OnDisk<S>>,
        _: fn(&OnDisk<S>) -> u64,
        at: &Context,
    ) -> Result<Effect, Halt> {
        (0..=at.version()).try_for_each(|version| self.migrate(app, &at.with_version(version)))?;
        Ok(Effect::Replaced)
    }

    fn migrate(&mut self, _: &mut OnDisk<S>, at: &Context) -> Result<(), Halt> {
        S::migrate(&mut self.transaction, at).map_err(|error| self.halt("migrate", at, &error))
    }

    fn capture(&mut self, _: &OnDisk<S>, _: fn(&OnDisk<S>) -> u64) -> Option<CapturedHash> {
        self.after_commit = Some(Kind::Hash);
        None
    }

    fn trial(&mut self, _: &State<OnDisk<S>>) -> Option<Work> {
        self.after_commit = Some(Kind::Trial);
        None
    }
}
