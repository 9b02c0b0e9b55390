//! Topic settings and schemas, and the checks that the state machine makes regardless of the API's.
#![forbid(unsafe_code)]

use crate::common::*;
use bytes::Bytes;
use holdfast_consensus::Body;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation, TopicState};
use holdfast_fsm::policy::Compatibility;
use holdfast_fsm::records::TOPICS_PREFIX;
use holdfast_fsm::topics::{
    AddSchema, AlterTopic, CreateWhole, DeleteUnaltered, SCHEMA_MAX, SCHEMA_VERSIONS_MAX,
    SCHEMAS_BYTES_MAX, TopicAnswer, TopicChange, TopicCommand, TopicOwner, TopicRule, Visibility,
};
use holdfast_fsm::view::WholeTopic;
use holdfast_fsm::{Answer, Command, CreateTopic, Metastore, OnceAnswer, Ticket};
use holdfast_log::MemDisk;
use std::assert_matches;

type Machine = Metastore<MemDisk>;

fn once(machine: &mut Machine, ticket: Option<Ticket>, what: &TopicCommand) -> OnceAnswer {
    checked_once(machine, ticket, &TopicOperation::Topic(what.clone()).into())
}

fn checked_once(
    machine: &mut Machine,
    ticket: Option<Ticket>,
    what: &CheckedCommand,
) -> OnceAnswer {
    let index = machine.applied().last.index.0 + 1;
    let bytes = what.encode(ticket, u128::from(index)).expect("it encodes");
    let mut replies = Vec::new();
    machine.apply(&run(vec![entry(index, Body::Command(bytes))]), &mut replies).expect("applied");
    OnceAnswer::decode(&replies[0].1).expect("a response")
}

fn apply(machine: &mut Machine, what: &TopicCommand) -> TopicAnswer {
    match once(machine, None, what) {
        OnceAnswer::Done(answer) => TopicAnswer::decode(&answer).expect("a response"),
        other => panic!("{other:?}"),
    }
}

fn alter(incarnation: u64, version: u64, change: TopicChange) -> TopicCommand {
    TopicCommand::Alter(AlterTopic { name: "a".to_owned(), incarnation, version, change })
}

fn partitions(partitions: u32) -> TopicChange {
    TopicChange { partitions: Some(partitions), ..TopicChange::default() }
}

fn schema(incarnation: u64, document: Vec<u8>) -> TopicCommand {
    TopicCommand::AddSchema(AddSchema {
        name: "a".to_owned(),
        incarnation,
        document: document.into(),
    })
}

fn topic(machine: &Machine) -> WholeTopic {
    machine.view().whole_topic("a").expect("read").value.expect("it exists")
}

/// Rows under keys that belong to topics.
fn rows(machine: &Machine) -> usize {
    machine.view().kv_scan(TOPICS_PREFIX.as_bytes(), None, 5000).expect("read").value.len()
}

#[test]
fn a_topic_is_deleted_only_in_the_version_that_was_read() {
    let mut machine = fresh();
    let delete = |incarnation, version| {
        TopicCommand::Delete(DeleteUnaltered { name: "a".to_owned(), incarnation, version })
    };
    apply_one(&mut machine, None, &create("a"));
    for (command, expected) in [
        (alter(1, 1, partitions(9)), TopicAnswer::Altered { incarnation: 1, version: 2 }),
        (delete(1, 1), TopicAnswer::WrongVersion { current: 2 }),
        (delete(2, 2), TopicAnswer::WrongIncarnation { current: 1 }),
        (delete(1, 2), TopicAnswer::Deleted { incarnation: 1 }),
        (delete(1, 2), TopicAnswer::NotFound),
    ] {
        assert_eq!(apply(&mut machine, &command), expected, "{command:?}");
    }
    let mut checked = CheckedCommand::from(TopicOperation::Topic(delete(1, 2)));
    checked.policy.compatibility = Some(Compatibility::Full);
    assert!(checked.encode(None, 1).is_err(), "an older build could not decode it as type 1024");
}

