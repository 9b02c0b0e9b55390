//! Creating a topic together with its link. Invariant: the entry writes both or neither.

use super::{ApplyContext, topics};
use crate::records::{self, Link, ResourceKind, TableId, Topic, link_key};
use holdfast_command::child::CreateChild;
use holdfast_command::policy::PolicyChange;
use holdfast_command::topics::TopicAnswer;
use holdfast_consensus::fault::StoreFault;

pub(super) fn create(
    context: &mut ApplyContext<'_, '_>,
    c: CreateChild,
    policy: PolicyChange,
) -> Result<TopicAnswer, StoreFault> {
    let key = records::key(TableId::Topics, c.parent.as_bytes());
    let Some(parent) = context.rows.get::<Topic>(&key)? else { return Ok(TopicAnswer::NotFound) };
    let (current, partitions) = (parent.stamp.incarnation, parent.partitions);
    if c.parent_incarnation.is_some_and(|expected| expected != current) {
        return Ok(TopicAnswer::WrongIncarnation { current });
    }
    let tails = c.tails.unwrap_or_else(|| vec![0; partitions as usize]);
    if tails.len() != partitions as usize {
        return Ok(TopicAnswer::WrongTails { partitions });
    }
    let name = c.child.topic.name.clone();
    let answer = topics::create(context, c.child, policy)?;
    // A new topic has no link and no children, so this link can neither replace one nor form a cycle.
    if answer.is_done() {
        let link = Link {
            stamp: context.stamp(ResourceKind::Attachment, name.clone()),
            child: context.stamp(ResourceKind::Topic, name),
            parent: parent.stamp,
            delay_ms: c.delay_ms,
            tails,
        };
        context.rows.put(&link_key(&link.child.name), &link)?;
    }
    Ok(answer)
}
