//! Checks each write when it takes effect. Every written value is unique, so it identifies its request.

use super::ensure;
use super::ledger::{Log, Step};
use super::rights::Claim;
use crate::world::machine::DRIFT_MAX;
use crate::world::{MILLISECOND, World};
use bytes::Bytes;
use holdfast_consensus::{Body, Micros};
use holdfast_fsm::command::{Envelope, kind};
use holdfast_sim::model::Change;
use std::collections::BTreeMap;

/// A value that a client has sent.
pub(crate) struct Write {
    claim: Claim,
    pub(crate) ttl_ms: Option<u64>,
    /// The start of the last request that set or renewed the TTL.
    pub(crate) renewed_at: Micros,
    /// The entry that made it take effect.
    pub(crate) index: Option<u64>,
    /// The client was told that it has no effect.
    is_rejected: bool,
}

#[derive(Default)]
pub(crate) struct Writes(pub(crate) BTreeMap<Bytes, Write>);

impl Writes {
    /// Returns a new value for a request that starts now.
    pub(crate) fn begin(&mut self, claim: Claim, ttl_ms: Option<u64>) -> Bytes {
        self.begin_padded(claim, ttl_ms, 0)
    }

    /// The same with a value that is longer by this many bytes.
    pub(crate) fn begin_padded(
        &mut self,
        claim: Claim,
        ttl_ms: Option<u64>,
        padding: usize,
    ) -> Bytes {
        let value = Bytes::from(format!("v{}{}", self.0.len(), ".".repeat(padding)));
        self.0.insert(
            value.clone(),
            Write { renewed_at: claim.at, claim, ttl_ms, index: None, is_rejected: false },
        );
        value
    }

    /// The client was told that the value took effect at this index.
    pub(crate) fn acknowledged(&self, value: &Bytes, index: u64) -> Result<(), String> {
        let actual = self.0[value].index;
        ensure!(
            actual == Some(index),
            "{value:?} was acknowledged at index {index}, but took effect at {actual:?}"
        );
        Ok(())
    }

    /// The client was told that the value has no effect and never will.
    pub(crate) fn rejected(&mut self, value: &Bytes) -> Result<(), String> {
        let write = self.0.get_mut(value).expect("the value came from `begin`");
        write.is_rejected = true;
        write.index.map_or(Ok(()), |index| {
            Err(format!("{value:?} was rejected, but took effect at index {index}"))
        })
    }
}

/// Checks the last entry of the streams' log if that is given, and otherwise that of the metadata.
pub(super) fn on_commit(world: &World, metadata: &Log, streams: Option<&Log>) {
    let log = streams.unwrap_or(metadata);
    let Some(step) = log.step(log.end()) else { return };
    if streams.is_some() {
        let before = log.model(log.end() - 1);
        for name in crate::clients::streams::NAMES {
            let (old, new) = (before.events(name), step.model.events(name));
            for (_, value) in new.iter().filter(|event| !old.contains(event)) {
                take_effect(world, metadata, value, log.end());
            }
            let is_deleted = step.model.stream(name).is_none();
            for (_, value) in old.iter().filter(|event| !is_deleted && !new.contains(event)) {
                world.mark("event-expired");
                world.check("expiry", has_lived(world, value));
            }
        }
    }
    for change in step.changes.iter().filter(|change| !change.name().starts_with(b"_holdfast/")) {
        match change {
            Change::Put { value, .. } => take_effect(world, metadata, value, log.end()),
            Change::Delete { key } if is_expiry(step) => {
                world.check("expiry", expired(world, log, key))
            }
            _ => {}
        }
    }
}

fn take_effect(world: &World, metadata: &Log, value: &Bytes, index: u64) {
    let mut writes = world.writes.borrow_mut();
    let Some(write) = writes.0.get_mut(value) else {
        return world.fail(
            "honest-results",
            format!("nobody wrote {value:?}, which took effect at index {index}"),
        );
    };
    if let Some(earlier) = write.index.replace(index) {
        world.fail(
            "exactly-once",
            format!("{value:?} took effect at the indexes {earlier} and {index}"),
        );
    }
    if write.is_rejected {
        world.fail(
            "honest-results",
            format!("{value:?} was rejected, but took effect at index {index}"),
        );
    }
    world.check("authorization", write.claim.for_write(world, metadata));
}

fn is_expiry(step: &Step) -> bool {
    matches!(&step.entry.body, Body::Command(bytes) if Envelope::open(bytes).is_ok_and(|it| it.kind == kind::EXPIRE))
}

fn expired(world: &World, log: &Log, key: &Bytes) -> Result<(), String> {
    world.mark("key-expired");
    let (_, value) = log.value(key, log.end() - 1).ok_or("a key expired that did not exist")?;
    has_lived(world, value)
}

/// Requires that the TTL or the retention of a value has passed in true time.
fn has_lived(world: &World, value: &Bytes) -> Result<(), String> {
    let writes = world.writes.borrow();
    let Write { ttl_ms, renewed_at, .. } = &writes.0[value];
    let ttl = ttl_ms.ok_or_else(|| format!("{value:?} expired without a TTL"))? * MILLISECOND;
    let lived = world.now() - renewed_at;
    ensure!(
        lived >= ttl - ttl * DRIFT_MAX / 1_000_000,
        "{value:?} expired after {lived} of its {ttl} microseconds"
    );
    Ok(())
}
