//! Entries that create, alter or conditionally delete a topic, or add a schema.

use super::{Description, describe_command, quoted};
use holdfast_fsm::checked::{CheckedCommand, TopicOperation};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::policy::PolicyChange;
use holdfast_fsm::topics::{TopicChange, TopicCommand};
use holdfast_fsm::{Command, Ticket};
use holdfast_server::http::changed;
use serde_json::json;

pub(super) fn describe(ticket: Option<Ticket>, command: CheckedCommand) -> Description {
    let is_checked = command.needs_own_type();
    let description = match command.operation {
        TopicOperation::Topic(it) => describe_topic(&it).with_ticket(ticket),
        TopicOperation::Child(it) => describe_child(ticket, it),
        TopicOperation::Link(it) => describe_command(&Command::AttachChild(it)),
    };
    if !is_checked {
        return description;
    }
    let Description { mut text, mut fields } = description;
    fields["policy"] = changed(&TopicChange::default(), command.policy).into();
    fields["checked"] = json!(command.checked);
    text += &format!(", policy {}, checked {}", fields["policy"], fields["checked"]);
    Description { text, fields }.named("checked_topic")
}

fn describe_child(ticket: Option<Ticket>, command: CreateChild) -> Description {
    let CreateChild { child, parent, parent_incarnation, delay_ms, tails } = command;
    let mut description = describe_topic(&TopicCommand::Create(child)).with_ticket(ticket);
    let link = json!({
        "parent": parent, "parent_incarnation": parent_incarnation,
        "delay_ms": delay_ms, "tails": tails,
    });
    description.text += &format!(", link {link}");
    description.fields["link"] = link;
    description.named("create_child")
}

fn list(change: &TopicChange) -> String {
    let fields = changed(change, PolicyChange::default())
        .into_iter()
        .map(|(name, value)| format!(", {name} {value}"));
    fields.collect()
}

fn text(command: &TopicCommand) -> String {
    match command {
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
        TopicCommand::Delete(c) => {
            format!(
                "topic delete {:?} of incarnation {}, version {}",
                c.name, c.incarnation, c.version
            )
        }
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
    }
}

fn describe_topic(command: &TopicCommand) -> Description {
    let (word, fields) = match command {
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
        TopicCommand::Delete(c) => (
            "delete_unaltered_topic",
            json!({ "name": c.name, "incarnation": c.incarnation, "version": c.version }),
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
    Description { text: text(command), fields }.named(word)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::decoded::describe_payload;
    use holdfast_fsm::CreateTopic;
    use holdfast_fsm::topics::CreateWhole;

    #[test]
    fn a_new_child_shows_its_link() {
        let topic =
            CreateTopic { name: "c".into(), partitions: 2, retention_ms: None, created_at_ms: 0 };
        let child = CreateWhole { topic, with: TopicChange::default(), schema: None };
        let command = CreateChild {
            child,
            parent: "p".into(),
            parent_incarnation: None,
            delay_ms: 5,
            tails: None,
        };
        let Description { text, fields } =
            describe_payload(&command.encode(None, 1).unwrap()).unwrap();
        assert!(
            text.starts_with("topic create \"c\"") && text.contains(r#""parent":"p""#),
            "{text}"
        );
        assert!(fields["command"] == "create_child" && fields["link"]["delay_ms"] == 5, "{fields}");

        let mut checked = CheckedCommand::from(TopicOperation::Child(command));
        checked.policy.visibility_timeout_ms = Some(Some(9));
        let Description { text: more, fields } =
            describe_payload(&checked.encode(None, 1).unwrap()).unwrap();
        assert_eq!(more, format!(r#"{text}, policy {{"visibility_timeout_ms":9}}, checked []"#));
        assert!(fields["type"] == 1024 && fields["link"]["delay_ms"] == 5, "{fields}");
    }
}
