//! Seed histories that cover every entry type. A resource's incarnation is the index of the entry
//! that created it.

use super::{CONFIGURE, OPTIONS, RESTART, SNAPSHOT};
use bytes::Bytes;
use holdfast_consensus::MemberId;
use holdfast_consensus::codec::CodecError;
use holdfast_fsm::assign::{AssignToMember, Reassign};
use holdfast_fsm::checked::{CheckedCommand, TopicOperation, TopicState};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::command::{
    AbortMove, AssignPartition, AttachChild, CompleteMove, DetachChild, PartitionRef, SetTarget,
};
use holdfast_fsm::expire::{Expire, Expired};
use holdfast_fsm::mvcc::{
    Comparison, DEPTH_MAX, Delete, KeyRange, MvccCommand, Op, Operand, Put, Range, Relation,
    Retention, SkipRevisions, Txn,
};
use holdfast_fsm::policy::{Compatibility, PolicyChange};
use holdfast_fsm::reap::Reap;
use holdfast_fsm::records::{Owner, ResourceKind, Stamp, TOPICS_PREFIX, VolumeId};
use holdfast_fsm::streams::{
    Append, Change, Settings, StreamCommand, StreamOperation, StreamRequest,
};
use holdfast_fsm::topics::{
    AddSchema, AlterTopic, CreateWhole, DeleteUnaltered, TopicChange, TopicCommand,
};
use holdfast_fsm::transaction::{Compare, IdempotencyTicket, Operation, Transaction};
use holdfast_fsm::{Command, CreateTopic, DeleteTopic, Once, PutMember, SessionRef, Ticket};

type Encoded = Result<Bytes, CodecError>;

const TICKET: Ticket = Ticket { key: 1, request: 2 };

fn topic(name: &str) -> CreateTopic {
    CreateTopic { name: name.to_owned(), partitions: 2, retention_ms: None, created_at_ms: 1 }
}

fn delete(name: &str) -> Command {
    Command::DeleteTopic(DeleteTopic { name: name.to_owned(), incarnation: None })
}

fn put(key: &str, value: &'static [u8]) -> Command {
    Command::KvPut { key: key.to_owned().into(), value: Bytes::from_static(value) }
}

fn placements() -> Vec<Encoded> {
    let of = || PartitionRef { topic: "a".to_owned(), incarnation: 1, partition: 1 };
    let owner = |n: u8| Owner { node: format!("n{n}"), volume: VolumeId(n.into()) };
    let attach = Command::AttachChild(AttachChild {
        child: "b".to_owned(),
        child_incarnation: 2,
        parent: "a".to_owned(),
        parent_incarnation: 1,
        delay_ms: 5,
        tails: vec![3, 4],
    });
    let all = [
        Command::CreateTopic(topic("a")),
        Command::CreateTopic(topic("b")),
        Command::AssignPartition(AssignPartition { to: of(), owner: owner(1) }),
        Command::SetTarget(SetTarget { of: of(), placed: 3, target: owner(2) }),
        Command::AbortMove(AbortMove { of: of(), incarnation: 4 }),
        Command::SetTarget(SetTarget { of: of(), placed: 3, target: owner(3) }),
        Command::CompleteMove(CompleteMove { of: of(), incarnation: 6, length: 9, forced: true }),
        attach.clone(),
        Command::DetachChild(DetachChild { child: "b".to_owned(), incarnation: Some(8) }),
        attach,
        delete("a"),
    ];
    all.iter().map(|command| command.encode(None)).collect()
}

fn topics() -> Vec<Encoded> {
    let (name, document) = (|| "a".to_owned(), || Bytes::from_static(b"{}"));
    let labels = [("team".to_owned(), Some("shop".to_owned()))].into();
    let with = TopicChange { labels, max_record_bytes: Some(Some(9000)), ..TopicChange::default() };
    let change = TopicChange { partitions: Some(5), ..TopicChange::default() };
    let schema = AddSchema { name: name(), incarnation: 1, document: document() };
    let whole = CreateWhole { topic: topic("a"), with, schema: Some(document()) };
    let alter = AlterTopic { name: name(), incarnation: 1, version: 1, change };
    vec![
        TopicCommand::Create(whole).encode(None, 1),
        TopicCommand::Alter(alter).encode(Some(TICKET), 2),
        // Old logs can contain client writes to this prefix, from before it was reserved.
        put(&format!("{TOPICS_PREFIX}schemas"), &[1; 12]).encode(None),
        TopicCommand::AddSchema(schema).encode(None, 3),
        TopicCommand::Delete(DeleteUnaltered { name: name(), incarnation: 1, version: 1 })
            .encode(None, 4),
        delete("a").encode(None),
    ]
}

