//! Entries that extend another command: with an owner's membership, a link, a policy or checked topics.

use super::{command_text, fields, opened, topics};
use holdfast_fsm::Command;
use holdfast_fsm::assign::{AssignToMember, Reassign};
use holdfast_fsm::checked::CheckedCommand;
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::topics::{TopicChange, TopicCommand};
use holdfast_server::http::changed;
use serde_json::{Value, json};

/// The entry in words and in fields, if it is one of these and can be decoded.
pub(super) fn decoded(bytes: &[u8]) -> Option<(String, Value)> {
    let envelope = Envelope::open(bytes).ok()?;
    let (text, word, mut fields) = match envelope.kind {
        kind::ASSIGN_TO_MEMBER => {
            let AssignToMember { assign, member } = AssignToMember::open(&envelope).ok()?;
            let assign = Command::AssignPartition(assign);
            let mut fields = fields(&assign);
            fields["member"] = member.to_string().into();
            (
                format!("{}, if it is member {member}", command_text(&assign)),
                "assign_to_member",
                fields,
            )
        }
        kind::REASSIGN => {
            let Reassign { to, forced } = Reassign::open(&envelope).ok()?;
            let start = Command::SetTarget(to);
            let mut fields = fields(&start);
            fields["forced"] = forced.into();
            let how = if forced { "without its records" } else { "on the same volume" };
            (format!("{}, completed at once {how}", command_text(&start)), "reassign", fields)
        }
        kind::CREATE_CHILD => {
            let (ticket, command) = CreateChild::open(&envelope).ok()?;
            let CreateChild { child, parent, parent_incarnation, delay_ms, tails } = command;
            let create = TopicCommand::Create(child);
            let link = json!({
                "parent": parent, "parent_incarnation": parent_incarnation,
                "delay_ms": delay_ms, "tails": tails,
            });
            let text = format!("{}, link {link}", topics::text_of(ticket, &create));
            let mut fields = topics::fields_of(ticket, &create);
            fields["link"] = link;
            (text, "create_child", fields)
        }
        kind::CHECKED_TOPIC => {
            let (ticket, command) = CheckedCommand::open(&envelope).ok()?;
            let CheckedCommand { operation, policy, checked } = command;
            let inner = CheckedCommand::from(operation).encode(ticket, 0).ok()?;
            let link = || opened(&inner).ok().map(|(_, it)| (command_text(&it), fields(&it)));
            let of_topic = topics::text(&inner).zip(topics::fields(&inner));
            let (text, mut fields) = of_topic.or_else(|| decoded(&inner)).or_else(link)?;
            fields["policy"] = changed(&TopicChange::default(), policy).into();
            fields["checked"] = json!(checked);
            let text =
                format!("{text}, policy {}, checked {}", fields["policy"], fields["checked"]);
            (text, "checked_topic", fields)
        }
        _ => return None,
    };
    fields["command"] = word.into();
    fields["type"] = envelope.kind.into();
    fields["session"] = json!(envelope.session);
    Some((text, fields))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::MemberId;
    use holdfast_fsm::CreateTopic;
    use holdfast_fsm::checked::TopicOperation;
    use holdfast_fsm::command::{AssignPartition, PartitionRef};
    use holdfast_fsm::records::{Owner, VolumeId};
    use holdfast_fsm::topics::CreateWhole;

    #[test]
    fn an_assignment_shows_its_member() {
        let to = PartitionRef { topic: "t".into(), incarnation: 3, partition: 1 };
        let assign =
            AssignPartition { to, owner: Owner { node: "n2".into(), volume: VolumeId(9) } };
        let bytes = AssignToMember { assign, member: MemberId(2) }.encode(1).unwrap();
        let (text, fields) = decoded(&bytes).unwrap();
        assert!(text.ends_with("to \"n2\", if it is member 0000000000000002"), "{text}");
        assert!(fields["type"] == 1021 && fields["member"] == "0000000000000002", "{fields}");
    }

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
        let (text, fields) = decoded(&command.encode(None, 1).unwrap()).unwrap();
        assert!(
            text.starts_with("topic create \"c\"") && text.contains(r#""parent":"p""#),
            "{text}"
        );
        assert!(fields["command"] == "create_child" && fields["link"]["delay_ms"] == 5, "{fields}");

        let mut checked = CheckedCommand::from(TopicOperation::Child(command));
        checked.policy.visibility_timeout_ms = Some(Some(9));
        let (more, fields) = decoded(&checked.encode(None, 1).unwrap()).unwrap();
        assert_eq!(more, format!(r#"{text}, policy {{"visibility_timeout_ms":9}}, checked []"#));
        assert!(fields["type"] == 1024 && fields["link"]["delay_ms"] == 5, "{fields}");
    }
}
