//! Expiry of keys with a TTL. The leader names them in an entry, and every replica deletes those that are still due at
//! the log time of that entry. So keys expire on an idle cluster too, in one order with all other changes.
//!
//! Each node estimates log time as that of its last applied entry plus its own clock since. A leader's next entry is
//! at least that late, so the leader never proposes an expiry in vain.

use super::Node;
use super::Phase;
use crate::clock;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, Micros};
use holdfast_fsm::expire::{EXPIRED_MAX, Expire, ExpireAnswer, Expired};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Pause between two looks: a key is gone about so long behind its time.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Pause behind an entry that deleted nothing.
const AGAIN: Duration = Duration::from_secs(1);
/// While any key has a TTL, an idle leader writes an empty entry this often. A node that restarts counts log time
/// from its last entry, so this bounds the time that a restart can lose.
const RECORD_EVERY: Micros = 5_000_000;
/// How long one entry may take before the next look.
const WITHIN: Duration = Duration::from_secs(5);

/// Log time as a node follows it.
#[derive(Default)]
pub(super) struct LogClock(Mutex<Seen>);

/// An applied entry with its log time, and when it was seen by the clock of this node.
#[derive(Copy, Clone, Default)]
struct Seen {
    entry: Index,
    time: Micros,
    at: Micros,
}

impl LogClock {
    /// Notes that this is the last entry that was applied. The same one again changes nothing.
    fn see(&self, entry: Index, time: Micros, at: Micros) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if seen.entry != entry {
            *seen = Seen { entry, time, at };
        }
    }

    /// Log time at `at`, by an entry of the time `read` and what was seen.
    fn at(&self, at: Micros, read: Micros) -> Micros {
        let seen = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match seen.entry {
            Index(0) => read,
            _ => read.max(seen.time.saturating_add(at.saturating_sub(seen.at))),
        }
    }
}

impl Node {
    /// Log time now, as far as this node can tell; `read` is that of a state that was read.
    pub(crate) fn log_time(&self, read: Micros) -> Micros {
        self.log_clock.at(clock::now(), read)
    }
}

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let (mut looked, mut going, mut pause) = (None, Vec::new(), LOOK_EVERY);
    let mut recorded = 0;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, LOOK_EVERY)).await;
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        let replica = published.replica.as_ref().filter(|replica| replica.held.is_none());
        let (Some(replica), Some(view)) = (replica, node.view()) else { continue };
        let applied = replica.applied.last;
        if looked != Some(applied) {
            let view = view.clone();
            // A read may wait for the disk, and the threads here serve the peers.
            let reading = tokio::task::spawn_blocking(move || view.kv_going(EXPIRED_MAX));
            let Ok(read) = reading.await else { return };
            // A closed store is opened again, and looked at next time.
            let Ok(read) = read else { continue };
            node.log_clock.see(read.applied, read.value.now, clock::now());
            (looked, going, recorded) = (Some(applied), read.value.keys, read.value.now);
        }
        if replica.role != RoleKind::Leader {
            continue;
        }
        let now = node.log_time(0);
        let over: Vec<Expired> = going
            .iter()
            .take_while(|(over_at, _)| *over_at <= now)
            .map(|(_, key)| key.clone())
            .collect();
        if !over.is_empty() {
            pause = if expire(&node, over).await { Duration::ZERO } else { AGAIN };
            looked = None;
        } else if !going.is_empty() && now >= recorded.saturating_add(RECORD_EVERY) {
            expire(&node, Vec::new()).await;
            recorded = now;
        }
    }
}

/// Proposes that these go; true if any did.
async fn expire(node: &Node, keys: Vec<Expired>) -> bool {
    let Ok(command) = (Expire { keys }).encode(node.request_id()) else { return false };
    match node.propose(command, WITHIN).await {
        Outcome::Committed { result, .. } => {
            !matches!(ExpireAnswer::decode(&result), Ok(ExpireAnswer::Deleted(0)) | Err(_))
        }
        // Whoever leads by then looks again.
        other => {
            tracing::debug!("failed to expire keys, will retry: {other:?}");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_time_goes_on_from_the_last_entry_and_follows_the_next_one_back() {
        let clock = LogClock::default();
        assert_eq!(clock.at(900, 5), 5, "nothing was seen yet");
        clock.see(Index(7), 100, 1000);
        clock.see(Index(7), 100, 2000);
        assert_eq!((clock.at(1000, 0), clock.at(1500, 0), clock.at(1500, 700)), (100, 600, 700));
        // The next leader had restarted, and counted less time.
        clock.see(Index(8), 150, 3000);
        assert_eq!(clock.at(3010, 0), 160);
    }
}
