//! Everyday changes, limits, and generated schemas against the real validator.

use super::{Obstacle, require_subset};
use holdfast_explain::schema::Schema;
use serde_json::{Value, json};
use std::cell::LazyCell;
use std::sync::LazyLock;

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

/// A seeded generator over a small vocabulary, so that schemas and documents often match.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).expect("31 bits") % limit
    }

    fn pick(&mut self, words: &'static str) -> &'static str {
        let words = Vec::from_iter(words.split_ascii_whitespace());
        words[self.below(words.len())]
    }

    fn json(&mut self, values: &'static str) -> Value {
        serde_json::from_str(self.pick(values)).expect("JSON")
    }

    fn some<T, C: FromIterator<T>>(&mut self, least: usize, draw: impl Fn(&mut Self) -> T) -> C {
        (0..least + self.below(3)).map(|_| draw(self)).collect()
    }

    fn document(&mut self, depth: usize) -> Value {
        static LEAVES: LazyLock<Vec<Value>> = LazyLock::new(|| {
            let all = r#"[null,true,false,0,0.5,1,1.0,1.5,2,3,4,"","a","b","ab","aab",[],{}]"#;
            serde_json::from_str(all).expect("JSON")
        });
        match self.below(if depth == 0 { 1 } else { 4 }) {
            0 | 1 => LEAVES[self.below(LEAVES.len())].clone(),
            2 => self.some(1, |it| it.document(depth - 1)),
            _ => self.some(1, |it| (it.pick("a b ab"), it.document(depth - 1))),
        }
    }

    fn schema(&mut self, depth: usize) -> Value {
        match self.below(12) {
            0 => self.json("true false"),
            1 if depth > 0 => {
                json!({ self.pick("anyOf oneOf"): [{ "$ref": "#/$defs/y" }, self.schema(0)] })
            }
            _ => self.some(1, |it| it.keyword(depth)),
        }
    }

    /// A schema from so few keywords that two independent ones are often related.
    fn themed(&mut self, theme: &'static str) -> Value {
        let member = |it: &mut Self| match it.pick(theme) {
            union @ ("anyOf" | "oneOf") => (union, it.some(1, Self::variant)),
            keyword => (keyword, it.value(keyword, 2)),
        };
        self.some(1, member)
    }

    /// An alternative of a union, as a generator of schemas would write it.
    fn variant(&mut self) -> Value {
        if self.below(4) == 0 {
            return self.themed("type const enum enum minimum $ref oneOf");
        }
        let tag = self
            .json(r##"{"const":1} {"const":1.0} {"enum":[1,"a"]} {"type":"null"} {"$ref":"#"}"##);
        let mut model = self.json(r#"{} {"additionalProperties":false} {"additionalProperties":false,"patternProperties":{"b$":{}}}"#);
        model["type"] = self.json(r#""object" "object" ["object","null"]"#);
        model["properties"] = json!({ self.pick("a a b"): tag, self.pick("a a b"): tag });
        model["required"] = self.value("required", 0);
        model
    }

    fn draft(&mut self) -> Value {
        let draft = self.pick("draft/2020-12 draft/2020-12 draft/2019-09 draft-07 draft-06");
        let scheme = if draft.contains('/') { "https" } else { "http" };
        format!("{scheme}://json-schema.org/{draft}/schema").into()
    }

    /// Two versions of a schema.
    fn change(&mut self) -> (Value, Value) {
        const THEMES: [&str; 7] = [
            "oneOf",
            "oneOf anyOf",
            "type const enum minimum exclusiveMaximum maxLength multipleOf",
            "type minimum exclusiveMinimum maximum exclusiveMaximum",
            "items prefixItems maxItems",
            "const properties additionalProperties required propertyNames items uniqueItems",
            "if else contains minContains contentEncoding dependentRequired $ref",
        ];
        let theme = THEMES.get(self.below(10));
        let defs = json!({ "x": self.schema(1), "y": self.schema(0) });
        let [mut old, mut new] = [(); 2].map(|()| match theme {
            Some(theme) => self.themed(theme),
            None => self.some(1, |it| it.keyword(2)),
        });
        if self.below(8) == 0 {
            // Shapes that are too rare to arise by chance.
            old = self.json(
                r##"{"if":{"const":1},"else":{"minimum":2}}
                {"oneOf":[{"enum":[1,2]},{"anyOf":[{"type":"null"},{"minimum":3}]}]}
                {"type":"object","oneOf":[{"properties":{"a":{"const":0},"b":{"type":"string"}}}]}
                {"anyOf":[{"$ref":"#/$defs/y"},{"items":{"anyOf":[{"$ref":"#/$defs/x"},{"minimum":1}]}}]}"##,
            );
        }
        if let Some(Value::Array(all)) = old.get_mut("oneOf")
            && let Some(first) = all.first()
        {
            // Two alternatives that differ only in their properties.
            let mut twin = first.clone();
            let properties = twin.get_mut("properties").and_then(Value::as_object_mut);
            properties.into_iter().flatten().for_each(|it| *it.1 = json!({ "const": 2 }));
            all.extend((twin != *first && self.below(2) == 0).then_some(twin));
        }
        (old["$defs"], old["$schema"]) = (defs.clone(), self.draft());
        (new["$defs"], new["$schema"]) = (defs, self.draft());
        if theme.is_none() || self.below(2) == 0 {
            let draft = if self.below(3) == 0 { self.draft() } else { old["$schema"].clone() };
            new = old.clone();
            new["$schema"] = draft;
            if let Some(Value::Array(all)) = new.get_mut("oneOf").filter(|_| self.below(2) == 0) {
                all.push(self.variant());
            }
            (0..=self.below(3)).for_each(|_| self.mutate(&mut new));
        }
        (old, new)
    }

    fn keyword(&mut self, depth: usize) -> (&'static str, Value) {
        const FLAT: &str = "type type type enum const required required minimum maximum exclusiveMinimum \
            exclusiveMaximum multipleOf minLength maxLength pattern minItems maxItems uniqueItems minContains \
            maxContains minProperties maxProperties dependentRequired title $ref $ref";
        const NESTED: &str = "properties properties patternProperties additionalProperties additionalProperties \
            propertyNames items items prefixItems additionalItems contains allOf anyOf anyOf oneOf oneOf not if then \
            else dependencies dependentSchemas unevaluatedProperties unevaluatedItems";
        let is_flat = depth == 0 || self.below(2) == 0;
        let keyword = self.pick(if is_flat { FLAT } else { NESTED });
        (keyword, self.value(keyword, depth))
    }

    fn value(&mut self, keyword: &str, depth: usize) -> Value {
        let schema = |it: &mut Self| it.schema(depth.saturating_sub(1));
        match keyword {
            "type" => self.json(
                r#""null" "boolean" "integer" "number" "string" "array" "object" ["integer","string"] ["object","array"]"#,
            ),
            "enum" => self.some(1, |it| it.document(0)),
            "const" => self.document(1),
            "required" => self.json(r#"[] ["a"] ["b"] ["a","b"]"#),
            "dependentRequired" => self.json(r#"{"a":["b"]} {"b":["a"]}"#),
            "pattern" | "title" => self.pick("^a b$").into(),
            "contentEncoding" => "base64".into(),
            "uniqueItems" => self.json("true false"),
            "multipleOf" => self.json("0.5 1 2 4"),
            "$ref" => self.pick("# #/$defs/x #/$defs/x #/$defs/y").into(),
            _ if ["min", "max", "exclusive"].iter().any(|it| keyword.starts_with(it)) => self.json("0 1 2 2.0 3"),
            "properties" | "dependencies" | "dependentSchemas" => self.some(1, |it| (it.pick("a b ab"), schema(it))),
            "patternProperties" => self.some(0, |it| (it.pick("^a b$"), schema(it))),
            "allOf" | "anyOf" | "oneOf" | "prefixItems" => self.some(1, schema),
            "items" if self.below(6) == 0 => self.some(1, schema),
            _ => schema(self),
        }
    }

    /// Adds, removes or redraws one keyword somewhere in a schema.
    fn mutate(&mut self, schema: &mut Value) {
        let Some(keywords) = schema.as_object_mut().filter(|it| !it.is_empty()) else {
            return *schema = self.schema(1);
        };
        let at = self.below(keywords.len());
        let (keyword, value) = keywords.iter_mut().nth(at).expect("it is in range");
        let keyword = keyword.clone();
        let mut parts: Vec<&mut Value> = match (keyword.as_str(), value) {
            ("$schema", _) => return,
            ("const" | "enum" | "type" | "required" | "dependentRequired", _) => Vec::new(),
            (_, Value::Array(all)) => all.iter_mut().collect(),
            (
                "$defs" | "properties" | "patternProperties" | "dependencies" | "dependentSchemas",
                Value::Object(all),
            ) => all.values_mut().collect(),
            (_, value) => Vec::from_iter(value.is_object().then_some(value)),
        };
        if !parts.is_empty() && (keyword == "$defs" || self.below(4) > 0) {
            let at = self.below(parts.len());
            return self.mutate(parts[at]);
        }
        let (keyword, value) = match self.below(3) {
            0 => return drop(keywords.remove(&keyword)),
            1 => (keyword.as_str(), self.value(&keyword, 1)),
            _ => self.keyword(1),
        };
        keywords.insert(keyword.to_owned(), value);
    }
}

#[test]
fn a_document_stays_valid_under_every_schema_that_is_accepted_as_wider() {
    const SEEDS: u64 = 10_000;
    let (mut accepted, mut rejected, mut valid, mut widened) = (0, 0, 0, 0);
    for seed in 0..SEEDS {
        let random = &mut Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (old, new) = random.change();
        let compile =
            |schema| Schema::compile(schema, 1 << 16, false).map(|compiled| (schema, compiled));
        let (Ok(old), Ok(new), true) = (compile(&old), compile(&new), old != new) else { continue };
        let documents = LazyCell::new(|| Vec::from_iter((0..60).map(|_| random.document(2))));
        for (narrow, wide) in [(&old, &new), (&new, &old)] {
            if let Err(obstacle) = subset(narrow.0, wide.0) {
                if let Some(text) = obstacle.counterexample {
                    let text = text
                        .replace("a string that matches ^a", "a")
                        .replace("a string that matches b$", "b");
                    let document = serde_json::from_str(&text).expect("JSON");
                    let refutes = narrow.1.is_valid(&document) && !wide.1.is_valid(&document);
                    assert!(refutes, "seed {seed}: {text} for {} and {}", narrow.0, wide.0);
                    rejected += 1;
                }
                continue;
            }
            accepted += 1;
            for document in documents.iter() {
                let (was, is) = (narrow.1.is_valid(document), wide.1.is_valid(document));
                assert!(is || !was, "seed {seed}: {document} fits {} but not {}", narrow.0, wide.0);
                (valid, widened) = (valid + u64::from(was), widened + u64::from(is && !was));
            }
        }
    }
    let counts =
        format!("{accepted} accepted, {rejected} refuted, {valid} valid, {widened} widened");
    println!("{counts}");
    assert!(accepted > SEEDS / 2 && rejected > SEEDS / 4, "{counts}");
    assert!(valid > 10 * SEEDS && widened > SEEDS, "{counts}");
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
