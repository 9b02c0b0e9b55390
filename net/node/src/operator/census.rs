//! Lists this node's partition directories, and collects the lists of all members for a repair.

use crate::error::Error;
use crate::node::{Node, Partitions};
use crate::store::{Reader, newest_view, open_view, scanning};
use futures_util::future::join_all;
use holdfast_consensus::ClusterId;
use holdfast_consensus::duty::membership::KnownPeer;
use holdfast_controller::records::Verb;
use holdfast_controller::repair::{Census, Choices, Holdings, PartitionCopy, Plan, age};
use holdfast_fsm::View;
use holdfast_fsm::records::{CopyStamp, Owner, Stamp, VolumeId};
use holdfast_partitions::guard::Keep;
use holdfast_partitions::plane::{Place, PlaneError, Reason};
use holdfast_partitions::stamp::is_related;
use hyper::{Method, StatusCode};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How long a member may take to list its directories.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// The directories of this node, or only those of one partition, such as `orders/0`.
pub async fn holdings(node: &Arc<Node>, partition: Option<String>) -> Result<Holdings, Error> {
    let partitions = node.partitions().filter(|_| node.report().gate_open);
    let partitions =
        partitions.ok_or_else(|| Error::not_ready("it is still checking its directories"))?;
    let lister = Lister { node: Arc::clone(node), partitions };
    scanning(&open_view(node, true)?, move |view| lister.list(view, partition.as_deref())).await?
}

struct Lister {
    node: Arc<Node>,
    partitions: Partitions,
}

impl Lister {
    fn list(&self, view: &View, partition: Option<&str>) -> Result<Holdings, Error> {
        let unreadable =
            |why: PlaneError| Error::unavailable(format!("cannot list the partitions: {why}"));
        let storage = self.partitions.plane();
        // The directory of an unrelated cluster is never a copy, although it may have the same names and numbers.
        // The plan decides which related clusters count.
        let is_wanted = |stamp: &CopyStamp| {
            is_related(stamp.cluster(), storage.volume().cluster)
                && partition.is_none_or(|name| stamp.placed.name == name)
        };
        let quarantined = BTreeSet::from_iter(self.node.partition_alarms().quarantined);
        let earlier_clusters = storage.earlier_clusters().map_err(unreadable)?;
        let mut holdings = Holdings {
            volume: storage.volume().volume.to_string(),
            missing: self.node.report().lost.iter().map(age).collect(),
            source: self.node.host().source_cluster().map(|cluster| cluster.to_string()),
            earlier_clusters: earlier_clusters.iter().map(ToString::to_string).collect(),
            ..Holdings::default()
        };
        for found in storage.list().map_err(unreadable)? {
            holdings.quarantined.extend(quarantined.get(&found.place.to_string()).cloned());
            let Some(stamp) = readable(found.stamp)?.filter(is_wanted) else { continue };
            let imported = Stamp { cluster: storage.volume().cluster, ..stamp.topic.clone() };
            let is_discarded =
                view.tombstone(&stamp.topic)?.value.or(view.tombstone(&imported)?.value).is_some();
            let copy = self.describe(&stamp, &found.place.dir()).map_err(unreadable)?;
            let has_moved = self.partitions.reconciler.has_moved(&stamp);
            holdings.copies.push(PartitionCopy { is_discarded, has_moved, ..copy });
        }
        for trashed in storage.trashed().map_err(unreadable)? {
            let Some(stamp) = trashed.copy.map(readable).transpose()?.flatten().filter(is_wanted)
            else {
                continue;
            };
            let mut copy =
                self.describe(&stamp, &Place::of(&stamp).trash_dir()).map_err(unreadable)?;
            copy.has_moved = trashed.reason.as_ref().is_ok_and(Reason::has_moved);
            copy.is_covered = trashed.reason.as_ref().is_ok_and(Reason::was_compared);
            copy.is_discarded = !copy.has_moved;
            holdings.copies.push(copy);
        }
        Ok(holdings)
    }

    fn describe(&self, stamp: &CopyStamp, directory: &str) -> Result<PartitionCopy, PlaneError> {
        let directory = self.node.config.data_dir.join(directory);
        let storage = self.partitions.plane();
        let is_unused = storage.is_unused(&Place::of(stamp));
        Ok(PartitionCopy {
            node: self.node.config.name.clone(),
            topic: stamp.topic.name.clone(),
            topic_age: age(&stamp.topic),
            partition: stamp.partition,
            placed: age(&stamp.placed),
            length: is_unused.then_some(0).or_else(|| self.count(stamp, &directory)),
            has_moved: false,
            is_covered: false,
            is_discarded: false,
            made_on: (stamp.volume != storage.volume().volume).then(|| stamp.volume.to_string()),
            made_by: (stamp.cluster() != storage.volume().cluster)
                .then(|| stamp.cluster().to_string()),
            history: storage.history(stamp)?,
        })
    }

