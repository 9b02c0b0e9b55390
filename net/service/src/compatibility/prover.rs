//! The search for a proof that a narrow schema implies each keyword of a wide one.
//!
//! A goal that is encountered again is assumed to hold. This is induction on the size of the document: references
//! form no cycle within one value, so the second encounter concerns a part of the first value.

mod keywords;
mod values;

use super::document::{ANY, Document, TRUE, Types, items, members, type_of};
use super::{Gap, Reason};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

/// The limits on all comparisons of a request. A step visits about one JSON value.
const STEPS_MAX: usize = 1_000_000;
const DEPTH_MAX: usize = 200;
/// Most failures that a comparison remembers.
const FAILED_MAX: usize = 50_000;

type Proof<'a> = Result<(), Gap<'a>>;
/// Every value of these types that the first schema accepts is accepted by the second.
type Goal = (*const Value, Types, *const Value);

#[derive(Copy, Clone)]
enum Key<'a> {
    Name(&'a str),
    Index(usize),
}

/// A step from a value of the narrow schema `own` towards the part of it for which a proof failed.
#[derive(Copy, Clone)]
struct Place<'a> {
    own: &'a Value,
    key: Key<'a>,
    inner: Option<usize>,
}

struct Prover<'a> {
    narrow: Document<'a>,
    wide: Document<'a>,
    steps: usize,
    depth: usize,
    /// The goals that are proven or in progress, and the order in which they were started.
    assumed: BTreeSet<Goal>,
    started: Vec<Goal>,
    /// Assumptions only help a proof, so a goal that has failed is not tried again.
    failed: BTreeMap<Goal, Gap<'a>>,
    /// The first union of references in a document with each keyword and text.
    unions: BTreeMap<(*const Value, String), &'a Value>,
    places: Vec<Place<'a>>,
    /// The proof has failed, and a counterexample is being sought.
    is_refuting: bool,
}

/// A failure comes with a counterexample if one is found. That search has its own steps, because it ends the request.
pub(super) fn prove<'a>(
    narrow: Document<'a>,
    wide: Document<'a>,
    steps: &mut usize,
) -> Result<(), (Gap<'a>, Option<String>)> {
    let (assumed, started, failed, unions, places, depth, is_refuting) = Default::default();
    let mut prover = Prover {
        narrow,
        wide,
        steps: *steps,
        depth,
        assumed,
        started,
        failed,
        unions,
        places,
        is_refuting,
    };
    let proof = prover.subset(narrow.root, ANY, wide.root, "false");
    *steps = prover.steps;
    proof.map_err(|gap| match prover.spend(0) {
        true => (gap, prover.counterexample(gap).map(|it| it.to_string())),
        false => (Gap { reason: Reason::TooComplex, ..gap }, None),
    })
}

/// True if a small schema has this keyword, and no other that can reject a value.
fn has_only(node: &Value, keyword: &str) -> bool {
    let is_moot = |it: &String| it == keyword || keywords::constrained_types(it) == 0;
    node.as_object()
        .is_some_and(|it| it.contains_key(keyword) && it.len() < 16 && it.keys().all(is_moot))
}

/// Follows a plain reference, so that all uses of a definition share their goals.
fn target<'a>(of: Document<'a>, node: &'a Value) -> &'a Value {
    has_only(node, "$ref").then(|| of.resolve(&node["$ref"])).flatten().unwrap_or(node)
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
        self.deeper(listed, run).unwrap_or(Err(Gap { reason: Reason::TooComplex, ..gap }))
    }

    fn deeper<T>(&mut self, steps: usize, run: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.spend(1 + steps) && self.depth < DEPTH_MAX).then_some(())?;
        self.depth += 1;
        let result = run(self);
        self.depth -= 1;
        Some(result)
    }

    /// Generators repeat a union of references wherever it is used. Its copies share their goals.
    fn identity(&mut self, of: Document<'a>, node: &'a Value) -> *const Value {
        let is_union = |it: &&str| has_only(node, it) && node[it][0].get("$ref").is_some();
        let Some(keyword) = ["anyOf", "oneOf"].into_iter().find(is_union) else { return node };
        let text = format!("{keyword}{}", node[keyword]);
        self.spend(text.len() / 16);
        *self.unions.entry((of.root, text)).or_insert(node)
    }

    /// Compares the schemas `a` and `b` of one property or item, and records where a failure is.
    fn part(&mut self, key: Key<'a>, a: &'a Value, b: &'a Value, outer: Gap<'a>) -> Proof<'a> {
        self.subset(a, ANY, b, outer.keyword).map_err(|gap| {
            self.places.push(Place { own: outer.own, key, inner: gap.place });
            Gap { place: Some(self.places.len() - 1), ..gap }
        })
    }

    /// Proves that `b` accepts every value of these types that `a` accepts. `b` is a subschema of the keyword `parent`.
    fn subset(&mut self, a: &'a Value, types: Types, b: &'a Value, parent: &'a str) -> Proof<'a> {
        let (a, b) = (target(self.narrow, a), target(self.wide, b));
        let gap = Gap::new(parent, b, a);
        self.nested(a, gap, |it| {
            let types = types & it.narrow.types(a);
            let goal = (it.identity(it.narrow, a), types, it.identity(it.wide, b));
            let before = it.started.len();
            it.failed.get(&goal).copied().map_or(Ok(()), Err)?;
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
            let proof = proof.or_else(|gap| if it.is_same(a, b) { Ok(()) } else { Err(gap) });
            if it.failed.len() < FAILED_MAX {
                it.failed.extend(proof.err().map(|gap| (goal, gap)));
            }
            proof
        })
    }

    fn keywords(&mut self, a: &'a Value, types: Types, b: &'a Value) -> Proof<'a> {
        for (keyword, at) in members(Some(b)) {
            self.spend(1);
            let gap = Gap::new(keyword, at, a);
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
        let a = target(self.narrow, a);
        let gap = Gap { own: a, ..gap };
        self.nested(a, gap, |it| {
            let (narrow, types) = (it.narrow, types & it.narrow.types(a));
            let direct = if types == 0 { Ok(()) } else { it.keyword(a, types, b, gap) };
            let Err(mut failure) = direct else { return Ok(()) };
            let fits = |value| {
                type_of(value) & types == 0
                    || it.satisfies(it.wide, b, gap.keyword, value) == Some(true)
            };
            let is_decided = matches!(gap.keyword, "enum" | "const");
            if !is_decided && narrow.values(a).is_some_and(|all| all.iter().all(fits)) {
                return Ok(());
            }
            // The most useful failure comes from the first schema that has the same keyword.
            let mut is_useful = gap.keyword != "anyOf" && narrow.get(a, gap.keyword).is_some();
            for all in narrow.cases(a) {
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
        if self.narrow.draft != self.wide.draft && !a.is_string() {
            // Equal subschemas can have different meanings.
            return false;
        }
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
