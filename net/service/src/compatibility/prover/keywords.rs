//! The rule for each keyword of the wide schema.

use super::{Proof, Prover};
use crate::compatibility::document::{
    ANY, ARRAY, NUMBER, OBJECT, STRING, Types, items, members, named_types, type_of,
};
use crate::compatibility::{Gap, Reason};
use serde_json::Value;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The types whose values a keyword can reject. Annotations and unknown keywords reject none.
pub(super) fn constrained_types(keyword: &str) -> Types {
    match keyword {
        "$ref" | "allOf" | "anyOf" | "oneOf" | "not" | "if" | "type" | "enum" | "const" => ANY,
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => NUMBER,
        "minLength" | "maxLength" | "pattern" | "contentEncoding" | "contentMediaType" => STRING,
        "items" | "prefixItems" | "minItems" | "maxItems" | "uniqueItems" | "contains"
        | "unevaluatedItems" => ARRAY,
        "properties"
        | "patternProperties"
        | "additionalProperties"
        | "propertyNames"
        | "required"
        | "minProperties"
        | "maxProperties"
        | "dependencies"
        | "dependentRequired"
        | "dependentSchemas"
        | "unevaluatedProperties" => OBJECT,
        _ => 0,
    }
}

/// Compares two numbers. `None` if they differ by less than a float can show.
fn compare(a: &Value, b: &Value) -> Option<Ordering> {
    let (a, b) = (a.as_number()?, b.as_number()?);
    match (a.as_i128(), b.as_i128()) {
        (Some(a), Some(b)) => Some(a.cmp(&b)),
        _ => a.as_f64()?.partial_cmp(&b.as_f64()?).filter(|order| order.is_ne() || a == b),
    }
}

