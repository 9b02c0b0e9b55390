//! Validates a broker's records in the calling thread.

use super::worker::PATTERN_SIZE;
use holdfast_explain::schema::{Backtracking, Schema};
use std::fmt;

/// A compiled JSON Schema that reads patterns and formats as the node's own check does.
pub struct Validator(Schema);

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Validator").finish_non_exhaustive()
    }
}

impl Validator {
    /// Compiles the JSON text of a schema.
    ///
    /// # Errors
    /// Why the schema cannot be used.
    pub fn compile(schema: &[u8]) -> Result<Self, String> {
        let schema = serde_json::from_slice(schema).map_err(|why| why.to_string())?;
        Schema::compile(&schema, PATTERN_SIZE, Backtracking::Limited).map(Self)
    }

    /// Validates the JSON text of a record.
    ///
    /// # Errors
    /// The record is not JSON, violates the schema, or makes a pattern backtrack more than a million times.
    pub fn check(&self, record: &[u8]) -> Result<(), String> {
        let record = serde_json::from_slice(record)
            .map_err(|why| format!("the record is not JSON: {why}"))?;
        match self.0.first_error(&record) {
            Ok(None) => Ok(()),
            Ok(Some((at, why))) => {
                Err(format!("the record violates the topic's schema: {why} (at {at:?})"))
            }
            Err(_) => Err("a pattern of the topic's schema takes too long on this record".into()),
        }
    }
}
