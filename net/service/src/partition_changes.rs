//! Waits for a change of a node's partitions, so that its broker need not poll.
//!
//! A tag is a hash of the rows of a listing. It depends on no counter, so it stays valid across a restart or a restore.
//!
//! Invariant: the inputs of a listing are sampled before it is read, so a concurrent change causes another comparison.

use super::freshness::access_changes;
use super::partitions::ListPartitions;
use super::read::view_for;
use super::watch::{CONFIRM_WITHIN_MS, PROGRESS_EVERY, WAIT_MAX_MS};
use super::{Consistency, Context, Service};
use holdfast_env as env;
use holdfast_fsm::View;
use holdfast_host::clock;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::node::report::Report;
use std::sync::Arc;
use std::time::Duration;

/// Every applied entry wakes a waiting request, so it pauses this long between two wake-ups.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// A comparison reads every placement, so it is followed by a pause of this many times its duration, up to a limit.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// What a listing depends on. It is cheap to sample.
struct Inputs {
    placements: Option<u64>,
    access: u64,
    /// The reconciler replaces its report after each pass over the directories.
    report: Arc<Report>,
}

impl Inputs {
    fn of(node: &Node) -> Self {
        Self {
            placements: node.view().map(View::placement_changes),
            access: access_changes(node),
            report: node.report(),
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.placements == other.placements
            && self.access == other.access
            && Arc::ptr_eq(&self.report, &other.report)
    }
}

impl Service {
    /// Returns once the tag of the listing differs from `known`, or after `wait_ms`. It renews `cx` meanwhile.
    pub async fn wait_for_partitions(
        &self,
        cx: &mut Context,
        list: &ListPartitions,
        consistency: Consistency,
        known: &str,
        wait_ms: u64,
    ) -> Result<(), Error> {
        let node = &*self.node;
        let until = clock::instant() + Duration::from_millis(wait_ms.min(WAIT_MAX_MS));
        let mut confirm_at = clock::instant() + PROGRESS_EVERY;
        let mut compared = None::<Inputs>;
        while clock::instant() < until {
            let event = node.next_progress_or_report();
            if node.published().is_ending() {
                return Err(Error::not_ready("the node is stopping"));
            }
            let inputs = Inputs::of(node);
            cx.renew(node).await?;
            // A partitioned node applies nothing, which looks like an idle cluster.
            if clock::instant() >= confirm_at {
                view_for(node, &cx.clone().with_timeout(Some(CONFIRM_WITHIN_MS)), consistency)
                    .await?;
                confirm_at = clock::instant() + PROGRESS_EVERY;
            }
            let started = clock::instant();
            if !compared.is_some_and(|compared| compared.is_same(&inputs))
                && self.current_tag(cx, list.clone(), consistency).await?.as_deref() != Some(known)
            {
                return Ok(());
            }
            compared = Some(inputs);
            let pause = (PAUSE_FACTOR * clock::since(started)).clamp(PAUSE_MIN, PAUSE_MAX);
            env::sleep(pause.min(clock::until(until))).await;
            env::timeout(clock::until(until.min(confirm_at)), event).await.ok();
        }
        cx.renew(node).await
    }

    /// The tag that a response would have now. With a limit, that is the tag of one page.
    async fn current_tag(
        &self,
        cx: &Context,
        mut list: ListPartitions,
        consistency: Consistency,
    ) -> Result<Option<String>, Error> {
        let cx = cx.clone().for_listing();
        let mut tag = None;
        loop {
            let mut page = self.partitions(&cx, list.clone(), consistency).await?.value;
            page.extend_tag(tag.as_deref());
            list.after = page.continues_after();
            tag = page.tag;
            if list.after.is_none() || list.limit.is_some() {
                return Ok(tag);
            }
        }
    }
}
