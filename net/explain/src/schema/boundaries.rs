//! Gives `\b` and `\B` one meaning in both engines of the schema library.
//!
//! In JSON Schema, as in ECMA 262, a word consists of ASCII letters, digits and `_`. The linear engine follows that. The
//! backtracking engine counts every letter of Unicode, so it gets look-around instead of these two escapes.

use serde_json::Value;

const BOUNDARY: &str = r"(?:(?<=\w)(?!\w)|(?<!\w)(?=\w))";
const NO_BOUNDARY: &str = r"(?:(?<=\w)(?=\w)|(?<!\w)(?!\w))";

/// The same schema, without a word boundary in any pattern.
pub(super) fn spelled_out(schema: &Value) -> Value {
    match schema {
        Value::Array(schemas) => schemas.iter().map(spelled_out).collect(),
        Value::Object(keywords) => {
            keywords.iter().map(|(name, value)| (name, in_keyword(name, value))).collect()
        }
        other => other.clone(),
    }
}

/// Restores the patterns that a message quotes to what their author wrote.
pub(super) fn as_written(message: &str) -> String {
    message.replace(BOUNDARY, r"\b").replace(NO_BOUNDARY, r"\B")
}

fn in_keyword(keyword: &str, value: &Value) -> Value {
    match (keyword, value) {
        ("pattern", Value::String(pattern)) => in_pattern(pattern).into(),
        ("patternProperties", Value::Object(schemas)) => {
            schemas.iter().map(|(name, schema)| (in_pattern(name), spelled_out(schema))).collect()
        }
        // The author chooses these names, so none is a keyword.
        (
            "properties" | "dependentSchemas" | "dependencies" | "$defs" | "definitions",
            Value::Object(schemas),
        ) => schemas.iter().map(|(name, schema)| (name, spelled_out(schema))).collect(),
        // These hold documents.
        ("const" | "enum", _) => value.clone(),
        _ => spelled_out(value),
    }
}

fn in_pattern(pattern: &str) -> String {
    let mut result = String::new();
    // In a class, `\b` is a backspace.
    let mut is_in_class = false;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            is_in_class = character == '[' || (is_in_class && character != ']');
            result.push(character);
            continue;
        }
        match characters.next() {
            Some('b') if !is_in_class => result.push_str(BOUNDARY),
            Some('B') if !is_in_class => result.push_str(NO_BOUNDARY),
            escaped => {
                result.push(character);
                result.extend(escaped);
            }
        }
    }
    result
}