#[test]
fn a_schema_is_added_only_in_the_state_that_it_was_checked_against() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    let add = |version, latest| CheckedCommand {
        checked: vec![TopicState {
            name: "a".to_owned(),
            incarnation: 1,
            version,
            schema: latest,
            attachment: 0,
        }],
        ..TopicOperation::Topic(schema(1, b"{}".to_vec())).into()
    };
    let mut require =
        CheckedCommand::from(TopicOperation::Topic(alter(1, 1, TopicChange::default())));
    require.policy.compatibility = Some(Compatibility::Backward);
    for (command, expected) in [
        (require, TopicAnswer::Altered { incarnation: 1, version: 2 }),
        // These two were proposed before the topic required anything.
        (add(1, 0).operation.into(), TopicAnswer::Unchecked),
        (add(1, 0), TopicAnswer::Unchecked),
        (add(2, 0), TopicAnswer::SchemaAdded { incarnation: 1, schema: 1 }),
        (add(2, 0), TopicAnswer::Unchecked),
        (add(2, 1), TopicAnswer::SchemaAdded { incarnation: 1, schema: 2 }),
    ] {
        assert_eq!(
            checked_once(&mut machine, None, &command),
            OnceAnswer::Done(expected.encode()),
            "{command:?}"
        );
    }
    apply_one(&mut machine, None, &delete("a", None));
    assert_eq!(rows(&machine), 1, "only the total size of all schemas remains");
}

#[test]
fn a_schema_is_not_added_after_its_link_was_reversed() {
    let mut machine = fresh();
    let states = |of_a, of_b| {
        let state = |name: &str, incarnation, version, attachment| TopicState {
            name: name.to_owned(),
            incarnation,
            version,
            schema: 0,
            attachment,
        };
        vec![state("a", 1, 4, of_a), state("b", 2, 2, of_b)]
    };
    for command in [create("a"), create("b"), attach(("a", 1), ("b", 2), &[0; 3])] {
        apply_one(&mut machine, None, &command);
    }
    let mut require =
        CheckedCommand::from(TopicOperation::Topic(alter(1, 1, TopicChange::default())));
    require.policy.compatibility = Some(Compatibility::Backward);
    checked_once(&mut machine, None, &require);
    apply_one(&mut machine, None, &detach("a", None));
    let Command::AttachChild(reverse) = attach(("b", 2), ("a", 1), &[0; 3]) else {
        panic!("a link")
    };
    let reverse = CheckedCommand { checked: states(0, 0), ..TopicOperation::Link(reverse).into() };
    let reverse = entry(6, Body::Command(reverse.encode(None, 6).expect("it encodes")));
    assert_eq!(apply_entry(&mut machine, reverse), Answer::Attached { incarnation: 6 });

    let added = TopicAnswer::SchemaAdded { incarnation: 1, schema: 1 };
    for (checked, expected) in [(states(3, 0), TopicAnswer::Unchecked), (states(0, 6), added)] {
        let add =
            CheckedCommand { checked, ..TopicOperation::Topic(schema(1, b"{}".to_vec())).into() };
        assert_eq!(checked_once(&mut machine, None, &add), OnceAnswer::Done(expected.encode()));
    }
}

#[test]
fn alter_changes_only_given_fields() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    let owner = TopicOwner { name: "alice".to_owned(), id: "1f".to_owned() };
    let label = |value: Option<&str>| ("team".to_owned(), value.map(str::to_owned));
    let change = TopicChange {
        partitions: Some(5),
        retention_ms: Some(Some(1000)),
        max_record_bytes: Some(Some(4096)),
        visibility: Some(Visibility::Public),
        owner: Some(Some(owner.clone())),
        labels: [label(Some("shop"))].into(),
    };
    let altered = |version| TopicAnswer::Altered { incarnation: 1, version };
    assert_eq!(apply(&mut machine, &alter(1, 1, change)), altered(2));
    assert_eq!(apply(&mut machine, &alter(1, 2, partitions(7))), altered(3));
    let found = topic(&machine);
    assert_eq!(
        (found.topic.partitions, found.topic.retention_ms, found.version),
        (7, Some(1000), 3)
    );
    assert_eq!(found.topic.stamp.incarnation, 1, "its copies and their owners stay valid");
    assert_eq!(found.details.max_record_bytes, Some(4096));
    assert_eq!(
        (found.details.visibility, &found.details.owner),
        (Visibility::Public, &Some(owner))
    );
    assert_eq!(found.details.labels["team"], "shop");
    // A change without effect does not create a version.
    assert_eq!(apply(&mut machine, &alter(1, 3, partitions(7))), altered(3));
    let nothing = TopicChange {
        retention_ms: Some(None),
        max_record_bytes: Some(None),
        owner: Some(None),
        labels: [label(None)].into(),
        ..TopicChange::default()
    };
    assert_eq!(apply(&mut machine, &alter(1, 3, nothing)), altered(5));
    let found = topic(&machine);
    assert_eq!((found.topic.retention_ms, found.details.max_record_bytes), (None, None));
    assert!(found.details.owner.is_none() && found.details.labels.is_empty());
}

