//! Tries the pending migrations on a copy of the state, while a rollback is still possible.
//!
//! Every member does so at the same entry. Invariant: the upgrade is proposed only if no member that has run its trial
//! has failed, and their results are equal.

use crate::application::{Application, Context};
use crate::hash::named_hash;
use crate::machine::panic_message;
use crate::state::{Metadata, State};
use crate::value;
use crate::version::{Unsupported, version_of};
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// The hash of the migrated state, or why there is none.
pub type Trial = Result<u64, String>;

/// The versions that this build has yet to migrate to.
pub(crate) fn pending<A: Application>(metadata: &Metadata) -> RangeInclusive<u16> {
    version_of(metadata.newest_type).unwrap_or(0) + 1..=A::VERSION
}

/// Runs the pending migrations on a copy.
pub(crate) fn migrate<A: Application>(mut copy: A, metadata: &Metadata, depth_max: usize) -> Trial {
    let context = Context::new(metadata.applied.index.0, Duration::from_micros(metadata.time));
    for version in pending::<A>(metadata) {
        let migrate = AssertUnwindSafe(|| copy.migrate(&context.with_version(version)));
        catch_unwind(migrate).map_err(|payload| {
            format!("`migrate` to version {version} panics: {}", panic_message(&*payload))
        })?;
    }
    match value::encode_within(&copy, false, depth_max) {
        Ok(_) => Ok(named_hash(&copy)),
        Err(why) => Err(format!("the migrated state cannot be stored: {why}")),
    }
}

impl<A: Application> State<A> {
    pub(crate) fn trial(&self) -> Trial {
        if pending::<A>(&self.metadata).is_empty() {
            return Ok(named_hash(&self.app));
        }
        let copy = match self.app.cheap_clone() {
            Some(copy) => Ok(copy),
            None => value::encode_within(&self.app, false, self.depth_max)
                .and_then(|bytes| value::decode(&bytes)),
        };
        let copy = copy.map_err(|why| format!("the state cannot be copied: {why}"))?;
        migrate(copy, &self.metadata, self.depth_max)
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
            Err(why) => format!("cannot upgrade, because {why}; deploy a fix, or roll back"),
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
