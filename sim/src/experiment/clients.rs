//! Generates the workload of a trial, and measures what its clients observe.
//!
//! A client lives beside a member and has one request in flight. After a failure or a timeout it repeats the request at
//! the next member, and the latency counts from the first attempt.

use super::results::{Metric, Samples};
use super::settings::{ReadLevel, Settings, Workload};
use crate::check::{Verdict, Violation};
use crate::world::script::Script;
use bytes::Bytes;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, Micros, Ticket};
use holdfast_fsm::Command;
use std::collections::{BTreeMap, BTreeSet};

/// The pause before a failed request is repeated.
const BACKOFF: Micros = 10_000;
/// Bounds the time and the memory of a trial.
const ATTEMPTS_MAX: u64 = 1_000_000;

/// What happens when a client is due.
#[derive(Copy, Clone, Default)]
enum Step {
    #[default]
    Begin,
    Arrive,
    TimeOut(Option<Ticket>),
    Complete,
}

#[derive(Default)]
struct Client {
    home: usize,
    member: usize,
    due: Micros,
    step: Step,
    requests: u64,
    begun: Micros,
    key: Bytes,
    is_read: bool,
    is_measured: bool,
}

pub(super) struct Clients<'a> {
    workload: &'a Workload,
    delays: Vec<Vec<Micros>>,
    all: Vec<Client>,
    due: BTreeSet<(Micros, usize)>,
    calls: BTreeMap<Ticket, usize>,
    /// The members without power. Their machines do not even refuse a connection.
    pub(super) unpowered: BTreeSet<usize>,
    /// When the measurement ended. Later requests only keep up the load until the earlier ones are complete.
    pub(super) ended: Option<Micros>,
    /// The measured requests that are not complete.
    pub(super) in_flight: usize,
    /// The latest success, or the start of a request while none was in flight.
    waiting_since: Micros,
    longest_wait: Micros,
    attempts: u64,
    failures: u64,
    completed: u64,
}

impl<'a> Clients<'a> {
    pub(super) fn new(settings: &'a Settings, leader: usize, world: &mut Script) -> Self {
        let workload = &settings.workload;
        let homes = settings.select(&workload.at, leader, None).expect("the settings are valid");
        let spread = workload.interval_ms.0.min(settings.duration_ms.0);
        let all = Vec::from_iter(homes.repeat(workload.clients).into_iter().map(|home| Client {
            home,
            member: home,
            due: world.now() + world.draw(0, spread),
            ..Client::default()
        }));
        let (due, delays) = (all.iter().map(|it| it.due).zip(0..).collect(), settings.delays());
        Self {
            workload,
            delays,
            all,
            due,
            calls: BTreeMap::new(),
            unpowered: BTreeSet::new(),
            ended: None,
            in_flight: 0,
            waiting_since: 0,
            longest_wait: 0,
            attempts: 0,
            failures: 0,
            completed: 0,
        }
    }

    pub(super) fn next_due(&self) -> Option<Micros> {
        self.due.first().map(|it| it.0)
    }

    fn schedule(&mut self, id: usize, at: Micros, step: Step) {
        let client = &mut self.all[id];
        self.due.remove(&(client.due, id));
        if let Step::TimeOut(Some(ticket)) = client.step {
            self.calls.remove(&ticket);
        }
        (client.due, client.step) = (at, step);
        self.due.insert((at, id));
    }

    /// Half of the round trip between a client and the member that it uses.
    fn distance(&self, id: usize) -> Micros {
        let Client { home, member, .. } = self.all[id];
        let remote =
            if home == member { 0 } else { self.delays[home][member] + self.delays[member][home] };
        (self.workload.round_trip_ms.0 + remote) / 2
    }

    /// Handles the responses that have arrived, and the clients that are due.
    pub(super) fn advance(&mut self, world: &mut Script, samples: &mut Samples) -> Verdict {
        let now = world.now();
        while let Some((ticket, outcome)) = world.take_outcome() {
            // Without a client, the call has timed out.
            let Some(&id) = self.calls.get(&ticket) else { continue };
            let has_succeeded = match outcome {
                Outcome::Committed { .. } => true,
                Outcome::Ready { applied, .. } => {
                    world.read_checked(self.all[id].member, &self.all[id].key, applied)?
                }
                _ => false,
            };
            self.respond(id, now, has_succeeded);
        }
        while let Some(&(at, id)) = self.due.first().filter(|it| it.0 <= now) {
            self.due.remove(&(at, id));
            match self.all[id].step {
                Step::Begin => self.begin(id, world),
                Step::Arrive => self.call(id, world)?,
                Step::TimeOut(_) => self.respond(id, now, false),
                Step::Complete => self.complete(id, now, samples),
            }
        }
        Ok(())
    }

