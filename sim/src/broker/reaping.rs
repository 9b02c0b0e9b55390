//! What a node does so that tombstones go: it reports which it needs no more, and as the leader names those that
//! nobody needs.

use super::engine::{Broker, BrokerView};
use super::io::BrokerEffect;
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::job::Call;
use holdfast_fsm::clearing::Clearing;
use holdfast_fsm::reap;
use holdfast_fsm::view::Trust;
use std::io;

/// Nobody waits for the outcome of a call under this number: the next pass sees what came of it.
const UNASKED: u64 = 0;

/// What a broker keeps for it.
pub(super) struct Reaping {
    keep_ms: u64,
    clearing: Clearing,
}

impl Broker {
    /// From now on tombstones go that are at least so old, or none.
    pub(crate) fn reap_tombstones(&mut self, keep_ms: Option<u64>) {
        self.reaping = keep_ms.map(|keep_ms| Reaping { keep_ms, clearing: Clearing::default() });
    }

    /// Where tombstones go, a node makes and takes nothing until it has caught up, as a real one: what it did for a
    /// topic of its old state, nobody could prove gone any more.
    pub(super) fn waits_to_catch_up(&self, local: &BrokerView<'_>) -> bool {
        self.reaping.is_some() && local.status.not_ready.is_some()
    }

    /// One round.
    pub(super) fn reap(&mut self, local: &BrokerView<'_>) -> io::Result<()> {
        let is_sure = local.status.not_ready.is_none() && local.view.trust() == Ok(Trust::Walked);
        let (Some(reaping), Some(plane), true) = (&mut self.reaping, self.guard.plane(), is_sure)
        else {
            return Ok(());
        };
        self.guard.drop_ended_cursors(local, &self.owner)?;
        let (me, keep_ms) = (local.status.member, reaping.keep_ms);
        let request = (u128::from(me.0) << 64) | u128::from(local.now << 1);
        let cleared = reaping.clearing.look(plane, local.view, local.status.applied.last.index);
        if let Some(through) = cleared.map_err(io::Error::other)? {
            self.propose(reap::report(me, through).encode_unique(None, request))?;
        }
        if local.leader != Some(local.me) {
            return Ok(());
        }
        let found = local.view.reapable(keep_ms, 0, None).map_err(io::Error::other)?.value.reap;
        if !found.stamps.is_empty() {
            let names: Vec<String> = found.stamps.iter().map(ToString::to_string).collect();
            self.effects.push(BrokerEffect::Say(format!("reaps {}", names.join(", "))));
            self.propose(found.encode(request + 1))?;
        }
        Ok(())
    }

    fn propose(&mut self, command: Result<Bytes, CodecError>) -> io::Result<()> {
        let call = Call::Propose { command: command.map_err(io::Error::other)? };
        self.effects.push(BrokerEffect::Call { ask: UNASKED, call });
        Ok(())
    }
}
