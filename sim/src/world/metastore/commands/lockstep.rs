//! Drives one store and the model with the same generated entries, without a cluster.
//!
//! A cluster's run lasts seconds, and its leader chooses the log times. Here log time can jump to
//! the exact microsecond of a deadline, even one that is days away, and commands can be as large as
//! the limits allow.

use super::watching::{self, Watching};
use crate::check::{Verdict, Violation, conformance};
use crate::choices::{Actor, Choices, Stream};
use crate::generator::{Deadline, Draw, Family, Workload};
use crate::model::{
    Expected, Mismatch, Model, Origin, REPORT_TIMEOUT, RESPONSE_TTL, SESSION_TTL, SWEEP_INTERVAL,
};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entries, Entry, LogId, MemberId, Membership, Micros};
use holdfast_fsm::streams::{StreamCommand, StreamOperation};
use holdfast_fsm::topics::{AddSchema, TopicCommand};
use holdfast_fsm::{Answer, Metastore};
use holdfast_log::MemDisk;
use std::fmt::Display;

/// Every this many entries, the whole state is compared and another family gets the focus.
const ROUND: u64 = 100;
/// Deadlines that are further away than this are approached rarely, since most others pass on the way.
const SOON: Micros = 10_000_000;
const YEAR: Micros = 365 * SESSION_TTL;

fn violation(why: impl Display) -> Violation {
    conformance::violation("a single store under generated commands", why)
}

/// A store and a model that have applied the same entries. It is public for the long tests.
#[doc(hidden)]
pub struct Lockstep {
    pub store: Metastore<MemDisk>,
    pub model: Model,
    choices: Choices,
    workload: Workload,
    /// The entries that only the model has applied so far.
    batch: Vec<(Entry, Expected)>,
    /// Present if the entries include those of revision history.
    watching: Option<Watching>,
}

impl Lockstep {
    pub fn new(store: Metastore<MemDisk>, mut model: Model, seed: u64) -> Self {
        let header = store.header();
        let origin =
            Origin { cluster: header.cluster, epoch: header.state_epoch, group: header.group };
        model.set_origin(origin);
        let mut workload = Workload::default();
        (workload.origin, workload.longest, workload.is_large) = (origin, 40, true);
        Self {
            store,
            model,
            choices: Choices::new(seed),
            workload,
            batch: Vec::new(),
            watching: None,
        }
    }

    pub fn with_history(self, has_history: bool) -> Self {
        Self { watching: has_history.then(Watching::default), ..self }
    }

    /// Runs this many rounds, and shows each entry to `observe` once the store has applied it.
    pub fn run(&mut self, rounds: u64, observe: &mut dyn FnMut(&Entry, &Expected)) -> Verdict {
        for _ in 0..rounds {
            self.workload.focus = Family::ALL.get(self.choices.pick("focus", 8)).copied();
            if self.choices.chance("floods", 15) {
                self.flood()?;
            }
            for _ in 0..ROUND {
                self.choices.enter_at(Stream::Op, Actor::World, self.model.applied().0);
                self.step()?;
                if self.choices.chance("applies", 300) {
                    self.flush(observe)?;
                    self.read()?;
                    self.read_history()?;
                }
                self.choices.leave();
            }
            self.flush(observe)?;
            self.compare()?;
        }
        Ok(())
    }