    fn begin(&mut self, id: usize, world: &mut Script) {
        let (client, now) = (&mut self.all[id], world.now());
        if client.requests == self.workload.requests {
            return;
        }
        (client.begun, client.requests) = (now, client.requests + 1);
        client.key = format!("k{}", world.draw(0, self.workload.keys)).into();
        client.is_read = world.draw(0, 100) < self.workload.read_percent.unwrap_or(0);
        if self.in_flight == 0 {
            self.waiting_since = now;
        }
        client.is_measured = self.ended.is_none();
        self.in_flight += usize::from(client.is_measured);
        self.schedule(id, now + self.distance(id), Step::Arrive);
    }

    fn call(&mut self, id: usize, world: &mut Script) -> Verdict {
        self.attempts += 1;
        if self.attempts > ATTEMPTS_MAX {
            return Err(Violation::new(
                "livelock",
                format!("the run exceeds its budget of {ATTEMPTS_MAX} requests"),
            ));
        }
        let (Client { member, key, is_read, .. }, now) = (&self.all[id], world.now());
        let timeout = self.workload.timeout_ms.0;
        if self.unpowered.contains(member) {
            self.schedule(id, now + timeout, Step::TimeOut(None));
            return Ok(());
        }
        let is_local =
            *is_read && self.workload.read_level == ReadLevel::Local && !world.is_paused(*member);
        if is_local || !world.is_running(*member) {
            let has_succeeded = world.read_checked(*member, key, Index(0))?;
            self.respond(id, now, has_succeeded);
            return Ok(());
        }
        let call = if *is_read {
            Call::Barrier
        } else {
            let mut value = self.attempts.to_string().into_bytes();
            value.resize(usize::try_from(self.workload.value_bytes).expect("at most 64 KiB"), b'.');
            let put = Command::KvPut { key: key.clone(), value: value.into() };
            Call::ProposeUnique {
                command: put.encode_unique(None, self.attempts.into()).expect("a valid command"),
            }
        };
        let ticket = world.call(*member, call, timeout)?;
        self.schedule(id, now + timeout, Step::TimeOut(ticket));
        self.calls.extend(ticket.map(|it| (it, id)));
        Ok(())
    }

    fn respond(&mut self, id: usize, now: Micros, has_succeeded: bool) {
        let arrival = now + self.distance(id);
        if has_succeeded {
            return self.schedule(id, arrival, Step::Complete);
        }
        self.failures += u64::from(self.all[id].is_measured);
        self.all[id].member = (self.all[id].member + 1) % self.delays.len();
        self.schedule(id, arrival + BACKOFF + self.distance(id), Step::Arrive);
    }

    fn complete(&mut self, id: usize, now: Micros, samples: &mut Samples) {
        let begun = self.all[id].begun;
        if std::mem::take(&mut self.all[id].is_measured) {
            self.record(&self.all[id], Some(now - begun), samples);
            self.in_flight -= 1;
        }
        self.longest_wait = self.longest_wait.max(now - self.waiting_since);
        self.waiting_since = now;
        self.completed += u64::from(self.ended.is_none());
        self.schedule(id, now.max(begun + self.workload.interval_ms.0), Step::Begin);
    }

    fn record(&self, client: &Client, latency: Option<Micros>, samples: &mut Samples) {
        samples.time(Metric::Latency, latency);
        if (1..100).contains(&self.workload.read_percent.unwrap_or(0)) {
            samples.time(
                if client.is_read { Metric::ReadLatency } else { Metric::WriteLatency },
                latency,
            );
        }
    }

    /// A paused process finds the requests that have arrived meanwhile.
    pub(super) fn resume(&mut self, member: usize, now: Micros) {
        for id in 0..self.all.len() {
            if self.all[id].member == member && matches!(self.all[id].step, Step::TimeOut(None)) {
                self.schedule(id, now, Step::Arrive);
            }
        }
    }

    /// A killed process closes its connections, so its clients need not wait for their timeouts.
    pub(super) fn disconnect(&mut self, member: usize, now: Micros) {
        for id in 0..self.all.len() {
            if self.all[id].member == member && matches!(self.all[id].step, Step::TimeOut(_)) {
                self.respond(id, now, false);
            }
        }
    }

    /// Records the totals of a workload that ran for this long.
    pub(super) fn finish(&self, duration: Micros, samples: &mut Samples) {
        for client in self.all.iter().filter(|it| it.is_measured) {
            self.record(client, None, samples);
        }
        if !self.all.is_empty() {
            samples.0.push((Metric::Throughput, self.completed as f64 * 1e6 / duration as f64));
            let is_serving = self.in_flight == 0 || Some(self.waiting_since) > self.ended;
            samples.time(Metric::Unavailable, is_serving.then_some(self.longest_wait));
            samples.count(Metric::Retries, self.failures);
        }
    }
}
