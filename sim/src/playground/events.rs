//! Turns frames and a trace into the ordered events that the page shows.

use super::session::TICK;
use super::{messages, sentences};
use crate::trace::{Decision, Item, Recording, Source, What, cause};
use crate::world::Frame;
use holdfast_consensus::Micros;
use serde_json::{Value, json};

/// The kind of the transition that ends a step of a tour.
pub(super) const CAPTION: &str = "caption";
/// The kinds of the transitions that say whether acknowledged records are missing.
pub(super) const KEPT: &str = "kept";
pub(super) const LOST: &str = "lost";

/// Returns the events at or after a time.
pub(super) fn since(frames: &[Frame], recording: &Recording, from: Micros) -> Vec<Value> {
    let items = &recording.items;
    let mut frames = frames[frames.partition_point(|frame| frame.at < from)..].iter().peekable();
    let look = |frame: &Frame| {
        let mut event = json!(frame.changes);
        (event["type"], event["at"], event["node"]) =
            (json!("look"), json!(frame.at), json!(frame.node));
        event
    };
    let mut events = Vec::new();
    for (position, item) in items.iter().enumerate().skip(items.partition_point(|it| it.at < from))
    {
        while let Some(frame) = frames.next_if(|frame| frame.position <= position) {
            events.push(look(frame));
        }
        for mut event in of_item(recording, position).into_iter().chain(note(recording, position)) {
            (event["at"], event["node"]) = (json!(item.at), json!(item.node));
            events.push(event);
        }
    }
    events.extend(frames.map(look));
    events
}

fn of_item(recording: &Recording, position: usize) -> Option<Value> {
    let Item { at, what, .. } = &recording.items[position];
    let flight =
        |arrives: &Option<Micros>| json!(arrives.map(|arrives| arrives.saturating_sub(*at)));
    Some(match (what, recording.source(position)) {
        (What::Sent { copy, to, .. }, Some(Source::Message(message, arrives))) => {
            let answers_heartbeat = follows_heartbeat(&recording.items[..position]);
            let mut event = json!(messages::describe(message, answers_heartbeat, recording)?);
            (event["type"], event["id"], event["to"]) = (json!("sent"), json!(copy), json!(to));
            event["flight"] = flight(arrives);
            event
        }
        (_, Some(Source::Rescheduled(copy, arrives))) => {
            json!({ "type": "rescheduled", "id": copy, "flight": flight(arrives) })
        }
        (What::Cut { links }, _) => json!({ "type": "cut", "links": links, "by": 1 }),
        (What::Uncut { links }, _) => json!({ "type": "cut", "links": links, "by": -1 }),
        (What::Life { kind: CAPTION, text }, _) => json!({ "type": "caption", "text": text }),
        (What::Life { kind: KEPT, text }, _) => verdict(false, text),
        (What::Life { kind: LOST, text }, _) => {
            let mut event = verdict(true, text);
            if let Some(cause) = cause_of_loss(recording, position) {
                event["cause"] = json!(cause);
            }
            event
        }
        _ => return None,
    })
}

/// Returns the sentence of the unguarded deletion since the previous count of the records. Free play learns only from
/// that count which deletion was wrong, whereas a tour knows it in advance.
fn cause_of_loss(recording: &Recording, verdict: usize) -> Option<String> {
    let items = &recording.items;
    if cause::after_setup(items).is_some() {
        return None;
    }
    let previous_count = items[verdict].at.saturating_sub(TICK);
    (0..verdict)
        .rev()
        .take_while(|position| items[*position].at >= previous_count)
        .filter(|position| matches!(items[*position].what, What::Guard(Decision::Destroys, _)))
        .find_map(|position| sentences::sentence(recording, position))
        .map(|(_, text)| text)
}

fn note(recording: &Recording, position: usize) -> Option<Value> {
    let (tone, text) = sentences::sentence(recording, position)?;
    let (what, mut event) =
        (&recording.items[position].what, json!({ "type": "note", "tone": tone, "text": text }));
    if what.kind() == "disk-full" {
        event["full"] = json!(matches!(what, What::Fault { .. }));
    }
    Some(event)
}

pub(super) fn verdict(is_bad: bool, text: &str) -> Value {
    json!({ "type": "verdict", "tone": if is_bad { "bad" } else { "good" }, "text": text })
}

/// True if the input of the current step was a heartbeat.
fn follows_heartbeat(items: &[Item]) -> bool {
    let is_input = |item: &&Item| {
        matches!(
            item.what,
            What::Arrived { .. } | What::Timer | What::JobEnded { .. } | What::Called { .. }
        )
    };
    items.iter().rfind(is_input).is_some_and(|input| input.what.kind() == "Heartbeat")
}
