//! Runs entries in a transaction of the database.

use super::{Error, OnDisk, Store, notes};
use crate::application::Context;
use crate::batch::{Batch, Executed};
use crate::entry::Initial;
use crate::state::{CapturedHash, Effect, Executor, Halt, Metadata, State};
use crate::trial::{Trial, run_pending};
use crate::view::View;
use holdfast_consensus::fault::StoreFault;
use holdfast_disk::is_full;
use std::error::Error as StdError;
use std::io;

/// Converts an error of the database, and keeps whether the disk is full.
pub(super) fn io_error(error: Error) -> io::Error {
    let first: &(dyn StdError + 'static) = &*error;
    let mut causes = std::iter::successors(Some(first), |cause| (*cause).source());
    match causes.any(|cause| cause.downcast_ref().is_some_and(is_full)) {
        true => io::Error::new(io::ErrorKind::StorageFull, error),
        false => io::Error::other(error),
    }
}

/// The fault for an error of this method of the store.
pub(super) fn failed(method: &str) -> impl FnOnce(Error) -> StoreFault {
    move |error| {
        let error = io_error(error);
        let detail = format!("`Store::{method}` has failed: {error}");
        if is_full(&error) { StoreFault::Full { detail } } else { StoreFault::Poisoned { detail } }
    }
}

fn halt(method: &str, at: &Context, error: Error) -> Halt {
    let error = io_error(error);
    let error = io::Error::new(error.kind(), format!("at entry {}: {error}", at.index()));
    Halt::Store(failed(method)(error.into()))
}

/// What needs the committed state of the batch's last entry.
#[derive(Copy, Clone)]
pub(super) enum AfterCommit {
    Capture,
    Trial,
}

/// Commits a batch together with its notes. After an error, `state` may hold a part of the batch.
pub(super) fn commit<'a, S: Store>(
    store: &mut S,
    view: &View<OnDisk<S>>,
    state: &mut State<OnDisk<S>>,
    batch: Batch<'a, OnDisk<S>>,
) -> Result<(Executed<'a>, Option<AfterCommit>), StoreFault> {
    let transaction = store.begin().map_err(failed("begin"))?;
    let mut executor = InTransaction::<S> { transaction, after_commit: None };
    let executed = batch.execute(view, state, &mut executor)?;
    notes::write_changes(&mut executor.transaction, state).map_err(failed("set_note"))?;
    S::commit(executor.transaction).map_err(failed("commit"))?;
    Ok((executed, executor.after_commit))
}

struct InTransaction<'a, S: Store> {
    transaction: S::Transaction<'a>,
    after_commit: Option<AfterCommit>,
}

impl<S: Store> Executor<OnDisk<S>> for InTransaction<'_, S> {
    fn apply(
        &mut self,
        _: &mut OnDisk<S>,
        command: S::Command,
        at: &Context,
    ) -> Result<S::Reply, Halt> {
        S::apply(&mut self.transaction, command, at).map_err(|error| halt("apply", at, error))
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
        S::migrate(&mut self.transaction, at).map_err(|error| halt("migrate", at, error))
    }

    fn capture(&mut self, _: &OnDisk<S>, _: fn(&OnDisk<S>) -> u64) -> Option<CapturedHash> {
        self.after_commit = Some(AfterCommit::Capture);
        None
    }

    fn trial(&mut self, _: &State<OnDisk<S>>) -> Option<Trial> {
        self.after_commit = Some(AfterCommit::Trial);
        None
    }
}

/// Runs the pending migrations in a transaction that is rolled back. An open transaction cannot be exported, so every
/// success has the same result.
pub(super) fn trial<S: Store>(store: &mut S, metadata: &Metadata) -> Trial {
    let mut transaction = store.begin().map_err(|error| failed("begin")(error).to_string())?;
    let migrate =
        |at: &Context| S::migrate(&mut transaction, at).map_err(|error| error.to_string());
    run_pending::<OnDisk<S>>(metadata, migrate).map(|()| 0)
}
