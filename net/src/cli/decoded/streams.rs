//! Entries of streams.

use super::{Description, bytes, quoted};
use holdfast_fsm::streams::{StreamCommand, StreamOperation, StreamRequest};
use serde_json::{Value, json};

fn command_text(command: &StreamCommand) -> String {
    let (name, deed) = match command {
        StreamCommand::Place { group, .. } => return format!("keep streams in group {group}"),
        StreamCommand::Trim => return "trim streams".to_owned(),
        StreamCommand::Create { name, settings, .. } => {
            return format!("create stream {name:?} with {}", json!(settings));
        }
        StreamCommand::With { name, deed, .. } => (name, deed),
    };
    match deed {
        StreamOperation::Alter(_) => format!("alter stream {name:?}: {}", fields_of(deed).1),
        StreamOperation::Delete => format!("delete stream {name:?}"),
        StreamOperation::Append(append) => {
            let at = append.expected.map(|it| format!(" at version {it}")).unwrap_or_default();
            let events: Vec<_> = append.events.iter().map(|event| quoted(event)).collect();
            format!("append to stream {name:?}{at}: {}", events.join(", "))
        }
        StreamOperation::Acknowledge { consumer, through, rewind } => {
            let how = if *rewind { "is set to" } else { "is done through" };
            format!("consumer {consumer:?} of stream {name:?} {how} version {through}")
        }
        StreamOperation::Forget { consumer } => {
            format!("forget consumer {consumer:?} of stream {name:?}")
        }
    }
}

pub(super) fn describe(request: &StreamRequest) -> Description {
    let (word, mut fields) = match &request.command {
        StreamCommand::Place { group, instead_of } => {
            ("place", json!({ "group": group, "instead_of": instead_of }))
        }
        StreamCommand::Trim => ("trim", json!({})),
        StreamCommand::Create { name, settings, .. } => {
            ("create", json!({ "name": name, "settings": settings }))
        }
        StreamCommand::With { name, incarnation, deed } => {
            let (word, mut fields) = fields_of(deed);
            (fields["name"], fields["incarnation"]) = (json!(name), json!(incarnation));
            (word, fields)
        }
    };
    let mut text = command_text(&request.command);
    if let Some(setting) = request.delete_acknowledged {
        text += &format!(", delete_acknowledged {setting}");
        fields["delete_acknowledged"] = json!(setting);
    }
    Description { text, fields }.named(&format!("stream_{word}"))
}

fn fields_of(deed: &StreamOperation) -> (&'static str, Value) {
    match deed {
        StreamOperation::Alter(change) => {
            let all = [
                ("retention_ms", change.retention_ms.map(|it| json!(it))),
                ("retention_bytes", change.retention_bytes.map(|it| json!(it))),
                ("min_ack", change.min_ack.map(|it| json!(it))),
            ];
            ("alter", all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect())
        }
        StreamOperation::Delete => ("delete", json!({})),
        StreamOperation::Append(append) => {
            let events: Vec<_> = append.events.iter().map(|event| bytes(event)).collect();
            let (expected, ack, at_ms) = (append.expected, append.ack, append.at_ms);
            (
                "append",
                json!({ "expected": expected, "ack": ack, "at_ms": at_ms, "events": events }),
            )
        }
        StreamOperation::Acknowledge { consumer, through, rewind } => {
            ("acknowledge", json!({ "consumer": consumer, "through": through, "rewind": rewind }))
        }
        StreamOperation::Forget { consumer } => ("forget", json!({ "consumer": consumer })),
    }
}