    fn draw(&mut self, now: Micros, deadline: Option<Deadline>) -> Draw<'_> {
        let Self { choices, workload, model, .. } = self;
        Draw { choices, workload, request: model.applied().0.into(), model, now, deadline }
    }

    /// Generates one entry.
    fn step(&mut self) -> Verdict {
        let (time, deadline) = self.next_time();
        let body = match self.choices.between("body", 0, 100) {
            0 => Body::Blank,
            1 => Body::Membership(Box::new(self.membership())),
            // A put whose envelope has an unknown flag, or ends too early.
            2 => Body::Command(vec![0xf2, 0x03, 1 << self.choices.pick("flag", 8)].into()),
            60.. if self.watching.is_some() && deadline.is_none() => {
                Body::Command(self.draw(time, None).mvcc_command().map_err(violation)?)
            }
            _ => Body::Command(self.draw(time, deadline).command().map_err(violation)?),
        };
        self.push(time, body)
    }

    /// Log time stands still, advances a little, or jumps to within a microsecond of a deadline.
    fn next_time(&mut self) -> (Micros, Option<Deadline>) {
        let now = self.model.time();
        let reach = match self.choices.between("time", 0, 100) {
            0..20 => return (now, None),
            20..85 => return (now + self.choices.between("pause", 0, 20_000), None),
            85..97 => SOON,
            97 | 98 => SESSION_TTL + 1,
            _ => YEAR,
        };
        let mut deadlines = self.deadlines();
        deadlines.retain(|(at, _)| (now..=now + reach).contains(at));
        deadlines.sort_by_key(|(at, _)| *at);
        // The next deadline of a random kind, so that the most numerous kind does not prevail.
        let mut next: Vec<(Micros, Option<Deadline>)> = Vec::new();
        for (at, deadline) in deadlines {
            let kind = deadline.as_ref().map(std::mem::discriminant);
            if next.iter().all(|(_, other)| other.as_ref().map(std::mem::discriminant) != kind) {
                next.push((at, deadline));
            }
        }
        match next.get(self.choices.pick("deadline", next.len().max(1))) {
            Some((at, it)) => {
                (now.max((at + self.choices.between("off", 0, 3)).saturating_sub(1)), *it)
            }
            None => (now, None),
        }
    }

    fn deadlines(&self) -> Vec<(Micros, Option<Deadline>)> {
        let model = &self.model;
        let keys = model.keys.values().filter_map(|it| Some((it.expires?, Deadline::Key)));
        let streams = model.streams.live.values();
        let events = streams.filter_map(|it| Some((it.due()?, Deadline::Event)));
        let tombstones = model.tombstones.values();
        let tombstones = tombstones.map(|it| (it.time + REPORT_TIMEOUT, Deadline::Tombstone));
        let sessions = model.sessions.iter();
        let sessions =
            sessions.map(|(id, it)| (it.last_used + SESSION_TTL, Deadline::Session(*id)));
        let stored = model.responses.by_key.iter();
        let stored = stored.map(|(key, it)| (it.time + RESPONSE_TTL, Deadline::Response(*key)));
        let leases = model.history.iter().flat_map(|it| &it.leases);
        let leases = leases.map(|(id, it)| (it.expires, Deadline::Lease(*id)));
        let all = keys.chain(events).chain(tombstones).chain(sessions).chain(stored).chain(leases);
        let sweep = (model.time() + 1).next_multiple_of(SWEEP_INTERVAL);
        all.map(|(at, deadline)| (at, Some(deadline))).chain([(sweep, None)]).collect()
    }

    /// One or two voters, and sometimes a learner.
    fn membership(&mut self) -> Membership {
        let voters: Vec<_> = (1..self.choices.between("voters", 2, 4)).map(MemberId).collect();
        let learners = Vec::from_iter(self.choices.chance("learner", 500).then_some(MemberId(3)));
        let names = voters.iter().chain(&learners).map(|id| (*id, format!("n{}", id.0))).collect();
        Membership { voters, outgoing: Vec::new(), learners, names }
    }

    /// Fills a stream with consumers, or a topic with schemas, to one above the limit.
    pub fn flood(&mut self) -> Verdict {
        let stream = self.model.streams.live.keys().next().cloned();
        let topic =
            self.model.topics.iter().next().map(|(name, it)| (name.clone(), it.incarnation));
        match (self.choices.between("flood", 0, 3), stream, topic) {
            (0, Some(name), _) => self.repeat(1002, |n| {
                let consumer = format!("c{}", n % 1001);
                let deed = StreamOperation::Acknowledge { consumer, through: 0, rewind: false };
                StreamCommand::With { name: name.clone(), incarnation: None, deed }.encode(None, 0)
            }),
            (kind, _, Some((name, incarnation))) => {
                let used = self.model.topics[&name].schemas.iter().map(|(_, it)| it.len());
                let mut room = (4_usize << 20).saturating_sub(used.sum());
                let (count, longest) = if kind == 1 { (1001, 1) } else { (34, 128 << 10) };
                self.repeat(count, |_| {
                    let document = Bytes::from(vec![b' '; room.clamp(1, longest)]);
                    room = room.saturating_sub(document.len());
                    let add = AddSchema { name: name.clone(), incarnation, document };
                    TopicCommand::AddSchema(add).encode(None, 0)
                })
            }
            _ => Ok(()),
        }
    }

    /// Generates this many commands at the current log time.
    pub fn repeat(
        &mut self,
        count: u64,
        mut command: impl FnMut(u64) -> Result<Bytes, CodecError>,
    ) -> Verdict {
        let time = self.model.time();
        (0..count).try_for_each(|n| self.push(time, Body::Command(command(n).map_err(violation)?)))
    }

    /// Applies an entry to the model, and adds it to the store's next batch.
    pub fn push(&mut self, time: Micros, body: Body) -> Verdict {
        let id = LogId::new(self.store.header().last.term.0.max(1), self.model.applied().0 + 1);
        let entry = Entry { id, time, body };
        let expected = self.model.apply(&entry).map_err(violation)?;
        if expected.response == Some(Answer::SessionRegistered { client: id.index.0 }.encode()) {
            self.workload.on_session(id.index.0);
        }
        self.batch.push((entry, expected));
        Ok(())
    }

    /// Applies the batch to the store, and checks its responses and change records.
    pub fn flush(&mut self, observe: &mut dyn FnMut(&Entry, &Expected)) -> Verdict {
        let (batch, mut replies) = (std::mem::take(&mut self.batch), Vec::new());
        let entries = batch.iter().map(|(entry, _)| entry.clone()).collect();
        let Some(entries) = Entries::new(entries) else { return Ok(()) };
        // The store ends a transaction early if its responses are large.
        for _ in &batch {
            if self.store.header().last.index < self.model.applied() {
                self.store.apply(&entries, &mut replies).map_err(violation)?;
            }
        }
        let (view, mut replies) = (self.store.view(), replies.into_iter());
        for (entry, expected) in &batch {
            if expected.response.is_some() {
                let reply = replies.next().filter(|(index, _)| *index == entry.id.index);
                let (_, reply) =
                    reply.ok_or_else(|| violation(format!("{} has no response", entry.id)))?;
                expected.check_response(entry, &reply).map_err(violation)?;
            }
            expected.check_change_records(entry, &view).map_err(violation)?;
            observe(entry, expected);
        }
        Ok(())
    }

    fn read(&mut self) -> Verdict {
        for _ in 0..3 {
            let (query, limit) = self.draw(self.model.time(), None).query();
            self.model.check_read(&self.store.view(), &query, limit).map_err(violation)?;
        }
        Ok(())
    }

    fn read_history(&mut self) -> Verdict {
        let Some(mut stream) = self.watching.take() else { return Ok(()) };
        let (view, mut draw) = (self.store.view(), self.draw(self.model.time(), None));
        let (query, limit) = draw.mvcc_query();
        draw.model.check_read(&view, &query, limit).map_err(violation)?;
        if let Some(head) = view.history().map_err(violation)?.value {
            if draw.choices.chance("moves", 100) {
                stream.reconnect(&view, &head).map_err(violation)?;
            }
            let served = stream.step(&mut draw, &view, &head);
            served.map_err(|why| Violation { property: watching::PROPERTY, ..violation(why) })?;
        }
        self.watching = Some(stream);
        Ok(())
    }

    pub fn compare(&mut self) -> Verdict {
        let view = self.store.view();
        let digest = view.verify_digest().map_err(Mismatch::from);
        digest.and_then(|_| self.model.compare(&view)).map_err(violation)?;
        self.store.checkpoint().map(drop).map_err(violation)
    }
}
