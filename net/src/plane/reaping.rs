//! Tombstones that nobody needs any more. Each node reports now and then how far that is so of itself, and the leader
//! names those that may go by the reports of all.

use crate::node::rules::Rules;
use crate::node::{Node, Phase};
use bytes::Bytes;
use holdfast_consensus::Index;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::reap::{self, REPORTS, ReapAnswer};
use holdfast_fsm::records::TableId;
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{Command, Trust, View};
use holdfast_partitions::clearing::Clearing;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Pause between two looks at the rules.
const TICK: Duration = Duration::from_millis(500);
/// Pause between two rounds, unless tombstones are kept for a shorter time.
const ROUND: Duration = Duration::from_secs(3600);
/// How long an entry may take.
const WITHIN: Duration = Duration::from_secs(5);

type Failed = Box<dyn std::error::Error>;

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (clearing, last) = (Clearing::default(), Instant::now());
    let mut reaper = Reaper { node, runtime: Handle::current(), clearing, last };
    loop {
        tokio::time::sleep(TICK).await;
        if matches!(reaper.node.published().phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        // It reads every stamp on the disk, and the threads here serve the peers.
        let round = tokio::task::spawn_blocking(move || {
            if let Err(why) = reaper.round_if_due() {
                tracing::info!("tombstone removal is postponed to the next round: {why}");
            }
            reaper
        });
        reaper = match round.await {
            Ok(reaper) => reaper,
            Err(ended) if ended.is_panic() => std::panic::resume_unwind(ended.into_panic()),
            Err(_) => return,
        };
    }
}

struct Reaper {
    node: Arc<Node>,
    runtime: Handle,
    clearing: Clearing,
    /// When the last round began.
    last: Instant,
}

impl Reaper {
    fn round_if_due(&mut self) -> Result<(), Failed> {
        let (node, published) = (Arc::clone(&self.node), self.node.published());
        let (None, Some(view)) = (published.not_ready(), node.view()) else { return Ok(()) };
        // A closed store is opened again, and tells of that by itself.
        let Ok(Trust::Walked) = view.trust() else { return Ok(()) };
        let Some(keep_ms) = Rules::read(view)?.keep_tombstones_ms.0 else { return Ok(()) };
        if self.last.elapsed() < ROUND.min(Duration::from_millis(keep_ms)) {
            return Ok(());
        }
        self.last = Instant::now();
        let held = view.held()?;
        if held.counts.of(TableId::Tombstones) == 0 {
            return Ok(());
        }
        // What is old enough goes without a report, too.
        let reported = self.report(view, held.last.index);
        if published.replica.as_ref().is_some_and(|replica| replica.role == RoleKind::Leader) {
            self.reap(view, keep_ms)?;
            self.forget_former_members(view)?;
        }
        reported
    }

    fn report(&mut self, view: &View, applied: Index) -> Result<(), Failed> {
        let Some(partitions) = self.node.partitions() else { return Ok(()) };
        match partitions.keeper.drop_ended_cursors()? {
            0 => {}
            dropped => {
                tracing::info!("moved {dropped} cursors of links that have ended to the trash")
            }
        }
        let Some(through) = self.clearing.look(partitions.plane(), view, applied)? else {
            if let Some(what) = self.clearing.unreadable() {
                tracing::warn!(
                    "this node blocks all tombstone removal, because it cannot read {what}"
                );
            }
            return Ok(());
        };
        let me = self.node.member();
        let said = view.kv_get(&reap::report_key(me))?.value;
        if said.is_none_or(|said| reap::reported(&said.value) != through) {
            self.write(&reap::report(me, through))?;
        }
        Ok(())
    }

    fn reap(&self, view: &View, keep_ms: u64) -> Result<(), Failed> {
        let (mut after, mut removed) = (None, 0);
        loop {
            let found = view.reapable(keep_ms, self.node.log_time(0), after.as_ref())?.value;
            if !found.reap.stamps.is_empty() {
                let answer = self.commit(found.reap.encode(self.node.request_id())?)?;
                if let ReapAnswer::Deleted(count) = ReapAnswer::decode(&answer)? {
                    removed += u64::from(count);
                }
            }
            after = found.last;
            if after.is_none() {
                break;
            }
        }
        if removed > 0 {
            tracing::info!("removed {removed} tombstones");
        }
        Ok(())
    }

    fn forget_former_members(&self, view: &View) -> Result<(), Failed> {
        // Read first: whoever has reported was a member by then.
        let reports = view.kv_scan(REPORTS.as_bytes(), None, LIST_MAX)?.value;
        let members = view.held()?.membership.names.into_keys();
        let current: Vec<Bytes> = members.map(reap::report_key).collect();
        let mut former = reports.into_iter().filter(|(key, _)| !current.contains(key));
        former.try_for_each(|(key, _)| self.write(&Command::KvDelete { key }))
    }

    fn write(&self, command: &Command) -> Result<(), Failed> {
        self.commit(command.encode_unique(None, self.node.request_id())?).map(drop)
    }

    fn commit(&self, command: Bytes) -> Result<Bytes, Failed> {
        let older = |older: holdfast_consensus::capabilities::OlderMember| {
            format!(
                "{} runs a build that cannot remove them, or has not connected yet",
                older.member
            )
        };
        self.node.may_propose(&command).map_err(older)?;
        match self.runtime.block_on(self.node.propose(command, WITHIN)) {
            Outcome::Committed { result, .. } => Ok(result),
            other => Err(format!("an entry was not committed: {other:?}").into()),
        }
    }
}
