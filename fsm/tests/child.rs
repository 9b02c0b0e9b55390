//! Creating a topic together with its link.

use crate::common::*;
use holdfast_consensus::traits::{SNAPSHOT_CHUNK_MAX, StateMachine};
use holdfast_consensus::{Body, ClusterId, Index, MemberId};
use holdfast_fsm::backup::{self, RestoredIdentity};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::rules::PARTITIONS_MAX;
use holdfast_fsm::topics::{CreateWhole, TopicAnswer, TopicChange, TopicRule};
use holdfast_fsm::{Answer, Command, CreateTopic, Metastore, OnceAnswer, Rule, Ticket};
use holdfast_log::{HomeOptions, LogOptions, MemDisk};

const TICKET: Ticket = Ticket { key: 1, request: 2 };

pub(crate) fn child_of(parent: &str, name: &str) -> CreateChild {
    let name = name.to_owned();
    let topic = CreateTopic { name, partitions: 2, retention_ms: None, created_at_ms: 5 };
    let child = CreateWhole { topic, with: TopicChange::default(), schema: Some(bytes("true")) };
    let parent = parent.to_owned();
    CreateChild { child, parent, parent_incarnation: None, delay_ms: 30, tails: None }
}

fn apply(machine: &mut Metastore<MemDisk>, ticket: Option<Ticket>, c: &CreateChild) -> OnceAnswer {
    let body = Body::Command(c.encode(ticket, 1).expect("encodes"));
    let (entry, mut replies) = (entry(machine.applied().last.index.0 + 1, body), Vec::new());
    machine.apply(&run(vec![entry]), &mut replies).expect("applies");
    OnceAnswer::decode(&replies[0].1).expect("a response")
}

fn done(answer: TopicAnswer) -> OnceAnswer {
    OnceAnswer::Done(answer.encode())
}

/// A store whose first entry created the topic `p` with three partitions.
fn with_parent() -> Metastore<MemDisk> {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("p"));
    machine
}

#[test]
fn one_entry_creates_topic_schema_and_link() {
    for (tails, stored) in [(None, [0, 0, 0]), (Some(vec![7, 8, 9]), [7, 8, 9])] {
        let mut machine = with_parent();
        let command = CreateChild { tails, parent_incarnation: Some(1), ..child_of("p", "c") };
        let answer = apply(&mut machine, None, &command);
        assert_eq!(answer, done(TopicAnswer::Created { incarnation: 2 }));
        let view = machine.view();
        let topic = |name| view.whole_topic(name).expect("read").value.expect("it exists");
        let link = view.link("c").expect("read").value.expect("it is linked");
        assert_eq!((link.child, link.parent), (topic("c").topic.stamp, topic("p").topic.stamp));
        assert_eq!((link.delay_ms, link.tails, topic("c").schemas.latest), (30, stored.into(), 1));
        assert_eq!(view.idle(Index(2), Index(2)).expect("read"), Some(vec![]));
        verify_store(&view);
        // The link ends like any other, and its tombstone does not cover the topic.
        let answer = apply_one(&mut machine, None, &detach("c", Some(2)));
        assert_eq!(answer, Answer::Detached { incarnation: 2 });
        assert!(view.tombstone(&link.stamp).expect("read").value.is_some());
        assert_eq!(view.tombstone(&topic("c").topic.stamp).expect("read").value, None);
    }
}

#[test]
fn rejected_entry_creates_neither_topic_nor_link() {
    let mut machine = with_parent();
    apply_one(&mut machine, None, &create("taken"));
    let digest = machine.view().applied().expect("read").1;
    let (valid, bad_name) = (child_of("p", "c"), TopicRule::Topic(Rule::TopicName));
    for (command, answer) in [
        (child_of("p", "c c"), TopicAnswer::Invalid(bad_name)),
        (child_of("p p", "c"), TopicAnswer::Invalid(bad_name)),
        (child_of("missing", "c"), TopicAnswer::NotFound),
        (child_of("c", "c"), TopicAnswer::NotFound),
        (child_of("p", "p"), TopicAnswer::Exists { incarnation: 1 }),
        (child_of("p", "taken"), TopicAnswer::Exists { incarnation: 2 }),
        (
            CreateChild { parent_incarnation: Some(9), ..valid.clone() },
            TopicAnswer::WrongIncarnation { current: 1 },
        ),
        (CreateChild { tails: Some(vec![0]), ..valid }, TopicAnswer::WrongTails { partitions: 3 }),
    ] {
        assert_eq!(apply(&mut machine, Some(TICKET), &command), done(answer), "{command:?}");
        let (view, at) = (machine.view(), machine.applied().last.index);
        assert_eq!(view.applied().expect("read").1, digest, "{command:?}");
        assert_eq!(view.idle(at, at).expect("read"), Some(vec![at]), "watchers must skip it");
    }
}

#[test]
fn retry_returns_first_response_and_creates_nothing() {
    let (mut machine, command) = (with_parent(), child_of("p", "c"));
    let created = TopicAnswer::Created { incarnation: 2 };
    assert_eq!(apply(&mut machine, Some(TICKET), &command), done(created));
    apply_one(&mut machine, None, &delete("c", None));
    let again = apply(&mut machine, Some(TICKET), &command);
    assert_eq!(again, OnceAnswer::Before { index: 2, answer: created.encode() });
    assert_eq!(machine.view().topic("c").expect("read").value, None);
    assert_eq!(machine.view().link("c").expect("read").value, None);
}

#[test]
fn largest_link_fits_into_snapshot_and_backup() {
    let mut machine = fresh();
    let parent = CreateTopic {
        name: "p".to_owned(),
        partitions: PARTITIONS_MAX,
        retention_ms: None,
        created_at_ms: 5,
    };
    apply_one(&mut machine, None, &Command::CreateTopic(parent));
    assert_eq!(
        apply(&mut machine, None, &child_of("p", "c")),
        done(TopicAnswer::Created { incarnation: 2 })
    );
    let (meta, chunks) = snapshot(&mut machine);
    assert!(chunks.iter().all(|chunk| chunk.len() <= SNAPSHOT_CHUNK_MAX));
    let mut target = fresh();
    let sink = restore(&mut target, &meta, &chunks);
    target.adopt(sink).unwrap();
    assert_eq!(
        target.view().link("c").unwrap().value.unwrap().tails.len(),
        PARTITIONS_MAX as usize
    );

    let options = HomeOptions {
        name: "n1".to_owned(),
        fresh_member: MemberId(1),
        log: LogOptions::default(),
    };
    let identity = || RestoredIdentity { cluster: ClusterId(9), epoch: 9, state_epoch: 9 };
    backup::restore(&chunks.concat()[..], |_| Ok((MemDisk::new(), options.clone(), identity())))
        .unwrap();
}
