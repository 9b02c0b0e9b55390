//! Runs the comparisons that the reconciler schedules for this node's old copies, and paces them.
//!
//! The disk is read on blocking threads, one question at a time, and no lock is held while the owner responds.

use super::disk_work::in_directory;
use super::owners::{Silent, put_question};
use super::worker::NodeReconciler;
use crate::node::Node;
use holdfast_consensus::Micros;
use holdfast_env::{self as env, Task};
use holdfast_fsm::records::Owner;
use holdfast_host::clock;
use holdfast_host::internal::spawn_critical;
use holdfast_partitions::guard::Keep;
use holdfast_partitions::keeper::{Check, Queue, Since};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A comparison reads at most this many bytes in a microsecond, which is 100 MB/s.
const BYTES_PER_MICROSECOND: u64 = 100;
/// Each routine spot check is followed by this pause, so that a large trash costs little.
const SPOT_CHECK_PAUSE: Duration = Duration::from_millis(10);
/// How long an owner may take to sync and read the bytes of one question.
const TIMEOUT: Duration = Duration::from_secs(10);
/// An owner that has not responded is not asked again for this long, in microseconds.
const ASK_AGAIN_AFTER: Micros = 5_000_000;

/// The checks for one drain or departure, which may span many requests.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Round {
    pub(crate) since: Since,
    pub(crate) last_asked: Micros,
}

/// The running tasks. Dropping this ends them without waiting.
pub(super) struct Comparisons {
    stop: watch::Sender<()>,
    tasks: [Task<()>; 2],
}

impl Comparisons {
    pub(super) fn start(node: &Arc<Node>, reconciler: &Arc<NodeReconciler>) -> Self {
        let stop = watch::Sender::new(());
        let start = |queue| {
            let checker = Checker {
                node: Arc::clone(node),
                reconciler: Arc::clone(reconciler),
                queue,
                stop: stop.subscribe(),
                silent: BTreeMap::new(),
            };
            spawn_critical("comparison of old copies", async move {
                let Err(Stopped) = checker.run().await;
            })
        };
        let tasks = [Queue::Full, Queue::Spot].map(start);
        Self { stop, tasks }
    }

    /// Ends the tasks. They do not access the partition storage after this returns.
    pub(super) async fn join(self) {
        drop(self.stop);
        for task in self.tasks {
            if let Err(why) = task.await {
                tracing::debug!("the comparison of old copies was interrupted: {why}");
            }
        }
    }
}

/// The node is stopping.
struct Stopped;

/// Runs the checks of one queue.
struct Checker {
    node: Arc<Node>,
    reconciler: Arc<NodeReconciler>,
    queue: Queue,
    stop: watch::Receiver<()>,
    /// The owners that have failed to respond: when, and why.
    silent: BTreeMap<Owner, (Micros, Keep)>,
}

impl Checker {
    async fn run(mut self) -> Result<std::convert::Infallible, Stopped> {
        let queue = self.queue;
        let mut scheduled = self.reconciler.host().checks_changed.subscribe();
        loop {
            scheduled.mark_unchanged();
            let Some(due) = self.reconciler.next_check(queue) else {
                self.unless_stopped(scheduled.changed()).await?.ok();
                continue;
            };
            let wait = Duration::from_micros(due.saturating_sub(clock::now()));
            if !wait.is_zero() {
                self.unless_stopped(env::timeout(wait, scheduled.changed())).await?.ok();
                continue;
            }
            if let Some(check) = self.on_disk(move |it| it.start_check(queue, clock::now())).await?
            {
                let (check, result) = self.compare(check).await?;
                self.on_disk(move |it| it.finish_check(check, result, clock::now())).await?;
            }
            self.reconciler.host().checks_changed.send_replace(());
            // A check that is due at time zero is new, or a drain is waiting for it.
            if queue == Queue::Spot && due > 0 {
                self.unless_stopped(env::sleep(SPOT_CHECK_PAUSE)).await?;
            }
        }
    }

    /// Asks the questions of a check until one fails.
    async fn compare(&mut self, mut check: Check) -> Result<(Check, Result<(), Keep>), Stopped> {
        while let Some(question) = check.comparison.question() {
            let started = clock::instant();
            let compared_before = check.comparison.compared();
            let response = match self.ask(check.comparison.owner().clone(), question).await? {
                Ok(response) => response,
                Err(why) => return Ok((check, Err(why))),
            };
            let receive = move |reconciler: &NodeReconciler| {
                let result = check.comparison.receive(reconciler.plane(), &response);
                (check, result)
            };
            let result;
            (check, result) = self.on_disk(receive).await?;
            if result.is_err() {
                return Ok((check, result));
            }
            // A permit must be used immediately, so no pause follows the last question.
            if check.comparison.question().is_some() {
                let bytes = check.comparison.compared() - compared_before;
                let pause = pause_after(bytes, clock::since(started));
                self.unless_stopped(env::sleep(pause)).await?;
            }
        }
        Ok((check, Ok(())))
    }

    async fn ask(
        &mut self,
        owner: Owner,
        question: bytes::Bytes,
    ) -> Result<Result<bytes::Bytes, Keep>, Stopped> {
        self.silent.retain(|_, (since, _)| clock::now() < *since + ASK_AGAIN_AFTER);
        if let Some((_, why)) = self.silent.get(&owner) {
            return Ok(Err(why.clone()));
        }
        let node = Arc::clone(&self.node);
        let asked = self.unless_stopped(put_question(&node, &owner, question, TIMEOUT)).await?;
        Ok(asked.map_err(|silent| {
            let why = Keep::NoOwner(silent.to_string());
            if !matches!(silent, Silent::Rejected { .. }) {
                self.silent.insert(owner, (clock::now(), why.clone()));
            }
            why
        }))
    }

    async fn unless_stopped<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Stopped> {
        tokio::select! {
            biased;
            _ = self.stop.changed() => Err(Stopped),
            result = work => Ok(result),
        }
    }

    /// Runs to its end even if the node stops meanwhile.
    async fn on_disk<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&NodeReconciler) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        self.unless_stopped(async {}).await?;
        let reconciler = Arc::clone(&self.reconciler);
        in_directory(&self.node, move || Ok(work(&reconciler))).await.map_err(|why| {
            if !self.node.published().is_ending() {
                tracing::error!("old copies are no longer compared: {}", why.message);
            }
            Stopped
        })
    }
}

/// The disks are left alone for at least half of the time, and longer if they are fast.
fn pause_after(bytes: u64, took: Duration) -> Duration {
    Duration::from_micros(bytes / BYTES_PER_MICROSECOND).saturating_sub(took).max(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comparison_is_paced_by_its_rate_or_by_a_slow_disk() {
        let millis = Duration::from_millis;
        assert_eq!(pause_after(8_000_000, millis(10)), millis(70));
        assert_eq!(pause_after(8_000_000, millis(500)), millis(500));
    }
}