    fn count(&self, stamp: &CopyStamp, directory: &Path) -> Option<u64> {
        let counter =
            self.node.record_counter.get().filter(|counter| (counter.serves)(&stamp.topic.name))?;
        let counted = counter.length.upgrade()?(directory);
        counted
            .inspect_err(|why| {
                tracing::warn!("cannot count the records in {}: {why}", directory.display())
            })
            .ok()
    }
}

/// A read error must not hide a copy. A directory with a corrupt stamp is only quarantined.
fn readable(stamp: Result<CopyStamp, Keep>) -> Result<Option<CopyStamp>, Error> {
    match stamp {
        Err(Keep::Disk(why)) => {
            Err(Error::unavailable(format!("cannot read the stamp of a partition: {why}")))
        }
        stamp => Ok(stamp.ok()),
    }
}

/// Asks every member for its [`holdings`].
pub async fn take(node: &Arc<Node>, partition: Option<&str>) -> Result<Census, Error> {
    let me = &node.peers().me();
    let peers = &node.peers().known_peers();
    let path = &format!(
        "/v1/repair/copies{}",
        partition.map(|name| format!("?partition={name}")).unwrap_or_default()
    );
    let asked = me.membership.names.clone().into_iter().map(|(id, name)| async move {
        let report = match peers.get(&id).filter(|peer| peer.connections > 0) {
            _ if id == me.member => {
                let own = holdings(node, partition.map(str::to_owned)).await;
                own.map(|own| (node.owner(), own)).map_err(|why| Silence::Failed(why.message))
            }
            Some(peer) => ask(node, peer, path).await,
            None => Err(Silence::Disconnected),
        };
        (id, name, report)
    });
    let mut census = Census::default();
    for (id, name, report) in join_all(asked).await {
        match report {
            Ok((owner, holdings)) => drop(census.holdings.insert(owner, holdings)),
            Err(why) => {
                census.late.extend(matches!(why, Silence::Failed(_)).then(|| name.clone()));
                let peer = peers.get(&id).filter(|peer| peer.connections > 0);
                let volume = peer.map(|peer| VolumeId(peer.hello.volume));
                census.running.extend(volume.map(|volume| Owner { node: name.clone(), volume }));
                census.silent.insert(name, why.to_string());
            }
        }
    }
    // A node that is about to join may bring the partitions of an earlier member.
    let goals = node.member_goals().await?;
    let expected = goals
        .iter()
        .filter(|goal| goal.verb == Verb::Join && goal.adds.is_none())
        .map(|goal| &goal.name);
    let waiting = peers
        .values()
        .filter(|peer| peer.connections > 0 && peer.hello.cluster == ClusterId::default());
    for name in expected.chain(waiting.map(|peer| &peer.hello.name)) {
        if me.membership.names.values().all(|member| member != name) {
            census.silent.insert(name.clone(), "it has not joined yet".to_owned());
        }
    }
    for name in super::former::expected(node).await? {
        census.silent.entry(name).or_insert_with(|| super::former::REASON.to_owned());
    }
    Ok(census)
}

/// Why a member's directories are unknown.
#[derive(thiserror::Error, Debug)]
enum Silence {
    #[error("it is not connected")]
    Disconnected,
    #[error("{0}")]
    Failed(String),
}

async fn ask(node: &Node, peer: &KnownPeer, path: &str) -> Result<(Owner, Holdings), Silence> {
    let credential = node.sign_request(&Method::GET, path).await;
    let response =
        node.http.once_as(credential, &peer.hello.http, Method::GET, path, TIMEOUT).await;
    let response = response.map_err(|why| Silence::Failed(why.to_string()))?;
    if response.status != StatusCode::OK {
        let why = response.json()["message"].as_str().map(str::to_owned);
        return Err(Silence::Failed(why.unwrap_or_else(|| response.status.to_string())));
    }
    let holdings = serde_json::from_slice::<Holdings>(&response.body);
    let holdings = holdings.map_err(|why| Silence::Failed(why.to_string()))?;
    let owner = Owner { node: peer.hello.name.clone(), volume: VolumeId(peer.hello.volume) };
    if holdings.volume != owner.volume.to_string() {
        return Err(Silence::Failed(format!(
            "a node with another disk responds at {}",
            peer.hello.http
        )));
    }
    Ok((owner, holdings))
}

/// Compares a census with the metadata in `view`.
pub async fn plan(view: &Reader, census: Census, choices: &Choices) -> Result<Plan, Error> {
    let choices = choices.clone();
    Ok(scanning(view, move |view| Plan::read(view, &census, &choices)).await??)
}

/// Compares a new census with the newest metadata.
pub async fn current_plan(node: &Arc<Node>, choices: &Choices) -> Result<(Reader, Plan), Error> {
    let view = newest_view(node, None).await?;
    let plan = plan(&view, take(node, None).await?, choices).await?;
    Ok((view, plan))
}
