//! Golden encodings of every stored or transmitted type. A difference breaks compatibility, so only
//! add lines to `golden.txt` and never change one.
#![forbid(unsafe_code)]

use crate::common::*;
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Index, LogId, MemberId};
use holdfast_fsm::checked::{CheckedCommand, TopicOperation, TopicState};
use holdfast_fsm::command::decode;
use holdfast_fsm::command::kind::NEWEST;
use holdfast_fsm::expire::{Expire, ExpireAnswer, Expired};
use holdfast_fsm::header::Header;
use holdfast_fsm::policy::{Compatibility, PolicyChange, TopicPolicy};
use holdfast_fsm::reap::{self, Reap};
use holdfast_fsm::records::*;
use holdfast_fsm::topics::{
    AddSchema, AlterTopic, CreateWhole, DeleteUnaltered, TopicAnswer, TopicChange, TopicCommand,
    TopicOwner, TopicRule, Visibility,
};
use holdfast_fsm::transaction::{
    Compare, IdempotencyTicket, Operation, Outcome, Transaction, TransactionAnswer, TransactionRule,
};
use holdfast_fsm::{
    Answer, Command, CreateTopic, Current, Once, OnceAnswer, OpenError, Rule, Ticket,
};
use std::fmt::Write;

const GOLDEN: &str = include_str!("golden.txt");

fn commands() -> Vec<(&'static str, Command)> {
    let limited = CreateTopic {
        name: "orders".to_owned(),
        partitions: 12,
        retention_ms: Some(86_400_000),
        created_at_ms: 1_700_000_000_123,
    };
    let cas = |expected| Command::KvCas { key: bytes("key"), expected, value: bytes("new") };
    vec![
        ("create-topic", create("orders")),
        ("create-topic-retention", Command::CreateTopic(limited)),
        ("delete-topic", delete("orders", None)),
        ("delete-topic-incarnation", delete("orders", Some(258))),
        ("put-member", member(0x0102)),
        ("register-session", Command::RegisterSession),
        ("close-session", Command::CloseSession { client: 258 }),
        ("kv-put", put("key", "value")),
        ("kv-cas-absent", cas(None)),
        ("kv-cas-value", cas(Some(bytes("old")))),
        ("kv-delete", Command::KvDelete { key: bytes("key") }),
        ("assign-partition", assign(part("orders", 258, 3), 7)),
        ("attach-child", attach(("retry", 259), ("orders", 258), &[5, 6])),
        ("detach-child", detach("retry", None)),
        ("detach-child-incarnation", detach("retry", Some(260))),
        ("set-target", set_target(part("orders", 258, 3), 261, 8)),
        ("complete-move", complete(part("orders", 258, 3), 262, 4000, false)),
        ("complete-move-forced", complete(part("orders", 258, 3), 262, 0, true)),
        ("abort-move", abort(part("orders", 258, 3), 262)),
    ]
}

