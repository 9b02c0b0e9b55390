//! Limits and exactness of schema checks, on a real node.

use crate::common::{Dev, done, eventually, http, memory_mib};
use serde_json::{Map, Value, json};
use tempfile::TempDir;

/// A node with the topic `t`.
struct Topic {
    dev: Dev,
    dir: TempDir,
}

impl Topic {
    fn new() -> Self {
        let (dir, dev) = Dev::temporary(1, &[]);
        assert!(dev.run(&["topic", "create", "t"]).status.success());
        Self { dev, dir }
    }

    fn post(&self, path: &str, body: &str) -> (u16, Value) {
        let path = format!("/v1/topics/t/schemas{path}?timeout_ms=60000");
        // On a busy machine, the node may give up on a worker that has not yet used its CPU time.
        let (status, text) = eventually("the node is not busy", || {
            Some(http(self.dev.http, "POST", &path, body.as_bytes())).filter(|it| it.0 != 429)
        });
        (status, serde_json::from_str(&text).expect("JSON"))
    }

    fn add(&self, schema: &str) {
        let (status, body) = self.post("", schema);
        assert_eq!(status, 201, "{schema}: {body}");
    }

    fn rejected(&self, schema: &Value) -> String {
        let (status, body) = self.post("", &schema.to_string());
        assert_eq!(status, 422, "{body}");
        body.to_string()
    }

    /// Whether the document is valid, or the error response.
    fn fits(&self, document: &str) -> Result<bool, String> {
        let (status, body) = self.post("/latest/check", document);
        body["fits"].as_bool().ok_or_else(|| format!("{status} {body}"))
    }

    fn peak_mib(&self) -> u64 {
        memory_mib(self.dev.leader().1, "VmHWM")
    }
}

#[test]
fn expensive_schemas_are_stopped_outside_the_node() {
    let topic = Topic::new();
    let before = topic.peak_mib();

    // Each level doubles the number of dynamic scopes to compile.
    let mut defs = Map::new();
    for (level, side) in (0..=16).flat_map(|level| [(level, 'a'), (level, 'b')]) {
        let next = ['a', 'b'].map(|side| json!({ "$ref": format!("{side}{}", level + 1) }));
        let mut def = match level {
            16 => json!({ "$dynamicAnchor": "y", "properties": { "p": { "$dynamicRef": "#y" } } }),
            _ => json!({ "$dynamicAnchor": format!("x{level}"), "allOf": next }),
        };
        def["$id"] = format!("{side}{level}").into();
        defs.insert(format!("{side}{level}"), def);
    }
    let doubling = json!({ "$id": "https://example.invalid/r", "$defs": defs, "$ref": "a0" });
    assert!(topic.rejected(&doubling).contains("compiling it needs more than"));
    let patterns: Vec<_> =
        (0..200).map(|n| json!({ "pattern": format!("^{n}\\p{{L}}{{1,100}}$") })).collect();
    assert!(topic.rejected(&json!({ "anyOf": patterns })).contains("compiling it needs more than"));

    // Each level doubles the number of errors that explain an invalid document.
    let level = |n: usize| {
        let next = json!({ "$ref": format!("#/$defs/d{}", n + 1) });
        (format!("d{n}"), json!({ "anyOf": [next, next] }))
    };
    let mut defs: Map<_, _> = (0..24).map(level).collect();
    defs.insert("d24".to_owned(), json!({ "type": "integer" }));
    topic.add(&json!({ "$ref": "#/$defs/d0", "$defs": defs }).to_string());
    assert_eq!(topic.fits("1"), Ok(true));
    match topic.fits("\"a\"") {
        Ok(fits) => assert!(!fits),
        Err(why) => assert!(why.contains("check_too_long"), "{why}"),
    }
    assert!(topic.peak_mib() < before + 32, "{before} MiB, then {}", topic.peak_mib());
}

#[test]
fn ordinary_patterns_are_accepted_and_others_are_explained() {
    let topic = Topic::new();
    for (pattern, valid) in [
        ("^[^@]{1,64}@[^@]{1,255}$", "a@b"),
        (r"^(?!^[-+.]*$)[+-]?0*\d*\.?\d*$", "1.50"),
        (r"(?<!b)(a)\1", "aa"),
        ("^https?://.{1,2048}$", "http://x"),
        ("^\\p{Lu}\\p{L}{1,30}$", "\u{c9}mile"),
    ] {
        topic.add(&json!({ "pattern": pattern }).to_string());
        assert_eq!(topic.fits(&json!(valid).to_string()), Ok(true), "{pattern}");
        assert_eq!(topic.fits("\"?\""), Ok(false), "{pattern}");
    }
    let why = topic.rejected(&json!({ "pattern": "(" }));
    assert!(why.contains("not a valid regular expression"), "{why}");
    topic.add(r#"{"not": {"pattern": "^(a|a(?=a)|aa)*\\1b"}}"#);
    let found = topic.fits(&json!("a".repeat(200) + "cb").to_string());
    assert!(found.as_ref().is_err_and(|why| why.contains("check_too_long")), "{found:?}");
}

#[test]
fn integers_beyond_64_bits_are_compared_exactly_or_rejected() {
    let topic = Topic::new();
    for (schema, document, fits) in [
        (r#"{"maximum":18446744073709551616}"#, "18446744073709551617", None),
        (r#"{"minimum":-9223372036854775808}"#, "-9223372036854775809", None),
        (r#"{"const":-9223372036854775809}"#, "-9223372036854775808", None),
        (r#"{"maximum":1e20}"#, "100000000000000000001", None),
        (r#"{"multipleOf":2}"#, "18446744073709551617", None),
        (r#"{"uniqueItems":true}"#, "[18446744073709551616,18446744073709551617]", None),
        (r#"{"const":18446744073709551617}"#, "18446744073709551617", Some(true)),
        (r#"{"maximum":18446744073709551614}"#, "18446744073709551615", Some(false)),
        (r#"{"minimum":-9223372036854776000}"#, "5", Some(true)),
        (r#"{"type":"integer","maximum":5}"#, "18446744073709551617", Some(false)),
        (r#"{"multipleOf":2}"#, r#"["\"", "18446744073709551617"]"#, Some(true)),
    ] {
        topic.add(schema);
        match topic.fits(document) {
            Ok(found) => assert_eq!(Some(found), fits, "{schema} {document}"),
            Err(why) => assert!(fits.is_none() && why.contains("64-bit"), "{schema}: {why}"),
        }
    }
}

#[test]
fn a_schema_file_may_be_utf16() {
    let topic = Topic::new();
    let file = topic.dir.path().join("schema.json");
    let units = "\u{feff}{\"type\": \"string\"}\r\n".encode_utf16();
    std::fs::write(&file, units.flat_map(u16::to_le_bytes).collect::<Vec<_>>()).expect("written");
    done(&topic.dev.run(&["schema", "add", "t", file.to_str().expect("UTF-8")]));
    assert_eq!(topic.fits("1"), Ok(false));
}
