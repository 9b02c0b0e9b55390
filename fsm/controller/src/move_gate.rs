//! Holds automatic moves back after a restore or a recovery, until a complete census needs no repair.
//!
//! The restored metadata may name an outdated copy of a partition. A move would carry that copy to another node, where
//! it can hide a newer one. This duty stores [`PartitionGoals::checked_epoch`], and [`crate::moves`] waits for it.
//!
//! Invariant: while the gate is closed, the leader moves only the partitions of volumes that an operator has declared
//! lost in this state epoch. That command has consulted a census, and may be the very repair that the gate waits for.

use crate::moves::{goals_stored, store_goals};
use crate::records::{InvalidGoals, PartitionGoals};
use crate::{Action, Context, Duty, Event, Notice, Proposal, Step};
use holdfast_consensus::Micros;

/// Why a command waits while the gate is closed, and what ends that.
pub const WAITS_FOR_REPAIR: &str = "after a restore or a recovery, no partition moves until every node has listed its \
     copies and none needs a repair; follow `holdfast health`";

/// The shortest pause between two censuses.
const CENSUS_PAUSE: Micros = 2_000_000;
/// A census reads every directory, so the pause is at least this many times as long as the census.
const REST: u64 = 4;

/// Asks the host for a census. The response is true if its [plan needs nothing](crate::repair::Plan::is_complete_and_clean).
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct TakeCensus;

/// The duty that opens the gate.
#[derive(Debug, Default)]
pub struct MoveGate {
    census_started: Micros,
    has_logged_wait: bool,
}

impl Duty for MoveGate {
    type Request = TakeCensus;
    type Response = bool;
    const POLL: Micros = 500_000;

    fn step(&mut self, event: Event<bool>, cx: &mut Context<'_>) -> Step<TakeCensus> {
        if matches!(&event, Event::Proposed(replies) if goals_stored(replies)) {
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
            Event::Response(true) => {
                goals.checked_epoch = cx.view.held()?.state_epoch;
                Action::Propose(vec![Proposal::Command(store_goals(stored, &goals))])
            }
            Event::Response(false) => {
                if !std::mem::replace(&mut self.has_logged_wait, true) {
                    cx.notices.push(Notice::Info(WAITS_FOR_REPAIR.to_owned()));
                }
                let took = cx.observed.now.saturating_sub(self.census_started);
                Action::Wait(CENSUS_PAUSE.max(REST * took))
            }
            Event::Proposed(_) => Action::Wait(CENSUS_PAUSE),
        })
    }
}
