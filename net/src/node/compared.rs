//! What the replicas found when they compared their states: in the log, the status and the metrics, and what becomes
//! of the store of one that a majority contradicts.

use super::runtime::Runtime;
use super::start::NodeError;
use super::{Node, RealLog, RealStore};
use holdfast_consensus::comparison::Compared;
use holdfast_consensus::fault::{REPLACEMENT, StopReason};
use holdfast_consensus::replica::Replica;
use holdfast_fsm::contradicted;
use holdfast_log::RealDisk;
use std::sync::atomic::Ordering;

/// Subjects of the log.
const DISPUTE: &str = "states differ";
const ODD: &str = "another member's state differs";

impl Runtime {
    /// Tells what is new.
    pub(super) fn tell_compared(&self) {
        let Compared { dispute, odd, .. } = self.replica.compared();
        let members = self.replica.core().membership().1;
        let why = dispute.as_ref().map(|difference| {
            format!(
                "replicas hold different states, and no majority says which is right: {}. Log \
                 compaction and partition removal are paused until a majority agrees: start \
                 the members that are down, or replace the one whose data is wrong",
                difference.told(members)
            )
        });
        match &why {
            // The index moves on with each write.
            Some(why) if self.said.is_due(DISPUTE, "") => tracing::error!("{why}"),
            Some(_) => {}
            None if self.metrics.disputed.load(Ordering::Relaxed) > 0 => {
                tracing::info!("a majority of the replicas holds the same state as this one again");
                self.said.over(DISPUTE);
            }
            None => {}
        }
        let names: Vec<_> = odd.iter().map(|member| members.name_of(*member)).collect();
        let names = names.join(", ");
        if !names.is_empty() && self.said.is_news(ODD, &names) {
            tracing::error!(
                "{names} holds another state than a majority of the replicas: it will stop \
                 itself; see its log for details"
            );
        }
        self.metrics.disputed.store(u64::from(why.is_some()), Ordering::Relaxed);
        self.state.set_dispute(why);
    }
}

impl Node {
    /// Why nobody knows whether the state held here is the right one, if that is so.
    pub(crate) fn dispute(&self) -> Option<String> {
        self.state.dispute()
    }
}

/// Why the node ends: its replica stopped for this `reason`. If a majority has contradicted it, that is said with what
/// becomes of its store.
pub(super) fn end(
    replica: &Replica<RealLog, RealStore>,
    disk: &RealDisk,
    reason: StopReason,
) -> NodeError {
    let Some(difference) = &replica.compared().contradiction else {
        return NodeError::Stopped(reason);
    };
    let why = difference.evidence(replica.core().membership().1);
    let then = match contradicted(disk, &why) {
        Ok(then) => then.remedy().to_owned(),
        Err(e) => {
            format!(
                "Its store could not be marked for a rebuild, so the next start will use it again: {e}"
            )
        }
    };
    NodeError::Stopped(StopReason::NeedsOperator(format!("{why}. {then}. {REPLACEMENT}")))
}
