//! Commands and reads of streams.

use crate::common::timed::apply_at;
use crate::common::*;
use holdfast_consensus::Micros;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::streams::StreamAnswer::{self, *};
use holdfast_fsm::streams::{
    Append, Change, Settings, StreamCommand, StreamOperation, StreamRequest,
};
use holdfast_fsm::view::{Events, LIST_MAX, Position};
use holdfast_fsm::{Metastore, OnceAnswer, Ticket};
use holdfast_log::MemDisk;
use std::assert_matches;

/// A store with the stream `s`, and its log time.
pub(crate) struct Fixture(pub(crate) Metastore<MemDisk>, pub(crate) Micros);

pub(crate) fn on_stream(deed: StreamOperation) -> StreamCommand {
    StreamCommand::With { name: "s".to_owned(), incarnation: None, deed }
}

pub(crate) fn create(settings: Settings) -> StreamCommand {
    StreamCommand::Create { name: "s".to_owned(), settings, at_ms: 1 }
}

pub(crate) fn append(expected: Option<u64>, events: &[&str]) -> StreamCommand {
    let events = events.iter().map(|event| bytes(event)).collect();
    on_stream(StreamOperation::Append(Append { expected, events, ..Append::default() }))
}

pub(crate) const fn at(version: u64) -> StreamAnswer {
    Done { incarnation: 1, version }
}

impl Fixture {
    pub(crate) fn new(settings: Settings) -> Self {
        let mut fixture = Self(fresh(), 0);
        assert_eq!(fixture.apply(&create(settings)), at(0));
        fixture
    }

    pub(crate) fn once(&mut self, ticket: Option<Ticket>, command: &StreamCommand) -> StreamAnswer {
        self.request(ticket, &command.clone().into())
    }

    pub(crate) fn delete_acknowledged(&mut self, is_on: bool) {
        let command = on_stream(StreamOperation::Alter(Change::default()));
        let request = StreamRequest { command, delete_acknowledged: Some(is_on) };
        assert_matches!(self.request(None, &request), Done { .. });
    }

    pub(crate) fn request(
        &mut self,
        ticket: Option<Ticket>,
        request: &StreamRequest,
    ) -> StreamAnswer {
        let reply = apply_at(&mut self.0, self.1, request.encode(ticket, 1).expect("it encodes"));
        match OnceAnswer::decode(&reply).expect("a response") {
            OnceAnswer::Done(answer) | OnceAnswer::Before { answer, .. } => {
                StreamAnswer::decode(&answer).expect("a response")
            }
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn apply(&mut self, command: &StreamCommand) -> StreamAnswer {
        self.once(None, command)
    }

    pub(crate) fn read(&self, from: &Position) -> Events {
        self.0.view().events("s", from, LIST_MAX).expect("read").value.expect("it exists")
    }

    pub(crate) fn versions(&self, from: &Position) -> Vec<u64> {
        self.read(from).events.iter().map(|event| event.version).collect()
    }

    /// Trims as a leader would. Returns the number of entries that this takes.
    pub(crate) fn trim(&mut self) -> usize {
        let mut entries = 0;
        while self.0.view().trim_due().expect("read").value.1.is_some_and(|due| due <= self.1) {
            assert_matches!(self.apply(&StreamCommand::Trim), Trimmed(1..=256));
            entries += 1;
        }
        entries
    }
}
