//! Makes a tour small enough for the book.
//!
//! Each distinct pair of a field's name and value is stored once. An event is the time since the
//! previous one, followed by the numbers of its pairs. `addTour` in `tours.js` reverses this.

use super::Tour;
use holdfast_consensus::Micros;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Messages and timers are kept for this long before each step. That exceeds any election timeout.
const DETAILED: Micros = 350_000;
/// Notes are kept from this long before the first step. Earlier ones are about the setup.
const LEAD_IN: Micros = 110_000;
/// The resolution of times.
const TICK: Micros = 100;

pub(super) fn pack(tour: &Tour) -> Value {
    let time = |event: &Value| event["at"].as_u64().unwrap_or_default();
    let steps: Vec<_> = tour.events.iter().filter(|it| it["type"] == "caption").map(time).collect();
    let (mut pairs, mut numbers, mut events) = (Vec::new(), BTreeMap::new(), Vec::new());
    let mut previous = 0;
    for event in &tour.events {
        let (at, mut fields) = (time(event), event.as_object().cloned().unwrap_or_default());
        let is_timer = event.get("timer").is_some_and(Value::is_number) && fields.len() == 4;
        let is_detailed = steps.iter().any(|step| (at..at + DETAILED).contains(step));
        let is_setup = event["type"] == "note" && steps.iter().all(|step| at + LEAD_IN < *step);
        if is_setup || !is_detailed && (is_timer || event["type"] == "sent") {
            continue;
        }
        fields.retain(|name, _| name != "at" && name != "id");
        let mut packed = vec![at / TICK - std::mem::replace(&mut previous, at / TICK)];
        for pair in fields.into_iter().map(|pair| json!(pair)) {
            packed.push(*numbers.entry(pair.to_string()).or_insert_with(|| {
                pairs.push(pair);
                pairs.len() as u64 - 1
            }));
        }
        events.push(packed);
    }
    json!({ "nodes": tour.nodes, "tick": TICK, "pairs": pairs, "events": events })
}
