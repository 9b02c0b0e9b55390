//! Writes and reads of keys. A read is stale if it misses a write that was acknowledged before it began.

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

struct Read {
    node: usize,
    key: String,
    /// How the events name it.
    kind: String,
    began: Micros,
    /// The key's newest acknowledged write at that time.
    expected: Option<(Index, String)>,
}

enum Request {
    Write { key: String, value: String },
    Read(Read),
}

#[derive(Default)]
pub(super) struct Clients {
    pending: BTreeMap<Ticket, Request>,
    /// The index and value of each key's newest acknowledged write.
    acknowledged: BTreeMap<String, (Index, String)>,
    /// When the last completed read barrier began, by node and process generation.
    confirmed: BTreeMap<(usize, u64), Micros>,
}

/// Calls a replica, or says that it does not respond.
pub(super) fn call(
    world: &mut Script,
    node: usize,
    call: Call,
) -> Result<Option<Ticket>, Violation> {
    let ticket = world.call(node, call, TIMEOUT)?;
    if ticket.is_none() {
        world.tell(Some(node), "does not respond: it is down, frozen or not a member");
    }
    Ok(ticket)
}

pub(super) fn propose(
    world: &mut Script,
    node: usize,
    command: &Command,
) -> Result<Option<Ticket>, Violation> {
    let command = command.encode(None).map_err(|e| Violation::new("codec", e.to_string()))?;
    call(world, node, Call::Propose { command })
}

impl Clients {
    pub(super) fn write(
        &mut self,
        world: &mut Script,
        node: usize,
        (key, value): (&str, &str),
    ) -> Verdict {
        let (key, value) = (key.to_owned(), value.to_owned());
        let put = Command::KvPut { key: key.clone().into(), value: value.clone().into() };
        let ticket = propose(world, node, &put)?;
        self.pending.extend(ticket.map(|ticket| (ticket, Request::Write { key, value })));
        Ok(())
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
        } else if let Some(ticket) = call(world, node, Call::Barrier)? {
            self.pending.insert(ticket, Request::Read(read));
        }
        Ok(())
    }

    /// True if [`Self::take_responses`] has work to do.
    pub(super) fn has_response(&self, world: &World) -> bool {
        self.pending.keys().any(|ticket| world.outcome(*ticket).is_some())
    }

    pub(super) fn take_responses(&mut self, world: &mut Script) {
        let done = self.pending.extract_if(.., |ticket, _| world.outcome(*ticket).is_some());
        for (ticket, request) in done.collect::<Vec<_>>() {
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
