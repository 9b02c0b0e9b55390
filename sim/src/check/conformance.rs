//! Conformance with the [specification](crate::model). Every response that a replica computes, and
//! every table of its final state, is what the specification yields for the committed log.

use super::model::Model;
use super::{Verdict, Violation};
use bytes::Bytes;
use holdfast_consensus::Index;
use std::fmt::Display;

/// The name of this property.
pub const PROPERTY: &str = "model-conformance";

/// A violation by this replica.
pub(crate) fn violation(who: &str, why: impl Display) -> Violation {
    Violation::new(PROPERTY, format!("{who}: {why}"))
}

/// Checks the responses that a replica computed for committed entries, whether or not a client
/// waits for them.
///
/// # Errors
/// The first response that differs from the model's.
pub fn check_responses(who: &str, responses: &[(Index, Bytes)], model: &Model) -> Verdict {
    responses.iter().try_for_each(|(index, response)| {
        let (entry, expected) = model.entry_at(*index).ok_or_else(|| {
            violation(who, format!("responds to {index}, which is not committed"))
        })?;
        expected.check_response(entry, response).map_err(|why| violation(who, why))
    })
}
