//! Reports the result of comparing the replicas' states.

use super::Runner;
use holdfast_consensus::comparison::Compared;
use holdfast_consensus::traits::StateMachine;
use std::sync::atomic::Ordering;

/// Rate-limit keys.
const DISPUTE: &str = "states differ";
const ODD: &str = "another member's state differs";

impl<M: StateMachine> Runner<M> {
    /// Logs and publishes any new divergence.
    pub(super) fn report_divergence(&self) {
        let group = self.link.group;
        let of = || if group == 0 { String::new() } else { format!("group {group}: ") };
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
            Some(why) if self.said.is_due(DISPUTE, "") => tracing::error!("{}{why}", of()),
            Some(_) => {}
            None if self.handle.metrics.disputed.load(Ordering::Relaxed) > 0 => {
                tracing::info!(
                    "{}a majority of the replicas holds the same state as this one again",
                    of()
                );
                self.said.over(DISPUTE);
            }
            None => {}
        }
        let names: Vec<_> = odd.iter().map(|member| members.name_of(*member)).collect();
        let names = names.join(", ");
        if !names.is_empty() && self.said.is_news(ODD, &names) {
            tracing::error!(
                "{}{names} holds another state than a majority of the replicas: it will stop \
                 itself; see its log for details",
                of()
            );
        }
        self.handle.metrics.disputed.store(u64::from(why.is_some()), Ordering::Relaxed);
        self.handle.state.set_dispute(why);
    }
}
