//! The requests and responses of a repair.

use crate::next_step::Advice;
use holdfast_consensus::ClusterId;
use holdfast_controller::next_step::{NextStep, for_partitions};
use holdfast_controller::repair::{
    Age, Choices, Finding, Newcomer, PartitionCopy, Plan, Source, Verdict,
};
use holdfast_partitions::plane::Place;
use holdfast_partitions::stamp::{CopyStamp, ResourceKind, Stamp, VolumeId, move_name};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The partition directories of one node. Members exchange this, and its fields may change between releases.
#[derive(Serialize, JsonSchema)]
pub struct Copies(
    #[schemars(with = "Map<String, Value>")] pub(super) holdfast_controller::repair::Holdings,
);

/// What a repair would do.
#[derive(Serialize, JsonSchema)]
pub struct RepairPlan {
    /// The members whose copies are unknown, each with the reason. Nothing is repaired while there are any.
    silent: BTreeMap<String, String>,
    partitions: Vec<PartitionRepair>,
    /// The topics with partitions that are newer than the metadata.
    topics: Vec<TopicRepair>,
    /// The names that another topic has had since the backup, each with the nodes that have its records.
    namesakes: BTreeMap<String, BTreeSet<String>>,
    next_step: Advice,
}

#[derive(Serialize, JsonSchema)]
struct PartitionRepair {
    /// For example `orders/0`.
    partition: String,
    owner: String,
    /// `adopt` if the best copy is the newest, `conflict`, or `lost` if no member has the newest copy.
    verdict: &'static str,
    /// False if the partition waits for a decision.
    repairs: bool,
    /// The node whose copy it would continue from; null if it would start empty, or wait.
    from: Option<String>,
    /// Every copy, with the best first.
    copies: Vec<FoundCopy>,
    /// The placements that may have had newer records than every copy, and that no member reports.
    absent: BTreeSet<u64>,
}

#[derive(Serialize, JsonSchema)]
struct FoundCopy {
    node: String,
    /// The number of its placement. A newer copy has a higher one.
    placed: u64,
    /// The name of its directory in `data/topics` or `data/trash`.
    directory: String,
    /// Null if the node cannot count them, because its broker runs in another process.
    records: Option<u64>,
    /// `opened` for clients, `moved` to another placement, `partial` if it is the target of an unfinished move, or
    /// `unknown` if it has no history.
    state: &'static str,
}

impl FoundCopy {
    fn of(copy: &PartitionCopy) -> Self {
        let state = match copy.history {
            _ if copy.source().is_some() => "partial",
            _ if copy.has_moved => "moved",
            Some(_) => "opened",
            None => "unknown",
        };
        Self {
            node: copy.node.clone(),
            placed: copy.number(),
            directory: directory(copy).to_string(),
            records: copy.length,
            state,
        }
    }
}

/// The name of a directory depends on neither its cluster nor its volume.
fn directory(copy: &PartitionCopy) -> Place {
    let stamp = |kind, name, Age { epoch, incarnation }| Stamp {
        cluster: ClusterId::default(),
        epoch,
        group: 0,
        kind,
        name,
        incarnation,
    };
    Place::of(&CopyStamp {
        volume: VolumeId::default(),
        topic: stamp(ResourceKind::Topic, copy.topic.clone(), copy.topic_age),
        partition: copy.partition,
        placed: stamp(ResourceKind::Move, move_name(&copy.topic, copy.partition), copy.placed),
    })
}

#[derive(Serialize, JsonSchema)]
struct TopicRepair {
    name: String,
    partitions: u32,
    /// The node with the records of each partition that the metadata lacks. Any other starts empty.
    holders: BTreeMap<String, String>,
    /// Every copy of each of those partitions, with the best first. Empty once the topic is being brought back.
    copies: BTreeMap<String, Vec<FoundCopy>>,
    /// The partitions whose copy must be chosen first.
    undecided: Vec<String>,
    /// False unless the request names the topic.
    repairs: bool,
}

/// The requested repairs are complete. Others may wait for a decision.
#[derive(Serialize, JsonSchema)]
pub struct Repaired {
    /// Always true.
    pub(super) done: bool,
    #[serde(flatten)]
    pub(super) remaining: RepairPlan,
}

impl RepairPlan {
    pub(super) fn of(plan: &Plan, choices: &Choices) -> Self {
        let topics = plan.revivals.iter().map(|(name, revival)| {
            let partition = |number: &u32| format!("{name}/{number}");
            let newcomers = plan.newcomers.get(name).into_iter().flatten();
            let copies = |it: &Newcomer| it.judgement.copies.iter().map(FoundCopy::of).collect();
            let undecided = newcomers.clone().filter(|(_, it)| it.chosen.is_none());
            TopicRepair {
                name: name.clone(),
                partitions: revival.partitions,
                holders: revival
                    .holders
                    .iter()
                    .map(|(n, node)| (partition(n), node.clone()))
                    .collect(),
                copies: newcomers.map(|(n, it)| (partition(n), copies(it))).collect(),
                undecided: undecided.map(|(n, _)| partition(n)).collect(),
                repairs: choices.topics.contains(name),
            }
        });
        Self {
            silent: plan.silent.clone(),
            partitions: plan
                .findings
                .iter()
                .map(|finding| PartitionRepair::of(finding, choices))
                .collect(),
            topics: topics.collect(),
            namesakes: plan.namesakes.clone(),
            next_step: for_partitions(plan).unwrap_or(NextStep::Nothing).into(),
        }
    }
}

impl PartitionRepair {
    fn of(finding: &Finding, choices: &Choices) -> Self {
        let source = choices.source(finding);
        Self {
            partition: finding.row.stamp.name.clone(),
            owner: finding.row.owner.node.clone(),
            verdict: match finding.verdict() {
                Verdict::Adopt => "adopt",
                Verdict::Conflict => "conflict",
                Verdict::Lost => "lost",
            },
            repairs: source.is_some(),
            from: match source {
                Some(Source::Copy(copy)) => Some(copy.node.clone()),
                _ => None,
            },
            copies: finding.judgement.copies.iter().map(FoundCopy::of).collect(),
            absent: finding.judgement.absent.clone(),
        }
    }
}