fn answers() -> Vec<(&'static str, Answer)> {
    let missed = |current| Answer::CasMissed { current };
    vec![
        ("topic-created", Answer::TopicCreated { incarnation: 258 }),
        ("topic-exists", Answer::TopicExists { incarnation: 258 }),
        ("topic-deleted", Answer::TopicDeleted { incarnation: 258 }),
        ("not-found", Answer::NotFound),
        ("wrong-incarnation", Answer::WrongIncarnation { current: 258 }),
        ("invalid-topic-name", Answer::Invalid(Rule::TopicName)),
        ("invalid-topic-partitions", Answer::Invalid(Rule::TopicPartitions)),
        ("invalid-topic-retention", Answer::Invalid(Rule::TopicRetention)),
        ("invalid-kv-key", Answer::Invalid(Rule::KvKey)),
        ("invalid-kv-value", Answer::Invalid(Rule::KvValue)),
        ("invalid-member", Answer::Invalid(Rule::Member)),
        ("invalid-sequence", Answer::Invalid(Rule::Sequence)),
        ("undecodable", Answer::Undecodable),
        ("member-stored", Answer::MemberStored),
        ("session-registered", Answer::SessionRegistered { client: 258 }),
        ("session-closed", Answer::SessionClosed),
        ("session-expired", Answer::SessionExpired),
        ("stale-sequence", Answer::StaleSequence { last: 258 }),
        ("kv-stored", Answer::KvStored),
        ("kv-deleted", Answer::KvDeleted),
        ("cas-missed-absent", missed(Current::Absent)),
        ("cas-missed-value", missed(Current::Value(bytes("old")))),
        ("cas-missed-large", missed(Current::Large { bytes: 65_536 })),
        ("invalid-owner", Answer::Invalid(Rule::Owner)),
        ("invalid-tails", Answer::Invalid(Rule::Tails)),
        ("partition-assigned", Answer::PartitionAssigned { placed: 258 }),
        ("already-assigned", Answer::AlreadyAssigned { placed: 258 }),
        ("no-such-partition", Answer::NoSuchPartition { partitions: 3 }),
        ("wrong-placement", Answer::WrongPlacement { current: 258 }),
        ("already-owner", Answer::AlreadyOwner),
        ("move-started", Answer::MoveStarted { incarnation: 258 }),
        ("move-under-way", Answer::MoveUnderWay { incarnation: 258 }),
        ("no-move", Answer::NoMove { placed: 258 }),
        ("move-completed", Answer::MoveCompleted { incarnation: 258 }),
        ("move-aborted", Answer::MoveAborted { incarnation: 258 }),
        ("attached", Answer::Attached { incarnation: 258 }),
        ("already-attached", Answer::AlreadyAttached { incarnation: 258 }),
        ("wrong-tails", Answer::WrongTails { partitions: 3 }),
        ("would-feed-itself", Answer::WouldFeedItself),
        ("detached", Answer::Detached { incarnation: 258 }),
    ]
}

fn stamp() -> Stamp {
    Stamp {
        cluster: CLUSTER,
        epoch: 3,
        group: 2,
        kind: ResourceKind::Topic,
        name: "orders".to_owned(),
        incarnation: 258,
    }
}

fn assignment() -> Assignment {
    let stamp = |incarnation| Stamp {
        kind: ResourceKind::Move,
        name: move_name("orders", 3),
        incarnation,
        ..stamp()
    };
    Assignment {
        stamp: stamp(261),
        topic: self::stamp(),
        partition: 3,
        owner: owner(7),
        target: Some(Target { stamp: stamp(262), owner: owner(8) }),
        length: 4000,
        forced_at: Some(260),
    }
}

fn link() -> Link {
    let child = Stamp { name: "retry".to_owned(), incarnation: 259, ..stamp() };
    Link {
        stamp: Stamp { kind: ResourceKind::Attachment, incarnation: 263, ..child.clone() },
        child,
        parent: stamp(),
        delay_ms: 60_000,
        tails: vec![5, 6],
    }
}

fn records() -> Vec<(&'static str, Vec<u8>)> {
    let topic = Topic {
        stamp: stamp(),
        partitions: 12,
        retention_ms: Some(86_400_000),
        created_at_ms: 1_700_000_000_123,
    };
    let tombstone = Tombstone { stamp: stamp(), epoch: 4, deleted_at: 259, time: 5000 };
    let member = Member {
        member: MemberId(0x0102),
        name: "n1".to_owned(),
        http: "http://127.0.0.1:7600".to_owned(),
        build: "0.1.0".to_owned(),
        newest_type: 1012,
        updated: 7,
    };
    let answer = Answer::KvStored.encode();
    let session = Session { sequence: 9, index: 258, used: 5000, answer };
    let value = KvValue { modified: 258, value: Bytes::from_static(b"value") };
    let header = Header {
        cluster: CLUSTER,
        epoch: 1,
        state_epoch: 3,
        group: 2,
        last: LogId::new(5, 258),
        time: 6000,
        membership: voters(2),
        membership_index: Index(1),
        digest: 0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10,
        newest_type: 1012,
        counts: Counts([1, 2, 3, 4, 5, 6, 7]),
    };
    vec![
        ("topic", topic.encode()),
        ("tombstone", tombstone.encode()),
        ("tombstone-key", tombstone_key(&stamp())),
        ("member", member.encode()),
        ("member-key", number_key(TableId::Members, 0x0102)),
        ("session", session.encode()),
        ("kv-value", value.encode()),
        ("kv-key", key(TableId::Kv, b"key")),
        ("assignment", assignment().encode()),
        ("assignment-key", assignment_key("orders", 3)),
        ("link", link().encode()),
        ("link-key", link_key("retry")),
        ("attachment-tombstone-key", tombstone_key(&link().stamp)),
        ("move-tombstone-key", tombstone_key(&assignment().stamp)),
        ("store-header", header.encode()),
    ]
}

