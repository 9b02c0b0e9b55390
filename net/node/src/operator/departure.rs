//! Checks that a node which is drained or leaves has no bytes that the cluster lacks.
//!
//! Invariant: a drain or a departure succeeds only after each of the node's old copies has passed a check that started
//! after the request. An operator discards the disk of a node that has left, so that check then compares every byte.

use crate::error::Error;
use crate::node::comparisons::Round;
use crate::node::copy::placements;
use crate::node::disk_work::in_directory;
use crate::node::owners::{Silent, request};
use crate::node::{Node, Partitions};
use crate::store::{newest_view, open_view, reading};
use bytes::Bytes;
use holdfast_consensus::{MemberId, Micros};
use holdfast_env as env;
use holdfast_fsm::View;
use holdfast_host::clock;
use holdfast_partitions::guard::Keep;
use holdfast_partitions::keeper::Since;
use holdfast_partitions::plane::{Area, PlaneError, Trashed, describe};
use hyper::Method;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

/// How long a node waits for its checks before it reports the copies that still need one.
const WAIT: Duration = Duration::from_millis(500);
/// The pause between two searches while it waits.
const POLL: Duration = Duration::from_millis(50);
/// How long the leader waits for that report.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Earlier checks no longer count if the leader has not asked for this long, in microseconds.
const ROUND_EXPIRES: Micros = 5_000_000;

/// The directories of a node that it does not serve, and that may have the only copy of some bytes.
#[derive(Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Uncovered {
    /// Their number.
    count: usize,
    /// One of them, and the reason.
    example: Option<String>,
    /// True if that one only waits for its comparison.
    is_pending: bool,
}

/// Why a node is checked.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Occasion {
    /// It stays a member, and keeps checking its trash.
    Drain,
    /// It leaves the cluster.
    Leave,
}

/// Returns why a member must keep its disk, if it must. Call it on the leader.
pub async fn obstacle(
    node: &Node,
    member: MemberId,
    occasion: Occasion,
) -> Result<Option<String>, Error> {
    let published = node.published();
    let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
    let Some(name) = replica.membership.names.get(&member) else { return Ok(None) };
    let peer = node.peers().known_peers().remove(&member);
    let report = if member == node.member() {
        uncovered(node, occasion).await.map_err(|why| why.message)
    } else if peer.is_some_and(|peer| peer.connections > 0) {
        let path = match occasion {
            Occasion::Drain => "/v1/repair/uncovered?occasion=drain",
            Occasion::Leave => "/v1/repair/uncovered?occasion=leave",
        };
        match request(node, name, Method::GET, path, Bytes::new(), TIMEOUT).await {
            Ok(body) => serde_json::from_slice(&body).map_err(|why| why.to_string()),
            // During a rolling upgrade, it judges its copies by the rule of its own release.
            Err(Silent::Outdated(_)) => return Ok(None),
            Err(why) => Err(why.to_string()),
        }
    } else {
        Err("it is not connected".to_owned())
    };
    match report {
        Ok(Uncovered { example: None, .. }) => Ok(None),
        Ok(Uncovered { count, example: Some(example), .. }) => Ok(Some(format!(
            "{name} may have the only copy of some records; {example}. Old copies that are \
             unchecked or not covered: {count}"
        ))),
        // Without a partition, there is no live topic whose records could be left behind.
        Err(_) if !has_partitions(node).await? => Ok(None),
        Err(why) => Ok(Some(format!(
            "cannot check the old copies of {name}: {why}. If it cannot be repaired, stop it, keep its disk, and run \
             `holdfast cluster forget {name}`"
        ))),
    }
}

async fn has_partitions(node: &Node) -> Result<bool, Error> {
    let first = reading(&open_view(node, true)?, |view| view.placements(None, 1)).await??;
    Ok(!first.value.is_empty())
}

/// Checks this node's old copies.
pub async fn uncovered(node: &Node, occasion: Occasion) -> Result<Uncovered, Error> {
    let view = newest_view(node, None).await?;
    let partitions = node.partitions().ok_or_else(|| Error::not_ready("the store is not open"))?;
    let host = partitions.reconciler.host();
    let round = || host.departure.lock().unwrap_or_else(PoisonError::into_inner);
    let until = clock::instant() + WAIT;
    let now = clock::now();
    let current = round().filter(|it| now < it.last_asked + ROUND_EXPIRES);
    let mut since = current.map_or(Since { checked: now, compared: 0 }, |it| it.since);
    since.checked = since.checked.min(now);
    if occasion == Occasion::Leave && since.compared == 0 {
        since.compared = now;
    }
    loop {
        let searcher = partitions.clone();
        let view = view.clone();
        let found = in_directory(node, move || search(&searcher, &view, since)).await?;
        host.checks_changed.send_replace(());
        if !found.is_pending || clock::instant() >= until {
            // The steps of a departure share its full comparisons, but each gets new spot checks.
            let checked = if found.is_pending { since.checked } else { Micros::MAX };
            let last_asked = clock::now();
            *round() = Some(Round { since: Since { checked, ..since }, last_asked });
            return Ok(found);
        }
        env::sleep(POLL).await;
    }
}

fn search(partitions: &Partitions, view: &View, since: Since) -> Result<Uncovered, Error> {
    let unreadable = |why: PlaneError| Error::unavailable(format!("cannot list them: {why}"));
    let storage = partitions.plane();
    let placed = placements(view, partitions.owner())?;
    let live = || -> Result<Vec<_>, Error> {
        let found = storage.list().map_err(unreadable)?.into_iter();
        Ok(found.map(|it| (it.place.to_string(), Area::Topics, it.stamp)).collect())
    };
    // A copy may move between the two directories in either direction meanwhile.
    let mut copies = live()?;
    let trashed = storage.trashed().map_err(unreadable)?;
    let is_deleted = |it: &&Trashed| it.reason.as_ref().is_ok_and(|reason| !reason.has_moved());
    let deleted = BTreeSet::from_iter(trashed.iter().filter(is_deleted).map(|it| it.name.clone()));
    copies.extend(trashed.into_iter().filter_map(|it| Some((it.name, Area::Trash, it.copy?))));
    copies.extend(live()?);
    copies.sort_by(|a, b| a.0.cmp(&b.0));
    copies.dedup_by(|a, b| a.0 == b.0);

    let mut found = Uncovered::default();
    for (name, area, stamp) in copies {
        let doubt = match stamp {
            Ok(copy) if placed.contains_key(&copy) => None,
            Ok(copy) => partitions.reconciler.doubt(&copy, area, since),
            Err(why) => Some(why),
        };
        // After a restore, the guard can no longer repeat the proof of an earlier deletion.
        let is_stale_trash = |why: &Keep| {
            deleted.contains(&name)
                && matches!(why, Keep::OtherCluster { .. } | Keep::OtherEpoch { .. })
        };
        let Some(why) = doubt.filter(|why| !is_stale_trash(why)) else { continue };
        found.count += 1;
        if found.example.is_none() || found.is_pending && why != Keep::NotCompared {
            found.example = Some(format!("{} is kept because {why}", describe(&name)));
            found.is_pending = why == Keep::NotCompared;
        }
    }
    Ok(found)
}
