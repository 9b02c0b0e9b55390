//! The search for a proof that a narrow schema implies each keyword of a wide one.
//!
//! A goal that is encountered again is assumed to hold. This is induction on the size of the document: references
//! form no cycle within one value, so the second encounter concerns a part of the first value.

mod keywords;

use super::document::{ANY, Document, TRUE, Types, items, members};
use super::{Gap, Reason};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ptr;

/// The limits on all comparisons of a request. A step visits about one JSON value.
const STEPS_MAX: usize = 1_000_000;
const DEPTH_MAX: usize = 200;

type Proof<'a> = Result<(), Gap<'a>>;
/// Every value of these types that the first schema accepts is accepted by the second.
type Goal = (*const Value, Types, *const Value);

struct Prover<'a> {
    narrow: Document<'a>,
    wide: Document<'a>,
    steps: usize,
    depth: usize,
    /// The goals that are proven or in progress, and the order in which they were started.
    assumed: BTreeSet<Goal>,
    started: Vec<Goal>,
}

pub(super) fn prove<'a>(narrow: Document<'a>, wide: Document<'a>, steps: &mut usize) -> Proof<'a> {
    if narrow.draft != wide.draft {
        let at = wide.root.get("$schema").unwrap_or_else(|| &narrow.root["$schema"]);
        let reason = Reason::Unsupported("the two schemas use different drafts");
        return Err(Gap { keyword: "$schema", at, reason });
    }
    let (assumed, started) = (BTreeSet::new(), Vec::new());
    let mut prover = Prover { narrow, wide, steps: *steps, depth: 0, assumed, started };
    let proof = prover.subset(narrow.root, ANY, wide.root, "false");
    *steps = prover.steps;
    proof.map_err(|gap| match prover.spend(0) {
        true => gap,
        false => Gap { reason: Reason::TooComplex, ..gap },
    })
}

impl<'a> Prover<'a> {
    /// False once the steps are used up.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        self.steps <= STEPS_MAX
    }

    /// Runs a part of a proof one level deeper, within the limits.
    fn nested(
        &mut self,
        a: &'a Value,
        gap: Gap<'a>,
        run: impl FnOnce(&mut Self) -> Proof<'a>,
    ) -> Proof<'a> {
        let listed = self.narrow.values(a).map_or(0, <[Value]>::len);
        if !self.spend(1 + listed) || self.depth >= DEPTH_MAX {
            return Err(Gap { reason: Reason::TooComplex, ..gap });
        }
        self.depth += 1;
        let proof = run(self);
        self.depth -= 1;
        proof
    }

    /// Proves that `b` accepts every value of these types that `a` accepts. `b` is a subschema of the keyword `parent`.
    fn subset(&mut self, a: &'a Value, types: Types, b: &'a Value, parent: &'a str) -> Proof<'a> {
        let gap = Gap { keyword: parent, at: b, reason: Reason::Stricter };
        self.nested(a, gap, |it| {
            let types = types & it.narrow.types(a);
            let (goal, before) = ((ptr::from_ref(a), types, ptr::from_ref(b)), it.started.len());
            if types == 0 || *b == true || !it.assumed.insert(goal) {
                return Ok(());
            }
            it.started.push(goal);
            let proof = if b.is_object() { it.keywords(a, types, b) } else { Err(gap) };
            if proof.is_err() {
                // The goals that were proven since may have assumed this one.
                for goal in it.started.drain(before..) {
                    it.assumed.remove(&goal);
                }
            }
            proof.or_else(|gap| if it.is_same(a, b) { Ok(()) } else { Err(gap) })
        })
    }

    fn keywords(&mut self, a: &'a Value, types: Types, b: &'a Value) -> Proof<'a> {
        for (keyword, at) in members(Some(b)) {
            self.spend(1);
            let gap = Gap { keyword, at, reason: Reason::Stricter };
            let types = types & keywords::constrained_types(keyword);
            match keyword.as_str() {
                _ if types == 0 || self.wide.get(b, keyword).is_none() => {}
                "$ref" => self.subset(a, types, self.wide.resolve(at).ok_or(gap)?, keyword)?,
                "allOf" => {
                    items(Some(at)).iter().try_for_each(|b| self.subset(a, types, b, keyword))?
                }
                _ => self.implies(a, types, b, gap)?,
            }
        }
        Ok(())
    }

    /// Proves the keyword of `b` that `gap` names: from the keywords of `a`, from one schema that `a` includes, or from
    /// each of its alternatives.
    fn implies(&mut self, a: &'a Value, types: Types, b: &'a Value, gap: Gap<'a>) -> Proof<'a> {
        self.nested(a, gap, |it| {
            let (narrow, types) = (it.narrow, types & it.narrow.types(a));
            let direct = if types == 0 { Ok(()) } else { it.keyword(a, types, b, gap) };
            let Err(mut failure) = direct else { return Ok(()) };
            let target = narrow.get(a, "$ref").and_then(|reference| narrow.resolve(reference));
            let parts =
                target.into_iter().chain(items(narrow.get(a, "allOf"))).map(std::slice::from_ref);
            let alternatives = ["anyOf", "oneOf"].map(|keyword| items(narrow.get(a, keyword)));
            // The most useful failure comes from the first schema that has the same keyword.
            let mut is_useful = narrow.get(a, gap.keyword).is_some();
            for all in parts.chain(alternatives).filter(|all| !all.is_empty()) {
                let Err(other) = all.iter().try_for_each(|a| it.implies(a, types, b, gap)) else {
                    return Ok(());
                };
                if !is_useful {
                    (failure, is_useful) = (other, narrow.get(&all[0], gap.keyword).is_some());
                }
            }
            let is_open = ptr::eq(a, &TRUE) && !matches!(failure.reason, Reason::TooComplex);
            Err(if is_open { Gap { reason: Reason::Unconstrained, ..failure } } else { failure })
        })
    }

    /// True if the narrow schema `a` accepts every value that the wide schema `b` accepts.
    fn is_superset(&mut self, a: &'a Value, b: &'a Value) -> bool {
        std::mem::swap(&mut self.narrow, &mut self.wide);
        let proof = self.subset(b, ANY, a, "");
        std::mem::swap(&mut self.narrow, &mut self.wide);
        proof.is_ok()
    }

    fn is_equivalent(&mut self, a: &'a Value, b: &'a Value) -> bool {
        self.subset(a, ANY, b, "").is_ok() && self.is_superset(a, b)
    }

    /// True if the two values are equal, and so is everything that they refer to.
    fn is_same(&mut self, a: &'a Value, b: &'a Value) -> bool {
        let (mut pending, mut followed) = (vec![(a, b)], BTreeSet::new());
        while let Some((a, b)) = pending.pop() {
            let before = pending.len();
            match (a, b) {
                (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
                    pending.extend(a.iter().zip(b))
                }
                (Value::Object(a), Value::Object(b)) if a.len() == b.len() => {
                    if !self.spend(a.len()) || !a.keys().eq(b.keys()) {
                        return false;
                    }
                    pending.extend(a.values().zip(b.values()));
                    if let Some(reference) = a.get("$ref")
                        && reference.as_str().is_some_and(|it| followed.insert(it))
                    {
                        let targets =
                            self.narrow.resolve(reference).zip(self.wide.resolve(reference));
                        let Some(targets) = targets else { return false };
                        pending.push(targets);
                    }
                }
                _ if a == b => {}
                _ => return false,
            }
            if !self.spend(pending.len() - before + a.as_str().map_or(0, |it| it.len() / 256)) {
                return false;
            }
        }
        true
    }
}
