//! Lists partitions with their owners.

use super::preconditions::digest;
use super::read::{PAGE, view_for};
use super::{Consistency, Read, page_size};
use super::{Context, Need, Service};
use holdfast_env as env;
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_fsm::{ReadError, View};
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::node::copy::{ReadAt, exists, is_empty, wanted};
use holdfast_node::node::disk_work::in_directory;
use holdfast_partitions::plane::Place;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

/// Which partitions to list.
#[derive(Clone)]
pub struct ListPartitions {
    pub topic: Option<String>,
    /// Only partitions that this node owns, or that are moving to it.
    pub node: Option<String>,
    pub moving: bool,
    /// Only partitions of the responding node, with their directories.
    pub here: bool,
    pub after: Option<(String, u32)>,
    pub limit: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
pub struct Partitions {
    partitions: Vec<Partition>,
    next: Option<String>,
    applied: u64,
    /// The name of the responding node.
    told_by: String,
    /// Present only with `here=true`. It changes when the rows do, except for `here.empty`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tag: Option<String>,
}

#[derive(Clone, Serialize, JsonSchema)]
pub struct Partition {
    topic: String,
    /// The incarnation of the topic.
    incarnation: u64,
    partition: u32,
    /// Its owner.
    node: String,
    volume: String,
    placed: u64,
    /// The number of records that the owner had when it took over.
    length: u64,
    /// The last forced move, which did not copy the previous owner's records.
    forced_at: Option<u64>,
    /// Null unless the partition is moving.
    moving: Option<Moving>,
    /// Present only with `here=true`; null if this node has no directory for it yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    here: Option<Option<Here>>,
    /// Present and true only with `here=true`, if this node owns the partition but its directory has disappeared.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<bool>,
}

#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct Moving {
    /// The number of the move.
    #[serde(rename = "move")]
    of: u64,
    node: String,
    volume: String,
}

#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct Here {
    /// False while the partition is moving to this node.
    owns: bool,
    /// Relative to the node's data directory.
    dir: String,
    /// True if the directory contains no file of a broker.
    empty: bool,
}

impl ListPartitions {
    fn wants(&self, row: &Assignment, me: &Owner) -> bool {
        let has = |is: &dyn Fn(&Owner) -> bool| {
            is(&row.owner) || row.target.as_ref().is_some_and(|target| is(&target.owner))
        };
        self.topic.as_ref().is_none_or(|topic| *topic == row.topic.name)
            && (!self.moving || row.target.is_some())
            && (!self.here || has(&|owner| owner == me))
            && self.node.as_ref().is_none_or(|node| has(&|owner| owner.node == *node))
    }

    /// The first `limit` assignments that are `wanted`.
    fn scan(
        &self,
        view: &View,
        limit: usize,
        wanted: impl Fn(&Assignment) -> bool,
    ) -> Result<Vec<Assignment>, ReadError> {
        let (mut found, mut after) = (Vec::new(), self.after.clone());
        while found.len() < limit {
            let from = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
            let rows = match &self.topic {
                Some(topic) => {
                    let from = from.filter(|(name, _)| name == topic).map(|(_, number)| number);
                    view.assignments(topic, from, PAGE)?.value
                }
                None => view.placements(from, PAGE)?.value,
            };
            let Some(last) = rows.last() else { break };
            after = Some((last.topic.name.clone(), last.partition));
            let room = limit - found.len();
            found.extend(rows.into_iter().filter(&wanted).take(room));
        }
        Ok(found)
    }
}

impl Partitions {
    /// Makes the tag also cover the earlier pages of a listing. `previous` is the tag of the page before this one.
    pub fn extend_tag(&mut self, previous: Option<&str>) {
        if let Some((previous, tag)) = previous.zip(self.tag.as_mut()) {
            *tag = digest([previous, tag].concat().as_bytes());
        }
    }