#[test]
fn stale_alter_is_rejected() {
    let mut machine = fresh();
    assert_eq!(apply(&mut machine, &alter(1, 1, partitions(5))), TopicAnswer::NotFound);
    apply_one(&mut machine, None, &create("a"));
    // Two writers have read the same version.
    let done = TopicAnswer::Altered { incarnation: 2, version: 3 };
    assert_eq!(apply(&mut machine, &alter(2, 2, partitions(5))), done);
    let late = apply(&mut machine, &alter(2, 2, partitions(9)));
    assert_eq!(late, TopicAnswer::WrongVersion { current: 3 });
    let fewer = apply(&mut machine, &alter(2, 3, partitions(4)));
    assert_eq!(fewer, TopicAnswer::FewerPartitions { partitions: 5 });
    apply_one(&mut machine, None, &delete("a", None));
    apply_one(&mut machine, None, &create("a"));
    let recreated = apply(&mut machine, &alter(2, 3, partitions(9)));
    assert_eq!(recreated, TopicAnswer::WrongIncarnation { current: 7 });
    let found = topic(&machine);
    assert_eq!((found.topic.partitions, found.version), (3, 7), "nothing of the old one is left");
}

#[test]
fn alter_beyond_a_limit_changes_nothing() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    let label = |n: usize| (format!("k{n}"), Some(String::new()));
    let labels = |from, to| TopicChange {
        retention_ms: Some(Some(5)),
        labels: (from..to).map(label).collect(),
        ..TopicChange::default()
    };
    assert!(apply(&mut machine, &alter(1, 1, labels(0, 64))).is_done());
    let before = machine.view().held().expect("read").digest;
    let more = TopicChange { retention_ms: Some(Some(6)), ..labels(64, 65) };
    assert_eq!(apply(&mut machine, &alter(1, 2, more)), TopicAnswer::Invalid(TopicRule::Labels));
    let none = apply(&mut machine, &alter(1, 2, partitions(0)));
    assert_matches!(none, TopicAnswer::Invalid(TopicRule::Topic(_)));
    assert_eq!(machine.view().held().expect("read").digest, before);
}

#[test]
fn retried_topic_command_executes_once() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    let ticket = Some(Ticket { key: 7, request: 1 });
    // A rejection is not stored, so the proposer can read again and retry with the same ticket.
    let stale = once(&mut machine, ticket, &schema(9, b"{}".to_vec()));
    let wrong = TopicAnswer::WrongIncarnation { current: 1 };
    assert_eq!(stale, OnceAnswer::Done(wrong.encode()));
    let added = TopicAnswer::SchemaAdded { incarnation: 1, schema: 1 }.encode();
    let first = once(&mut machine, ticket, &schema(1, b"{}".to_vec()));
    assert_eq!(first, OnceAnswer::Done(added.clone()));
    let again = once(&mut machine, ticket, &schema(1, b"{}".to_vec()));
    assert_eq!(again, OnceAnswer::Before { index: 3, answer: added });
    let other =
        once(&mut machine, Some(Ticket { key: 7, request: 2 }), &alter(1, 1, partitions(9)));
    assert_eq!(other, OnceAnswer::OtherRequest { index: 3 });
    assert_eq!((topic(&machine).schemas.latest, topic(&machine).topic.partitions), (1, 3));
}

#[test]
fn schemas_are_appended_and_deleted_with_topic() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    for (version, text) in [(1, "{}"), (2, "true"), (3, "{}")] {
        let added = apply(&mut machine, &schema(1, text.into()));
        assert_eq!(added, TopicAnswer::SchemaAdded { incarnation: 1, schema: version });
    }
    assert_eq!(topic(&machine).version, 1, "the topic itself is the same");
    let (_, found) = machine.view().schemas("a", 1, 9).expect("read").value.expect("a topic");
    let found: Vec<_> = found.iter().map(|s| (s.version, s.added, &s.document[..])).collect();
    assert_eq!(found, [(2, 3, &b"true"[..]), (3, 4, b"{}")]);
    let latest = machine.view().schema("a", None).expect("read").value.expect("a topic").1;
    assert_eq!(latest.map(|schema| schema.version), Some(3));
    assert_eq!(rows(&machine), 5);
    apply_one(&mut machine, None, &delete("a", None));
    assert_eq!(rows(&machine), 1, "the sum of all schemas stays");
    apply_one(&mut machine, None, &create("a"));
    let (topic, none) = machine.view().schema("a", None).expect("read").value.expect("a topic");
    assert_eq!((topic.schemas.latest, topic.schemas.bytes, none), (0, 0, None));
}

