//! Decides whether a broker may drop what it has copied for an aborted move.
//!
//! The tombstone of a move proves only that its target will never own that copy. If the owner has lost records since,
//! the copy may be the last one. A node retires such a copy only if the owner's covers it, so the members' directories
//! are the evidence. A completed move has no tombstone, and is never reported as gone.

use super::unknown;
use crate::context::Deadline;
use holdfast_controller::repair::{Census, PartitionCopy, age};
use holdfast_env as env;
use holdfast_fsm::records::Assignment;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::operator::census;
use holdfast_node::store::{self, Reader, reading_file};
use holdfast_partitions::guard::Claim;
use holdfast_partitions::plane::Place;
use holdfast_partitions::stamp::{CopyStamp, ResourceKind, Stamp};
use std::sync::Arc;

/// Fails if `stamp`, which has a tombstone in `view`, is a move whose copy may still be needed.
pub(super) async fn require_retired(
    node: &Arc<Node>,
    view: &Reader,
    stamp: &Stamp,
    deadline: Deadline,
) -> Result<(), Error> {
    if stamp.kind != ResourceKind::Move {
        return Ok(());
    }
    let claim = Claim::Gone(stamp.clone());
    let rows = reading_file(view, move |view| view.evidence(&claim)).await?;
    let row = rows.map_err(|why| unknown(why.to_string()).not_committed())?.assignment;
    // This state has applied the move, and only the deletion of its topic removes a placement.
    let Some(row) = row.filter(|row| row.topic.incarnation < stamp.incarnation) else {
        return Ok(());
    };
    let within = store::timeout(node, deadline.left_ms());
    let census = env::timeout(within, census::take(node, Some(&stamp.name))).await;
    let census = census.map_err(|_| silent("the members have not listed their copies in time"))?;
    judge(&census.map_err(|why| silent(&why.message))?, &row, stamp)
}

fn silent(why: &str) -> Error {
    let why = format!("{why}. Keep the data of this move, and follow `holdfast health`");
    unknown(why).with("reason", "silent-member")
}

fn judge(census: &Census, row: &Assignment, aborted: &Stamp) -> Result<(), Error> {
    let name = &aborted.name;
    // A copy that is discarded although its topic is live is in the trash.
    let is_kept = |copy: &PartitionCopy, of: &Stamp| copy.placed == age(of) && !copy.is_discarded;
    for (member, holdings) in &census.holdings {
        let directory = Place::of(&CopyStamp {
            volume: member.volume,
            topic: row.topic.clone(),
            partition: row.partition,
            placed: aborted.clone(),
        });
        // A directory with a corrupt stamp is only listed as quarantined.
        if holdings.quarantined.contains(&directory.to_string())
            || holdings.copies.iter().any(|copy| is_kept(copy, aborted) && copy.has_records())
        {
            let why = format!(
                "the move was aborted, but its copy {} on {} may have the last records of {name}. Keep it until the node \
                 has found them in the owner's copy. If this lasts, follow `holdfast health`",
                directory.dir(),
                member.node
            );
            return Err(unknown(why).with("reason", "uncovered"));
        }
    }
    if let Some((member, why)) = census.silent.first_key_value() {
        return Err(silent(&format!("{member} has not listed its copies of {name} ({why})")));
    }
    let holdings = census.holdings.get(&row.owner);
    let holdings = holdings.filter(|it| !it.missing.contains(&age(&row.stamp)));
    if holdings.is_some_and(|it| it.copies.iter().any(|copy| is_kept(copy, &row.stamp))) {
        return Ok(());
    }
    let why = format!(
        "the move was aborted, but the owner {} has no copy of {name}. Keep the data, and follow `holdfast health`",
        row.owner.node
    );
    Err(unknown(why).with("reason", "no-owner"))
}
