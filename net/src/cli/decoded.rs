//! Decodes log entries as text and as JSON, for every tool that shows entries. Only the text is
//! truncated.

mod mvcc;
mod placement;
mod several;
mod streams;
mod topics;

use holdfast_consensus::codec::CodecError;
use holdfast_consensus::{Body, Entry, MemberId, Membership};
use holdfast_fsm::command::{Command, Envelope, PartitionRef};
use holdfast_fsm::records::Owner;
use holdfast_fsm::{Payload, SessionRef, Ticket};
use serde_json::{Value, json};

/// Characters of a decoded entry that people are shown.
const TEXT_MAX: usize = 240;

/// An entry in both forms.
struct Description {
    text: String,
    fields: Value,
}

impl Description {
    /// Adds the name of the command, which never changes for a type.
    fn named(mut self, word: &str) -> Self {
        self.fields["command"] = word.into();
        self
    }

    fn with_session(mut self, session: Option<SessionRef>) -> Self {
        self.fields["session"] = json!(session);
        self
    }

    fn with_ticket(mut self, ticket: Option<Ticket>) -> Self {
        if let Some(ticket) = ticket {
            self.text += &format!(" (once for request {:016x})", ticket.key);
            self.fields["once"] = format!("{:016x}", ticket.key).into();
        }
        self
    }
}

/// `blank`, `command` or `configuration`.
pub(super) const fn entry_kind(entry: &Entry) -> &'static str {
    match entry.body {
        Body::Blank => "blank",
        Body::Command(_) => "command",
        Body::Membership(_) => "configuration",
    }
}

/// An entry as one line, with control characters escaped.
pub(super) fn entry_text(entry: &Entry) -> String {
    let text = describe(entry).text;
    match text.char_indices().nth(TEXT_MAX) {
        Some((cut, _)) => format!("{}...", &text[..cut]),
        None => text,
    }
}

/// The same as an object, with nothing cut: `kind`, and of a command `command`, `type`, `session`
/// and what it carries. Ids are hexadecimal strings. Bytes are a string where they are UTF-8, and
/// `{"hex": ...}` where they are not.
pub(super) fn entry_json(entry: &Entry) -> Value {
    let mut fields = describe(entry).fields;
    fields["kind"] = json!(entry_kind(entry));
    fields
}

fn describe(entry: &Entry) -> Description {
    match &entry.body {
        Body::Blank => {
            Description { text: "the first entry of a term".to_owned(), fields: json!({}) }
        }
        Body::Membership(it) => Description { text: members_text(it), fields: members_json(it) },
        Body::Command(bytes) => describe_payload(bytes).unwrap_or_else(|e| Description {
            text: format!("{} bytes that this build does not decode: {e}", bytes.len()),
            fields: json!({ "undecodable": e.to_string(), "bytes": bytes.len() }),
        }),
    }
}

fn describe_payload(bytes: &[u8]) -> Result<Description, CodecError> {
    let envelope = Envelope::open(bytes)?;
    let session = envelope.session;
    let mut kind = envelope.kind;
    let mut description = match envelope.decode()? {
        Payload::Command(command) => {
            let mut description = describe_command(&command).with_session(session);
            if let Some(of) = session {
                description.text += &format!(" (session {} number {})", of.client, of.sequence);
            }
            description
        }
        Payload::Once(once, command) => {
            kind = command.kind();
            describe_command(&command).with_session(None).with_ticket(Some(once.ticket))
        }
        Payload::Transaction(ticket, it) => several::transaction(ticket.map(|it| it.ticket), &it),
        Payload::Expire(it) => several::expire(&it),
        Payload::Topic(ticket, it) => topics::describe(ticket, it).with_session(session),
        Payload::Reap(it) => several::reap(&it),
        Payload::Stream(_, it) => streams::describe(&it),
        Payload::AssignToMember(it) => placement::assign_to_member(it).with_session(session),
        Payload::Mvcc(it) => mvcc::describe(&it),
        Payload::Reassign(it) => placement::reassign(it).with_session(session),
        Payload::SkipRevisions(it) => mvcc::skip(it),
    };
    description.fields["type"] = kind.into();
    Ok(description)
}

fn describe_command(command: &Command) -> Description {
    Description { text: command_text(command), fields: fields(command) }.named(word(command))
}

fn members_text(membership: &Membership) -> String {
    let names = |ids: &[MemberId]| {
        let names: Vec<_> = ids.iter().map(|id| membership.name_of(*id)).collect();
        names.join(", ")
    };
    let mut text = format!("voters {}", names(&membership.voters));
    for (what, ids) in [("outgoing", &membership.outgoing), ("learners", &membership.learners)] {
        if !ids.is_empty() {
            text = format!("{text}; {what} {}", names(ids));
        }
    }
    text
}

