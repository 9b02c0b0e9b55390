//! Judges the calls that read or change the cluster's own records. Such a call may take several steps, so each of its
//! conditions may hold at another index.

use super::reads::is_fresh;
use super::request::{Request, is_verdict, json, number};
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::rights::Right;
use crate::slots::Slot;
use crate::world::world;
use holdfast_node::error::Error;
use holdfast_service::{Age, Read};
use serde::Serialize;
use serde_json::{Value, json};

/// Named conditions. A call lists the same ones at every index.
pub(super) type Conditions = Vec<(&'static str, bool)>;

/// A state that a call may have seen or produced.
#[derive(Copy, Clone)]
pub(super) struct At<'a> {
    pub(super) request: &'a Request,
    pub(super) log: &'a Log,
    pub(super) index: u64,
    pub(super) error: Option<&'a Error>,
}

impl<'a> At<'a> {
    pub(super) const fn start(request: &'a Request, log: &'a Log) -> Self {
        Self { request, log, index: request.floor, error: None }
    }

    pub(super) const fn at(self, index: u64) -> Self {
        Self { index, ..self }
    }

    pub(super) fn record(self, prefix: &str, name: &str) -> &'a Value {
        self.log.record(&format!("{prefix}{name}"), self.index)
    }

    /// The index that wrote a record.
    pub(super) fn version(self, prefix: &str, name: &str) -> Option<u64> {
        Some(self.log.value(format!("_holdfast/{prefix}{name}").as_bytes(), self.index)?.0)
    }

    /// True if this entry wrote the record, and did so during the call.
    pub(super) fn writes(self, prefix: &str, name: &str) -> bool {
        self.index > self.request.floor && self.version(prefix, name) == Some(self.index)
    }

    /// True if the caller has had the right in this state or a later one.
    pub(super) fn allows(self, right: Right) -> bool {
        self.request.claim(right).since(&self.request.world, self.log, self.index).is_ok()
    }
}

/// A rejection needs a state since `first` in which one of the `reasons` with its code applies. A success needs a state
/// for each reason in which it does not apply, and one for each of the `facts` in which it holds.
pub(super) fn judge(
    request: &Request,
    first: u64,
    result: &Result<Value, Error>,
    reasons: &dyn Fn(At<'_>) -> Conditions,
    facts: &dyn Fn(At<'_>, &Value) -> Conditions,
) -> Result<(), String> {
    let log = &request.world.ledger.borrow().metadata;
    let (mut indexes, error) = (first..=log.end(), result.as_ref().err());
    let at = |index| At { request, log, index, error };
    let response = match result {
        Err(error) => {
            let applies = |index| reasons(at(index)).contains(&(error.code, true));
            let is_justified = !is_verdict(error) || indexes.clone().any(applies);
            ensure!(is_justified, "no state in {indexes:?} justifies {error:?}");
            return Ok(());
        }
        Ok(read) if read["arrived"].is_u64() => {
            let (applied, age) = (number(read, "applied"), Age(read["age"].as_u64()));
            is_fresh(request, request.level, number(read, "arrived"), (applied, age))?;
            indexes = applied..=applied;
            &read["value"]
        }
        Ok(response) => response,
    };
    let mut met = Conditions::new();
    for at in indexes.clone().map(at) {
        let absent = reasons(at).into_iter().map(|(code, applies)| (code, !applies));
        let earlier = std::mem::replace(&mut met, absent.chain(facts(at, response)).collect());
        met.iter_mut().zip(earlier).for_each(|(now, earlier)| now.1 |= earlier.1);
        if met.iter().all(|(_, is_met)| *is_met) {
            return Ok(());
        }
    }
    Err(format!("{:?} got {response}, but {indexes:?} pass only {met:?}", request.caller))
}

/// Runs a read, and adds what [`judge`] needs to check its freshness.
pub(super) async fn timed<T: Serialize>(
    read: impl Future<Output = Result<Read<T>, Error>>,
) -> Result<Value, Error> {
    let (arrived, Read { value, applied, age }) = (world().now(), read.await?);
    Ok(json!({ "value": json(&value), "applied": applied, "age": age.0, "arrived": arrived }))
}

/// `record` with those of the `fields` that are not null.
pub(super) fn patched(record: &Value, fields: &Value) -> Value {
    let (mut record, fields) = (record.clone(), fields.as_object().into_iter().flatten());
    fields.filter(|(_, it)| !it.is_null()).for_each(|(name, it)| record[name] = it.clone());
    record
}

/// An object with these fields of `record`, which are separated by spaces.
pub(super) fn select(record: &Value, fields: &str) -> Value {
    fields.split(' ').map(|field| (field, record[field].clone())).collect()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// One of the `usual` texts, or seldom one at the edge of what is valid.
pub(super) fn draw_text(slot: &Slot, purpose: &str, usual: &[&str], limit: usize) -> String {
    let long = "x".repeat(limit + 1);
    let odd = ["", "a\n", "a/b", "A-1_.", "a@b", "..", &long[1..], &long];
    let is_odd = slot.one_in(&format!("odd {purpose}"), if slot.is_large { 6 } else { 16 });
    slot.pick(purpose, if is_odd { &odd } else { usual }).to_owned()
}

/// Usually `current`, and otherwise a neighbor.
pub(super) fn draw_near(slot: &Slot, purpose: &str, current: u64) -> u64 {
    current.saturating_add_signed(slot.pick(purpose, &[0, 0, 0, 0, 0, 0, 1, -1]))
}

pub(super) fn is_text(text: &str, limit: usize) -> bool {
    text.len() <= limit && !text.contains(char::is_control)
}

pub(super) fn is_name(name: &str, limit: usize, punctuation: &str) -> bool {
    let is_legal = |it: char| it.is_ascii_alphanumeric() || punctuation.contains(it);
    (1..=limit).contains(&name.len()) && name.chars().all(is_legal)
}
