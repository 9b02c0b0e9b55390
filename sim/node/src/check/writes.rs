//! Checks each write when it takes effect. Every value but the empty one is unique, so it identifies its request.

use super::ensure;
use super::entries::{envelope, mvcc_puts};
use super::ledger::{Log, Step};
use super::rights::Claim;
use crate::world::machine::DRIFT_MAX;
use crate::world::{MILLISECOND, SECOND, World};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_fsm::command::kind;
use holdfast_fsm::mvcc::{LeaseId, MvccAnswer, MvccCommand};
use holdfast_sim::model::Change;
use std::collections::BTreeMap;

/// A value that a client has sent.
pub(crate) struct Write {
    claim: Claim,
    /// The entry that made it take effect.
    pub(crate) index: Option<u64>,
    /// The client was told that it has no effect.
    is_rejected: bool,
}

/// The values, and the times before which the entries at some indexes did not exist.
#[derive(Default)]
pub(crate) struct Writes(pub(crate) BTreeMap<Bytes, Write>, BTreeMap<u64, Micros>);

impl Writes {
    /// Returns a new value for a request that starts now. It has this length, unless that is too short to be unique.
    pub(crate) fn begin(&mut self, claim: Claim, length: usize) -> Bytes {
        let name = if length == 0 { String::new() } else { format!("v{}", self.0.len()) };
        let value = Bytes::from(format!("{name}{}", ".".repeat(length.saturating_sub(name.len()))));
        self.0.entry(value.clone()).or_insert(Write { claim, index: None, is_rejected: false });
        value
    }

    /// The entry of the metadata at this index was appended after this time.
    pub(crate) fn date(&mut self, index: u64, begun: Micros) {
        self.1.insert(index, begun);
    }

    /// The earliest true time at which a duration ends that starts with the entry at this index.
    fn end(&self, index: u64, duration: Micros) -> Micros {
        self.1.range(..=index).next_back().map_or(0, |(_, begun)| *begun) + shortest(duration)
    }

    /// The client was told that the value has no effect and never will.
    pub(crate) fn rejected(&mut self, value: &Bytes) -> Result<(), String> {
        let write = self.0.get_mut(value).expect("the value came from `begin`");
        write.is_rejected = true;
        ensure!(
            write.index.is_none(),
            "{value:?} was rejected, but took effect at {:?}",
            write.index
        );
        Ok(())
    }
}

/// The earliest true time at which the TTL ends that a key has at an index.
pub(crate) fn key_end(world: &World, log: &Log, key: &[u8], index: u64) -> Option<Micros> {
    let expires = log.model(index).expires(key)?;
    let since = (1..=index).rfind(|at| log.model(at - 1).expires(key) != Some(expires))?;
    Some(world.writes.borrow().end(since, expires - log.model(since).time()))
}

pub(crate) fn lease_end(world: &World, log: &Log, id: LeaseId, index: u64) -> Micros {
    let end = |(since, ttl)| world.writes.borrow().end(since, ttl * SECOND);
    lease_term(log, id, index).map_or(0, end)
}

/// A duration on the fastest clock, in true time.
const fn shortest(duration: Micros) -> Micros {
    duration - duration.div_ceil(1_000_000 / DRIFT_MAX)
}

/// If a lease exists at an index: the entry that last granted or renewed it, and its TTL in seconds.
pub(crate) fn lease_term(log: &Log, id: LeaseId, index: u64) -> Option<(u64, u64)> {
    let term = |at| {
        let position = match log.step(at)?.mvcc_command()? {
            MvccCommand::Grant { lease, .. } if lease == id => 0,
            MvccCommand::Renew(leases) => leases.iter().position(|it| *it == id)?,
            _ => return None,
        };
        let answer = MvccAnswer::decode(log.step(at)?.response.as_ref()?);
        let Ok(MvccAnswer::Leased { ttls, .. }) = answer else { return None };
        Some((at, ttls[position]))
    };
    log.model(index).leases().contains(&id).then(|| (1..=index).rev().find_map(term))?
}

