//! The rule for each keyword of the wide schema.

use super::{Key, Proof, Prover, has_only, target};
use crate::compatibility::document::{
    ANY, ARRAY, Document, INTEGER, NUMBER, OBJECT, STRING, Types, items, members, named_types,
    type_of,
};
use crate::compatibility::patterns::Pattern;
use crate::compatibility::{Gap, Reason};
use serde_json::Value;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ptr;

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

/// A subschema of either document.
type Located<'a> = (Document<'a>, &'a Value);

pub(super) fn is_bound(keyword: &str) -> bool {
    ["min", "max", "exclusive"].iter().any(|it| keyword.starts_with(it))
}

pub(super) fn is_lower(keyword: &str) -> bool {
    keyword.starts_with("min") || keyword == "exclusiveMinimum"
}

/// Compares two numbers. `None` if they differ by less than a float can show.
pub(super) fn compare(a: &Value, b: &Value) -> Option<Ordering> {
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
        let stricter_unless = |holds: bool| holds.ok_or(gap);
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
            _ if is_bound(keyword) => {
                return stricter_unless(self.is_bounded(a, types, keyword, at));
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
        holds.ok_or(Gap { reason: Reason::Changed, ..gap })
    }

    fn are_same(&mut self, a: &'a Value, b: &'a Value, keywords: &[&str]) -> bool {
        keywords.iter().all(|it| match (self.narrow.get(a, it), self.wide.get(b, it)) {
            (Some(a), Some(b)) => self.is_same(a, b),
            (a, b) => a.is_none() && b.is_none(),
        })
    }

    /// True if `a` has this lower or upper bound, or a tighter one.
    fn is_bounded(&self, a: &'a Value, types: Types, keyword: &str, bound: &Value) -> bool {
        let is_lower = is_lower(keyword);
        // For integers, an exclusive bound is the next inclusive one.
        let next = || {
            let (name, step) =
                if is_lower { ("exclusiveMinimum", 1) } else { ("exclusiveMaximum", -1) };
            Some(i32::try_from(self.narrow.get(a, name)?.as_i64()?).ok()?.checked_add(step)?.into())
        };
        let next: Option<Value> = next().filter(|_| types == INTEGER);
        let order = |name: &str| {
            let implied = next.as_ref().filter(|_| !name.starts_with("exclusive"));
            let order = compare(self.narrow.get(a, name).or(implied)?, bound)?;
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

    /// Compares each subschema of the keyword with the subschemas of `a` that may apply to the same property.
    fn properties(&mut self, a: &'a Value, b: &'a Value, gap: Gap<'a>) -> Proof<'a> {
        let mut declared = members(Some(gap.at));
        match gap.keyword {
            "properties" => {
                declared.try_for_each(|(name, schema)| self.named(a, name, schema, gap))
            }
            "patternProperties" => {
                declared.try_for_each(|(pattern, schema)| self.matching(a, pattern, schema, gap))
            }
            _ => self.additional(a, b, gap),
        }
    }

    /// Whether a pattern matches a name, if that is known.
    fn matches(&mut self, pattern: &str, name: &str) -> Option<bool> {
        self.spend(1 + (pattern.len() + name.len()) / 16).then_some(())?;
        Pattern::new(pattern).matches(name)
    }

    /// Proves that `schema` accepts the property with this name.
    fn named(&mut self, a: &'a Value, name: &'a str, schema: &'a Value, gap: Gap<'a>) -> Proof<'a> {
        let narrow = self.narrow;
        let mut certain = Vec::from_iter(narrow.get(a, "properties").and_then(|all| all.get(name)));
        let mut possible = Vec::new();
        for (pattern, own) in members(narrow.get(a, "patternProperties")) {
            match self.matches(pattern, name) {
                Some(true) => certain.push(own),
                Some(false) => {}
                None => possible.push(own),
            }
        }
        let mut prove = |own| self.part(Key::Name(name), own, schema, gap);
        match certain.split_first() {
            // The value satisfies all of them, so one proof is enough.
            Some((first, others)) => prove(first)
                .or_else(|failure| others.iter().any(|own| prove(own).is_ok()).ok_or(failure)),
            None => {
                possible.push(narrow.schema(a, "additionalProperties"));
                possible.into_iter().try_for_each(prove)
            }
        }
    }

    /// Proves that `schema` accepts every property whose name matches a pattern.
    fn matching(
        &mut self,
        a: &'a Value,
        pattern: &'a str,
        schema: &'a Value,
        gap: Gap<'a>,
    ) -> Proof<'a> {
        let narrow = self.narrow;
        let patterns = narrow.get(a, "patternProperties");
        if let Some(own) = patterns.and_then(|all| all.get(pattern)) {
            return self.part(Key::Name(pattern), own, schema, gap);
        }
        for (other, own) in members(patterns) {
            let is_disjoint = self.spend(1 + (pattern.len() + other.len()) / 16)
                && Pattern::new(pattern).excludes(&Pattern::new(other));
            if !is_disjoint {
                self.part(Key::Name(other), own, schema, gap)?;
            }
        }
        for (name, _) in members(narrow.get(a, "properties")) {
            if self.matches(pattern, name) != Some(false) {
                self.named(a, name, schema, gap)?;
            }
        }
        self.part(Key::Name(pattern), narrow.schema(a, "additionalProperties"), schema, gap)
    }

    /// Proves `additionalProperties`, which does not apply to the names and patterns that `b` declares.
    fn additional(&mut self, a: &'a Value, b: &'a Value, gap: Gap<'a>) -> Proof<'a> {
        let (narrow, wide) = (self.narrow, self.wide);
        let declares = |kind, key| wide.get(b, kind).is_some_and(|all| all.get(key).is_some());
        for (pattern, own) in members(narrow.get(a, "patternProperties")) {
            if !(self.spend(1) && declares("patternProperties", pattern)) {
                self.part(Key::Name(pattern), own, gap.at, gap)?;
            }
        }
        for (name, _) in members(narrow.get(a, "properties")) {
            let is_declared = self.spend(1)
                && (declares("properties", name)
                    || members(wide.get(b, "patternProperties"))
                        .any(|(pattern, _)| self.matches(pattern, name) == Some(true)));
            if !is_declared {
                self.named(a, name, gap.at, gap)?;
            }
        }
        self.part(Key::Name("undeclared"), narrow.schema(a, "additionalProperties"), gap.at, gap)
    }

    fn items(&mut self, a: &'a Value, b: &'a Value, gap: Gap<'a>) -> Proof<'a> {
        let most = self.narrow.get(a, "maxItems").and_then(|it| it.as_u64()?.try_into().ok());
        let tuples = self.narrow.tuple(a).zip(self.wide.tuple(b));
        let (a, b) = tuples.ok_or(Gap { reason: Reason::Changed, ..gap })?;
        (0..=a.0.len().max(b.0.len())).take(most.unwrap_or(usize::MAX)).try_for_each(|at| {
            self.part(Key::Index(at), a.0.get(at).unwrap_or(a.1), b.0.get(at).unwrap_or(b.1), gap)
        })
    }

    /// `anyOf` and `oneOf`.
    fn alternatives(&mut self, a: &'a Value, types: Types, gap: Gap<'a>) -> Proof<'a> {
        let (own, all) = (items(self.narrow.get(a, gap.keyword)), items(Some(gap.at)));
        let mut pairs = own.iter().zip(all);
        let is_aligned = match gap.keyword {
            "oneOf" => own.len() == all.len() && pairs.all(|(a, b)| self.is_equivalent(a, b)),
            _ => {
                (1..=all.len()).contains(&own.len())
                    && pairs.all(|(a, b)| self.subset(a, types, b, "anyOf").is_ok())
            }
        };
        if is_aligned {
            return Ok(());
        }
        // The caller splits a plain union.
        let is_union = has_only(a, "anyOf") || has_only(a, "oneOf");
        let whole = if is_union { Err(gap) } else { self.choose(a, types, &[], gap) };
        if whole.is_ok() || gap.keyword == "anyOf" || own.is_empty() {
            return whole;
        }
        own.iter().try_for_each(|a| self.choose(a, types, own, gap))
    }

    /// Finds an alternative that accepts the values of `a`, for each type. In a `oneOf`, no other may match them. The
    /// values are known to match none of the `siblings` but `a`.
    fn choose(
        &mut self,
        a: &'a Value,
        types: Types,
        siblings: &'a [Value],
        gap: Gap<'a>,
    ) -> Proof<'a> {
        let (narrow, wide, own) = (self.narrow, self.wide, target(self.narrow, a));
        let gap = Gap { own, ..gap };
        self.nested(own, gap, |_| Ok(()))?;
        let types = types & narrow.types(own);
        (0..Types::BITS).map(|bit| types & 1 << bit).filter(|it| *it != 0).try_for_each(|types| {
            let mut rivals = Vec::from_iter(items(Some(gap.at)));
            rivals.retain(|b| !self.are_disjoint((narrow, own), (wide, b), types, true));
            if rivals.len() > 1
                && let Some((name, tag)) = siblings.iter().find_map(|it| self.tag(own, it))
            {
                let mut differs =
                    |other| self.are_disjoint((narrow, tag), (wide, other), ANY, false);
                rivals.retain(|b| !wide.property(target(wide, b), name).is_some_and(&mut differs));
            }
            let mut failure = None;
            for &b in &rivals {
                let proof = self.subset(own, types, b, gap.keyword);
                let is_excluded = |other: &&'a Value| {
                    ptr::eq(*other, b)
                        || self.are_disjoint((wide, b), (wide, other), types, true)
                        || siblings.iter().any(|it| !ptr::eq(it, a) && self.is_superset(it, other))
                };
                if proof.is_ok() && (gap.keyword == "anyOf" || rivals.iter().all(is_excluded)) {
                    return Ok(());
                }
                failure = proof.map_or_else(
                    |gap| failure.or(Some(gap)),
                    |()| Some(Gap { reason: Reason::Overlaps, ..gap }),
                );
            }
            Err(failure.unwrap_or(gap))
        })
    }

    /// The only property in which two alternatives of a narrow `oneOf` differ, and its schema in `a`. A value without
    /// it would match both, so it is required even if it has a default.
    fn tag(&mut self, a: &'a Value, sibling: &'a Value) -> Option<(&'a String, &'a Value)> {
        let b = target(self.narrow, sibling);
        (self.spend(1) && self.spend(a.to_string().len() / 16)).then_some(())?;
        let rest = |of| {
            members(Some(of))
                .filter(|it| !matches!(&**it.0, "properties" | "title" | "description"))
        };
        let (own, other) =
            (self.narrow.get(a, "properties")?.as_object()?, b["properties"].as_object()?);
        (rest(a).eq(rest(b)) && own.keys().eq(other.keys())).then_some(())?;
        let mut different = own.iter().filter(|(name, schema)| other[*name] != **schema);
        different.next().filter(|_| different.next().is_none())
    }

    /// True if no value of these types matches both schemas. They must differ in type, in a listed value, or, with
    /// `descends`, in one of these ways in a property that either requires.
    fn are_disjoint(
        &mut self,
        x: Located<'a>,
        y: Located<'a>,
        types: Types,
        descends: bool,
    ) -> bool {
        let [x, y] = [x, y].map(|(of, node)| (of, target(of, node)));
        let listed = [x, y].map(|(of, node)| of.values(node).map_or(0, <[Value]>::len));
        let found = self.deeper((listed[0] + listed[1]) / 4, |it| {
            let types = types & x.0.types(x.1) & y.0.types(y.1);
            types == 0
                || [(x, y), (y, x)].into_iter().any(|((of, node), other)| {
                    let is_rejected = |value| it.accepts(other.0, other.1, value) == Some(false);
                    if of.values(node).is_some_and(|all| all.iter().all(is_rejected)) {
                        return true;
                    }
                    let required =
                        items(of.get(node, "required").filter(|_| descends && types == OBJECT));
                    required.iter().filter_map(Value::as_str).any(|name| {
                        let both = of.property(node, name).zip(other.0.property(other.1, name));
                        it.spend(1)
                            && both.is_some_and(|(x, y)| {
                                it.are_disjoint((of, x), (other.0, y), ANY, false)
                            })
                    })
                })
                || {
                    // Splitting only one side keeps the search from visiting each pair twice.
                    let (x, y) = if x.0.cases(x.1).next().is_some() { (x, y) } else { (y, x) };
                    x.0.cases(x.1).any(|all| {
                        all.iter().all(|case| it.are_disjoint((x.0, case), y, types, descends))
                    })
                }
        });
        found == Some(true)
    }
}
