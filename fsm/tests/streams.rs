//! Streams of events.
#![forbid(unsafe_code)]

use crate::common::streams::{Fixture, append, at, create, on_stream};
use crate::common::*;
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::Ticket;
use holdfast_fsm::records::{STREAMS_PREFIX, TableId};
use holdfast_fsm::streams::StreamAnswer::*;
use holdfast_fsm::streams::{
    APPENDED_MAX, Ack, Append, CONSUMERS_MAX, Change, EVENT_MAX, Settings, StreamCommand,
    StreamOperation, StreamRule,
};
use holdfast_fsm::view::{LIST_MAX, Position};
use std::assert_matches;

fn ack(consumer: &str, through: u64, rewind: bool) -> StreamCommand {
    on_stream(StreamOperation::Acknowledge { consumer: consumer.to_owned(), through, rewind })
}

#[test]
fn appends_check_version_and_are_idempotent() {
    let mut fixture = Fixture::new(Settings::default());
    assert_eq!(fixture.apply(&append(Some(0), &["a", "b"])), at(2));
    assert_eq!(fixture.apply(&append(Some(0), &["c"])), WrongVersion { current: 2 });
    let (early, ticket) = (Ticket { key: 1, request: 1 }, Ticket { key: 2, request: 1 });
    assert_eq!(fixture.once(Some(early), &append(Some(3), &["x"])), WrongVersion { current: 2 });
    for _ in 0..2 {
        assert_eq!(fixture.once(Some(ticket), &append(None, &["d"])), at(3));
    }
    assert_eq!(fixture.once(Some(early), &append(Some(3), &["x"])), WrongVersion { current: 2 });
    let values: Vec<_> =
        fixture.read(&Position::After(1)).events.into_iter().map(|e| e.value).collect();
    assert_eq!(values, ["b", "d"]);
}

#[test]
fn cursor_rewinds_only_on_request_and_stays_within_stream() {
    let (mut fixture, billing) =
        (Fixture::new(Settings::default()), Position::Of("billing".to_owned()));
    fixture.apply(&append(None, &["a", "b", "c"]));
    assert_eq!(fixture.versions(&billing), [1, 2, 3]);
    assert_eq!(fixture.apply(&ack("billing", 2, false)), at(2));
    assert_eq!(fixture.apply(&ack("billing", 1, false)), at(2));
    assert_eq!(fixture.apply(&ack("billing", 4, true)), WrongVersion { current: 3 });
    assert_eq!(fixture.versions(&billing), [3]);
    assert_eq!(fixture.apply(&ack("billing", 1, true)), at(1));
    assert_eq!(fixture.versions(&billing), [2, 3]);
    (1..CONSUMERS_MAX)
        .for_each(|n| assert_eq!(fixture.apply(&ack(&n.to_string(), 0, false)), at(0)));
    assert_eq!(fixture.apply(&ack("more", 0, false)), Invalid(StreamRule::Consumers));
    let forget = on_stream(StreamOperation::Forget { consumer: "billing".to_owned() });
    assert_eq!([fixture.apply(&forget), fixture.apply(&forget)], [at(3), NoConsumer]);
    assert_eq!(fixture.apply(&ack("more", 0, false)), at(0));
}

#[test]
fn an_event_is_deleted_once_every_consumer_has_acknowledged_it() {
    let mut fixture = Fixture::new(Settings::default());
    let forget = |name: &str| on_stream(StreamOperation::Forget { consumer: name.to_owned() });
    fixture.delete_acknowledged(true);
    for (command, oldest) in [
        (append(None, &["e"; 6]), 1),
        (ack("slow", 0, false), 1),
        (ack("fast", 5, false), 1),
        (ack("slow", 2, false), 3),
        (ack("fast", 3, true), 3),
        (ack("slow", 6, false), 4),
        (forget("fast"), 7),
        (forget("slow"), 7),
    ] {
        fixture.apply(&command);
        assert_eq!(fixture.trim(), 0);
        assert_eq!(
            fixture.versions(&Position::After(0)),
            Vec::from_iter(oldest..=6),
            "{command:?}"
        );
    }
    fixture.apply(&append(None, &["without consumers"]));
    fixture.delete_acknowledged(false);
    fixture.apply(&ack("late", 7, false));
    assert_eq!(fixture.versions(&Position::After(0)), [7]);
}

#[test]
fn a_consumer_that_registers_or_rewinds_between_two_trims_keeps_its_events() {
    for command in [ack("new", 300, false), ack("old", 300, true)] {
        let mut fixture = Fixture::new(Settings::default());
        for _ in 0..5 {
            fixture.apply(&append(None, &["e"; APPENDED_MAX]));
        }
        fixture.apply(&ack("old", 640, false));
        assert_eq!(fixture.versions(&Position::After(0)).len(), 640, "it is off by default");
        fixture.delete_acknowledged(true);
        assert_eq!(fixture.0.view().trim_due().expect("read").value.1, Some(0));
        fixture.apply(&command);
        fixture.apply(&StreamCommand::Trim);
        assert_eq!(fixture.versions(&Position::After(0)), Vec::from_iter(301..=640));
    }
}

