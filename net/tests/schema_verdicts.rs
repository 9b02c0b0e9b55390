//! The verdicts that stored schemas rely on. An upgrade of the schema library must keep them, or needs a step in the
//! changelog. The node and a broker give the same ones, whichever engine a schema's other patterns select.

use holdfast_explain::schema::{Backtracking, Schema};
use holdfast_service::Validator;
use serde_json::{Value, json};

/// A pattern, texts that it matches in ECMA 262, and texts that it does not match.
#[rustfmt::skip]
const PATTERNS: &[(&str, &[&str], &[&str])] = &[
    ("^[A-Z][a-z\u{e9}]+\\b$", &["Jose"], &["Jos\u{e9}"]),
    (r"\bx", &["x", " x", "\u{e9}x"], &["ax", "_x", "3x"]),
    (r"\Bx", &["ax"], &["x", "\u{e9}x"]),
    (r"^\B$", &[""], &["a"]),
    (r"^(?!y).\bx", &["\u{e9}x"], &["ax"]),
    (r"(?<=\ba)x", &["ax", "\u{e9}ax"], &["bax"]),
    (r"(?<=\ba+)x", &["aax", "\u{e9}ax"], &["bax"]),
    (r"(?<=\b(a|bb))x", &["bbx", "\u{e9}ax"], &["bax"]),
    (r"^[\b]$", &["\u{8}"], &["b", ""]),
    (r"^[\]\b]\b", &["]a"], &["]\u{e9}"]),
    (r"^\\b$", &["\\b"], &["\\"]),
    (r"^.$", &["a", "\u{85}", "\u{1f600}"], &["\n", "\r", "\u{2028}"]),
    (r"^(?=.).$", &["a"], &["\r", "\u{2028}"]),
    (r"^a$", &["a"], &["a\n", "A"]),
    (r"^\d$", &["3"], &["\u{663}"]),
    (r"^(?=\d).$", &["3"], &["\u{663}"]),
    (r"^\D$", &["\u{663}"], &["3"]),
    (r"^\w$", &["a", "_"], &["\u{e9}", "\u{17f}"]),
    (r"^(?=\w).$", &["a"], &["\u{e9}"]),
    (r"^\W$", &["\u{e9}"], &["a"]),
    (r"^\s$", &[" ", "\u{a0}", "\u{2003}", "\u{2028}", "\u{feff}"], &["\u{85}"]),
    (r"^(?=\s)", &["\u{feff}"], &["\u{85}"]),
    (r"^\S*$", &["a\u{85}"], &["a\u{feff}"]),
    (r"^[^]$", &["a", "\n"], &[""]),
    (r"^[]$", &[], &["", "a"]),
    (r"^[[a]$", &["[", "a"], &["b"]),
    (r"^[a&&b]$", &["a", "&", "b"], &["c"]),
    (r"^\p{L}$", &["\u{e9}"], &["3"]),
    (r"^\cJ\0$", &["\n\0"], &["cJ0"]),
    (r"^\ud83d\ude00$", &["\u{1f600}"], &["a"]),
    (r"^(?:(a)|b)\1$", &["aa", "b"], &["a", "ba"]),
    (r"^(?<n>a)\k<n>$", &["aa"], &["a"]),
];

#[track_caller]
fn assert_verdict(schema: &Value, document: &Value, is_valid: bool) {
    let needs_backtracking = json!({ "properties": { "unused": { "pattern": "(?<!x)y" } } });
    for schema in [schema.clone(), json!({ "allOf": [schema, needs_backtracking] })] {
        let node = Schema::compile(&schema, 1 << 20, Backtracking::Unlimited).expect("usable");
        assert_eq!(node.is_valid(document), is_valid, "the node, on {document} and {schema}");
        let broker = Validator::compile(schema.to_string().as_bytes()).expect("usable");
        let verdict = broker.check(document.to_string().as_bytes());
        assert_eq!(verdict.is_ok(), is_valid, "a broker, on {document} and {schema}: {verdict:?}");
    }
}

#[test]
fn a_pattern_has_one_meaning() {
    for (pattern, matching, others) in PATTERNS {
        let of_value = json!({ "pattern": pattern });
        let of_name =
            json!({ "patternProperties": { *pattern: true }, "additionalProperties": false });
        for (texts, is_valid) in [(matching, true), (others, false)] {
            for text in *texts {
                assert_verdict(&of_value, &json!(text), is_valid);
                assert_verdict(&of_name, &json!({ *text: 1 }), is_valid);
            }
        }
    }
}

#[test]
fn other_keywords_keep_their_verdicts() {
    let word = json!({ "pattern": r"\bx" });
    for (schema, document, is_valid) in [
        (json!({ "const": word }), word.clone(), true),
        (json!({ "enum": [word] }), word.clone(), true),
        (json!({ "properties": { "enum": word } }), json!({ "enum": "\u{e9}x" }), true),
        (json!({ "propertyNames": word }), json!({ "\u{e9}x": 1 }), true),
        (json!({ "format": "email" }), json!("nobody"), true),
        (json!({ "type": "integer" }), json!(1.0), true),
        (json!({ "const": 1 }), json!(1.0), true),
        (json!({ "uniqueItems": true }), json!([1, 1.0]), false),
        (json!({ "multipleOf": 0.01 }), json!(19.99), true),
        (json!({ "maximum": 9_007_199_254_740_992_u64 }), json!(9_007_199_254_740_993_u64), false),
        (json!({ "maxLength": 1 }), json!("\u{1f600}"), true),
    ] {
        assert_verdict(&schema, &document, is_valid);
    }
}

#[test]
fn a_violation_quotes_the_pattern_as_it_was_written() {
    let schema = json!({ "pattern": r"(?<!y)\bx\B" }).to_string();
    let validator = Validator::compile(schema.as_bytes()).expect("usable");
    let why = validator.check(br#""ax""#).expect_err("no boundary");
    assert!(why.contains(r"(?<!y)\bx\B"), "{why}");
}
