//! Streams of events.
#![forbid(unsafe_code)]

use crate::common::*;
use crate::transactions::apply_at;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::records::{STREAMS_PREFIX, TableId};
use holdfast_fsm::streams::StreamAnswer::{self, *};
use holdfast_fsm::streams::{
    APPENDED_MAX, Ack, Append, CONSUMERS_MAX, Change, EVENT_MAX, Settings, StreamCommand,
    StreamOperation, StreamRule,
};
use holdfast_fsm::view::{Events, LIST_MAX, Position};
use holdfast_fsm::{Metastore, OnceAnswer, Ticket};
use holdfast_log::MemDisk;

/// A store with the stream `s`, and its log time.
struct Rig(Metastore<MemDisk>, Micros);

fn with(deed: StreamOperation) -> StreamCommand {
    StreamCommand::With { name: "s".to_owned(), incarnation: None, deed }
}

fn create(settings: Settings) -> StreamCommand {
    StreamCommand::Create { name: "s".to_owned(), settings, at_ms: 1 }
}

fn append(expected: Option<u64>, events: &[&str]) -> StreamCommand {
    let events = events.iter().map(|event| bytes(event)).collect();
    with(StreamOperation::Append(Append { expected, events, ..Append::default() }))
}

fn ack(consumer: &str, through: u64, rewind: bool) -> StreamCommand {
    with(StreamOperation::Acknowledge { consumer: consumer.to_owned(), through, rewind })
}

const fn at(version: u64) -> StreamAnswer {
    Done { incarnation: 1, version }
}

impl Rig {
    fn new(settings: Settings) -> Self {
        let mut rig = Self(fresh(), 0);
        assert_eq!(rig.give(&create(settings)), at(0));
        rig
    }

    fn once(&mut self, ticket: Option<Ticket>, command: &StreamCommand) -> StreamAnswer {
        let reply = apply_at(&mut self.0, self.1, command.encode(ticket, 1).expect("it encodes"));
        match OnceAnswer::decode(&reply).expect("an answer") {
            OnceAnswer::Done(answer) | OnceAnswer::Before { answer, .. } => {
                StreamAnswer::decode(&answer).expect("an answer")
            }
            other => panic!("{other:?}"),
        }
    }

    fn give(&mut self, command: &StreamCommand) -> StreamAnswer {
        self.once(None, command)
    }

    fn read(&self, from: &Position) -> Events {
        self.0.view().events("s", from, LIST_MAX).expect("read").value.expect("it lives")
    }

    fn versions(&self, from: &Position) -> Vec<u64> {
        self.read(from).events.iter().map(|event| event.version).collect()
    }

    /// Trims as a leader would; how many entries that takes.
    fn trim(&mut self) -> usize {
        let mut entries = 0;
        while self.0.view().trim_due().expect("read").value.1.is_some_and(|due| due <= self.1) {
            assert!(matches!(self.give(&StreamCommand::Trim), Trimmed(1..=256)));
            entries += 1;
        }
        entries
    }
}

#[test]
fn of_two_appends_at_one_version_one_is_taken_and_one_that_is_sent_again_is_taken_once() {
    let mut rig = Rig::new(Settings::default());
    assert_eq!(rig.give(&append(Some(0), &["a", "b"])), at(2));
    assert_eq!(rig.give(&append(Some(0), &["c"])), WrongVersion { current: 2 });
    let (early, ticket) = (Ticket { key: 1, request: 1 }, Ticket { key: 2, request: 1 });
    assert_eq!(rig.once(Some(early), &append(Some(3), &["x"])), WrongVersion { current: 2 });
    for _ in 0..2 {
        assert_eq!(rig.once(Some(ticket), &append(None, &["d"])), at(3));
    }
    assert_eq!(rig.once(Some(early), &append(Some(3), &["x"])), WrongVersion { current: 2 });
    let values: Vec<_> =
        rig.read(&Position::After(1)).events.into_iter().map(|e| e.value).collect();
    assert_eq!(values, ["b", "d"]);
}