impl<'a> Prover<'a> {
    /// Proves the keyword of `b` that `gap` names from the keywords of `a` itself.
    pub(super) fn keyword(
        &mut self,
        a: &'a Value,
        types: Types,
        b: &'a Value,
        gap: Gap<'a>,
    ) -> Proof<'a> {
        let (Gap { keyword, at, .. }, narrow, wide) = (gap, self.narrow, self.wide);
        let own = narrow.get(a, keyword);
        let stricter_unless = |holds: bool| holds.then_some(()).ok_or(gap);
        let holds = match keyword {
            "type" => return stricter_unless(types & !named_types(at) == 0),
            "enum" | "const" => return self.listed(narrow.values(a).ok_or(gap)?, types, gap),
            "required" => return self.required(items(own), gap),
            "properties" | "patternProperties" | "additionalProperties" => {
                return self.properties(a, b, gap);
            }
            "propertyNames" => return self.subset(narrow.schema(a, keyword), STRING, at, keyword),
            "items" | "prefixItems" => return self.items(a, b, gap),
            "uniqueItems" => return stricter_unless(*at == false || own == Some(at)),
            "multipleOf" => {
                let divisors = own.and_then(Value::as_u64).zip(at.as_u64());
                return stricter_unless(
                    own == Some(at) || divisors.is_some_and(|(a, b)| a.is_multiple_of(b)),
                );
            }
            _ if ["min", "max", "exclusive"].iter().any(|it| keyword.starts_with(it)) => {
                return stricter_unless(self.is_bounded(a, keyword, at));
            }
            "anyOf" | "oneOf" => return self.alternatives(a, types, gap),
            "not" => own.is_some_and(|own| self.is_superset(own, at)),
            "if" if own.is_some_and(|own| self.is_equivalent(own, at)) => {
                let branch = |it| self.subset(narrow.schema(a, it), types, wide.schema(b, it), it);
                return ["then", "else"].into_iter().try_for_each(branch);
            }
            "if" => false,
            // Their meaning depends on all of their siblings.
            "unevaluatedItems" | "unevaluatedProperties" => *at == true || self.is_same(a, b),
            "contains" => self.are_same(a, b, &["contains", "minContains", "maxContains"]),
            "contentEncoding" | "contentMediaType" => {
                self.are_same(a, b, &["contentEncoding", "contentMediaType"])
            }
            _ => self.are_same(a, b, &[keyword]),
        };
        holds.then_some(()).ok_or(Gap { reason: Reason::Changed, ..gap })
    }

    fn are_same(&mut self, a: &'a Value, b: &'a Value, keywords: &[&str]) -> bool {
        keywords.iter().all(|it| match (self.narrow.get(a, it), self.wide.get(b, it)) {
            (Some(a), Some(b)) => self.is_same(a, b),
            (a, b) => a.is_none() && b.is_none(),
        })
    }

    /// True if `a` has this lower or upper bound, or a tighter one.
    fn is_bounded(&self, a: &'a Value, keyword: &str, bound: &Value) -> bool {
        let is_lower = keyword.starts_with("min") || keyword == "exclusiveMinimum";
        let order = |name| {
            let order = compare(self.narrow.get(a, name)?, bound)?;
            Some(if is_lower { order } else { order.reverse() })
        };
        order(keyword).is_some_and(Ordering::is_ge)
            || match keyword {
                "minimum" => order("exclusiveMinimum").is_some_and(Ordering::is_ge),
                "maximum" => order("exclusiveMaximum").is_some_and(Ordering::is_ge),
                "exclusiveMinimum" => order("minimum").is_some_and(Ordering::is_gt),
                "exclusiveMaximum" => order("maximum").is_some_and(Ordering::is_gt),
                _ => is_lower && *bound == 0,
            }
    }

    /// The first of `values` that `all` lacks, or any of them once the steps are used up.
    fn missing(
        &mut self,
        mut values: impl Iterator<Item = &'a Value>,
        all: &[Value],
    ) -> Option<&'a Value> {
        let mut text = |value: &Value| {
            let text = self.spend(1).then(|| value.to_string())?;
            self.spend(text.len() / 16).then_some(text)
        };
        let all: BTreeSet<_> = all.iter().map_while(&mut text).collect();
        values.find(|value| text(value).is_none_or(|text| !all.contains(&text)))
    }

    fn listed(&mut self, values: &'a [Value], types: Types, gap: Gap<'a>) -> Proof<'a> {
        let all =
            if gap.keyword == "enum" { items(Some(gap.at)) } else { std::slice::from_ref(gap.at) };
        let missing = self.missing(values.iter().filter(|it| type_of(it) & types != 0), all);
        missing.map_or(Ok(()), |value| Err(Gap { reason: Reason::Excludes(value), ..gap }))
    }

    fn required(&mut self, own: &[Value], gap: Gap<'a>) -> Proof<'a> {
        let missing = self.missing(items(Some(gap.at)).iter(), own);
        missing.map_or(Ok(()), |name| Err(Gap { reason: Reason::Requires(name), ..gap }))
    }

    /// Compares each subschema of the keyword with every subschema of `a` that may apply to the same property. Patterns
    /// are not evaluated, so any name may match any pattern.
    fn properties(&mut self, a: &'a Value, b: &'a Value, gap: Gap<'a>) -> Proof<'a> {
        let (Gap { keyword, at, .. }, narrow, wide) = (gap, self.narrow, self.wide);
        let undeclared = |it: &mut Self, kinds: &[&str], schema| {
            for kind in kinds {
                for (name, own) in members(narrow.get(a, kind)) {
                    // `additionalProperties` does not apply to the names and patterns that `b` declares.
                    let is_declared =
                        || wide.get(b, kind).is_some_and(|all| all.get(name).is_some());
                    if !(it.spend(1) && keyword == "additionalProperties" && is_declared()) {
                        it.subset(own, ANY, schema, keyword)?;
                    }
                }
            }
            it.subset(narrow.schema(a, "additionalProperties"), ANY, schema, keyword)
        };
        let kinds =
            &["patternProperties", "properties"][..if keyword == "properties" { 1 } else { 2 }];
        if keyword == "additionalProperties" {
            return undeclared(self, kinds, at);
        }
        members(Some(at)).try_for_each(|(name, schema)| {
            match narrow.get(a, keyword).and_then(|all| all.get(name)) {
                Some(own) => self.subset(own, ANY, schema, keyword),
                None => undeclared(self, kinds, schema),
            }
        })
    }

    fn items(&mut self, a: &'a Value, b: &'a Value, gap: Gap<'a>) -> Proof<'a> {
        let tuples = self.narrow.tuple(a).zip(self.wide.tuple(b));
        let (a, b) = tuples.ok_or(Gap { reason: Reason::Changed, ..gap })?;
        (0..=a.0.len().max(b.0.len())).try_for_each(|at| {
            self.subset(a.0.get(at).unwrap_or(a.1), ANY, b.0.get(at).unwrap_or(b.1), gap.keyword)
        })
    }

    /// `anyOf` and `oneOf`. The two are the same if no value matches two alternatives.
    fn alternatives(&mut self, a: &'a Value, types: Types, gap: Gap<'a>) -> Proof<'a> {
        let (own, all) = (items(self.narrow.get(a, gap.keyword)), items(Some(gap.at)));
        let failure = Err(Gap { reason: Reason::Changed, ..gap });
        if own.len() == all.len() && own.iter().zip(all).all(|(a, b)| self.is_equivalent(a, b)) {
            return Ok(());
        }
        let mut pairs =
            all.iter().enumerate().flat_map(|(at, x)| all[..at].iter().map(move |y| (x, y)));
        if gap.keyword == "oneOf" && !pairs.all(|(x, y)| self.are_disjoint(x, y, types, true)) {
            return failure;
        }
        let mut is_accepted = |types| all.iter().any(|b| self.subset(a, types, b, "").is_ok());
        let mut each_type = (0..Types::BITS).map(|bit| types & 1 << bit).filter(|it| *it != 0);
        if each_type.all(&mut is_accepted) { Ok(()) } else { failure }
    }

    /// True if no value of these types matches both wide schemas. They must differ in type, in their listed values, or,
    /// with `descends`, in one of these ways in a required property.
    fn are_disjoint(&mut self, x: &'a Value, y: &'a Value, types: Types, descends: bool) -> bool {
        let wide = self.wide;
        let [x, y] = [x, y].map(|it| it.get("$ref").and_then(|to| wide.resolve(to)).unwrap_or(it));
        let lists = [x, y].map(|it| wide.values(it));
        if !self.spend(lists.iter().map(|it| 1 + it.map_or(0, <[Value]>::len)).product()) {
            return false;
        }
        let common = types & wide.types(x) & wide.types(y);
        // Other values can be equal although their text differs.
        let differs =
            |it: &Value, all: &[Value]| (it.is_string() || it.is_boolean()) && !all.contains(it);
        if common == 0 || matches!(lists, [Some(x), Some(y)] if x.iter().all(|it| differs(it, y))) {
            return true;
        }
        let property = |of, name: &Value| wide.get(of, "properties")?.get(name.as_str()?);
        let differs_in = |name| {
            let both = property(x, name).zip(property(y, name));
            self.spend(1) && both.is_some_and(|(x, y)| self.are_disjoint(x, y, ANY, false))
        };
        descends && common == OBJECT && items(wide.get(x, "required")).iter().any(differs_in)
    }
}