fn tombstones() -> Vec<Encoded> {
    let (cluster, kind, name) = (OPTIONS.cluster, ResourceKind::Topic, "a".to_owned());
    let stamp = Stamp { cluster, epoch: OPTIONS.epoch, group: 0, kind, name, incarnation: 1 };
    vec![
        Command::CreateTopic(topic("a")).encode(None),
        delete("a").encode(None),
        // No members report here, so the tombstone is removed by age if an input lets a month pass.
        Reap { keep_ms: 1, stamps: vec![stamp] }.encode(1),
    ]
}

fn streams() -> Vec<Encoded> {
    let with = |deed| StreamCommand::With { name: "a".to_owned(), incarnation: Some(1), deed };
    let append = |expected| {
        let events = vec!["one".into(), "two".into()];
        with(StreamOperation::Append(Append { expected, events, ..Append::default() }))
    };
    let settings = Settings { retention_bytes: Some(7), ..Settings::default() };
    let all = [
        StreamCommand::Create { name: "a".to_owned(), settings, at_ms: 1 },
        append(Some(0)),
        append(None),
        with(StreamOperation::Acknowledge { consumer: "b".to_owned(), through: 2, rewind: false }),
        with(StreamOperation::Alter(Change { retention_ms: Some(Some(3)), ..Change::default() })),
        StreamCommand::Trim,
        with(StreamOperation::Forget { consumer: "b".to_owned() }),
        with(StreamOperation::Delete),
        StreamCommand::Trim,
        StreamCommand::Place { group: 1, instead_of: None },
    ];
    let ticket = |place| (place == 1).then_some(TICKET);
    let encode = |(place, command)| {
        let delete_acknowledged = (place == 4).then_some(true);
        StreamRequest { command, delete_acknowledged }.encode(ticket(place), 1)
    };
    all.into_iter().enumerate().map(encode).collect()
}

fn keys() -> Vec<Encoded> {
    let (a, b) = (|| Bytes::from_static(b"a"), || Bytes::from_static(b"b"));
    let transaction = Transaction {
        compare: vec![Compare::Modified { key: a(), index: 1 }, Compare::Absent { key: b() }],
        then: vec![
            Operation::Put { key: b(), value: a(), ttl_ms: Some(1) },
            Operation::Renew { key: a(), ttl_ms: 9 },
        ],
        otherwise: vec![Operation::Get { key: b() }, Operation::Delete { key: a() }],
    };
    vec![
        put("a", b"1").encode(None),
        transaction.encode(Some(IdempotencyTicket { ticket: TICKET, keeps_misses: true }), 1),
        Command::KvCas { key: a(), expected: Some("1".into()), value: b() }.encode(None),
        Expire { keys: vec![Expired { key: b(), modified: 2 }] }.encode(2),
        transaction.encode(None, 3),
        Command::KvDelete { key: a() }.encode(None),
    ]
}

fn repetitions() -> Vec<Encoded> {
    let by = |sequence| Some(SessionRef { client: 1, sequence });
    let once = || Once::new(TICKET, true, &put("b", b"2"))?.encode(1);
    let (name, http, build) = ("n1".to_owned(), "http://n1".to_owned(), "1".to_owned());
    let member = PutMember { member: MemberId(1), name, http, build, newest_type: 1012 };
    vec![
        Command::RegisterSession.encode(None),
        put("a", b"1").encode(by(1)),
        put("a", b"1").encode(by(1)),
        once(),
        once(),
        Command::PutMember(member).encode(by(2)),
        Command::CloseSession { client: 1 }.encode(None),
    ]
}