fn members_json(membership: &Membership) -> Value {
    let all = |ids: &[MemberId]| -> Vec<Value> {
        let one =
            |id: &MemberId| json!({ "member": id.to_string(), "name": membership.names.get(id) });
        ids.iter().map(one).collect()
    };
    json!({
        "voters": all(&membership.voters),
        "outgoing": all(&membership.outgoing),
        "learners": all(&membership.learners),
    })
}

const fn word(command: &Command) -> &'static str {
    match command {
        Command::CreateTopic(_) => "create_topic",
        Command::DeleteTopic(_) => "delete_topic",
        Command::PutMember(_) => "put_member",
        Command::RegisterSession => "register_session",
        Command::CloseSession { .. } => "close_session",
        Command::KvPut { .. } => "kv_put",
        Command::KvCas { .. } => "kv_cas",
        Command::KvDelete { .. } => "kv_delete",
        Command::AssignPartition(_) => "assign_partition",
        Command::AttachChild(_) => "attach_child",
        Command::DetachChild(_) => "detach_child",
        Command::SetTarget(_) => "set_target",
        Command::CompleteMove(_) => "complete_move",
        Command::AbortMove(_) => "abort_move",
    }
}

fn fields(command: &Command) -> Value {
    match command {
        Command::CreateTopic(c) => json!({
            "name": c.name, "partitions": c.partitions, "retention_ms": c.retention_ms,
            "created_at_ms": c.created_at_ms,
        }),
        Command::DeleteTopic(c) => json!({ "name": c.name, "incarnation": c.incarnation }),
        Command::PutMember(c) => json!({
            "member": c.member.to_string(), "name": c.name, "http": c.http, "build": c.build,
            "newest_type": c.newest_type,
        }),
        Command::RegisterSession => json!({}),
        Command::CloseSession { client } => json!({ "client": client }),
        Command::KvPut { key, value } => json!({ "key": bytes(key), "value": bytes(value) }),
        Command::KvCas { key, expected, value } => json!({
            "key": bytes(key), "expected": expected.as_deref().map(bytes), "value": bytes(value),
        }),
        Command::KvDelete { key } => json!({ "key": bytes(key) }),
        Command::AssignPartition(c) => json!({ "of": partition(&c.to), "owner": owner(&c.owner) }),
        Command::AttachChild(c) => json!({
            "child": c.child, "child_incarnation": c.child_incarnation, "parent": c.parent,
            "parent_incarnation": c.parent_incarnation, "delay_ms": c.delay_ms, "tails": c.tails,
        }),
        Command::DetachChild(c) => json!({ "child": c.child, "incarnation": c.incarnation }),
        Command::SetTarget(c) => json!({
            "of": partition(&c.of), "placed": c.placed, "target": owner(&c.target),
        }),
        Command::CompleteMove(c) => json!({
            "of": partition(&c.of), "move": c.incarnation, "length": c.length, "forced": c.forced,
        }),
        Command::AbortMove(c) => json!({ "of": partition(&c.of), "move": c.incarnation }),
    }
}

fn partition(of: &PartitionRef) -> Value {
    json!({ "topic": of.topic, "incarnation": of.incarnation, "partition": of.partition })
}

fn owner(owner: &Owner) -> Value {
    json!({ "node": owner.node, "volume": owner.volume.to_string() })
}

fn bytes(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => {
            let hex = holdfast_node::hex::hex(bytes);
            json!({ "hex": hex })
        }
    }
}

/// A command as text. Names and values are quoted, so that they cannot be mistaken for the
/// description.
fn command_text(command: &Command) -> String {
    let only = |incarnation: Option<u64>| {
        incarnation.map_or_else(String::new, |i| format!(", only incarnation {i}"))
    };
    match command {
        Command::CreateTopic(c) => {
            let kept = c.retention_ms.map_or("for ever".to_owned(), |ms| format!("for {ms} ms"));
            format!("topic create {:?}, partitions {}, kept {kept}", c.name, c.partitions)
        }
        Command::DeleteTopic(c) => format!("topic delete {:?}{}", c.name, only(c.incarnation)),
        Command::PutMember(c) => format!(
            "member {} is {:?} at {:?}, build {:?}, knows types up to {}",
            c.member, c.name, c.http, c.build, c.newest_type
        ),
        Command::RegisterSession => "session register".to_owned(),
        Command::CloseSession { client } => format!("session close {client}"),
        Command::KvPut { key, value } => format!("kv put {} = {}", quoted(key), quoted(value)),
        Command::KvCas { key, expected, value } => {
            let old = expected.as_deref().map_or("absent".to_owned(), quoted);
            format!("kv cas {} from {old} to {}", quoted(key), quoted(value))
        }
        Command::KvDelete { key } => format!("kv delete {}", quoted(key)),
        Command::AssignPartition(c) => {
            format!("partition assign {} to {:?}", part(&c.to), c.owner.node)
        }
        Command::AttachChild(c) => format!(
            "topic attach {:?} of incarnation {} to {:?} of incarnation {}, delay {} ms, tails {:?}",
            c.child, c.child_incarnation, c.parent, c.parent_incarnation, c.delay_ms, c.tails
        ),
        Command::DetachChild(c) => format!("topic detach {:?}{}", c.child, only(c.incarnation)),
        Command::SetTarget(c) => {
            format!("move begin {} from placement {} to {:?}", part(&c.of), c.placed, c.target.node)
        }
        Command::CompleteMove(c) => {
            let forced = if c.forced { ", forced" } else { "" };
            let (of, length) = (part(&c.of), c.length);
            format!("move complete {of}, move {}, {length} records{forced}", c.incarnation)
        }
        Command::AbortMove(c) => format!("move abort {}, move {}", part(&c.of), c.incarnation),
    }
}