    /// The position of the next page, if there is one.
    pub(super) fn continues_after(&self) -> Option<(String, u32)> {
        let last = self.next.as_ref().and(self.partitions.last())?;
        Some((last.topic.clone(), last.partition))
    }
}

/// Hashes the rows. It leaves out `empty`, which the broker changes without the node's knowledge.
fn tag_of(rows: &[Partition]) -> Result<String, Error> {
    let mut rows = rows.to_vec();
    for here in rows.iter_mut().filter_map(|row| row.here.as_mut()?.as_mut()) {
        here.empty = false;
    }
    let json = serde_json::to_vec(&rows).map_err(|why| Error::internal(why.to_string()))?;
    Ok(digest(&json))
}

impl Partition {
    pub(super) fn of(row: &Assignment) -> Self {
        let moving = row.target.as_ref().map(|target| Moving {
            of: target.stamp.incarnation,
            node: target.owner.node.clone(),
            volume: target.owner.volume.to_string(),
        });
        Self {
            topic: row.topic.name.clone(),
            incarnation: row.topic.incarnation,
            partition: row.partition,
            node: row.owner.node.clone(),
            volume: row.owner.volume.to_string(),
            placed: row.stamp.incarnation,
            length: row.length,
            forced_at: row.forced_at,
            moving,
            here: None,
            missing: None,
        }
    }
}

impl Here {
    /// The directory that this node has for a partition, as its owner or else as the target of a move.
    ///
    /// Invariant: a broker sees its directory only once the copy's history has recorded this placement.
    fn of(row: &Assignment, node: &Node, at: ReadAt) -> Option<Self> {
        let data_dir = &node.config().data_dir;
        let me = node.owner();
        let (copy, storage) = wanted(row, &me).next().zip(node.partitions())?;
        let place = Place::of(&copy);
        // The reconciler reports the same error, and the broker must still see its other partitions.
        if !exists(data_dir, &place) || storage.record(&copy, row, at) != Ok(true) {
            return None;
        }
        let empty = is_empty(data_dir, &place).is_ok_and(|is_empty| is_empty);
        Some(Self { owns: row.owner == me, dir: place.dir(), empty })
    }
}

impl Service {
    /// One page of the partitions of the topics that the caller may read.
    pub async fn partitions(
        &self,
        cx: &Context,
        list: ListPartitions,
        consistency: Consistency,
    ) -> Result<Read<Partitions>, Error> {
        let (caller, limit) =
            (Arc::clone(cx.client_or_member(Need::LocalRead)?), page_size(list.limit)?);
        let (view, age) = view_for(&self.node, cx, consistency).await?;
        let node = Arc::clone(&self.node);
        let me = node.owner();
        let report = self.node.report();
        let writes = list.here;
        // This may read every assignment and many directories, so it runs on a blocking thread.
        let read = move || {
            let at = ReadAt::of(&view)?;
            let may = |row: &Assignment| caller.may(Access::Read, Subject::Topic(&row.topic.name));
            let rows = list.scan(&view, limit, |row| list.wants(row, &me) && may(row))?;
            let next =
                rows.get(limit - 1).map(|row| format!("{}/{}", row.topic.name, row.partition));
            let shown = |row: &Assignment| {
                let is_lost = list.here && report.has_lost(&row.stamp);
                let here = list.here.then(|| Here::of(row, &node, at).filter(|_| !is_lost));
                Partition { here, missing: is_lost.then_some(true), ..Partition::of(row) }
            };
            let partitions = Vec::from_iter(rows.iter().map(shown));
            Ok(Partitions {
                tag: list.here.then(|| tag_of(&partitions)).transpose()?,
                partitions,
                next,
                applied: at.applied,
                told_by: me.node.clone(),
            })
        };
        let value = match writes {
            true => in_directory(&self.node, read).await?,
            false => env::blocking(read)
                .await
                .map_err(|e| Error::internal(format!("the list failed: {e}")))??,
        };
        cx.recheck(&self.node).await?;
        Ok(Read { applied: value.applied, value, age })
    }
}
