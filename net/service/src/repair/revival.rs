//! Brings back the partitions of a topic that are newer than the metadata.
//!
//! The goal is stored before the topic, so that no partition is ever placed empty. The leader gives each partition to
//! the node with its records, and that node adopts the directory.

use holdfast_controller::records::Revival;
use holdfast_controller::repair::{Choices, Newcomer, Plan};
use holdfast_fsm::records::move_name;
use holdfast_fsm::topics::{AlterTopic, TopicChange, TopicCommand};
use holdfast_fsm::{Answer, Command, CreateTopic};
use holdfast_host::clock;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::operator::goals;
use holdfast_node::store::{self, Reader, reading};

/// Fails if the operator has yet to choose the copy of a partition of this topic.
pub(super) fn require_choices(plan: &Plan, topic: &str) -> Result<(), Error> {
    let mut newcomers = plan.newcomers.get(topic).into_iter().flatten();
    let Some((number, newcomer)) = newcomers.find(|(_, it)| it.chosen.is_none()) else {
        return Ok(());
    };
    let nodes = Vec::from_iter(newcomer.judgement.copies.iter().map(|copy| copy.node.as_str()));
    Err(Error::conflict(format!(
        "no copy of {topic}/{number} on {} is known to have all records; choose one, for example with --use {topic}/{number}={}",
        nodes.join(", "),
        nodes.first().unwrap_or(&"NODE")
    )))
}

/// Stores the choice for each partition that the operator has named, or whose revival starts with several copies.
pub(super) async fn store_choices(
    node: &Node,
    view: &Reader,
    plan: &Plan,
    choices: &Choices,
) -> Result<(), Error> {
    for (topic, newcomers) in &plan.newcomers {
        for (number, Newcomer { judgement, chosen }) in newcomers {
            let name = move_name(topic, *number);
            let starts = choices.topics.contains(topic) && judgement.copies.len() > 1;
            if chosen.is_some() && (starts || choices.nodes.contains_key(&name)) {
                super::decide(node, view, &name, chosen.as_ref(), judgement).await?;
            }
        }
    }
    Ok(())
}

/// Takes the next step. `is_settled` is true if every revived partition has its owner and its directory.
pub(super) async fn advance(
    node: &Node,
    view: &Reader,
    name: &str,
    revival: &Revival,
    is_settled: bool,
) -> Result<(), Error> {
    if is_settled {
        return goals::change(node, |goals| drop(goals.revivals.remove(name))).await;
    }
    goals::change(node, |goals| drop(goals.revivals.insert(name.to_owned(), revival.clone())))
        .await?;
    let [name, key] = [name, name].map(str::to_owned);
    let partitions = revival.partitions;
    match reading(view, move |view| view.whole_topic(&key)).await??.value {
        None => {
            let topic = CreateTopic {
                name,
                partitions,
                retention_ms: None,
                created_at_ms: clock::wall_millis(),
            };
            if let Answer::Invalid(rule) =
                store::propose(node, &Command::CreateTopic(topic), None).await?.1
            {
                return Err(Error::broken(rule));
            }
        }
        Some(found) if found.topic.partitions < partitions => {
            let change = TopicChange { partitions: Some(partitions), ..TopicChange::default() };
            let alter = AlterTopic {
                name,
                incarnation: found.topic.stamp.incarnation,
                version: found.version,
                change,
            };
            let command = TopicCommand::Alter(alter).encode(None, node.request_id());
            // If the topic has changed meanwhile, the next step tries again.
            store::submit(node, command.map_err(|why| Error::invalid(why.to_string()))?, None)
                .await?;
        }
        Some(_) => {}
    }
    Ok(())
}
