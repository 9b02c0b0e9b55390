//! Holds automatic moves back after a restore or a recovery, until a complete census needs no repair.
//!
//! The restored metadata may name an outdated copy of a partition. A move would carry that copy to another node, where
//! it can hide a newer one. This duty stores [`PartitionGoals::checked_epoch`], and [`crate::moves`] waits for it.
//! It also stores the [ancestors](PartitionGoals::lineage) that each census finds.
//!
//! Invariant: while the gate is closed, the leader moves only the partitions of volumes that an operator has declared
//! lost in this state epoch. That command has consulted a census, and may be the very repair that the gate waits for.

use crate::moves::{goals_stored, store_goals};
use crate::records::{InvalidGoals, PartitionGoals};
use crate::repair::Plan;
use crate::{Action, Context, Duty, Event, Notice, Proposal, Step};
use holdfast_consensus::Micros;

/// Why a command waits while the gate is closed, and what ends that.
pub const WAITS_FOR_REPAIR: &str = "after a restore or a recovery, no partition moves until every node has listed its \
     copies and none needs a repair; follow `holdfast health`";

/// The shortest pause between two censuses.
const CENSUS_PAUSE: Micros = 2_000_000;
/// A census reads every directory, so the pause is at least this many times as long as the census.
const REST: u64 = 4;

/// The pause after a census that took this long.
pub(crate) fn census_pause(took: Micros) -> Micros {
    CENSUS_PAUSE.max(REST * took)
}

/// Asks the host for a census. The response is its plan, or `None` if it has failed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct TakeCensus;

/// The duty that opens the gate.
#[derive(Debug, Default)]
pub struct MoveGate {
    census_started: Micros,
    has_logged_wait: bool,
    /// The last proposal opens the gate.
    is_opening: bool,
}

impl Duty for MoveGate {
    type Request = TakeCensus;
    type Response = Option<Plan>;
    const POLL: Micros = 500_000;

    fn step(&mut self, event: Event<Option<Plan>>, cx: &mut Context<'_>) -> Step<TakeCensus> {
        if self.is_opening && matches!(&event, Event::Proposed(replies) if goals_stored(replies)) {
            let text = "no partition needs a repair, so partitions can move";
            cx.notices.push(Notice::Info(text.to_owned()));
        }
        if !(cx.observed.is_leader && cx.observed.is_ready) {
            return Ok(Action::Idle);
        }
        let Some((stored, mut goals)) = PartitionGoals::load(cx)? else { return Ok(Action::Idle) };
        // Without the membership goals, a census would omit the nodes that a restore expects.
        if !goals.holds_moves(cx.view)? || InvalidGoals::find(cx.view)?.is_some() {
            return Ok(Action::Idle);
        }
        Ok(match event {
            Event::Timer | Event::Confirmed => {
                self.census_started = cx.observed.now;
                Action::Request(TakeCensus)
            }
            Event::Response(Some(plan))
                if plan.is_complete_and_clean() || !plan.lineage.is_subset(&goals.lineage) =>
            {
                self.is_opening = plan.is_complete_and_clean();
                if self.is_opening {
                    goals.checked_epoch = cx.view.held()?.state_epoch;
                }
                goals.lineage.extend(plan.lineage);
                Action::Propose(vec![Proposal::Command(store_goals(stored, &goals))])
            }
            Event::Response(_) => {
                if !std::mem::replace(&mut self.has_logged_wait, true) {
                    cx.notices.push(Notice::Info(WAITS_FOR_REPAIR.to_owned()));
                }
                let took = cx.observed.now.saturating_sub(self.census_started);
                Action::Wait(census_pause(took))
            }
            Event::Proposed(_) => Action::Wait(CENSUS_PAUSE),
        })
    }
}
