//! The checkers of the node simulator.

pub(crate) mod availability;
pub(crate) mod copies;
mod durable;
pub(crate) mod elections;
pub(crate) mod entries;
mod expiry;
pub(crate) mod finish;
pub(crate) mod intents;
pub(crate) mod ledger;
pub(crate) mod membership;
pub(crate) mod placement;
pub(crate) mod progress;
pub(crate) mod quorum;
pub(crate) mod quota;
mod reconfiguration;
mod records;
pub(crate) mod rights;
mod status;
pub(crate) mod steps;
mod timeouts;
pub(crate) mod writes;

/// Fails a check with this evidence unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($evidence:tt)+) => {
        if !$condition {
            return Err(format!($($evidence)+));
        }
    };
}
pub(crate) use ensure;

/// A table of rules. Yields the text of the first one whose condition is false.
macro_rules! broken {
    ($($text:literal unless $condition:expr,)+) => {
        [$(($text, $condition)),+].into_iter().find(|rule| !rule.1).map(|rule| rule.0)
    };
}
pub(crate) use broken;
