//! The bounds that the node enforces on parameters and fields, which their Rust types do not show.
//!
//! A value that the node clamps instead of rejecting, such as a large `limit`, has no bound here.

use holdfast_fsm::rules::{PARTITIONS_MAX, TOPIC_NAME_MAX};
use holdfast_fsm::streams::APPENDED_MAX;
use holdfast_fsm::topics::RECORD_BYTES_MAX;
use holdfast_fsm::transaction::{PARTS_MAX, TTL_MAX_MS};
use serde_json::{Map, Value, json};

/// Adds the bounds of a query parameter to its schema.
pub(super) fn bound_parameter(name: &str, schema: &mut Value) {
    match name {
        "limit" => add(schema, json!({ "minimum": 1 })),
        "ttl_ms" => add(schema, json!({ "minimum": 1, "maximum": TTL_MAX_MS })),
        _ => {}
    }
}

/// Adds the bounds of the fields of request bodies to their schemas.
pub(super) fn bound_bodies(mut schemas: Map<String, Value>) -> Map<String, Value> {
    for (name, schema) in &mut schemas {
        // Types with the same name get a number.
        let name = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
        for (field, schema) in fields.into_iter().flatten() {
            add(schema, of_field(name, field));
        }
    }
    schemas
}

fn of_field(body: &str, field: &str) -> Value {
    let is_topic = matches!(body, "NewTopic" | "CreateBody" | "AlterBody");
    match (body, field) {
        (_, "name") if is_topic => json!({ "minLength": 1, "maxLength": TOPIC_NAME_MAX }),
        (_, "partitions") if is_topic => json!({ "minimum": 1, "maximum": PARTITIONS_MAX }),
        (_, "max_record_bytes") if is_topic => json!({ "minimum": 1, "maximum": RECORD_BYTES_MAX }),
        (_, "retention_ms" | "visibility_timeout_ms") if is_topic => json!({ "minimum": 1 }),
        ("StreamSettings", "retention_ms" | "retention_bytes") => json!({ "minimum": 1 }),
        ("NewEvents", "events") => json!({ "minItems": 1, "maxItems": APPENDED_MAX }),
        ("Put" | "Renew", "ttl_ms") => json!({ "minimum": 1, "maximum": TTL_MAX_MS }),
        ("Txn", "compare" | "then" | "else") => json!({ "maxItems": PARTS_MAX }),
        ("Batch", "writes") => json!({ "maxItems": 256 }),
        ("Registration", "lease_ms") => json!({ "minimum": 2000, "maximum": 3_600_000 }),
        _ => Value::Null,
    }
}

fn add(schema: &mut Value, bounds: Value) {
    if let (Some(schema), Value::Object(bounds)) = (schema.as_object_mut(), bounds) {
        schema.extend(bounds);
    }
}
