//! Completes the moves of empty partitions. It runs on the target node.
//!
//! The owner must report that its directory has no records, and it names the move in that report. A
//! writer creates a file first and then checks whether the partition is moving. So either the owner
//! sees the file or the writer sees the move.

use crate::moves::{complete, moves_changed};
use crate::ownership::any_changed;
use crate::{Action, Context, Duty, Event, Proposal, Step};
use holdfast_consensus::Micros;
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_fsm::view::CatalogPosition;
use holdfast_fsm::{ReadError, View};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The first and the longest pause before the owners are asked again. The pause doubles while no
/// move completes.
const RETRY: Micros = 200_000;
const RETRY_MAX: Micros = 5_000_000;
/// The pause after a scan that found no moves is at least this many times as long as the scan.
const REST: u64 = 4;
/// The maximum number of partitions in one pass, and the number of rows in one read.
const PER_PASS: usize = 1000;

/// Work for the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Check which of these partitions already have a directory on this node.
    FindDirectories(Vec<Assignment>),
    /// Ask these nodes for their listing of the moving partitions that they store.
    AskOwners(BTreeSet<String>),
}

/// The host's response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The partitions that have a directory.
    Directories(Vec<Assignment>),
    /// The listings of the nodes that responded, in the format of `GET /v1/partitions`.
    Listings(BTreeMap<String, Value>),
}

/// The takeover duty. Invariant: a move is completed only after this node has its directory and the
/// owner has reported that the source of this very move is empty.
#[derive(Debug, Default)]
pub struct Takeover {
    /// No partition was moving to this node at this position.
    settled: Option<CatalogPosition>,
    /// When a scan that found no moves started, until its pause is scheduled.
    scan_started: Option<Micros>,
    /// The moves whose owners are being asked.
    prepared: Vec<Assignment>,
    retry: Micros,
}

impl Duty for Takeover {
    type Request = Request;
    type Response = Response;
    const POLL: Micros = 100_000;

    fn step(&mut self, event: Event<Response>, cx: &mut Context<'_>) -> Step<Request> {
        Ok(match event {
            Event::Timer | Event::Confirmed => return self.scan(cx),
            Event::Response(Response::Directories(prepared)) => {
                let owners = prepared.iter().map(|row| row.owner.node.clone()).collect();
                self.prepared = prepared;
                Action::Request(Request::AskOwners(owners))
            }
            Event::Response(Response::Listings(listings)) => {
                Action::Propose(completions(&std::mem::take(&mut self.prepared), &listings))
            }
            Event::Proposed(replies) => {
                self.retry = match moves_changed(&replies) {
                    0 => (2 * self.retry.max(RETRY)).min(RETRY_MAX),
                    _ => RETRY,
                };
                Action::Wait(self.retry)
            }
        })
    }
}

impl Takeover {
    fn scan(&mut self, cx: &Context<'_>) -> Step<Request> {
        let now = cx.observed.now;
        if let Some(started) = self.scan_started.take() {
            // A scan reads all placements, and they change often while many partitions move.
            return Ok(Action::Wait(Self::POLL.max(REST * now.saturating_sub(started))));
        }
        if !cx.observed.is_ready {
            return Ok(Action::Idle);
        }
        let (position, changes) = cx.view.catalog_changes(self.settled.take());
        if let Some(changes) = changes
            && !any_changed(cx.view, &changes, |row| is_incoming(row, &cx.observed.owner))?
        {
            self.settled = Some(position);
            return Ok(Action::Idle);
        }
        let incoming = incoming(cx.view, &cx.observed.owner)?;
        if incoming.is_empty() {
            *self = Self { settled: Some(position), scan_started: Some(now), ..Self::default() };
            return Ok(Action::Wait(0));
        }
        Ok(Action::Request(Request::FindDirectories(incoming)))
    }
}

fn is_incoming(row: &Assignment, me: &Owner) -> bool {
    row.target.as_ref().is_some_and(|to| to.owner == *me)
}

/// Returns up to [`PER_PASS`] partitions that are moving to `me`. It may read many pages, because
/// the pages also list the partitions that `me` owns.
fn incoming(view: &View, me: &Owner) -> Result<Vec<Assignment>, ReadError> {
    let (mut incoming, mut after) = (Vec::new(), None::<(String, u32)>);
    loop {
        let from = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
        let rows = view.assignments_of(me, from, PER_PASS)?.value;
        after = rows.last().map(|row| (row.topic.name.clone(), row.partition));
        incoming.extend(
            rows.into_iter().filter(|row| is_incoming(row, me)).take(PER_PASS - incoming.len()),
        );
        if after.is_none() || incoming.len() == PER_PASS {
            return Ok(incoming);
        }
    }
}

fn completions(prepared: &[Assignment], listings: &BTreeMap<String, Value>) -> Vec<Proposal> {
    let empty: BTreeMap<&String, BTreeSet<u64>> =
        listings.iter().map(|(node, listing)| (node, empty_moves(node, listing))).collect();
    let completion = |row: &Assignment| {
        let incarnation = row.target.as_ref()?.stamp.incarnation;
        let is_empty = empty.get(&row.owner.node)?.contains(&incarnation);
        is_empty.then(|| Proposal::Command(complete(row, incarnation, 0, false)))
    };
    prepared.iter().filter_map(completion).collect()
}

/// Returns the moves for which `node` reports an empty source directory.
fn empty_moves(node: &str, listing: &Value) -> BTreeSet<u64> {
    // Another node may have taken over the address.
    if listing["told_by"] != node {
        return BTreeSet::new();
    }
    let rows = listing["partitions"].as_array().into_iter().flatten();
    // A node knows nothing about the partitions on a volume that it had earlier.
    let empty = rows.filter(|row| row["here"]["owns"] == true && row["here"]["empty"] == true);
    empty.filter_map(|row| row["moving"]["move"].as_u64()).collect()
}