#[test]
fn a_cursor_goes_back_only_on_purpose_and_never_ahead_of_its_stream() {
    let (mut rig, billing) = (Rig::new(Settings::default()), Position::Of("billing".to_owned()));
    rig.give(&append(None, &["a", "b", "c"]));
    assert_eq!(rig.versions(&billing), [1, 2, 3]);
    assert_eq!(rig.give(&ack("billing", 2, false)), at(2));
    assert_eq!(rig.give(&ack("billing", 1, false)), at(2));
    assert_eq!(rig.give(&ack("billing", 4, true)), WrongVersion { current: 3 });
    assert_eq!(rig.versions(&billing), [3]);
    assert_eq!(rig.give(&ack("billing", 1, true)), at(1));
    assert_eq!(rig.versions(&billing), [2, 3]);
    (1..CONSUMERS_MAX).for_each(|n| assert_eq!(rig.give(&ack(&n.to_string(), 0, false)), at(0)));
    assert_eq!(rig.give(&ack("more", 0, false)), Invalid(StreamRule::Consumers));
    let forget = with(StreamOperation::Forget { consumer: "billing".to_owned() });
    assert_eq!([rig.give(&forget), rig.give(&forget)], [at(3), NoConsumer]);
    assert_eq!(rig.give(&ack("more", 0, false)), at(0));
}