#[test]
fn schema_limits_of_topic_are_exact() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    let largest = vec![b' '; SCHEMA_MAX];
    let count = usize::try_from(SCHEMAS_BYTES_MAX).expect("small") / SCHEMA_MAX;
    for _ in 1..count {
        assert!(apply(&mut machine, &schema(1, largest.clone())).is_done());
    }
    let full = TopicAnswer::Invalid(TopicRule::SchemaBytes);
    assert!(
        apply(&mut machine, &schema(1, largest[2..].to_vec())).is_done(),
        "two bytes under the limit"
    );
    assert_eq!(apply(&mut machine, &schema(1, vec![b' '; 3])), full, "one more");
    assert!(apply(&mut machine, &schema(1, vec![b' '])).is_done(), "one less");
    assert!(apply(&mut machine, &schema(1, vec![b' '])).is_done(), "equal");
    assert_eq!(topic(&machine).schemas.bytes, SCHEMAS_BYTES_MAX);
    assert_eq!(apply(&mut machine, &schema(1, vec![b' '])), full);

    apply_one(&mut machine, None, &delete("a", None));
    let Answer::TopicCreated { incarnation } = apply_one(&mut machine, None, &create("a")) else {
        panic!("it is free");
    };
    for version in 1..=SCHEMA_VERSIONS_MAX {
        let added = TopicAnswer::SchemaAdded { incarnation, schema: version };
        assert_eq!(apply(&mut machine, &schema(incarnation, b"{}".to_vec())), added);
    }
    let more = apply(&mut machine, &schema(incarnation, b"{}".to_vec()));
    assert_eq!(more, TopicAnswer::Invalid(TopicRule::SchemaVersions));
}

#[test]
fn topic_and_schema_are_created_atomically() {
    let mut machine = fresh();
    let create_with = |schema: Option<&'static [u8]>| {
        TopicCommand::Create(CreateWhole {
            topic: CreateTopic {
                name: "a".to_owned(),
                partitions: 2,
                retention_ms: None,
                created_at_ms: 5,
            },
            with: TopicChange { visibility: Some(Visibility::Public), ..TopicChange::default() },
            schema: schema.map(Bytes::from_static),
        })
    };
    let empty = apply(&mut machine, &create_with(Some(b"")));
    assert_eq!(empty, TopicAnswer::Invalid(TopicRule::Schema));
    assert_eq!(machine.view().topic("a").expect("read").value, None);
    let created = apply(&mut machine, &create_with(Some(b"true")));
    assert_eq!(created, TopicAnswer::Created { incarnation: 2 });
    let found = topic(&machine);
    assert_eq!((found.version, found.schemas.latest, found.topic.partitions), (2, 1, 2));
    assert_eq!(found.details.visibility, Visibility::Public);
    assert_eq!(apply(&mut machine, &create_with(None)), TopicAnswer::Exists { incarnation: 2 });
}

#[test]
fn topic_details_survive_restart_and_snapshot() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    apply_one(&mut machine, None, &create("a"));
    apply(&mut machine, &alter(1, 1, partitions(5)));
    apply(&mut machine, &schema(1, b"true".to_vec()));
    let (before, summary) = (topic(&machine), machine.view().held().expect("read"));
    machine.checkpoint().expect("saved");
    drop(machine);
    let mut machine = open(&disk);
    assert_eq!(topic(&machine), before);
    let (meta, chunks) = snapshot(&mut machine);
    let mut other = fresh();
    let restored = restore(&mut other, &meta, &chunks);
    other.adopt(restored).expect("adopted");
    assert_eq!(
        (topic(&other), other.view().held().expect("read").digest),
        (before, summary.digest)
    );
    verify_store(&other.view());
    // Both replicas continue identically.
    for machine in [&mut machine, &mut other] {
        assert!(apply(machine, &schema(1, b"{}".to_vec())).is_done());
        apply_one(machine, None, &delete("a", None));
    }
    let digest = |machine: &Machine| machine.view().held().expect("read").digest;
    assert_eq!(digest(&machine), digest(&other));
}

/// Before these keys belonged to topics, an operator could write them.
#[test]
fn undecodable_topic_row_is_treated_as_absent() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    for what in ["0000000000000001.0/details", "0000000000000001.0/schemas", "schemas"] {
        let key = bytes(&format!("{TOPICS_PREFIX}{what}"));
        apply_one(&mut machine, None, &Command::KvPut { key, value: bytes("strange") });
    }
    assert_eq!(topic(&machine).version, 1);
    assert!(apply(&mut machine, &alter(1, 1, partitions(5))).is_done());
    assert!(apply(&mut machine, &schema(1, b"{}".to_vec())).is_done());
    apply_one(&mut machine, None, &delete("a", None));
}