fn children() -> Vec<Encoded> {
    let child = CreateWhole { topic: topic("b"), with: TopicChange::default(), schema: None };
    let (parent, tails) = ("a".to_owned(), Some(vec![3, 4]));
    let child = CreateChild { child, parent, parent_incarnation: Some(1), delay_ms: 5, tails };
    let to = PartitionRef { topic: "b".to_owned(), incarnation: 2, partition: 1 };
    let assign =
        AssignPartition { to, owner: Owner { node: "n1".to_owned(), volume: VolumeId(1) } };
    let to = holdfast_fsm::command::SetTarget {
        of: assign.to.clone(),
        placed: 4,
        target: assign.owner.clone(),
    };
    vec![
        Command::CreateTopic(topic("a")).encode(None),
        child.encode(Some(TICKET), 1),
        // The configuration takes this place.
        Ok(Bytes::new()),
        AssignToMember { assign, member: MemberId(1) }.encode(2),
        Reassign { to, forced: true }.encode(3),
    ]
}

fn policies() -> Vec<Encoded> {
    let (name, document) = (|| "a".to_owned(), Bytes::from_static(b"{}"));
    let whole = CreateWhole { topic: topic("a"), with: TopicChange::default(), schema: None };
    let policy = PolicyChange {
        compatibility: Some(Compatibility::Full),
        visibility_timeout_ms: Some(Some(9)),
    };
    let add = TopicCommand::AddSchema(AddSchema { name: name(), incarnation: 1, document });
    let checked =
        vec![TopicState { name: name(), incarnation: 1, version: 1, schema: 0, attachment: 0 }];
    vec![
        CheckedCommand { policy, ..TopicOperation::Topic(TopicCommand::Create(whole)).into() }
            .encode(None, 1),
        add.encode(None, 2),
        CheckedCommand { checked, ..TopicOperation::Topic(add).into() }.encode(Some(TICKET), 3),
    ]
}

fn history() -> Vec<Encoded> {
    let keys = || KeyRange::prefix("a");
    let leased =
        |key: &'static str, lease| Op::Put(Put { lease: Some(lease), ..Put::new(key, "v") });
    let txn = Txn {
        compare: vec![Comparison {
            keys: keys(),
            relation: Relation::Less,
            operand: Operand::Version(9),
        }],
        success: vec![leased("b", 2)],
        failure: vec![Op::Delete(Delete { keys: keys(), return_previous: true })],
    };
    let all = [
        MvccCommand::Enable,
        MvccCommand::Grant { lease: 1, ttl: 2 },
        MvccCommand::Grant { lease: 2, ttl: 60 },
        MvccCommand::Txn(Txn::of(leased("a", 1))),
        MvccCommand::Txn(txn),
        MvccCommand::Txn(Txn::of(Op::Range(Range { revision: Some(5), ..Range::of(keys()) }))),
        MvccCommand::Renew(vec![1, 2]),
        MvccCommand::Expire(1),
        MvccCommand::Revoke { lease: 2, unchanged_since: Some(9) },
        MvccCommand::Compact(5),
        MvccCommand::Trim(Retention { age: 1 << 20, bytes: 1 << 12, grace: 1 }),
    ];
    let native = |key| [put(key, b"1").encode(None)];
    native("a").into_iter().chain(all.map(|it| it.encode(1))).chain(native("b")).collect()
}

fn nested() -> Vec<Encoded> {
    let op = (1..DEPTH_MAX).fold(Op::Put(Put::new("a", "v")), |op, _| Op::Txn(Txn::of(op)));
    vec![
        MvccCommand::Enable.encode(1),
        SkipRevisions(99).encode(3),
        MvccCommand::Txn(Txn::of(op)).encode(2),
    ]
}

/// Inputs that reach every type of entry, by file name.
///
/// # Panics
/// If one of the commands cannot be encoded.
#[must_use]
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let input = |(commands, third): (Vec<Encoded>, u8)| {
        let befores = [1, 1, third | 1].into_iter().chain(std::iter::repeat(1));
        let entry = |(before, command): (u8, Encoded)| {
            let command = command.expect("it is within every limit");
            [&[before, u8::try_from(command.len()).unwrap_or(u8::MAX)], &command[..]].concat()
        };
        befores.zip(commands).flat_map(entry).collect()
    };
    let names = [
        "placements",
        "topics",
        "keys",
        "repetitions",
        "tombstones",
        "streams",
        "children",
        "policies",
        "history",
        "nested",
    ];
    let all = [
        (placements(), 0),
        (topics(), 0),
        (keys(), SNAPSHOT),
        (repetitions(), RESTART),
        (tombstones(), 3),
        (streams(), 0),
        (children(), CONFIGURE),
        (policies(), 0),
        (history(), 0),
        (nested(), 0),
    ];
    names.map(str::to_owned).into_iter().zip(all.map(input)).collect()
}
