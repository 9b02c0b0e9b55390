//! The schemas of the responses that have additional fields for each error code.
#![expect(dead_code, reason = "only their schemas are used")]

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value};

pub(super) fn error(schemas: &mut SchemaGenerator) -> Schema {
    schemas.subschema_for::<Error>()
}

/// Why a request failed. Some codes add more fields.
#[derive(JsonSchema)]
struct Error {
    /// A stable error code.
    code: String,
    /// A human-readable explanation.
    message: String,
    /// True if the write may still be committed despite the error.
    may_commit: Option<bool>,
}

#[derive(JsonSchema)]
pub(super) struct Outcomes {
    /// One result for each write, in request order.
    outcomes: Vec<Outcome>,
}

/// The status and response body that this write would have had as a separate request.
#[derive(JsonSchema)]
struct Outcome {
    status: u16,
}

/// Any JSON object.
pub(super) type Anything = Map<String, Value>;
