//! The order of storage operations.
//!
//! - `compaction`: the log gives up only entries that both a published snapshot and a durable
//!   checkpoint of the store cover. With snapshots on demand and at least three voters, the checkpoint
//!   alone must cover them. It is reset only to a published snapshot.
//! - `write-errors`: a log write during which a disk operation failed is never reported as done.

use super::step::{Effect, Step};
use super::{Verdict, Violation};
use crate::node::TheLog;
use holdfast_consensus::Index;
use holdfast_consensus::job::{Done, Job, LogDone, LogJob, LogResult, SideDone};
use holdfast_consensus::traits::StateMachine;

const COMPACTION: &str = "compaction";
const WRITE_ERRORS: &str = "write-errors";

/// What the finished jobs of one process have made durable.
#[derive(Debug, Default)]
pub(crate) struct Storage {
    snapshot: Index,
    pub(crate) checkpoint: Index,
    pub(crate) has_snapshots_on_demand: bool,
}

impl Storage {
    /// Starts from the recovered snapshot and store.
    pub(crate) const fn new(snapshot: Index, checkpoint: Index) -> Self {
        Self { snapshot, checkpoint, has_snapshots_on_demand: false }
    }

    /// Records a finished job. `failed` is true if one of its disk operations failed.
    pub(crate) fn on_done(
        &mut self,
        who: &str,
        done: &Done<TheLog, impl StateMachine>,
        failed: bool,
    ) -> Verdict {
        match done {
            Done::Side(_, SideDone::Published(meta)) => {
                self.snapshot = self.snapshot.max(meta.last.index);
            }
            Done::Apply(Ok(done)) => {
                self.checkpoint = self.checkpoint.max(done.applied.durable.index);
            }
            Done::Log(Ok(LogDone { result, .. })) if failed && is_write(result) => {
                let what = format!("{who} reports {result:?}, but a disk operation failed");
                return Err(Violation::new(WRITE_ERRORS, what));
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn check(&self, step: &Step<'_, impl StateMachine>) -> Verdict {
        let Self { snapshot, checkpoint, has_snapshots_on_demand } = *self;
        // With fewer voters, no majority could replace a corrupt store.
        let has_peers = step.memberships.iter().all(|membership| membership.voters.len() >= 3);
        let covered = if has_snapshots_on_demand && has_peers {
            checkpoint
        } else {
            snapshot.min(checkpoint)
        };
        for effect in step.effects {
            let (through, limit) = match effect {
                Effect::Run(Job::Log(LogJob::Compact { through })) => (*through, covered),
                Effect::Run(Job::Log(LogJob::Reset { to })) => (to.last.index, snapshot),
                _ => continue,
            };
            if through > limit {
                let what = format!(
                    "discards its log through {through}, but its published snapshot ends at \
                     {snapshot} and its store is durable through {checkpoint}"
                );
                return step.violates(COMPACTION, what);
            }
        }
        Ok(())
    }
}

const fn is_write(result: &LogResult) -> bool {
    matches!(result, LogResult::Persisted { .. } | LogResult::Reset { .. } | LogResult::Watermarked)
}