#[test]
fn what_breaks_a_limit_or_waits_for_too_little_appends_nothing() {
    let mut rig = Rig::new(Settings::default());
    let (long, longer) = ("e".repeat(EVENT_MAX), "e".repeat(EVENT_MAX + 1));
    let unheard = with(StreamOperation::Append(Append {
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
        (unheard.clone(), StreamRule::Ack),
    ] {
        assert_eq!(rig.give(&command), Invalid(rule));
    }
    rig.give(&with(StreamOperation::Alter(Change {
        min_ack: Some(Ack::None),
        ..Change::default()
    })));
    assert_eq!([rig.give(&unheard), rig.give(&append(None, &[&long]))], [at(1), at(2)]);
}

#[test]
fn a_deleted_stream_goes_in_pieces_and_its_successor_finds_nothing_of_it() {
    let mut rig = Rig::new(Settings { retention_ms: Some(9), ..Settings::default() });
    (0..5).for_each(|_| assert!(matches!(rig.give(&append(None, &["a"; 128])), Done { .. })));
    rig.give(&ack("billing", 7, false));
    assert_eq!(rig.give(&with(StreamOperation::Delete)), at(640));
    assert_eq!(rig.give(&append(None, &["a"])), NotFound);
    assert_eq!(rig.give(&create(Settings::default())), Done { incarnation: 2, version: 0 });
    let late = StreamCommand::With {
        name: "s".into(),
        incarnation: Some(1),
        deed: StreamOperation::Delete,
    };
    assert_eq!(rig.give(&late), WrongIncarnation { current: 2 });
    rig.give(&append(Some(0), &["new"]));
    assert_eq!(rig.trim(), 3);
    assert_eq!(rig.versions(&Position::Of("billing".to_owned())), [1]);
    assert_eq!(rig.0.counts().of(TableId::Kv), 3, "the counter, the stream and its event");
}

#[test]
fn incarnations_rise_whatever_the_clocks_say_and_do_not_begin_anew_with_a_group() {
    let mut rig = Rig(fresh(), 0);
    for (name, at_ms, incarnation) in [("a", 900, 900), ("b", 5, 901), ("c", 1000, 1000)] {
        let create =
            StreamCommand::Create { name: name.into(), settings: Settings::default(), at_ms };
        assert_eq!(rig.give(&create), Done { incarnation, version: 0 });
    }
}

/// Against a list of times and lengths.
#[test]
fn retention_removes_the_oldest_events_by_age_and_size_and_no_other() {
    for seed in 0..20 {
        let (mut random, mut settings) = (SplitMix64::new(seed), Settings::default());
        let (mut rig, mut kept, mut version) = (Rig::new(settings), Vec::new(), 0);
        for _ in 0..60 {
            rig.1 += random.between(0, 4) * 500;
            if random.between(0, 5) == 0 {
                // Whatever was over by the old settings is gone for good.
                rig.trim();
                retain(&mut kept, settings, rig.1);
                let mut limit = |most| Some(random.between(0, most)).filter(|n| n % 4 > 0);
                let (retention_ms, retention_bytes) = (Some(limit(20)), Some(limit(3000)));
                let change = Change { retention_ms, retention_bytes, min_ack: None };
                settings = change.of(settings);
                rig.give(&with(StreamOperation::Alter(change)));
            } else {
                let event = "e".repeat(usize::try_from(random.between(1, 9)).expect("small"));
                let count = usize::try_from(random.between(1, 129)).expect("small");
                rig.give(&append(Some(version), &vec![event.as_str(); count]));
                kept.extend(std::iter::repeat_n((rig.1, event.len() as u64), count));
                version += count as u64;
            }
            rig.trim();
            retain(&mut kept, settings, rig.1);
            let Events { stream, events, .. } = rig.read(&Position::After(0));
            let first = version + 1 - kept.len() as u64;
            assert!(events.iter().map(|event| event.version).eq(first..=version), "seed {seed}");
            let bytes = kept.iter().map(|(_, length)| length).sum();
            assert_eq!((stream.version, stream.trimmed, stream.bytes), (version, first - 1, bytes));
        }
        rig.0.view().verify_digest().expect("digest and counts are those of the rows");
    }
}

fn retain(kept: &mut Vec<(Micros, u64)>, settings: Settings, now: Micros) {
    kept.retain(|(time, _)| settings.retention_ms.is_none_or(|ms| now < time + ms * 1000));
    let (mut newer, enough) = (0, settings.retention_bytes.unwrap_or(u64::MAX));
    let is_needed = |(_, length): &&(Micros, u64)| {
        newer += length;
        newer - length < enough
    };
    let needed = kept.iter().rev().take_while(is_needed).count();
    kept.drain(..kept.len() - needed);
}

#[test]
fn the_streams_get_another_group_only_from_whoever_knows_the_present_one() {
    let mut rig = Rig(fresh(), 0);
    let places = [(5, Some(4)), (6, None), (7, None), (8, Some(5)), (9, Some(6))];
    let has =
        places.map(|(group, instead_of)| rig.give(&StreamCommand::Place { group, instead_of }));
    assert_eq!(has, [None, Some(6), Some(6), Some(6), Some(9)].map(|group| Placed { group }));
}

/// Commands, answers and rows whose bytes are frozen.
pub(crate) fn samples(ticket: Ticket) -> Vec<(&'static str, String, Bytes)> {
    let settings = Settings { retention_ms: Some(258), retention_bytes: None, min_ack: Ack::None };
    let commands = [
        StreamCommand::Place { group: 258, instead_of: None },
        create(settings),
        append(Some(0), &["a", "b"]),
        ack("c", 1, true),
        with(StreamOperation::Alter(Change {
            retention_bytes: Some(Some(258)),
            ..Change::default()
        })),
        StreamCommand::Trim,
        with(StreamOperation::Forget { consumer: "d".to_owned() }),
        StreamCommand::With {
            name: "t".to_owned(),
            incarnation: Some(258),
            deed: StreamOperation::Delete,
        },
    ];
    let (mut rig, mut all) = (Rig(fresh(), 258), Vec::new());
    for (n, command) in commands.iter().enumerate() {
        let bytes = command.encode(Some(ticket), 258).expect("encodes");
        all.push(("command", format!("stream-{n}"), bytes));
        all.push(("answer", format!("stream-{n}"), rig.give(command).encode()));
    }
    let refusals = [Exists { incarnation: 258 }, WrongIncarnation { current: 258 }, Undecodable];
    let more = [WrongVersion { current: 258 }, Invalid(StreamRule::Ack)];
    for (n, answer) in refusals.into_iter().chain(more).enumerate() {
        all.push(("answer", format!("stream-refused-{n}"), answer.encode()));
    }
    let rows = rig.0.view().kv_scan(STREAMS_PREFIX.as_bytes(), None, LIST_MAX).expect("read").value;
    let row = |(key, row): (Bytes, holdfast_fsm::records::KvValue)| {
        ("row", String::from_utf8_lossy(&key).into_owned(), row.value)
    };
    all.extend(rows.into_iter().map(row));
    all
}
