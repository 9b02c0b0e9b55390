//! Checks the compatibility of generated schemas against the real validator.
#![forbid(unsafe_code)]

use holdfast_explain::schema::{Backtracking, Schema};
use holdfast_service::require_subset;
use serde_json::{Value, json};
use std::cell::LazyCell;
use std::sync::LazyLock;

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
            "patternProperties" => self.some(0, |it| (it.pick("^a ^b b$ ^a$ ^ab? a[b]"), schema(it))),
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
        let compile = |schema| {
            Schema::compile(schema, 1 << 16, Backtracking::Forbidden)
                .map(|compiled| (schema, compiled))
        };
        let (Ok(old), Ok(new), true) = (compile(&old), compile(&new), old != new) else { continue };
        let documents = LazyCell::new(|| Vec::from_iter((0..60).map(|_| random.document(2))));
        for (narrow, wide) in [(&old, &new), (&new, &old)] {
            if let Err(obstacle) = require_subset(
                narrow.0.to_string().as_bytes(),
                wide.0.to_string().as_bytes(),
                &mut 0,
            ) {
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
