//! What a read tells of the state that it was made in: its index, and how old it may be.

use super::{AGE, APPLIED, ApiError, number_header};
use crate::node::Node;
use axum::http::{HeaderName, HeaderValue};
use axum::response::AppendHeaders;
use std::time::Duration;

/// The state holds all that was committed so many milliseconds before the read began, if that is known of any time.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Age(pub(super) Option<u64>);

impl Age {
    /// Behind a barrier that began after the read did.
    pub(super) const PROVED: Self = Self(Some(0));

    /// Of a local read that is made after this call.
    pub(super) fn local(node: &Node) -> Self {
        Self::of(node.age_for_local_read())
    }

    /// Rounded up, since it is a bound.
    fn of(age: Option<Duration>) -> Self {
        Self(age.and_then(|age| u64::try_from(age.as_micros().div_ceil(1000)).ok()))
    }

    /// True if a read that may be so old needs no barrier.
    pub(super) fn is_within(self, max_age_ms: u64) -> bool {
        // Zero is as good as a linearizable read, also within one tick of the clock.
        max_age_ms > 0 && self.0.is_some_and(|age| age <= max_age_ms)
    }

    /// The headers of what was read at this index.
    pub(super) fn headers(
        self,
        applied: u64,
    ) -> AppendHeaders<impl Iterator<Item = (HeaderName, HeaderValue)> + use<>> {
        let age = self.0.map(|age| number_header(AGE, age));
        AppendHeaders(std::iter::once(number_header(APPLIED, applied)).chain(age))
    }

    /// An error that names the state in which something is missing says its age as well.
    pub(super) fn told_with(self, error: ApiError) -> ApiError {
        match self.0 {
            Some(age) if error.has("applied") => error.with("age_ms", age),
            _ => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_is_rounded_up_and_an_unknown_one_is_neither_told_nor_young() {
        let age = Age::of(Some(Duration::from_micros(20_001)));
        assert!(age.is_within(21) && !age.is_within(20) && !Age::PROVED.is_within(0));
        let told = |age: Age| age.headers(7).0.collect::<Vec<_>>();
        assert_eq!(told(age), [number_header(APPLIED, 7), number_header(AGE, 21)]);
        assert_eq!(told(Age::of(None)), [number_header(APPLIED, 7)]);
        assert!(!Age::of(None).is_within(u64::MAX));
    }
}
