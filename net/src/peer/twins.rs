//! Two processes under one member id: a copy of a data directory was started while the first one runs.
//!
//! If nothing was written since the copy, no memory tells the two apart, and each of them could vote. Open
//! connections prove nothing: those of a machine that lost its power stay open for a while. So the first one is
//! dialled anew, and the second is refused if it answers.
//!
//! Keeps: while a member answers where it was met, no other process is admitted in its place. One that was merely
//! restarted or moved waits for a single attempt at most.

use super::{Shared, dial};
use holdfast_consensus::handshake::{Hello, HelloRefusal};
use holdfast_consensus::message::SendLane;
use std::sync::PoisonError;
use tokio::time::timeout;

/// What collides, as the refusal says it. Older builds could not read a refusal of a kind of its own.
const RUNS: &str = "running member's id";

/// What to say of a refusal, if it is that of a twin. The sentence is true on both sides.
pub(super) fn told(refusal: &HelloRefusal) -> Option<String> {
    let HelloRefusal::Myself { name, what } = refusal else { return None };
    (what == RUNS).then(|| {
        format!(
            "{name} runs already, and a second process with a copy of its data directory is kept out: stop the \
             second one and remove its directory"
        )
    })
}

fn are_twins(one: &Hello, other: &Hello) -> bool {
    one.member == other.member && (one.boot, &one.http) != (other.boot, &other.http)
}

impl Shared {
    /// Why a member that presents itself is refused, if another process answers under its id.
    pub(super) async fn twin_of(&self, comer: Hello) -> Option<HelloRefusal> {
        let first = {
            let met = self.acquaintances.read().unwrap_or_else(PoisonError::into_inner);
            met.connected(comer.member).filter(|first| are_twins(first, &comer))?.name.clone()
        };
        let peer = self.peer(&first)?;
        let address = peer.at().last_known().cloned()?;
        // Whoever waits for the verdict has the time of one handshake for all of it.
        let asked = dial::open(self, &peer, &address, SendLane::Urgent);
        let (_, _, answered) = timeout(self.setup.pace.handshake / 2, asked).await.ok()?.ok()?;
        are_twins(&answered.peer, &comer)
            .then(|| HelloRefusal::Myself { name: comer.name, what: RUNS.to_owned() })
    }
}
