//! Everyday changes and limits.

use super::{Obstacle, require_subset};
use serde_json::{Value, json};

fn subset(narrow: &Value, wide: &Value) -> Result<(), Obstacle> {
    require_subset(narrow.to_string().as_bytes(), wide.to_string().as_bytes(), &mut 0)
}

/// Each line has a schema, a wider one, and the path that is reported in the other direction. A dash means that the two
/// are equivalent.
const CHANGES: &str = r##"
{"type":"integer"} | {"type":"number"} | /type
{"type":"string"} | {"type":["null","string"]} | /type
{"type":"string"} | {"oneOf":[{"type":"null"},{"type":"string"}]} | /type
{"type":["null","string"]} | {"anyOf":[{"type":"null"},{"type":"string"}]} | -
{"maximum":5,"minimum":1} | { "minimum": 1.0, "maximum": 5e0 } | -
{"exclusiveMaximum":5} | {"maximum":5} | /exclusiveMaximum
{"maximum":9007199254740992} | {"maximum":9007199254740993} | /maximum
{"multipleOf":4} | {"multipleOf":2} | /multipleOf
{"maxLength":5,"pattern":"^a"} | {"maxLength":9,"pattern":"^a"} | /maxLength
{"pattern":"^a"} | {} | /pattern
{"enum":["a",1]} | {"enum":[1.0,"b","a"]} | /enum
{"const":"a"} | {"type":"string"} | /const
{"required":["a","b"]} | {"required":["b"]} | /required
{"additionalProperties":false} | {"additionalProperties":false,"properties":{"a":{"type":"string"}}} | /additionalProperties
{"additionalProperties":false,"patternProperties":{"^x-":{}}} | {"additionalProperties":false,"patternProperties":{"^x-":{}},"properties":{"note":{"type":"string"}}} | /additionalProperties
{"additionalProperties":false,"patternProperties":{"^s_":{"type":"string"},"^n_":{"type":"integer"}}} | {"additionalProperties":false,"patternProperties":{"^s_":{"type":"string"},"^n_":{"type":"integer"}},"properties":{"s_note":{"type":"string"}}} | -
{"patternProperties":{"^x-":{}},"properties":{"x-note":{"type":"string"}}} | {"patternProperties":{"^x-":{}}} | /properties/x-note/type
{"additionalProperties":false,"patternProperties":{"^s_":{"type":"string"}},"properties":{"id":{}}} | {"additionalProperties":false,"patternProperties":{"^s_":{"type":"string"},"^n_[a-z]+$":{"type":"integer"}},"properties":{"id":{}}} | /additionalProperties
{"properties":{"a/b":{"type":"string"}}} | {} | /properties/a~1b/type
{"properties":{"a":{"title":"x"}}} | {"description":"y","format":"date","x-owner":1} | -
{"items":{"maxItems":1},"uniqueItems":true} | {"items":{"maxItems":2},"uniqueItems":true} | /items/maxItems
{"not":{"type":"number"}} | {"not":{"type":"integer"}} | /not
{"if":{"const":1},"else":{"minimum":5}} | {"if":{"const":1},"else":{"minimum":4}} | /else/minimum
{"oneOf":[{"minimum":1},{"maximum":5}]} | {"oneOf":[{"minimum":1,"title":"x"},{"maximum":5}]} | -
{"type":"object","required":["k"],"properties":{"k":{"const":"a"}}} | {"type":"object","oneOf":[{"required":["k"],"properties":{"k":{"const":"a"}}},{"required":["k"],"properties":{"k":{"const":"b"}}}]} | /properties/k/const
{"items":{"unevaluatedProperties":false},"maxItems":1} | {"items":{"unevaluatedProperties":false}} | /maxItems
{"items":{"$ref":"#/$defs/a"},"$defs":{"a":{"maximum":1}}} | {"items":{"$ref":"#/$defs/a"},"$defs":{"a":{"maximum":2}}} | /$defs/a/maximum
{"items":{"$ref":"#/$defs/a"},"$defs":{"a":{"maximum":1}}} | {"items":{"maximum":1}} | -
{"items":{"$ref":"#"},"maxItems":1} | {"items":{"$ref":"#"},"maxItems":2} | /maxItems
{"$schema":"http://json-schema.org/draft-07/schema#","items":[{}],"additionalItems":false} | {"$schema":"http://json-schema.org/draft-07/schema#","items":[{},{}],"additionalItems":false} | /additionalItems
{"$schema":"http://json-schema.org/draft-07/schema#","items":[{"pattern":"a"}],"maxItems":1} | {"items":{"pattern":"a"}} | /maxItems
{"enum":["a",2]} | {"maxLength":1,"minimum":2,"multipleOf":2} | /enum
{"type":"boolean"} | {"oneOf":[{"const":true},{"const":false}]} | -
{"type":"integer","exclusiveMinimum":0} | {"type":"integer","minimum":1} | -
{"oneOf":[{"const":1},{"const":2}]} | {"oneOf":[{"const":1},{"const":2},{"const":3}]} | /oneOf
{"type":"object","required":["a"]} | {"type":"object","oneOf":[{"required":["a"]},{"additionalProperties":false}]} | /required
{"type":"number","oneOf":[{"minimum":1},{"maximum":5}]} | {"oneOf":[{"type":"null"},{"minimum":1},{"maximum":5}]} | /type
{"type":"object","oneOf":[{"properties":{"k":{"const":1}}},{"properties":{"k":{"const":2}}}]} | {"oneOf":[{"properties":{"k":{"const":1}}},{"properties":{"k":{"const":2}}},{"properties":{"k":{"const":3}}}]} | /oneOf
"##;

