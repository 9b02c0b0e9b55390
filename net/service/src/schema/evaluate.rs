//! Compiles a schema and validates a document. The caller enforces the limits on time and memory.

use super::{Job, Misfit, Outcome, Unchecked, numbers};
use holdfast_explain::schema::{Backtracking, Schema};
use serde_json::Value;
use std::collections::BTreeSet;

/// Most distinct patterns in a schema.
pub(super) const PATTERNS_MAX: usize = 200;
/// Longest reason that is returned, in bytes.
const WHY_MAX: usize = 500;

/// The stages after compilation.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Validating,
    /// The document is invalid. Finding out why can cost exponentially more.
    Explaining,
}

/// Runs a job with patterns of at most `pattern_size` bytes, and reports each stage that it reaches.
pub(super) fn evaluate(
    job: &Job,
    pattern_size: usize,
    backtracking: Backtracking,
    reached: impl Fn(Stage),
) -> Outcome {
    let parse =
        |text: &[u8]| serde_json::from_slice(text).map_err(|e| Unchecked::Failed(e.to_string()));
    let schema: Value = parse(&job.schema)?;
    if patterns(&schema).len() > PATTERNS_MAX {
        return Err(Unchecked::Schema(format!("it has more than {PATTERNS_MAX} patterns")));
    }
    let validator = Schema::compile(&schema, pattern_size, backtracking)
        .map_err(|why| Unchecked::Schema(shortened(why)))?;
    let Some(text) = &job.document else { return Ok(None) };
    reached(Stage::Validating);
    if let Some(number) = numbers::inexact(&schema, &job.schema, text) {
        return Err(Unchecked::Inexact(shortened(number.to_owned())));
    }
    let document: Value = parse(text)?;
    if validator.is_valid(&document) {
        return Ok(None);
    }
    reached(Stage::Explaining);
    let error = validator.first_error(&document).map_err(|_| Unchecked::TooLong)?;
    Ok(error.map(|(at, why)| Misfit { at, why: shortened(why) }))
}

/// The regular expressions anywhere in a schema. The library compiles each only once.
fn patterns(schema: &Value) -> BTreeSet<&str> {
    match schema {
        Value::Array(items) => items.iter().flat_map(patterns).collect(),
        Value::Object(members) => {
            let named = schema["patternProperties"].as_object().into_iter().flatten();
            let own = named.map(|(name, _)| name.as_str()).chain(schema["pattern"].as_str());
            own.chain(members.values().flat_map(patterns)).collect()
        }
        _ => BTreeSet::new(),
    }
}

fn shortened(mut text: String) -> String {
    if text.len() > WHY_MAX {
        text.truncate(text.floor_char_boundary(WHY_MAX));
        text.push_str("...");
    }
    text
}