fn part(of: &PartitionRef) -> String {
    format!("{:?} partition {} of incarnation {}", of.topic, of.partition, of.incarnation)
}

/// Quotes and escapes at most [`TEXT_MAX`] bytes.
fn quoted(bytes: &[u8]) -> String {
    let (shown, more) = match bytes.split_at_checked(TEXT_MAX) {
        Some((shown, rest)) if !rest.is_empty() => (shown, "..."),
        _ => (bytes, ""),
    };
    format!("\"{}{more}\"", shown.escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use holdfast_consensus::LogId;
    use holdfast_fsm::{CreateTopic, SessionRef};

    fn entry(body: Body) -> Entry {
        Entry { id: LogId::new(2, 7), time: 5, body }
    }

    fn command(command: &Command, session: Option<SessionRef>) -> Entry {
        entry(Body::Command(command.encode(session).unwrap()))
    }

    #[test]
    fn topic_decodes_as_text_and_json() {
        let name = "orders".to_owned();
        let create =
            CreateTopic { name, partitions: 3, retention_ms: Some(60_000), created_at_ms: 9 };
        let session = Some(SessionRef { client: 4, sequence: 1 });
        let entry = command(&Command::CreateTopic(create), session);
        assert_eq!(
            entry_text(&entry),
            "topic create \"orders\", partitions 3, kept for 60000 ms (session 4 number 1)"
        );
        assert_eq!(
            entry_json(&entry),
            json!({
                "kind": "command", "command": "create_topic", "type": 1, "name": "orders",
                "partitions": 3, "retention_ms": 60_000, "created_at_ms": 9,
                "session": { "client": 4, "sequence": 1 },
            })
        );
    }

    #[test]
    fn transaction_decodes_with_all_parts() {
        use holdfast_fsm::transaction::{Compare, Operation, Transaction};
        let key = Bytes::from("a");
        let transaction = Transaction {
            compare: vec![Compare::Absent { key: key.clone() }],
            then: vec![Operation::Put { key, value: Bytes::from("1"), ttl_ms: Some(5) }],
            otherwise: Vec::new(),
        };
        let entry = entry(Body::Command(transaction.encode(None, 1).unwrap()));
        assert_eq!(
            entry_text(&entry),
            "transaction: if \"a\" is absent, then put \"a\" = \"1\" for 5 ms, else nothing"
        );
        let fields = entry_json(&entry);
        assert_eq!((&fields["kind"], &fields["type"]), (&json!("command"), &json!(1014)));
        assert_eq!(fields["then"][0]["put"]["ttl_ms"], 5);
    }

    #[test]
    fn binary_values_are_escaped() {
        let key = Bytes::from_static(b"a\"\nb");
        let value = Bytes::from(vec![0xff; 1000]);
        let entry = command(&Command::KvPut { key, value }, None);
        let text = entry_text(&entry);
        assert!(text.starts_with(r#"kv put "a\"\nb" = "\xff\xff"#), "{text}");
        assert!(text.ends_with("...") && text.len() == TEXT_MAX + 3, "{text}");
        let fields = entry_json(&entry);
        assert_eq!(fields["key"], "a\"\nb");
        assert_eq!(fields["value"]["hex"].as_str().unwrap().len(), 2000, "nothing is cut");
    }

    #[test]
    fn unknown_commands_are_reported_as_undecodable() {
        let entry = entry(Body::Command(Bytes::from_static(&[0xff, 0xff, 0])));
        assert!(entry_text(&entry).contains("does not decode"), "{}", entry_text(&entry));
        let fields = entry_json(&entry);
        assert!(fields["undecodable"].is_string() && fields["bytes"] == 3, "{fields}");
        assert_eq!(fields["kind"], "command");
    }

    #[test]
    fn a_configuration_names_its_members_and_their_parts() {
        let mut membership =
            Membership::of_voters([(MemberId(1), "n1".to_owned()), (MemberId(2), "n2".to_owned())]);
        membership.learners.push(MemberId(3));
        let entry = entry(Body::Membership(membership.into()));
        assert_eq!(entry_text(&entry), "voters n1, n2; learners 0000000000000003");
        let fields = entry_json(&entry);
        assert_eq!(fields["voters"][1]["name"], "n2");
        assert_eq!(fields["learners"][0], json!({ "member": "0000000000000003", "name": null }));
    }
}