#[test]
fn everyday_changes_are_accepted_in_one_direction() {
    for line in CHANGES.trim().lines() {
        let [narrow, wide, path] = Vec::from_iter(line.split(" | "))[..] else { panic!("{line}") };
        assert_eq!(require_subset(narrow.as_bytes(), wide.as_bytes(), &mut 0), Ok(()), "{line}");
        let obstacle = require_subset(wide.as_bytes(), narrow.as_bytes(), &mut 0).err();
        assert_eq!(obstacle.as_ref().map_or("-", |it| &it.path), path, "{line}: {obstacle:?}");
    }
}

#[test]
fn schemas_that_cannot_be_analysed_are_compatible_only_with_themselves() {
    for (schema, keyword) in [
        (json!({ "anyOf": [{ "$ref": "#" }] }), "$ref"),
        (json!({ "$ref": "#a", "$defs": { "a": { "$anchor": "a" } } }), "$ref"),
        (json!({ "items": { "$dynamicRef": "#a" } }), "$dynamicRef"),
        (json!({ "items": { "$id": "other", "items": { "$ref": "#" } } }), "$id"),
        (json!({ "$schema": "http://json-schema.org/draft-04/schema#" }), "$schema"),
    ] {
        assert_eq!(subset(&schema, &schema), Ok(()));
        let obstacle = subset(&schema, &json!(true)).expect_err("it is not analysed");
        assert_eq!((obstacle.in_narrow, obstacle.keyword.as_str()), (true, keyword), "{schema}");
    }
}

#[test]
fn steps_and_depth_are_bounded() {
    let chain = |length: usize, link: &dyn Fn(Value) -> Value, last: Value| {
        let next = |n: usize| json!({ "$ref": format!("#/$defs/{}", n + 1) });
        let mut defs = Value::from_iter((0..length).map(|n| (n.to_string(), link(next(n)))));
        defs[length.to_string()] = last;
        json!({ "$ref": "#/$defs/0", "$defs": defs })
    };
    let deep = |max| chain(2000, &|next| json!({ "items": next }), json!({ "maximum": max }));
    let doubling = chain(28, &|next| json!({ "anyOf": [next, next] }), json!({ "maximum": 1 }));
    for (narrow, wide) in [(deep(1), deep(2)), (doubling, json!({ "maximum": 2 }))] {
        assert!(subset(&narrow, &wide).is_err_and(|it| it.why.contains("too complex")));
    }
    // A shared definition is compared only once.
    let twice = |next| json!({ "properties": { "a": next, "b": next } });
    let shared = |max| chain(30, &twice, json!({ "maximum": max }));
    assert_eq!(subset(&shared(1), &shared(2)), Ok(()));
}

#[test]
fn a_change_in_a_recursive_union_is_proven_or_refuted() {
    for keyword in ["anyOf", "oneOf"] {
        let schema = |operators: &[&str]| {
            let all = Value::from_iter((0..30).map(|n| json!({ "$ref": format!("#/$defs/{n}") })));
            let kind = |n: usize| {
                let of =
                    if n < 29 { json!({ keyword: all }) } else { json!({ "enum": operators }) };
                let id = json!({ "type": "string", "pattern": "^a" });
                let properties = json!({ "id": id, "of": of, "tag": { "const": n } });
                json!({ "type": "object", "required": ["id", "of", "tag"], "properties": properties })
            };
            json!({ keyword: all, "$defs": Value::from_iter((0..30).map(|n| (n.to_string(), kind(n)))) })
        };
        let (old, new) = (schema(&["<"]), schema(&["<", ">"]));
        assert_eq!(subset(&old, &new), Ok(()));
        let obstacle = subset(&new, &old).expect_err("an operator is lost");
        assert!(obstacle.why.contains('>') && obstacle.counterexample.is_some(), "{obstacle:?}");
    }
}

#[test]
fn comparisons_share_their_steps_and_reject_repeated_types() {
    let (narrow, wide, mut steps) = (br#"{"maxLength":1}"#, br#"{"maxLength":2}"#, 0);
    assert_eq!(require_subset(narrow, wide, &mut steps), Ok(()));
    assert!(steps > 0);
    let spent = require_subset(narrow, wide, &mut 1_000_000).expect_err("no steps are left");
    assert!(spent.why.contains("too complex"), "{spent:?}");
    let repeated = serde_json::json!({ "maxLength": 1, "type": vec!["string"; 8] }).to_string();
    let obstacle = require_subset(repeated.as_bytes(), wide, &mut 0)
        .expect_err("each step would read the list");
    assert_eq!(obstacle.path, "/type");
}
