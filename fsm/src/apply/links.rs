//! Links that feed a child topic from its parent.
//!
//! Cursors carry the attachment's incarnation as their epoch. Epochs increase, so a replica that
//! finds a cursor with a later epoch knows that its own state is stale.

use super::checked::is_checked;
use super::{ApplyContext, write_tombstone};
use crate::answer::Answer;
use crate::command::{AttachChild, DetachChild};
use crate::records::{Link, ResourceKind, TableId, link_key};
use holdfast_command::checked::{TopicState, UNCHECKED_LINK};
use holdfast_consensus::fault::StoreFault;

pub(super) fn attach(
    context: &mut ApplyContext<'_, '_>,
    c: AttachChild,
    checked: &[TopicState],
) -> Result<Answer, StoreFault> {
    let child = match context.topic(&c.child, c.child_incarnation)? {
        Ok(topic) => topic,
        Err(rejection) => return Ok(rejection),
    };
    let parent = match context.topic(&c.parent, c.parent_incarnation)? {
        Ok(topic) => topic,
        Err(rejection) => return Ok(rejection),
    };
    let key = link_key(&c.child);
    if let Some(link) = context.rows.get::<Link>(&key)? {
        return Ok(Answer::AlreadyAttached { incarnation: link.stamp.incarnation });
    }
    if c.tails.len() as u64 != u64::from(parent.partitions) {
        return Ok(Answer::WrongTails { partitions: parent.partitions });
    }
    if feeds(context, &c.child, &c.parent)? {
        return Ok(Answer::WouldFeedItself);
    }
    if !is_checked(context, checked, &[vec![c.child.clone(), c.parent]], false)? {
        return Ok(UNCHECKED_LINK);
    }
    let stamp = context.stamp(ResourceKind::Attachment, c.child);
    let incarnation = stamp.incarnation;
    let link = Link {
        stamp,
        child: child.stamp,
        parent: parent.stamp,
        delay_ms: c.delay_ms,
        tails: c.tails,
    };
    context.rows.put(&key, &link)?;
    Ok(Answer::Attached { incarnation })
}

/// True if `topic` is `child` or one of its descendants. The loop ends because links never form a
/// cycle.
fn feeds(context: &ApplyContext<'_, '_>, child: &str, topic: &str) -> Result<bool, StoreFault> {
    let mut ancestor = topic.to_owned();
    while ancestor != child {
        match context.rows.get::<Link>(&link_key(&ancestor))? {
            Some(link) => ancestor = link.parent.name,
            None => return Ok(false),
        }
    }
    Ok(true)
}

/// Removes a link. Its tombstone allows the cursors with its epoch to be deleted.
pub(super) fn detach(
    context: &mut ApplyContext<'_, '_>,
    c: &DetachChild,
) -> Result<Answer, StoreFault> {
    let key = link_key(&c.child);
    let Some(link) = context.rows.get::<Link>(&key)? else { return Ok(Answer::NotFound) };
    let incarnation = link.stamp.incarnation;
    if c.incarnation.is_some_and(|expected| expected != incarnation) {
        return Ok(Answer::WrongIncarnation { current: incarnation });
    }
    context.rows.remove::<Link>(&key)?;
    write_tombstone(context, link.stamp)?;
    Ok(Answer::Detached { incarnation })
}

/// Removes the links of a deleted topic, both to its parent and to its children.
pub(super) fn remove_for_topic(
    context: &mut ApplyContext<'_, '_>,
    topic: &str,
) -> Result<(), StoreFault> {
    if context.rows.count(TableId::Links) == 0 {
        return Ok(());
    }
    let mut ended = Vec::new();
    context.rows.each::<Link>(|key, link| {
        if link.child.name == topic || link.parent.name == topic {
            ended.push((key.to_vec(), link.stamp));
        }
    })?;
    for (key, stamp) in ended {
        context.rows.remove::<Link>(&key)?;
        write_tombstone(context, stamp)?;
    }
    Ok(())
}
