//! The requests of clients, each of which gets an outcome.
//!
//! A read is stale if it misses a write that was acknowledged before it began.

use crate::check::{Verdict, Violation};
use crate::trace::What;
use crate::world::World;
use crate::world::script::Script;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, Micros, Ticket};
use holdfast_fsm::Command;
use std::collections::BTreeMap;

/// The kinds of the transitions that report the result of a read.
pub(super) const READ: &str = "read";
pub(super) const STALE_READ: &str = "stale-read";
/// The kind of the transition that reports a request whose process has ended.
pub(super) const UNANSWERED: &str = "unanswered";
const TIMEOUT: Micros = 1_000_000;
const MAX_AGE: Micros = 500_000;

/// The consistency level of a read.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Level {
    Local,
    /// Local if the node has completed a read barrier within [`MAX_AGE`], otherwise linearizable.
    Bounded,
    Linearizable,
}

impl Level {
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "local" => Some(Self::Local),
            "bounded" => Some(Self::Bounded),
            "linearizable" => Some(Self::Linearizable),
            _ => None,
        }
    }
}

pub(super) struct Read {
    node: usize,
    key: String,
    /// How the events name it.
    kind: String,
    began: Micros,
    /// The key's newest acknowledged write at that time.
    expected: Option<(Index, String)>,
}

pub(super) enum Request {
    Write {
        key: String,
        value: String,
    },
    Read(Read),
    /// Any other request, as the events name it.
    Other(String),
}

struct Pending {
    node: usize,
    /// The generation of the process that got the request.
    life: u64,
    request: Request,
}

impl Pending {
    fn has_ended(&self, ticket: Ticket, world: &World) -> bool {
        world.outcome(ticket).is_some() || world.life(self.node) != self.life
    }
}

impl Request {
    /// Says what the client knows if the process ends without a response.
    fn unanswered(&self) -> String {
        let unknown = |request: &str| {
            format!(
                "stops before it responds, so the client cannot tell whether \"{request}\" succeeded"
            )
        };
        match self {
            Self::Write { key, value } => unknown(&format!("put {key}={value}")),
            Self::Read(read) => format!("stops before it responds to {}", read.kind),
            Self::Other(request) => unknown(request),
        }
    }
}

#[derive(Default)]
pub(super) struct Clients {
    pending: BTreeMap<Ticket, Pending>,
    /// The index and value of each key's newest acknowledged write.
    acknowledged: BTreeMap<String, (Index, String)>,
    /// When the last completed read barrier began, by node and process generation.
    confirmed: BTreeMap<(usize, u64), Micros>,
}

impl Clients {
    /// Calls a replica, or says that it does not respond.
    pub(super) fn call(
        &mut self,
        world: &mut Script,
        node: usize,
        call: Call,
        request: Request,
    ) -> Result<Option<Ticket>, Violation> {
        let life = world.life(node);
        let ticket = world.call(node, call, TIMEOUT)?;
        match ticket {
            Some(ticket) => drop(self.pending.insert(ticket, Pending { node, life, request })),
            None => world.tell(Some(node), "does not respond: it is down, frozen or not a member"),
        }
        Ok(ticket)
    }

    /// `request` gets the description of the command.
    pub(super) fn propose(
        &mut self,
        world: &mut Script,
        node: usize,
        command: &Command,
        request: impl FnOnce(String) -> Request,
    ) -> Result<Option<Ticket>, Violation> {
        let command = command.encode(None).map_err(|e| Violation::new("codec", e.to_string()))?;
        let text = world.trace.labels().map(|labels| labels.command(&command)).unwrap_or_default();
        self.call(world, node, Call::Propose { command }, request(text))
    }

    pub(super) fn write(
        &mut self,
        world: &mut Script,
        node: usize,
        (key, value): (&str, &str),
    ) -> Verdict {
        let (key, value) = (key.to_owned(), value.to_owned());
        let put = Command::KvPut { key: key.clone().into(), value: value.clone().into() };
        self.propose(world, node, &put, |_| Request::Write { key, value }).map(drop)
    }

    pub(super) fn read(
        &mut self,
        world: &mut Script,
        node: usize,
        key: &str,
        level: Level,
    ) -> Verdict {
        let (began, expected) = (world.now(), self.acknowledged.get(key).cloned());
        let confirmed = self.confirmed.get(&(node, world.life(node)));
        let is_recent = confirmed.is_some_and(|at| began - at <= MAX_AGE);
        let (is_local, kind) = match level {
            Level::Local => (true, format!("a local read of {key}")),
            Level::Bounded => (is_recent, format!("a read of {key} that is at most 500 ms old")),
            Level::Linearizable => (false, format!("a linearizable read of {key}")),
        };
        world.tell(Some(node), &format!("is asked for {kind}"));
        let read = Read { node, key: key.to_owned(), kind, began, expected };
        if is_local && world.view(node).is_some() && !world.is_paused(node) {
            read.serve(world);
        } else {
            self.call(world, node, Call::Barrier, Request::Read(read))?;
        }
        Ok(())
    }

    /// True if [`Self::take_responses`] has work to do.
    pub(super) fn has_response(&self, world: &World) -> bool {
        self.pending.iter().any(|(ticket, pending)| pending.has_ended(*ticket, world))
    }

    pub(super) fn take_responses(&mut self, world: &mut Script) {
        let done = self.pending.extract_if(.., |ticket, pending| pending.has_ended(*ticket, world));
        for (ticket, Pending { node, request, .. }) in done.collect::<Vec<_>>() {
            match (request, world.outcome(ticket).cloned()) {
                (Request::Write { key, value }, Some(Outcome::Committed { at, .. })) => {
                    let newest = self.acknowledged.entry(key).or_default();
                    *newest = (at.index, value).max(newest.clone());
                }
                (Request::Read(read), Some(Outcome::Ready { .. })) => {
                    self.confirmed.insert((read.node, world.life(read.node)), read.began);
                    read.serve(world);
                }
                (Request::Read(read), Some(Outcome::NotCommitted(why) | Outcome::Unknown(why))) => {
                    world.tell(Some(read.node), &format!("rejects {}: {why}", read.kind));
                }
                (request, None) => {
                    world.note(Some(node), || What::life(UNANSWERED, request.unanswered()))
                }
                _ => {}
            }
        }
    }

    /// True while a client waits for a response.
    pub(super) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }
}

impl Read {
    fn serve(self, world: &mut Script) {
        let Self { node, key, expected, .. } = self;
        let row = match world.view(node).map(|view| view.kv_get(key.as_bytes())) {
            Some(Ok(found)) => found.value,
            Some(Err(why)) => return world.tell(Some(node), &format!("cannot read {key}: {why}")),
            None => return world.tell(Some(node), &format!("stops before it has read {key}")),
        };
        let found = match &row {
            Some(row) => {
                format!("answers the read with {key}={}", String::from_utf8_lossy(&row.value))
            }
            None => format!("finds no value for {key}"),
        };
        let modified = Index(row.map_or(0, |row| row.modified));
        world.note(Some(node), || match expected.filter(|(index, _)| *index > modified) {
            Some((_, value)) => What::life(
                STALE_READ,
                format!("{found}. This read is stale: {key}={value} was already acknowledged"),
            ),
            None => What::life(READ, found),
        });
    }
}
