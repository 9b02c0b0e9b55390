//! Turns frames and a trace into the ordered events that the page shows.

use crate::trace::{Decision, Item, What, figure};
use crate::world::Frame;
use holdfast_consensus::Micros;
use serde_json::{Value, json};

/// Returns the events at or after a time.
pub(super) fn since(frames: &[Frame], items: &[Item], from: Micros) -> Vec<Value> {
    let mut frames = frames[frames.partition_point(|frame| frame.at < from)..].iter().peekable();
    let look = |frame: &Frame| json!({ "at": frame.at, "type": "look", "node": frame.node, "look": frame.look });
    let mut events = Vec::new();
    for position in items.partition_point(|item| item.at < from)..items.len() {
        while let Some(frame) = frames.next_if(|frame| frame.position <= position) {
            events.push(look(frame));
        }
        if let Some(mut event) = of_item(&items[..=position]) {
            (event["at"], event["node"]) = (json!(items[position].at), json!(items[position].node));
            events.push(event);
        }
    }
    events.extend(frames.map(look));
    events
}

/// Converts the last of these transitions.
fn of_item(items: &[Item]) -> Option<Value> {
    let note = |tone: &str, text: &str| json!({ "type": "note", "tone": tone, "text": text });
    Some(match &items.last()?.what {
        What::Sent { copy, to, kind, text, fate } => {
            let kind = if *kind == "AppendReply" && follows_heartbeat(items) {
                "HeartbeatReply"
            } else {
                kind
            };
            json!({ "type": "sent", "id": copy, "to": to, "kind": kind, "text": text, "lost": fate.is_lost() })
        }
        What::Arrived { copy, .. } | What::Missed { copy, .. } => {
            json!({ "type": "arrived", "id": copy })
        }
        What::Cut { links } => json!({ "type": "cut", "links": links, "by": 1 }),
        What::Uncut { links } => json!({ "type": "cut", "links": links, "by": -1 }),
        What::Guard(_, text) if text.contains(figure::FROM_TRASH) => return None,
        What::Guard(Decision::Destroys, text) => note("bad", text),
        What::Guard(Decision::Keeps, text) => note("good", text),
        What::Story(text) | What::Guard(_, text) => note("plain", text),
        What::Life { kind: figure::BROKER | "refuses" | "removed", text } => note("plain", text),
        What::Life { kind: "runs", text } => match text.split_once("; ") {
            Some((_, trouble)) => note(
                "fault",
                &format!("starts: {}", trouble.replace("held:", "it is fenced, because")),
            ),
            None => note("plain", "starts"),
        },
        What::Inside { text, .. } if text.contains("repair") => note("good", text),
        What::Fault { kind: "back-up", .. } => note("plain", "is backed up"),
        What::Fault { kind: "stuck", .. } => note("fault", "has a stalled disk"),
        What::Relief { kind: "stuck", .. } => note("plain", "has a working disk again"),
        What::Inside { kind: "role" | "truncate" | "install" | "step-down", text } => {
            note("quiet", text)
        }
        What::Fault { kind, text, .. } => {
            json!({ "type": "note", "tone": "fault", "text": text, "begins": kind })
        }
        What::Relief { kind, text } => {
            json!({ "type": "note", "tone": "plain", "text": text, "ends": kind })
        }
        What::Called { kind: "transfer", .. } => {
            note("plain", "is asked to hand over its leadership")
        }
        What::Answered { kind: "ready", .. } => return None,
        What::Called { text, .. } => note("plain", &format!("is asked to {text}")),
        What::Answered { text, .. } => note("plain", &format!("responds: {text}")),
        _ => return None,
    })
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