/// Checks the last entry of the streams' log if that is given, and otherwise that of the metadata.
pub(super) fn on_commit(world: &World, metadata: &Log, streams: Option<&Log>) {
    let log = streams.unwrap_or(metadata);
    let Some(step) = log.step(log.end()) else { return };
    world.commits[usize::from(streams.is_some())].notify_one();
    if streams.is_some() {
        let before = log.model(log.end() - 1);
        for (name, new) in step.model.streams() {
            let Some(old) = before.streams().get(name) else { continue };
            // Only the last event of an append is unique.
            if let Some(last) = new.events.back().filter(|_| new.version > old.version) {
                take_effect(world, metadata, &last.value, log.end());
            }
            for event in old.events.iter().take_while(|it| it.version <= new.trimmed()) {
                if new.is_consumed(event) {
                    world.mark("event-consumed");
                } else if new.settings.retention_bytes.is_none() && event.value[0] == b'v' {
                    world.mark("event-expired");
                    world
                        .check("expiry", has_lived(world, &event.value, new.settings.retention_ms));
                }
            }
        }
    } else {
        world.check("expiry", on_keys(world, log, step));
    }
}

/// No key or lease expires early in true time.
fn on_keys(world: &World, log: &Log, step: &Step) -> Result<(), String> {
    let (index, kind, command) = (log.end(), envelope(step).map(|it| it.kind), step.mvcc_command());
    let puts = command.as_ref().map_or(Vec::new(), mvcc_puts);
    for change in step.changes.iter().filter(|change| !change.name().starts_with(b"_holdfast/")) {
        match change {
            Change::Put { key, value } => {
                let is_kept = puts.contains(&(key, None))
                    && log.value(key, index - 1).is_some_and(|it| it.1 == value);
                if !is_kept && !value.is_empty() {
                    take_effect(world, log, value, index);
                    let Writes(values, dates) = &mut *world.writes.borrow_mut();
                    dates.extend(values.get(value).map(|it| (index, it.claim.at)));
                }
            }
            Change::Delete { key } if kind == Some(kind::EXPIRE) => {
                world.mark("key-expired");
                let end = key_end(world, log, key, index - 1);
                ensure!(end <= Some(world.now()), "{key:?} expired before {end:?}");
            }
            _ => {}
        }
    }
    match command {
        None | Some(MvccCommand::Enable) => {}
        Some(other) if step.model.revision().is_none() => world
            .fail("honest-results", format!("{other:?} prevents a downgrade while history is off")),
        Some(MvccCommand::Expire(id)) if !step.model.leases().contains(&id) => {
            let end = lease_end(world, log, id, index - 1);
            ensure!(end <= world.now(), "the lease {id} expired at index {index}, before {end}");
        }
        Some(_) => {}
    }
    Ok(())
}

fn take_effect(world: &World, metadata: &Log, value: &Bytes, index: u64) {
    let mut writes = world.writes.borrow_mut();
    let fail =
        |property, why| world.fail(property, format!("entry {index} stores {value:?}, {why}"));
    let Some(write) = writes.0.get_mut(value).filter(|it| !it.is_rejected) else {
        return fail("honest-results", "which was rejected or never sent".to_owned());
    };
    if let Some(earlier) = write.index.replace(index) {
        fail("exactly-once", format!("as entry {earlier} did"));
    }
    world.check("authorization", write.claim.for_write(world, metadata));
}

/// Requires that the retention of an event has passed in true time.
fn has_lived(world: &World, value: &Bytes, ttl_ms: Option<u64>) -> Result<(), String> {
    let ttl = ttl_ms.ok_or_else(|| format!("{value:?} expired without a TTL"))? * MILLISECOND;
    let lived = world.now() - world.writes.borrow().0[value].claim.at;
    ensure!(lived >= shortest(ttl), "{value:?} expired after {lived} of its {ttl} microseconds");
    Ok(())
}
