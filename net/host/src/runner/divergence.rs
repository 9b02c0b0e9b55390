//! Reports the result of comparing the replicas' states.

use super::Runner;
use crate::wording::Advice;
use holdfast_consensus::comparison::Compared;
use holdfast_consensus::traits::StateMachine;
use holdfast_durable::internal::Finding;
use std::sync::atomic::Ordering;

/// Rate-limit keys.
const DISPUTE: &str = "states differ";
const PEER_DIVERGED: &str = "another member's state differs";

impl<M: StateMachine> Runner<M> {
    /// What the comparisons of an application's states have found.
    pub(super) fn finding(&self) -> Option<Finding> {
        self.link.host.registry().filter(|_| self.link.group == 0)?.finding()
    }

    /// Stops the replica if a comparison has found its application's state wrong. Returns the application's dispute.
    fn heed_application(&mut self) -> Option<String> {
        match self.finding()? {
            Finding::Disputed(why) => Some(why),
            Finding::Diverged(evidence) => {
                self.fail(evidence);
                self.publish_at = Some(self.now);
                None
            }
        }
    }

    /// Logs and publishes any new divergence.
    pub(super) fn report_divergence(&mut self) {
        let of_application = self.heed_application();
        let group = self.link.group;
        let prefix = || if group == 0 { String::new() } else { format!("group {group}: ") };
        let Compared { dispute, odd, .. } = self.replica.compared();
        let members = self.replica.core().membership().1;
        let why = dispute.as_ref().map(|difference| {
            format!(
                "replicas hold different states, and no majority says which is right: {}. {}",
                difference.told(members),
                self.link.host.settings.front_end.advise(Advice::ResolveDispute)
            )
        });
        let why = why.or(of_application);
        match &why {
            // The text is not compared, because the index in it changes with every write.
            Some(why) if self.log_limiter.is_due(DISPUTE, "") => {
                tracing::error!("{}{why}", prefix())
            }
            Some(_) => {}
            None if self.handle.metrics.disputed.load(Ordering::Relaxed) > 0 => {
                tracing::info!(
                    "{}a majority of the replicas holds the same state as this one again",
                    prefix()
                );
                self.log_limiter.clear(DISPUTE);
            }
            None => {}
        }
        let names: Vec<_> = odd.iter().map(|member| members.name_of(*member)).collect();
        let names = names.join(", ");
        if !names.is_empty() && self.log_limiter.is_news(PEER_DIVERGED, &names) {
            tracing::error!(
                "{}{names} holds another state than a majority of the replicas: it will stop \
                 itself; see its log for details",
                prefix()
            );
        }
        self.handle.metrics.disputed.store(u64::from(why.is_some()), Ordering::Relaxed);
        self.handle.state.set_dispute(why);
    }
}
