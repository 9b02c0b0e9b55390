//! The steps that follow from the plan of a repair.

use super::NextStep;
use crate::repair::{Finding, Plan, Verdict};
use holdfast_partitions::stamp::move_name;
use std::collections::BTreeSet;

/// At most this many steps of one kind are listed. The others follow once those are taken.
const PER_KIND_MAX: usize = 10;

/// The first of the [`partition_steps`].
#[must_use]
pub fn for_partitions(plan: &Plan) -> Option<NextStep> {
    partition_steps(plan).into_iter().next()
}

/// Every step that the plan calls for, the least drastic first.
#[must_use]
pub fn partition_steps(plan: &Plan) -> Vec<NextStep> {
    // The findings of an incomplete census may be wrong.
    if !plan.silent.is_empty() {
        return for_silent_nodes(plan);
    }
    let with = |verdict| plan.findings.iter().filter(move |finding| finding.verdict() == verdict);
    let mut steps = Vec::new();
    steps.extend(with(Verdict::Adopt).next().map(|_| NextStep::Repair));
    steps.extend(plan.unsettled.first().map(|topic| {
        NextStep::Wait(format!("the owners are preparing the directories of {topic}"))
    }));
    let owners =
        BTreeSet::from_iter(with(Verdict::Lost).map(|finding| finding.row.owner.node.clone()));
    steps.extend((!owners.is_empty()).then(|| NextStep::FindDisks(Vec::from_iter(owners))));
    // These are final, so they come after every disk that can return.
    for topic in plan.revivals.keys().take(PER_KIND_MAX) {
        steps.push(choose_newcomer(plan, topic).unwrap_or_else(|| NextStep::Revive(topic.clone())));
    }
    steps.extend(with(Verdict::Conflict).take(PER_KIND_MAX).map(choose));
    steps.extend(plan.namesakes.iter().take(PER_KIND_MAX).map(|(topic, nodes)| {
        NextStep::ChooseTopic { topic: topic.clone(), nodes: nodes.iter().cloned().collect() }
    }));
    // Without another step, every partition is served from the copy that the metadata or the operator has chosen.
    if steps.is_empty() {
        steps.extend(plan.quarantined.iter().map(|(node, directories)| NextStep::Archive {
            node: node.clone(),
            directories: directories.iter().cloned().collect(),
        }));
    }
    steps
}

/// Waiting helps only for a node that runs and can respond.
fn for_silent_nodes(plan: &Plan) -> Vec<NextStep> {
    let (late, absent): (Vec<_>, Vec<_>) =
        plan.silent.clone().into_iter().partition(|(node, _)| plan.late.contains(node));
    let wait = |(node, why)| {
        NextStep::Wait(format!(
            "{node} has not listed its partitions ({why}); if that lasts, read its log"
        ))
    };
    let start = |(node, why)| NextStep::StartOrUpgrade { node, why };
    late.into_iter().map(wait).chain(absent.into_iter().map(start)).collect()
}

/// The choice that a topic needs before it is revived, if any.
fn choose_newcomer(plan: &Plan, topic: &str) -> Option<NextStep> {
    let (number, newcomer) =
        plan.newcomers.get(topic)?.iter().find(|(_, it)| it.chosen.is_none())?;
    let node = newcomer.judgement.copies.first()?.node.clone();
    Some(NextStep::Choose { partition: move_name(topic, *number), node })
}

fn choose(finding: &Finding) -> NextStep {
    let node = finding.best().unwrap_or(&finding.row.owner.node).to_owned();
    NextStep::Choose { partition: finding.row.stamp.name.clone(), node }
}
