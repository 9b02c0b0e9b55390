//! Checks that a node which is drained or leaves has no bytes that the cluster lacks.
//!
//! Invariant: a drain or a departure of a running node succeeds only after each of its old copies was found covered, in a
//! check that started after the request. An operator who sees that success discards the disk.

use crate::broker::in_directory;
use crate::error::Error;
use crate::node::copy::placements;
use crate::node::owners::{Silent, request};
use crate::node::{Node, Partitions};
use crate::store::{newest_view, open_view, reading};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_env as env;
use holdfast_fsm::View;
use holdfast_host::clock;
use holdfast_partitions::guard::Keep;
use holdfast_partitions::plane::{Area, PlaneError, describe};
use hyper::Method;
use serde::{Deserialize, Serialize};
use std::sync::PoisonError;
use std::time::Duration;

/// How long a node waits for its checks before it reports the copies that still need one.
const WAIT: Duration = Duration::from_millis(500);
/// The pause between two searches while it waits.
const POLL: Duration = Duration::from_millis(50);
/// How long the leader waits for that report.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A round ends if the leader has not asked for this long, in microseconds.
const ROUND_EXPIRES: Micros = 5_000_000;

/// One check of each old copy. It may span many requests, and ends when they have all passed.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Round {
    started: Micros,
    last_asked: Micros,
}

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

/// Whether a node that does not run is an obstacle.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum IfDown {
    Wait,
    /// The operator has declared it lost, or removes it without a drain.
    Proceed,
}

/// Returns why the member `name` must keep its disk, if it must. Call it on the leader.
pub async fn obstacle(node: &Node, name: &str, if_down: IfDown) -> Result<Option<String>, Error> {
    let published = node.published();
    let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
    let peers = node.peers().known_peers();
    let is_connected = |member| peers.get(member).is_some_and(|peer| peer.connections > 0);
    let Some((member, _)) = replica.membership.names.iter().find(|(_, it)| *it == name) else {
        return Ok(None);
    };
    let is_running = node.live_owners(replica).iter().any(|owner| owner.node == name)
        || !replica.membership.is_voter(*member) && is_connected(member);
    let report = if *member == node.member() {
        uncovered(node).await.map_err(|why| why.message)
    } else if is_running {
        let path = "/v1/repair/uncovered";
        match request(node, name, Method::GET, path, Bytes::new(), TIMEOUT).await {
            Ok(body) => serde_json::from_slice(&body).map_err(|why| why.to_string()),
            // During a rolling upgrade, it judges its copies by the rule of its own release.
            Err(Silent::Outdated(_)) => return Ok(None),
            Err(why) => Err(why.to_string()),
        }
    } else if if_down == IfDown::Proceed {
        return Ok(None);
    } else {
        Err("it does not respond; start it, or drain it with --lost if its disk is gone".to_owned())
    };
    match report {
        Ok(Uncovered { example: None, .. }) => Ok(None),
        Ok(Uncovered { count, example: Some(example), .. }) => Ok(Some(format!(
            "{name} may have the only copy of some records, in {count} of its directories; {example}"
        ))),
        // Without a partition, there is no live topic whose records could be left behind.
        Err(_) if !has_partitions(node).await? => Ok(None),
        Err(why) => Ok(Some(format!("cannot check the old copies of {name}: {why}"))),
    }
}

async fn has_partitions(node: &Node) -> Result<bool, Error> {
    let first = reading(&open_view(node, true)?, |view| view.placements(None, 1)).await??;
    Ok(!first.value.is_empty())
}

/// Checks this node's old copies.
pub async fn uncovered(node: &Node) -> Result<Uncovered, Error> {
    let view = newest_view(node, None).await?;
    let partitions = node.partitions().ok_or_else(|| Error::not_ready("the store is not open"))?;
    let host = partitions.reconciler.host();
    let round = || host.departure.lock().unwrap_or_else(PoisonError::into_inner);
    let until = clock::instant() + WAIT;
    let now = clock::now();
    let current = round().filter(|it| now < it.last_asked + ROUND_EXPIRES);
    let started = current.map_or(now, |it| it.started);
    loop {
        let searcher = partitions.clone();
        let view = view.clone();
        let found = in_directory(node, move || search(&searcher, &view, started)).await?;
        host.checks_changed.send_replace(());
        if !found.is_pending || clock::instant() >= until {
            *round() = found.is_pending.then(|| Round { started, last_asked: clock::now() });
            return Ok(found);
        }
        env::sleep(POLL).await;
    }
}

fn search(partitions: &Partitions, view: &View, since: Micros) -> Result<Uncovered, Error> {
    let unreadable = |why: PlaneError| Error::unavailable(format!("cannot list them: {why}"));
    let storage = partitions.plane();
    let placed = placements(view, partitions.owner())?;
    let live = || -> Result<Vec<_>, Error> {
        let found = storage.list().map_err(unreadable)?.into_iter();
        Ok(found.map(|it| (it.place.to_string(), Area::Topics, it.stamp)).collect())
    };
    // A copy may move between the two directories in either direction meanwhile.
    let mut copies = live()?;
    let trashed = storage.trashed().map_err(unreadable)?.into_iter();
    copies.extend(trashed.filter_map(|it| Some((it.name, Area::Trash, it.copy?))));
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
        // After a restore, the trash keeps entries that the guard can no longer judge. An earlier proof has put them there.
        let is_stale_trash = |why: &Keep| {
            area == Area::Trash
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
