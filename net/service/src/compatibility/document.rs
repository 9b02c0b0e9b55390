//! Reads the keywords of a JSON Schema as its draft defines them.

use super::{Gap, Reason};
use serde_json::Value;
use std::collections::BTreeSet;

/// A set of JSON types, one bit for each. Integers and other numbers are separate types.
pub(super) type Types = u8;
pub(super) const OBJECT: Types = 1;
pub(super) const ARRAY: Types = 2;
pub(super) const STRING: Types = 4;
pub(super) const INTEGER: Types = 8;
pub(super) const NUMBER: Types = INTEGER | 16;
const BOOLEAN: Types = 32;
const NULL: Types = 64;
pub(super) const ANY: Types = 127;

/// The schema that stands for an absent keyword.
pub(super) static TRUE: Value = Value::Bool(true);

/// 2^53. Every integer of a smaller magnitude is an exact float.
const EXACT: f64 = 9_007_199_254_740_992.0;
/// The longest chain of references and combinators that apply to the same value.
const CHAIN_MAX: usize = 64;
/// The longest reference, in bytes. It bounds the cost of one step.
const REFERENCE_MAX: usize = 512;

#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Six,
    Seven,
    Y2019,
    Y2020,
}

/// A schema whose references are all local, and form no cycle that applies to a single value.
#[derive(Copy, Clone)]
pub(super) struct Document<'a> {
    pub(super) root: &'a Value,
    pub(super) draft: Draft,
}

/// Parses JSON so that equal values compare equal, whatever their key order and number format.
pub(super) fn parse(text: &[u8]) -> serde_json::Result<Value> {
    fn normalize(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(normalize),
            Value::Object(members) => members.values_mut().for_each(normalize),
            _ => {
                if let Some(float) =
                    value.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < EXACT)
                {
                    #[expect(clippy::cast_possible_truncation, reason = "it is a small integer")]
                    let integer = float as i64;
                    *value = integer.into();
                }
            }
        }
    }
    let mut value = serde_json::from_slice(text)?;
    normalize(&mut value);
    value.sort_all_objects();
    Ok(value)
}

pub(super) fn type_of(value: &Value) -> Types {
    match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if !number.is_f64() => INTEGER,
        Value::Number(_) => NUMBER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

/// The types that the value of a `type` keyword names.
pub(super) fn named_types(names: &Value) -> Types {
    match names.as_str() {
        Some("null") => NULL,
        Some("boolean") => BOOLEAN,
        Some("integer") => INTEGER,
        Some("number") => NUMBER,
        Some("string") => STRING,
        Some("array") => ARRAY,
        Some("object") => OBJECT,
        _ => items(Some(names)).iter().fold(0, |all, name| all | named_types(name)),
    }
}

/// The items of a keyword whose value is an array.
pub(super) fn items(keyword: Option<&Value>) -> &[Value] {
    keyword.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// The members of a keyword whose value is an object.
pub(super) fn members(keyword: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    keyword.and_then(Value::as_object).into_iter().flatten()
}

fn unsupported<'a>(keyword: &'a str, at: &'a Value, why: &'static str) -> Gap<'a> {
    Gap { reason: Reason::Unsupported(why), ..Gap::new(keyword, at, &TRUE) }
}

impl<'a> Document<'a> {
    pub(super) fn new(root: &'a Value) -> Result<Self, Gap<'a>> {
        let uri = root.get("$schema");
        let name =
            uri.and_then(Value::as_str).and_then(|uri| uri.split_once("://json-schema.org/"));
        let draft = match (uri, name.map(|(_, name)| name.trim_end_matches('#'))) {
            (None, _) | (_, Some("draft/2020-12/schema")) => Draft::Y2020,
            (_, Some("draft/2019-09/schema")) => Draft::Y2019,
            (_, Some("draft-07/schema")) => Draft::Seven,
            (_, Some("draft-06/schema")) => Draft::Six,
            (Some(uri), _) => return Err(unsupported("$schema", uri, "use draft 6 or later")),
        };
        let document = Self { root, draft };
        document.require_plain_references()?;
        Ok(document)
    }

    /// Checks every object, because a reference can turn any of them into a schema.
    fn require_plain_references(self) -> Result<(), Gap<'a>> {
        let (mut pending, mut acyclic) = (vec![self.root], BTreeSet::new());
        let (mut nested_id, mut has_references) = (None, false);
        while let Some(node) = pending.pop() {
            let is_nested = !std::ptr::eq(node, self.root);
            for (keyword, at) in members(Some(node)) {
                match (keyword.as_str(), at.as_str()) {
                    ("$ref", Some(_)) => {
                        has_references = true;
                        self.require_acyclic(node, 0, &mut acyclic)?;
                    }
                    ("$dynamicRef" | "$recursiveRef", Some(_)) => {
                        return Err(unsupported(keyword, at, "use $ref"));
                    }
                    ("$schema", Some(_)) if is_nested => {
                        return Err(unsupported(keyword, at, "name a draft only at the root"));
                    }
                    ("type", _) if items(Some(at)).len() > ANY.count_ones() as usize => {
                        return Err(unsupported(keyword, at, "name each type only once"));
                    }
                    ("$id", Some(id)) if is_nested && !id.starts_with('#') => nested_id = Some(at),
                    _ => pending.push(at),
                }
            }
            pending.extend(items(Some(node)));
        }
        let nested_id = nested_id.filter(|_| has_references);
        nested_id.map_or(Ok(()), |at| Err(unsupported("$id", at, "it changes the meaning of $ref")))
    }