#[test]
fn invalid_or_weakly_acknowledged_append_is_rejected() {
    let mut fixture = Fixture::new(Settings::default());
    let (long, longer) = ("e".repeat(EVENT_MAX), "e".repeat(EVENT_MAX + 1));
    let unacknowledged = on_stream(StreamOperation::Append(Append {
        ack: Ack::None,
        events: vec![bytes("a")],
        ..Append::default()
    }));
    for (command, rule) in [
        (append(None, &[]), StreamRule::Events),
        (append(None, &["a"; APPENDED_MAX + 1]), StreamRule::Events),
        (append(None, &["a", ""]), StreamRule::Empty),
        (append(None, &[&longer]), StreamRule::Bytes),
        (append(None, &[&long, &long, &long, &long, "a"]), StreamRule::Bytes),
        (ack("a/b", 0, false), StreamRule::Name),
        (create(Settings { retention_ms: Some(0), ..Settings::default() }), StreamRule::Retention),
        (unacknowledged.clone(), StreamRule::Ack),
    ] {
        assert_eq!(fixture.apply(&command), Invalid(rule));
    }
    fixture.apply(&on_stream(StreamOperation::Alter(Change {
        min_ack: Some(Ack::None),
        ..Change::default()
    })));
    assert_eq!(
        [fixture.apply(&unacknowledged), fixture.apply(&append(None, &[&long]))],
        [at(1), at(2)]
    );
}

#[test]
fn deleted_stream_is_purged_in_steps_and_not_inherited() {
    let mut fixture = Fixture::new(Settings { retention_ms: Some(9), ..Settings::default() });
    (0..5).for_each(|_| assert_matches!(fixture.apply(&append(None, &["a"; 128])), Done { .. }));
    fixture.apply(&ack("billing", 7, false));
    assert_eq!(fixture.apply(&on_stream(StreamOperation::Delete)), at(640));
    assert_eq!(fixture.apply(&append(None, &["a"])), NotFound);
    assert_eq!(fixture.apply(&create(Settings::default())), Done { incarnation: 2, version: 0 });
    let late = StreamCommand::With {
        name: "s".into(),
        incarnation: Some(1),
        deed: StreamOperation::Delete,
    };
    assert_eq!(fixture.apply(&late), WrongIncarnation { current: 2 });
    fixture.apply(&append(Some(0), &["new"]));
    assert_eq!(fixture.trim(), 3);
    assert_eq!(fixture.versions(&Position::Of("billing".to_owned())), [1]);
    assert_eq!(fixture.0.counts().of(TableId::Kv), 3, "the counter, the stream and its event");
}

#[test]
fn incarnations_increase_despite_clock_skew() {
    let mut fixture = Fixture(fresh(), 0);
    for (name, at_ms, incarnation) in [("a", 900, 900), ("b", 5, 901), ("c", 1000, 1000)] {
        let create =
            StreamCommand::Create { name: name.into(), settings: Settings::default(), at_ms };
        assert_eq!(fixture.apply(&create), Done { incarnation, version: 0 });
    }
}

#[test]
fn streams_group_changes_only_by_compare_and_set() {
    let mut fixture = Fixture(fresh(), 0);
    let places = [(5, Some(4)), (6, None), (7, None), (8, Some(5)), (9, Some(6))];
    let responses = places
        .map(|(group, instead_of)| fixture.apply(&StreamCommand::Place { group, instead_of }));
    assert_eq!(responses, [None, Some(6), Some(6), Some(6), Some(9)].map(|group| Placed { group }));
}

/// Commands, responses and rows whose encodings are frozen.
pub(crate) fn samples(ticket: Ticket) -> Vec<(&'static str, String, Bytes)> {
    let settings = Settings { retention_ms: Some(258), retention_bytes: None, min_ack: Ack::None };
    let commands = [
        StreamCommand::Place { group: 258, instead_of: None },
        create(settings),
        append(Some(0), &["a", "b"]),
        ack("c", 1, true),
        on_stream(StreamOperation::Alter(Change {
            retention_bytes: Some(Some(258)),
            ..Change::default()
        })),
        StreamCommand::Trim,
        on_stream(StreamOperation::Forget { consumer: "d".to_owned() }),
        StreamCommand::With {
            name: "t".to_owned(),
            incarnation: Some(258),
            deed: StreamOperation::Delete,
        },
    ];
    let (mut fixture, mut all) = (Fixture(fresh(), 258), Vec::new());
    for (n, command) in commands.iter().enumerate() {
        let bytes = command.encode(Some(ticket), 258).expect("encodes");
        all.push(("command", format!("stream-{n}"), bytes));
        all.push(("answer", format!("stream-{n}"), fixture.apply(command).encode()));
    }
    let rejections = [Exists { incarnation: 258 }, WrongIncarnation { current: 258 }, Undecodable];
    let more = [WrongVersion { current: 258 }, Invalid(StreamRule::Ack)];
    for (n, answer) in rejections.into_iter().chain(more).enumerate() {
        all.push(("answer", format!("stream-refused-{n}"), answer.encode()));
    }
    let rows =
        fixture.0.view().kv_scan(STREAMS_PREFIX.as_bytes(), None, LIST_MAX).expect("read").value;
    let row = |(key, row): (Bytes, holdfast_fsm::records::KvValue)| {
        ("row", String::from_utf8_lossy(&key).into_owned(), row.value)
    };
    all.extend(rows.into_iter().map(row));
    all
}
