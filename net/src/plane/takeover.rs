//! A node takes over the partitions that move to it, where there is nothing to copy.
//!
//! Their owner must say that its directory holds no record. It says so of a move that it has seen begin: whoever
//! writes there makes a file first and then looks whether the partition moves, so one of the two sees the other. An
//! owner that does not answer has not said it.

use super::copy::{exists, wanted};
use super::moves::{complete, give};
use crate::auth::members::vouch;
use crate::client::once_as;
use crate::node::{Node, Phase};
use axum::http::Method;
use holdfast_fsm::records::{Assignment, Owner, VolumeId};
use holdfast_partitions::plane::Place;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Pause between two looks at whether anything has changed.
const TICK: Duration = Duration::from_millis(100);
/// Pause before the owners are asked again; it doubles up to the longest.
const AGAIN: Duration = Duration::from_millis(200);
const AGAIN_MAX: Duration = Duration::from_secs(5);
/// How long an owner may take to answer.
const WITHIN: Duration = Duration::from_secs(2);
/// Most partitions that are taken over in one step, and rows in one reading step.
const MOST: usize = 1000;
/// What an owner is asked.
const ASKED: &str = "/v1/partitions?moving=true&here=true";

/// This node with its disk.
pub(crate) fn me(node: &Node) -> Owner {
    Owner { node: node.config().name.clone(), volume: VolumeId(node.peers().me().volume) }
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    // The changes that were seen when nothing was left to take over.
    let (mut idle, mut again, mut next) = (None, AGAIN, Instant::now());
    loop {
        tokio::time::sleep(TICK).await;
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        let Some(view) = node.view().filter(|_| published.not_ready().is_none()) else { continue };
        let changes = view.placement_changes();
        if idle == Some(changes) || Instant::now() < next {
            continue;
        }
        let begun = Instant::now();
        let Some(coming) = coming(&node).await else { continue };
        if coming.is_empty() {
            (idle, again) = (Some(changes), AGAIN);
            // A look reads all placements, and they change often while many move.
            next = Instant::now() + 4 * begun.elapsed();
            continue;
        }
        let taken = take(&node, &coming).await;
        again = if taken > 0 { AGAIN } else { (2 * again).min(AGAIN_MAX) };
        next = Instant::now() + again;
    }
}

/// The partitions that move to this node.
async fn coming(node: &Arc<Node>) -> Option<Vec<Assignment>> {
    let (view, me) = (node.view()?.clone(), me(node));
    let reading = tokio::task::spawn_blocking(move || {
        pick(&me, |after| Some(view.assignments_of(&me, after, MOST).ok()?.value))
    });
    reading.await.ok().flatten()
}

/// Those that move to `me`, at most [`MOST`], out of all pages: a node may own any number of others that sort before
/// them.
fn pick(
    me: &Owner,
    page: impl Fn(Option<(&str, u32)>) -> Option<Vec<Assignment>>,
) -> Option<Vec<Assignment>> {
    let comes = |row: &Assignment| row.target.as_ref().is_some_and(|to| to.owner == *me);
    let (mut coming, mut after) = (Vec::new(), None::<(String, u32)>);
    loop {
        let rows = page(after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition)))?;
        after = rows.last().map(|row| (row.topic.name.clone(), row.partition));
        coming.extend(rows.into_iter().filter(comes).take(MOST - coming.len()));
        if after.is_none() || coming.len() == MOST {
            return Some(coming);
        }
    }
}

/// Takes over what can be; the number of partitions.
async fn take(node: &Arc<Node>, coming: &[Assignment]) -> usize {
    let (me, dir) = (me(node), &node.config().data_dir);
    // Its own directory comes first: a broker must find it as soon as it owns the partition.
    let is_made = |row: &&Assignment| wanted(row, &me).all(|copy| exists(dir, &Place::of(&copy)));
    let made: Vec<_> = coming.iter().filter(is_made).collect();
    let owners: BTreeSet<_> = made.iter().map(|row| row.owner.node.as_str()).collect();
    let asked = owners.into_iter().map(async |owner| (owner, empty_at(node, owner).await));
    let empty: BTreeMap<_, _> = futures_util::future::join_all(asked).await.into_iter().collect();
    let taken = made.into_iter().map(async |row| {
        let Some(target) = &row.target else { return false };
        let incarnation = target.stamp.incarnation;
        let is_empty =
            empty.get(row.owner.node.as_str()).is_some_and(|moves| moves.contains(&incarnation));
        is_empty && give(node, &complete(row, incarnation, 0, false)).await
    });
    futures_util::future::join_all(taken).await.into_iter().filter(|taken| *taken).count()
}

/// The moves of which another node says that it has nothing to give.
async fn empty_at(node: &Node, owner: &str) -> BTreeSet<u64> {
    let seen = node.peers().seen();
    let http = seen.get(owner).map(|seen| &seen.hello.http).filter(|http| !http.is_empty());
    let Some(http) = http else { return BTreeSet::new() };
    let word = vouch(node, &Method::GET, ASKED).await;
    let said = match once_as(word, http, Method::GET, ASKED, WITHIN).await {
        Ok(answer) if answer.status.is_success() => answer.json(),
        Ok(answer) => {
            tracing::debug!("{owner} did not report its partition copies: {}", answer.status);
            return BTreeSet::new();
        }
        Err(error) => {
            tracing::debug!("{owner} did not report its partition copies: {error}");
            return BTreeSet::new();
        }
    };
    // What answers at the address may be somebody else.
    if said["told_by"] != owner {
        return BTreeSet::new();
    }
    let moves = said["partitions"].as_array().into_iter().flatten();
    // Of a partition on an earlier disk of its own the node knows nothing.
    let empty = moves.filter(|row| row["here"]["owns"] == true && row["here"]["empty"] == true);
    empty.filter_map(|row: &Value| row["moving"]["move"].as_u64()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::moves::tests::{owner, row};
    use super::*;

    #[test]
    fn who_owns_thousands_takes_over_what_comes_behind_them() {
        let me = owner("n1", 1);
        let mut rows: Vec<_> = (0..2500).map(|number| row(number, &me, None)).collect();
        rows.extend((2500..4000).map(|number| row(number, &owner("n2", 2), Some(&me))));
        rows.push(row(4000, &me, Some(&owner("n2", 2))));
        let page = |after: Option<(&str, u32)>| {
            let first = after.map_or(0, |(_, partition)| partition + 1);
            Some(rows.iter().filter(|row| row.partition >= first).take(MOST).cloned().collect())
        };
        let coming = pick(&me, page).expect("pages");
        let numbers: Vec<_> = coming.iter().map(|row| row.partition).collect();
        assert_eq!(numbers, (2500..3500).collect::<Vec<_>>());
        assert_eq!(pick(&me, |_| None), None, "a closed store says nothing");
    }
}