fn topic_commands() -> [(&'static str, TopicCommand); 4] {
    let (name, incarnation) = ("orders".to_owned(), 258);
    let change = TopicChange {
        partitions: Some(12),
        retention_ms: Some(None),
        max_record_bytes: Some(Some(4096)),
        visibility: Some(Visibility::Public),
        owner: Some(Some(TopicOwner { name: "alice".to_owned(), id: "1f".to_owned() })),
        labels: [("old".to_owned(), None), ("team".to_owned(), Some("shop".to_owned()))].into(),
    };
    let topic = CreateTopic {
        name: name.clone(),
        partitions: 3,
        retention_ms: None,
        created_at_ms: 1_700_000_000_123,
    };
    let with = TopicChange { partitions: None, retention_ms: None, ..change.clone() };
    let schema = Some(bytes("true"));
    [
        (
            "alter-topic",
            TopicCommand::Alter(AlterTopic {
                name: name.clone(),
                incarnation,
                version: 259,
                change,
            }),
        ),
        (
            "delete-unaltered-topic",
            TopicCommand::Delete(DeleteUnaltered { name: name.clone(), incarnation, version: 259 }),
        ),
        (
            "add-schema",
            TopicCommand::AddSchema(AddSchema { name, incarnation, document: bytes("{}") }),
        ),
        ("create-whole-topic", TopicCommand::Create(CreateWhole { topic, with, schema })),
    ]
}

fn topic_answers() -> [(&'static str, TopicAnswer); 13] {
    [
        ("topic-whole-created", TopicAnswer::Created { incarnation: 258 }),
        ("topic-whole-exists", TopicAnswer::Exists { incarnation: 258 }),
        ("topic-altered", TopicAnswer::Altered { incarnation: 258, version: 259 }),
        ("schema-added", TopicAnswer::SchemaAdded { incarnation: 258, schema: 2 }),
        ("topic-not-found", TopicAnswer::NotFound),
        ("topic-wrong-incarnation", TopicAnswer::WrongIncarnation { current: 258 }),
        ("topic-wrong-version", TopicAnswer::WrongVersion { current: 259 }),
        ("topic-fewer-partitions", TopicAnswer::FewerPartitions { partitions: 12 }),
        ("topic-invalid-name", TopicAnswer::Invalid(TopicRule::Topic(Rule::TopicName))),
        ("topic-invalid-record-bytes", TopicAnswer::Invalid(TopicRule::RecordBytes)),
        ("topic-invalid-schemas-total", TopicAnswer::Invalid(TopicRule::SchemasTotal)),
        ("topic-undecodable", TopicAnswer::Undecodable),
        ("topic-deleted-unaltered", TopicAnswer::Deleted { incarnation: 258 }),
    ]
}

fn policies() -> [(&'static str, Vec<u8>); 4] {
    let [(_, alter), ..] = topic_commands();
    let policy = PolicyChange {
        compatibility: Some(Compatibility::Forward),
        visibility_timeout_ms: Some(Some(30_000)),
    };
    let checked = vec![TopicState {
        name: "orders".to_owned(),
        incarnation: 258,
        version: 259,
        schema: 2,
        attachment: 3,
    }];
    let command = CheckedCommand { operation: TopicOperation::Topic(alter), policy, checked };
    let row = holdfast_consensus::codec::encode("policy", &TopicPolicy::default().changed(policy));
    let invalid = TopicAnswer::Invalid(TopicRule::VisibilityTimeout);
    [
        ("command checked-topic", command.encode(None, 7).expect("encodes").to_vec()),
        ("record topic-policy", row.expect("encodes")),
        ("answer topic-unchecked", TopicAnswer::Unchecked.encode().to_vec()),
        ("answer topic-invalid-visibility-timeout", invalid.encode().to_vec()),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string");
        text
    })
}

/// A small state with a row in every table, as a stream.
fn stream() -> Vec<u8> {
    let mut machine = fresh();
    machine
        .apply(&run(vec![entry(1, Body::Membership(voters(2).into()))]), &mut Vec::new())
        .expect("applies");
    apply_one(&mut machine, None, &Command::RegisterSession);
    apply_one(&mut machine, session(2, 1), &create("a"));
    apply_one(&mut machine, None, &delete("a", None));
    apply_one(&mut machine, None, &create("b"));
    apply_one(&mut machine, None, &member(1));
    apply_one(&mut machine, None, &put("key", "value"));
    apply_one(&mut machine, None, &assign(part("b", 5, 1), 1));
    apply_one(&mut machine, None, &create("c"));
    apply_one(&mut machine, None, &attach(("c", 9), ("b", 5), &[0, 0, 0]));
    snapshot(&mut machine).1.concat()
}

fn all_encodings() -> String {
    let mut text = String::new();
    let mut line = |kind: &str, name: &str, bytes: &[u8]| {
        writeln!(text, "{kind} {name} {}", hex(bytes)).expect("writing to a string");
    };
    for (name, command) in commands() {
        line("command", name, &command.encode(None).expect("encodes"));
    }
    let session_ref = session(258, 9);
    line(
        "command",
        "kv-put-in-session",
        &put("key", "value").encode(session_ref).expect("encodes"),
    );
    for (name, answer) in answers() {
        line("answer", name, &answer.encode());
    }
    for (name, record) in records() {
        line("record", name, &record);
    }
    line("stream", "snapshot", &stream());
    let ticket = Ticket { key: 0x0102_0304_0506_0708, request: 0x1112_1314_1516_1718 };
    let once = Once::new(ticket, true, &put("key", "value")).expect("a put can be idempotent");
    line("command", "once", &once.encode(258).expect("encodes"));
    let answer = Answer::KvStored.encode();
    for (name, answer) in [
        ("once-done", OnceAnswer::Done(answer.clone())),
        ("once-before", OnceAnswer::Before { index: 258, answer }),
        ("once-other-request", OnceAnswer::OtherRequest { index: 258 }),
        ("once-full", OnceAnswer::Full),
    ] {
        line("answer", name, &answer.encode());
    }
    for (name, command) in multi_key_commands(ticket) {
        line("command", name, &command);
    }
    for (name, answer) in multi_key_answers() {
        line("answer", name, &answer);
    }
    for (name, command) in topic_commands() {
        line("command", name, &command.encode(Some(ticket), 258).expect("encodes"));
    }
    for (name, answer) in topic_answers() {
        line("answer", name, &answer.encode());
    }
    let (kind, name) = (ResourceKind::Topic, "orders".to_owned());
    let stamp = Stamp { cluster: CLUSTER, epoch: 1, group: 0, kind, name, incarnation: 258 };
    let reaped = Reap { keep_ms: 1000, stamps: vec![stamp] };
    line("command", "reap", &reaped.encode(258).expect("encodes"));
    let report = reap::report(MemberId(0x0102), Index(258));
    line("command", "report", &report.encode(None).expect("encodes"));
    for (kind, name, bytes) in crate::streams::samples(ticket) {
        line(kind, &name, &bytes);
    }
    let assign = crate::assign_to_member::to_member(3, 7, 0x0102);
    line("command", "assign-to-member", &assign.encode(258).expect("encodes"));
    let mut child = crate::child::child_of("orders", "retry");
    line("command", "create-child", &child.encode(None, 258).expect("encodes"));
    (child.parent_incarnation, child.tails) = (Some(258), Some(vec![5, 6]));
    line("command", "create-child-tails", &child.encode(Some(ticket), 258).expect("encodes"));
    line("answer", "topic-wrong-tails", &TopicAnswer::WrongTails { partitions: 3 }.encode());
    crate::mvcc::samples::samples(line);
    text.extend(policies().map(|(name, bytes)| format!("{name} {}\n", hex(&bytes))));
    text
}

fn multi_key_commands(ticket: Ticket) -> Vec<(&'static str, Bytes)> {
    let key = Bytes::from_static(b"key");
    let value = Bytes::from_static(b"value");
    let transaction = Transaction {
        compare: vec![
            Compare::Value { key: key.clone(), value: value.clone() },
            Compare::Absent { key: key.clone() },
            Compare::Exists { key: key.clone() },
            Compare::Modified { key: key.clone(), index: 258 },
            Compare::Topic { name: "orders".into(), incarnation: 258 },
        ],
        then: vec![
            Operation::Put { key: key.clone(), value: value.clone(), ttl_ms: Some(258) },
            Operation::Delete { key: key.clone() },
        ],
        otherwise: vec![
            Operation::Get { key: key.clone() },
            Operation::Renew { key: key.clone(), ttl_ms: 258 },
        ],
    };
    let expire = Expire { keys: vec![Expired { key, modified: 258 }] };
    let idempotency = IdempotencyTicket { ticket, keeps_misses: true };
    vec![
        ("transaction", transaction.encode(None, 258).expect("encodes")),
        ("transaction-once", transaction.encode(Some(idempotency), 258).expect("encodes")),
        ("expire", expire.encode(258).expect("encodes")),
    ]
}

fn multi_key_answers() -> Vec<(&'static str, Bytes)> {
    let outcomes = vec![
        Outcome::Stored,
        Outcome::Deleted,
        Outcome::Renewed,
        Outcome::Missing,
        Outcome::Value { modified: 258, value: Bytes::from_static(b"value") },
        Outcome::Large { modified: 258, bytes: 70_000 },
    ];
    vec![
        ("transaction-done", TransactionAnswer::Done { held: true, outcomes }.encode()),
        ("transaction-invalid", TransactionAnswer::Invalid(TransactionRule::Ttl).encode()),
        ("transaction-undecodable", TransactionAnswer::Undecodable.encode()),
        ("expire-deleted", ExpireAnswer::Deleted(2).encode()),
        ("expire-undecodable", ExpireAnswer::Undecodable.encode()),
    ]
}

#[test]
fn encodings_match_golden_file() {
    let all = all_encodings();
    for (have, want) in all.lines().zip(GOLDEN.lines()) {
        assert_eq!(have, want, "all of it:\n{all}");
    }
    assert_eq!(all.lines().count(), GOLDEN.lines().count(), "all of it:\n{all}");
}

#[test]
fn commands_responses_and_header_round_trip() {
    for (name, command) in commands() {
        let bytes = command.encode(session(7, 8)).unwrap();
        assert_eq!(decode(&bytes).unwrap(), (session(7, 8), command.clone()), "{name}");
        assert_eq!(decode(&command.encode(None).unwrap()).unwrap(), (None, command), "{name}");
        let trailing = [&bytes[..], b"x"].concat();
        assert!(decode(&trailing).is_err(), "{name}: every byte must be consumed");
        for cut in 0..bytes.len() {
            assert!(decode(&bytes[..cut]).is_err(), "{name}: cut at {cut}");
        }
    }
    for (name, answer) in answers() {
        assert_eq!(Answer::decode(&answer.encode()).unwrap(), answer, "{name}");
    }
    let header = Header { membership: voters(3), ..Header::default() };
    let bytes = header.encode();
    assert_eq!(Header::decode(&bytes).unwrap(), header);
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        assert!(Header::decode(&flipped).is_err(), "a flipped byte at {at}");
    }
}

#[test]
fn unsupported_header_error_names_both_versions() {
    let mut newer = Header::default().encode();
    newer[4] = 4;
    let text = Header::decode(&newer).unwrap_err().to_string();
    assert!(text.contains("format 4") && text.contains("up to 3"), "{text}");
    newer[4] = 1;
    let text = Header::decode(&newer).unwrap_err().to_string();
    assert!(text.contains("format 1") && text.contains("reads format 2"), "{text}");
    let next = NEWEST + 1;
    let newer = Header { newest_type: next, ..Header::default() };
    let text = Header::decode(&newer.encode()).unwrap_err().to_string();
    let named = [next, NEWEST].map(|number| text.contains(&number.to_string()));
    assert_eq!(named, [true, true], "{text}");
    let at_open = |bytes: &[u8]| OpenError::from(Header::decode(bytes).unwrap_err()).to_string();
    assert!(at_open(&newer.encode()).contains("meta.redb has applied entry type"));
    assert!(at_open(b"HFST\x04\0").contains("meta.redb was written in format 4"));
}
