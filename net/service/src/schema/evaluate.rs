//! Compiles a schema and validates a document. The caller enforces the limits on time and memory.

use super::metered::Metered;
use super::{Job, Misfit, Outcome, Unchecked, numbers};
use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, ValidationError, Validator};
use serde_json::Value;

/// Most patterns in a schema.
pub(super) const PATTERNS_MAX: usize = 200;
/// Largest matching cache of one pattern, in bytes.
const PATTERN_CACHE: usize = 256 << 10;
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
pub(super) fn evaluate(job: &Job, pattern_size: usize, reached: impl Fn(Stage)) -> Outcome {
    let parse =
        |text: &[u8]| serde_json::from_slice(text).map_err(|e| Unchecked::Failed(e.to_string()));
    let schema: Value = parse(&job.schema)?;
    if patterns(&schema) > PATTERNS_MAX {
        return Err(Unchecked::Schema(format!("it has more than {PATTERNS_MAX} patterns")));
    }
    let validator = compile(&schema, pattern_size)?;
    let Some(text) = &job.document else { return Ok(None) };
    reached(Stage::Validating);
    if let Some(number) = numbers::inexact(&schema, &job.schema, text) {
        return Err(Unchecked::Inexact(shortened(number.to_owned())));
    }
    let document: Value = parse(text)?;
    if validator.is_valid(Metered::over(&document)) {
        return Ok(None);
    }
    reached(Stage::Explaining);
    let error = validator.validate(Metered::over(&document)).err();
    Ok(error.map(|e| Misfit {
        at: e.instance_path().to_string(),
        // The value is left out: it may be large, and the caller knows it.
        why: shortened(e.masked().to_string()),
    }))
}

fn compile(schema: &Value, pattern_size: usize) -> Result<Validator<Metered>, Unchecked> {
    let patterns = PatternOptions::regex().size_limit(pattern_size).dfa_size_limit(PATTERN_CACHE);
    let options = jsonschema::options_for::<Metered>().offline().with_pattern_options(patterns);
    // `format` is an annotation, as in the newest drafts, whichever draft the schema uses.
    let built = options.should_validate_formats(false).build(schema);
    built.map_err(|e| {
        let why = bad_pattern(&e, pattern_size).unwrap_or_else(|| e.masked().to_string());
        Unchecked::Schema(shortened(format!("{why} (at {:?})", e.instance_path().as_str())))
    })
}

/// Explains a rejected pattern. The library reports every cause as "not a regex".
fn bad_pattern(error: &ValidationError<'_>, pattern_size: usize) -> Option<String> {
    if !matches!(error.kind(), ValidationErrorKind::Format { format } if format == "regex") {
        return None;
    }
    let options = jsonschema::options_for::<Metered>().offline().should_validate_formats(true);
    let syntax = options.build(&serde_json::json!({ "format": "regex" })).ok()?;
    let pattern: &Value = error.instance();
    Some(match syntax.is_valid(Metered::over(pattern)) {
        true => format!(
            "a pattern uses look-around or a backreference, which are not supported, or compiles to more than \
             {} KiB (use maxLength instead of a large repetition count): {pattern}",
            pattern_size >> 10
        ),
        false => format!("a pattern is not a valid regular expression: {pattern}"),
    })
}

/// Counts the regular expressions anywhere in a schema.
fn patterns(schema: &Value) -> usize {
    match schema {
        Value::Array(items) => items.iter().map(patterns).sum(),
        Value::Object(members) => {
            let own = usize::from(members.contains_key("pattern"));
            let named = members.get("patternProperties").and_then(Value::as_object);
            own + named.map_or(0, serde_json::Map::len)
                + members.values().map(patterns).sum::<usize>()
        }
        _ => 0,
    }
}

fn shortened(mut text: String) -> String {
    if text.len() > WHY_MAX {
        text.truncate(text.floor_char_boundary(WHY_MAX));
        text.push_str("...");
    }
    text
}
