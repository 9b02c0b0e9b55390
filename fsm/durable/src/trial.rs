//! Tries the pending migrations on a copy of the state, while a rollback is still possible.
//!
//! Every member does so at the same entry. Invariant: the upgrade is proposed only if no member that has run its trial
//! has failed, and their results are equal.

use crate::application::{Application, Context};
use crate::batch::panic_message;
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
        let why = match catch_unwind(AssertUnwindSafe(|| step(&context.with_version(version)))) {
            Ok(Ok(())) => continue,
            Ok(Err(error)) => format!("fails: {error}"),
            Err(payload) => format!("panics: {}", panic_message(&*payload)),
        };
        return Err(format!("`migrate` to version {version} {why}"));
    }
    Ok(())
}

/// Runs the pending migrations on a copy.
pub(crate) fn migrate<A: Application>(mut copy: A, metadata: &Metadata, depth_max: usize) -> Trial {
    run_pending::<A>(metadata, |context| {
        copy.migrate(context);
        Ok(())
    })?;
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

/// The hash to propose for a comparison of databases, given the members' hashes. `is_majority` gets the positions of some.
/// Returns `None` if the comparison must be repeated, because members without a hash could decide it.
///
/// A member that has lost its hash in a restart counts as having the proposed one. Invariant: it never gives a member's
/// hash a majority. So the proposed hash has a majority already, or is that of no member.
#[must_use]
pub fn expected_hash(
    hashes: &[Option<u64>],
    is_majority: impl Fn(&[usize]) -> bool,
) -> Option<u64> {
    let has_majority = |counts: &dyn Fn(Option<u64>) -> bool| {
        is_majority(&Vec::from_iter((0..hashes.len()).filter(|member| counts(hashes[*member]))))
    };
    let shared =
        hashes.iter().flatten().copied().find(|one| has_majority(&|hash| hash == Some(*one)));
    let is_decided = !hashes.contains(&None) && has_majority(&|_| true);
    shared.or_else(|| (0..).find(|unused| !hashes.contains(&Some(*unused))).filter(|_| is_decided))
}

#[cfg(test)]
mod tests {
    use super::expected_hash;

    #[test]
    fn a_member_without_a_hash_joins_only_an_existing_majority() {
        let of_three = |hashes: &[Option<u64>]| expected_hash(hashes, |members| members.len() >= 2);
        assert_eq!(of_three(&[Some(7), Some(8), Some(8)]), Some(8));
        assert_eq!(of_three(&[Some(7), None, Some(7)]), Some(7));
        assert_eq!(of_three(&[Some(0), Some(1), Some(3)]), Some(2));
        assert_eq!(of_three(&[Some(0), Some(1), None]), None);
        assert_eq!(of_three(&[Some(7)]), None);
        assert_eq!(of_three(&[Some(7), None, None]), None);
    }
}
