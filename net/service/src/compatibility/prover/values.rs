//! Validates single values within the limits of a comparison, and builds a document that refutes a failed proof.

use super::keywords::{compare, constrained_types, is_bound, is_lower};
use super::{DEPTH_MAX, Key, Prover};
use crate::compatibility::document::{Document, items, members, named_types, type_of};
use crate::compatibility::{Gap, Reason};
use serde_json::{Map, Value, json};

/// Patterns are not evaluated. In a counterexample, this prefix and a pattern stand for any string that matches it.
const MATCHING: &str = "a string that matches ";
/// The limits on the length and on the nesting of a sample.
const LENGTH_MAX: usize = 1 << 16;
const NESTING_MAX: usize = 8;

/// The conjunction of results that may be unknown.
fn all(mut results: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let known = results.try_fold(Some(true), |all, it| (it != Some(false)).then_some(all.and(it)));
    known.unwrap_or(Some(false))
}

fn length(keyword: Option<&Value>) -> usize {
    keyword.and_then(|it| it.as_u64()?.try_into().ok()).unwrap_or(0).min(LENGTH_MAX)
}

impl<'a> Prover<'a> {
    /// Whether a schema accepts a value. `None` if that is unknown.
    pub(super) fn accepts(
        &mut self,
        of: Document<'a>,
        node: &'a Value,
        value: &Value,
    ) -> Option<bool> {
        let each = |it: &mut Self| {
            all(members(Some(node)).map(|(keyword, _)| it.satisfies(of, node, keyword, value)))
        };
        self.deeper(node.as_object().map_or(0, Map::len) / 8, |it| {
            node.as_bool().or_else(|| each(it))
        })?
    }

    /// Whether one keyword of a schema accepts a value. `None` if that is unknown.
    pub(super) fn satisfies(
        &mut self,
        of: Document<'a>,
        node: &'a Value,
        keyword: &str,
        value: &Value,
    ) -> Option<bool> {
        let applies = constrained_types(keyword) & type_of(value) != 0;
        let Some(at) = of.get(node, keyword).filter(|_| applies) else { return Some(true) };
        let (list, text) = (items(Some(at)), value.as_str());
        self.spend((1 + list.len() / 16) * (1 + text.map_or(0, str::len) / 256)).then_some(())?;
        let pattern = text.and_then(|it| it.strip_prefix(MATCHING)).filter(|_| self.is_refuting);
        let differs = |other: &Value| match value {
            _ if type_of(value) & type_of(other) == 0 => Some(true),
            Value::Number(_) => Some(compare(value, other)?.is_ne()),
            Value::Array(_) | Value::Object(_) => None,
            _ => pattern.is_none().then(|| value != other),
        };
        match keyword {
            "type" if type_of(value) & !named_types(at) == 0 => Some(true),
            "type" if type_of(value) & named_types(at) == 0 => Some(false),
            "type" => (value.as_f64()?.fract() != 0.0).then_some(false),
            "const" => Some(!differs(at)?),
            "enum" => Some(!all(list.iter().map(differs))?),
            "pattern" => (at == pattern?).then_some(true),
            "multipleOf" => Some(
                i64::from(i32::try_from(value.as_i64()?).ok()?).checked_rem(at.as_i64()?)? == 0,
            ),
            "$ref" => self.accepts(of, of.resolve(at)?, value),
            "allOf" => all(list.iter().map(|it| self.accepts(of, it, value))),
            "anyOf" => Some(!all(list.iter().map(|it| Some(!self.accepts(of, it, value)?)))?),
            "oneOf" => {
                let matches = list.iter().map(|it| self.accepts(of, it, value).map(usize::from));
                Some(matches.sum::<Option<usize>>()? == 1)
            }
            "required" => all(list.iter().map(|name| Some(value.get(name.as_str()?).is_some()))),
            "propertyNames" => {
                all(members(Some(value)).map(|it| self.accepts(of, at, &json!(it.0))))
            }
            "properties" | "additionalProperties" => {
                // A tag rules out an alternative before its recursive properties are visited.
                let mut parts = Vec::from_iter(members(Some(value)));
                self.spend(parts.len());
                parts.retain(|it| {
                    node["properties"].get(it.0).is_some() == (keyword == "properties")
                });
                parts.sort_by_key(|(_, part)| part.is_object() || part.is_array());
                all(parts.iter().map(|(key, it)| self.accepts(of, of.property(node, key)?, it)))
            }
            "items" | "prefixItems" => {
                let parts = items(Some(value)).iter().enumerate();
                all(parts.map(|(at, part)| self.accepts(of, of.item(node, at)?, part)))
            }
            "uniqueItems" if *at == false || value.get(1).is_none() => Some(true),
            "uniqueItems" => (self.is_refuting && value[0] == value[1]).then_some(false),
            _ if is_bound(keyword) && pattern.is_none() => {
                let size = match value {
                    Value::String(text) => text.chars().count().into(),
                    Value::Array(items) => items.len().into(),
                    Value::Object(members) => members.len().into(),
                    _ => value.clone(),
                };
                let order =
                    if is_lower(keyword) { compare(&size, at) } else { compare(at, &size) }?;
                Some(order.is_gt() || order.is_eq() && !keyword.starts_with("exclusive"))
            }
            _ => None,
        }
    }

