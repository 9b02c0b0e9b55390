//! Differences between a store and the model.

use holdfast_fsm::ReadError;
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use thiserror::Error;

/// The longest text that a message quotes, in characters.
const QUOTED_MAX: usize = 600;

/// Why a comparison with the model failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Mismatch {
    /// The store rejected a read, so nothing is known about its state.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    /// The store contradicts the model.
    #[error("{0}")]
    Differs(String),
}

impl Mismatch {
    pub(super) fn between(what: &str, found: &str, expected: &str) -> Self {
        let (found, expected) = (clipped(found), clipped(expected));
        Self::Differs(format!("{what} is {found}, but the model has {expected}"))
    }
}

pub(super) type Compared = Result<(), Mismatch>;

pub(super) fn clipped(text: &str) -> String {
    match text.char_indices().nth(QUOTED_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

pub(super) fn same<T: PartialEq + Debug>(what: impl Display, found: T, expected: T) -> Compared {
    if found == expected {
        return Ok(());
    }
    Err(Mismatch::between(&what.to_string(), &format!("{found:?}"), &format!("{expected:?}")))
}

/// Compares two tables and reports the first row that differs.
pub(super) fn same_rows<K: Ord + Debug, V: PartialEq + Debug>(
    table: &str,
    found: impl IntoIterator<Item = (K, V)>,
    expected: impl IntoIterator<Item = (K, V)>,
) -> Compared {
    let (found, expected) = (BTreeMap::from_iter(found), BTreeMap::from_iter(expected));
    found.keys().chain(expected.keys()).try_for_each(|key| {
        same(format_args!("the {table} row {key:?}"), found.get(key), expected.get(key))
    })
}
