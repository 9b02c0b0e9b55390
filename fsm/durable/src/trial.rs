//! Tries the pending migrations on a copy of the state, while a rollback is still possible.
//!
//! Every member does so at the same entry. Invariant: the upgrade is proposed only if no member that has run its trial
//! has failed, and their results are equal.

use crate::application::{App, Context};
use crate::batch::panic_message;
use crate::deadline::NO_COMMAND;
use crate::hash::named_hash;
use crate::protocol::Protocol;
use crate::state::{Metadata, State};
use crate::value;
use crate::version::{Unsupported, version_of};
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// The hash of the migrated state, or why there is none.
pub type Trial = Result<u64, String>;

/// Why a trial has no hash. The text continues "cannot upgrade, because", and ends with the remedy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TrialError {
    /// The migration has not had its chance, so this says nothing about the build.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}; deploy a fix, or roll back")]
    Failed(String),
}

/// The versions that this build has yet to migrate to.
pub(crate) fn pending<A: Protocol>(metadata: &Metadata) -> RangeInclusive<u16> {
    version_of(metadata.newest_type).unwrap_or(0) + 1..=A::VERSION
}

/// Calls `step` for each pending migration, until it fails or panics.
pub(crate) fn run_pending<A: Protocol>(
    metadata: &Metadata,
    mut step: impl FnMut(&Context) -> Result<(), String>,
) -> Result<(), String> {
    let context = Context::new(metadata.applied.index.0, Duration::from_micros(metadata.time));
    for version in pending::<A>(metadata) {
        attempt(|| step(&context.with_version(version)))
            .map_err(|why| format!("`migrate` to version {version} {why}"))?;
    }
    Ok(())
}

/// Calls `deadline` on a migrated state, as the entry of the upgrade will.
pub(crate) fn try_deadline<A: Protocol>(
    deadline: impl FnOnce() -> Result<Option<Duration>, String>,
) -> Result<(), String> {
    let deadline = attempt(deadline).map_err(|why| format!("`deadline` {why}"))?;
    (deadline.is_none() || A::deadline_command().is_some()).ok_or_else(|| NO_COMMAND.to_owned())
}

/// Runs the user's code. An error says whether it fails or panics.
fn attempt<T>(code: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(code)) {
        Ok(result) => result.map_err(|error| format!("fails: {error}")),
        Err(payload) => Err(format!("panics: {}", panic_message(&*payload))),
    }
}

/// Runs the pending migrations on a copy.
pub(crate) fn migrate<A: App>(mut copy: A, metadata: &Metadata, depth_max: usize) -> Trial {
    run_pending::<A>(metadata, |context| {
        copy.migrate(context);
        Ok(())
    })?;
    try_deadline::<A>(|| Ok(copy.deadline(A::VERSION)))?;
    match value::encode_within(&copy, false, depth_max) {
        Ok(_) => Ok(named_hash(&copy)),
        Err(why) => Err(format!("the migrated state cannot be stored: {why}")),
    }
}

impl<A: App> State<A> {
    /// Captures the state, and returns the remaining work of a trial, which needs no lock.
    pub(crate) fn prepare_trial(&self) -> Box<dyn FnOnce() -> Result<u64, TrialError> + Send> {
        let copy = self.app.cheap_clone();
        if pending::<A>(&self.metadata).is_empty() {
            let Some(copy) = copy else {
                let hash = named_hash(&self.app);
                return Box::new(move || Ok(hash));
            };
            return Box::new(move || Ok(named_hash(&copy)));
        }
        let metadata = self.metadata.clone();
        let depth_max = self.depth_max;
        let captured = copy.ok_or_else(|| value::encode_within(&self.app, false, depth_max));
        Box::new(move || {
            let copy = captured.or_else(|encoded| value::decode(&encoded?));
            let copy = copy.map_err(|why| format!("the state cannot be copied: {why}"));
            copy.and_then(|copy| migrate(copy, &metadata, depth_max)).map_err(TrialError::Failed)
        })
    }
}

/// Judges the members' trials at one entry. Their states must be equal only if the application `is_compared`.
///
/// # Errors
/// The member that keeps the cluster from upgrading, and why.
pub fn judge(trials: &[(String, Trial)], is_compared: bool) -> Result<(), Unsupported> {
    for (member, trial) in trials {
        let (first, expected) = &trials[0];
        let problem = match trial {
            Err(why) => format!("cannot upgrade, because {why}"),
            Ok(_) if is_compared && trial != expected => format!(
                "would have another state than {first} after the upgrade. Check that `apply` uses no new field or \
                 behavior before `Context::version` has reached the new version, and that `migrate` is deterministic. \
                 Deploy a build whose `migrate` resets such a field. A rollback also works, unless this build has taken a snapshot"
            ),
            Ok(_) => continue,
        };
        return Err(Unsupported { member: member.clone(), problem });
    }
    Ok(())
}