    /// Follows the keywords that apply to the same value as `node`.
    fn require_acyclic(
        self,
        node: &'a Value,
        depth: usize,
        acyclic: &mut BTreeSet<*const Value>,
    ) -> Result<(), Gap<'a>> {
        if acyclic.contains(&std::ptr::from_ref(node)) {
            return Ok(());
        }
        let mut next =
            Vec::from_iter(["not", "if", "then", "else"].iter().filter_map(|it| node.get(it)));
        next.extend(["allOf", "anyOf", "oneOf"].iter().flat_map(|it| items(node.get(it))));
        let dependent = ["dependencies", "dependentSchemas"].map(|it| members(node.get(it)));
        next.extend(dependent.into_iter().flatten().map(|(_, schema)| schema));
        if let Some(at) = node.get("$ref").filter(|it| it.is_string()) {
            if depth > CHAIN_MAX {
                return Err(unsupported(
                    "$ref",
                    at,
                    "it is part of a cycle or of a very long chain",
                ));
            }
            let target = self.resolve(at);
            next.push(target.ok_or(unsupported(
                "$ref",
                at,
                "use a short pointer such as #/$defs/name",
            ))?);
        }
        next.into_iter().try_for_each(|it| self.require_acyclic(it, depth + 1, acyclic))?;
        acyclic.insert(node);
        Ok(())
    }

    /// The target of the value of a `$ref`.
    pub(super) fn resolve(self, reference: &Value) -> Option<&'a Value> {
        let is_plain = |it: &&str| it.len() <= REFERENCE_MAX && !it.contains('%');
        let pointer = reference.as_str()?.strip_prefix('#').filter(is_plain)?;
        self.root.pointer(pointer).filter(|it| it.is_object() || it.is_boolean())
    }

    /// The value of a keyword, unless it has no effect. Before 2019, `$ref` hides its siblings.
    pub(super) fn get(self, node: &'a Value, keyword: &str) -> Option<&'a Value> {
        let is_hidden =
            self.draft < Draft::Y2019 && keyword != "$ref" && node.get("$ref").is_some();
        let is_annotation = match keyword {
            "if" => self.draft == Draft::Six,
            "contentEncoding" | "contentMediaType" => self.draft != Draft::Seven,
            _ => false,
        };
        node.get(keyword).filter(|_| !is_hidden && !is_annotation)
    }

    /// Lists of schemas. A value that `node` accepts matches at least one schema of each list.
    pub(super) fn cases(self, node: &'a Value) -> impl Iterator<Item = &'a [Value]> {
        let target = node.get("$ref").and_then(|reference| self.resolve(reference));
        let parts = target.into_iter().chain(items(self.get(node, "allOf")));
        let alternatives = ["anyOf", "oneOf"].map(|keyword| items(self.get(node, keyword)));
        parts.map(std::slice::from_ref).chain(alternatives).filter(|all| !all.is_empty())
    }

    /// The schema of a property. `None` if that depends on a pattern.
    pub(super) fn property(self, node: &'a Value, name: &str) -> Option<&'a Value> {
        let other = || {
            node.get("patternProperties")
                .is_none()
                .then(|| self.schema(node, "additionalProperties"))
        };
        self.schema(node, "properties").get(name).or_else(other)
    }

    pub(super) fn item(self, node: &'a Value, index: usize) -> Option<&'a Value> {
        self.tuple(node).map(|(first, rest)| first.get(index).unwrap_or(rest))
    }

    /// The subschema in a keyword. An absent one accepts everything.
    pub(super) fn schema(self, node: &'a Value, keyword: &str) -> &'a Value {
        self.get(node, keyword).unwrap_or(&TRUE)
    }

    /// A list that contains every valid value, if the schema has one.
    pub(super) fn values(self, node: &'a Value) -> Option<&'a [Value]> {
        static FEW: [Value; 3] = [Value::Null, Value::Bool(false), Value::Bool(true)];
        let few =
            || (named_types(self.get(node, "type")?) & !(NULL | BOOLEAN) == 0).then_some(&FEW[..]);
        let listed = || self.get(node, "enum")?.as_array().map(Vec::as_slice);
        self.get(node, "const").map(std::slice::from_ref).or_else(listed).or_else(few)
    }

    /// The types that the schema's own keywords allow.
    pub(super) fn types(self, node: &'a Value) -> Types {
        let listed = self.values(node).map_or(ANY, |all| all.iter().fold(0, |a, b| a | type_of(b)));
        if *node == false { 0 } else { listed & self.get(node, "type").map_or(ANY, named_types) }
    }

    /// The schemas of the first items of an array, and of the rest. `None` for the syntax of another draft.
    pub(super) fn tuple(self, node: &'a Value) -> Option<(&'a [Value], &'a Value)> {
        let (prefix, rest) = (self.get(node, "prefixItems"), self.schema(node, "items"));
        match (self.draft == Draft::Y2020, rest.as_array()) {
            (true, None) => Some((items(prefix), rest)),
            (false, None) if prefix.is_none() => Some((&[], rest)),
            (false, Some(first)) if prefix.is_none() => {
                Some((first, self.schema(node, "additionalItems")))
            }
            _ => None,
        }
    }
}
