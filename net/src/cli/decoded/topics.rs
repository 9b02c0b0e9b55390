//! Entries that create or alter a topic, or add a schema.

use super::quoted;
use holdfast_fsm::Ticket;
use holdfast_fsm::command::Envelope;
use holdfast_fsm::policy::PolicyChange;
use holdfast_fsm::topics::{TopicChange, TopicCommand};
use holdfast_server::http::changed;
use serde_json::{Value, json};

/// The command in these bytes, if it is one of a topic that can be read.
fn opened(bytes: &[u8]) -> Option<(Option<Ticket>, TopicCommand)> {
    let envelope = Envelope::open(bytes).ok()?;
    TopicCommand::open(&envelope).ok()
}

fn list(change: &TopicChange) -> String {
    let fields = changed(change, PolicyChange::default())
        .into_iter()
        .map(|(name, value)| format!(", {name} {value}"));
    fields.collect()
}

/// In words.
pub(super) fn text(bytes: &[u8]) -> Option<String> {
    opened(bytes).map(|(ticket, command)| text_of(ticket, &command))
}

pub(super) fn text_of(ticket: Option<Ticket>, command: &TopicCommand) -> String {
    let text = match command {
        TopicCommand::Alter(c) => format!(
            "topic alter {:?} of incarnation {}, version {}{}",
            c.name,
            c.incarnation,
            c.version,
            list(&c.change)
        ),
        TopicCommand::AddSchema(c) => format!(
            "schema add to {:?} of incarnation {}: {}",
            c.name,
            c.incarnation,
            quoted(&c.document)
        ),
        TopicCommand::Create(c) => {
            let schema = c.schema.as_deref().map(|s| format!(", schema {}", quoted(s)));
            format!(
                "topic create {:?}, partitions {}, retention_ms {}{}{}",
                c.topic.name,
                c.topic.partitions,
                json!(c.topic.retention_ms),
                list(&c.with),
                schema.unwrap_or_default()
            )
        }
    };
    match ticket {
        Some(ticket) => format!("{text} (once for request {:016x})", ticket.key),
        None => text,
    }
}

/// In fields.
pub(super) fn fields(bytes: &[u8]) -> Option<Value> {
    opened(bytes).map(|(ticket, command)| fields_of(ticket, &command))
}

pub(super) fn fields_of(ticket: Option<Ticket>, command: &TopicCommand) -> Value {
    let (word, mut fields) = match command {
        TopicCommand::Alter(c) => (
            "alter_topic",
            json!({
                "name": c.name, "incarnation": c.incarnation, "version": c.version,
                "change": changed(&c.change, PolicyChange::default()),
            }),
        ),
        TopicCommand::AddSchema(c) => (
            "add_schema",
            json!({
                "name": c.name, "incarnation": c.incarnation, "document": super::bytes(&c.document),
            }),
        ),
        TopicCommand::Create(c) => (
            "create_whole_topic",
            json!({
                "name": c.topic.name, "partitions": c.topic.partitions,
                "retention_ms": c.topic.retention_ms, "created_at_ms": c.topic.created_at_ms,
                "with": changed(&c.with, PolicyChange::default()), "schema": c.schema.as_deref().map(super::bytes),
            }),
        ),
    };
    fields["command"] = word.into();
    fields["type"] = command.kind().into();
    fields["session"] = Value::Null;
    if let Some(ticket) = ticket {
        fields["once"] = format!("{:016x}", ticket.key).into();
    }
    fields
}
