//! Plans for the playground, and the events that they give.

use holdfast_consensus::Micros;
use holdfast_sim::playground::{Action, Move, Plan, Playground};
use serde_json::{Value, json};

pub(crate) const MILLI: Micros = 1_000;

pub(crate) fn plan(guard: &str, until: Micros, moves: &[(Micros, Action, usize, &str)]) -> Plan {
    let step = |(at, action, node, name): &(Micros, Action, usize, &str)| Move {
        at: at * MILLI,
        action: *action,
        node: *node,
        name: (*name).to_owned(),
        value: if *action == Action::Read { "linearizable" } else { "1 <b>\u{e4}=%" }.to_owned(),
    };
    Plan {
        seed: 1,
        guard: guard.to_owned(),
        moves: moves.iter().map(step).collect(),
        until: until * MILLI,
    }
}

pub(crate) fn post(playground: &mut Playground, path: &str, body: &Value) -> Value {
    let response = playground.respond("POST", path, body.to_string().as_bytes());
    assert_eq!(response.status, 200, "{}", response.body);
    serde_json::from_str(&response.body).expect("JSON")
}

pub(crate) fn events(plan: &Plan) -> Vec<Value> {
    let span = post(&mut Playground::default(), "/events", &json!({ "plan": plan, "from": 0 }));
    assert_eq!(span["violation"], Value::Null, "{plan:?}");
    span["events"].as_array().expect("a list").clone()
}

/// Returns each look of a node. An event has only the fields that have changed.
pub(crate) fn looks(events: &[Value], node: usize) -> impl Iterator<Item = Value> {
    let changes = events.iter().filter(move |it| it["type"] == "look" && it["node"] == node);
    changes.scan(serde_json::Map::new(), |look, changes| {
        look.extend(changes.as_object().expect("an object").clone());
        Some(json!(look))
    })
}

pub(crate) fn last_look(events: &[Value], node: usize) -> Value {
    looks(events, node).last().expect("it was seen")
}