    /// A document that only the narrow schema accepts. Values are tried at the place where the proof failed.
    pub(super) fn counterexample(&mut self, gap: Gap<'a>) -> Option<Value> {
        (self.steps, self.is_refuting) = (0, true);
        let (narrow, wide) = (self.narrow, self.wide);
        let place = |at: Option<usize>| Some(self.places[at?]);
        let places = Vec::from_iter(
            std::iter::successors(place(gap.place), |it| place(it.inner)).take(DEPTH_MAX),
        );
        let mut values = Vec::from_iter((0..NESTING_MAX).find_map(|it| self.sample(gap.own, it)));
        values.extend(self.candidates(gap.own, 1));
        values.extend(narrow.values(gap.own).into_iter().flatten().take(16).cloned());
        let longer = length(Some(gap.at)) + 1;
        match (gap.reason, gap.keyword, gap.at.as_i64()) {
            (Reason::Excludes(value), ..) => values.insert(0, value.clone()),
            (_, "maxLength", _) => values.push("x".repeat(longer).into()),
            (_, "maxItems" | "uniqueItems", _) => {
                values.extend(self.array(gap.own, longer.max(2), 2))
            }
            (.., Some(bound)) => {
                values.extend([-1, 0, 1].map(|it| bound.saturating_add(it).into()))
            }
            _ => {}
        }
        values.into_iter().find_map(|value| {
            let document = places.iter().try_rfold(value, |value, place| {
                let mut outer = (0..NESTING_MAX).find_map(|nesting| match place.key {
                    Key::Name(_) => self.object(place.own, nesting),
                    Key::Index(at) => self.array(place.own, at + 1, nesting),
                })?;
                match place.key {
                    Key::Name(name) => outer[name] = value,
                    Key::Index(at) => outer[at] = value,
                }
                Some(outer)
            })?;
            let refutes = !self.accepts(wide, wide.root, &document)?
                && self.accepts(narrow, narrow.root, &document)?;
            refutes.then_some(document)
        })
    }

    /// A small value that a narrow schema accepts.
    fn sample(&mut self, node: &'a Value, nesting: usize) -> Option<Value> {
        self.deeper(0, |it| {
            let (narrow, mut cases) = (it.narrow, it.narrow.cases(node).flatten());
            let included = cases.find_map(|case| it.sample(case, nesting));
            let values = included.map_or_else(|| it.candidates(node, nesting), |it| vec![it]);
            values.into_iter().find(|value| it.accepts(narrow, node, value) == Some(true))
        })?
    }

    /// Values that the keywords of a narrow schema suggest.
    fn candidates(&mut self, node: &'a Value, nesting: usize) -> Vec<Value> {
        let narrow = self.narrow;
        let mut values = Vec::from_iter(narrow.values(node).and_then(<[_]>::first).cloned());
        values.extend([Value::Null, json!(0), json!(0.5), json!(true), json!(false)]);
        values.extend(["minimum", "maximum"].iter().filter_map(|it| node.get(it)).cloned());
        values.extend(node["exclusiveMinimum"].as_i64().map(|it| it.saturating_add(1).into()));
        let matching = node["pattern"].as_str().map(|pattern| format!("{MATCHING}{pattern}"));
        values.push(matching.unwrap_or_else(|| "x".repeat(length(node.get("minLength")))).into());
        self.spend(values.iter().map(|it| it.to_string().len()).sum());
        if let Some(nesting) = nesting.checked_sub(1) {
            values
                .extend(self.object(node, nesting).into_iter().chain(self.array(node, 0, nesting)));
        }
        values.retain(|it| type_of(it) & node.get("type").map_or(!0, named_types) != 0);
        values
    }

    fn object(&mut self, node: &'a Value, nesting: usize) -> Option<Value> {
        let member = |name: &'a Value| {
            let name = name.as_str().filter(|it| self.spend(it.len()))?;
            Some((name, self.sample(self.narrow.property(node, name)?, nesting)?))
        };
        items(node.get("required")).iter().map(member).collect()
    }

    fn array(&mut self, node: &'a Value, least: usize, nesting: usize) -> Option<Value> {
        let indexes = 0..least.max(length(node.get("minItems")));
        indexes.map(|at| self.sample(self.narrow.item(node, at)?, nesting)).collect()
    }
}
