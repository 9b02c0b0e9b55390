//! Finds integers that a check cannot compare exactly.
//!
//! The JSON parser rounds an integer beyond 64 bits to the nearest float. Rounding preserves order, so a comparison
//! goes wrong only if two different numbers round to the same float. Divisibility is always lost.

use serde_json::Value;
use std::collections::BTreeMap;

/// 2^63. Every integer of a smaller magnitude is parsed exactly.
const LARGE: f64 = 9_223_372_036_854_775_808.0;

/// A number literal whose magnitude is at least [`LARGE`].
#[derive(Copy, Clone)]
struct Literal<'a> {
    text: &'a str,
    rounded: f64,
}

impl Literal<'_> {
    fn is_integer(&self) -> bool {
        !self.text.contains(['.', 'e', 'E'])
    }

    fn is_exact(&self) -> bool {
        self.text.parse::<u64>().is_ok() || self.text.parse::<i64>().is_ok()
    }

    fn is_rounded_integer(&self) -> bool {
        self.is_integer() && !self.is_exact()
    }

    /// True if comparing with a literal that rounds to the same float may give the wrong result.
    fn collides_with(&self, other: &Self) -> bool {
        self.text != other.text
            && (self.is_integer() || other.is_integer())
            && !(self.is_exact() && other.is_exact())
    }
}

/// A number whose rounding could change the result of checking `document`. Both texts are valid JSON.
pub(super) fn inexact<'a>(schema: &Value, text: &'a [u8], document: &'a [u8]) -> Option<&'a str> {
    let (in_schema, in_document) = (large_literals(text), large_literals(document));
    // In draft 4, a float is never an integer.
    let needs_digits = has(schema, "multipleOf", &Value::is_number)
        || has(schema, "$schema", &|uri| uri.as_str().is_some_and(|uri| uri.contains("draft-04")));
    let mut rounded = in_document.iter().filter(|number| number.is_rounded_integer());
    if let Some(number) = rounded.next().filter(|_| needs_digits) {
        return Some(number.text);
    }
    let is_divisor = |number: &&Literal<'_>| {
        number.is_rounded_integer()
            && has(schema, "multipleOf", &|divisor| divisor.as_f64() == Some(number.rounded))
    };
    if let Some(number) = in_schema.iter().find(is_divisor) {
        return Some(number.text);
    }
    let compares_items = has(schema, "uniqueItems", &|unique| *unique == true);
    let mut seen = BTreeMap::<u64, Vec<Literal<'_>>>::new();
    for number in in_schema {
        seen.entry(number.rounded.to_bits()).or_default().push(number);
    }
    for number in in_document {
        let same_float = seen.entry(number.rounded.to_bits()).or_default();
        if let Some(other) = same_float.iter().find(|other| number.collides_with(other)) {
            return Some(if number.is_exact() { other.text } else { number.text });
        }
        if compares_items && same_float.iter().all(|other| other.text != number.text) {
            same_float.push(number);
        }
    }
    None
}

/// True if an object anywhere in `value` has a member `key` that `matches`.
fn has(value: &Value, key: &str, matches: &dyn Fn(&Value) -> bool) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|item| has(item, key, matches)),
        Value::Object(members) => {
            members.get(key).is_some_and(matches)
                || members.values().any(|member| has(member, key, matches))
        }
        _ => false,
    }
}

fn large_literals(json: &[u8]) -> Vec<Literal<'_>> {
    let (mut in_string, mut escaped) = (false, false);
    let tokens = json.split(|byte| {
        in_string ^= *byte == b'"' && !escaped;
        escaped = *byte == b'\\' && !escaped;
        in_string || !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
    });
    let literals = tokens.filter_map(|token| {
        let text = std::str::from_utf8(token).ok()?;
        Some(Literal { text, rounded: text.parse().ok()? })
    });
    literals.filter(|literal| literal.rounded.abs() >= LARGE).collect()
}
