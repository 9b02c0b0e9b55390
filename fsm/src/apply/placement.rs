//! Partition ownership. A placement is created once, and afterwards changes only through a command
//! that names the current placement. A proposer with a stale view therefore cannot take a partition
//! from its owner.

use super::{ApplyContext, write_tombstone};
use crate::answer::Answer;
use crate::command::{AbortMove, AssignPartition, CompleteMove, PartitionRef, SetTarget};
use crate::records::{
    Assignment, ResourceKind, Stamp, Target, assignment_key, assignments_of, move_name,
};
use crate::{Command, Rule};
use holdfast_command::assign::Reassign;
use holdfast_consensus::fault::StoreFault;

pub(super) fn assign(
    context: &mut ApplyContext<'_, '_>,
    c: AssignPartition,
) -> Result<Answer, StoreFault> {
    let topic = match context.topic(&c.to.topic, c.to.incarnation)? {
        Ok(topic) => topic,
        Err(rejection) => return Ok(rejection),
    };
    if c.to.partition >= topic.partitions {
        return Ok(Answer::NoSuchPartition { partitions: topic.partitions });
    }
    let key = assignment_key(&c.to.topic, c.to.partition);
    if let Some(row) = context.rows.get::<Assignment>(&key)? {
        return Ok(Answer::AlreadyAssigned { placed: row.stamp.incarnation });
    }
    let stamp = new_move(context, &c.to);
    let placed = stamp.incarnation;
    let row = Assignment {
        stamp,
        topic: topic.stamp,
        partition: c.to.partition,
        owner: c.owner,
        target: None,
        length: 0,
        forced_at: None,
    };
    context.rows.put(&key, &row)?;
    Ok(Answer::PartitionAssigned { placed })
}

fn new_move(context: &ApplyContext<'_, '_>, of: &PartitionRef) -> Stamp {
    context.stamp(ResourceKind::Move, move_name(&of.topic, of.partition))
}

pub(super) fn set_target(
    context: &mut ApplyContext<'_, '_>,
    c: SetTarget,
) -> Result<Answer, StoreFault> {
    let mut row = match assignment(context, &c.of)? {
        Ok(row) => row,
        Err(rejection) => return Ok(rejection),
    };
    if row.stamp.incarnation != c.placed {
        return Ok(Answer::WrongPlacement { current: row.stamp.incarnation });
    }
    if let Some(target) = &row.target {
        return Ok(Answer::MoveUnderWay { incarnation: target.stamp.incarnation });
    }
    if row.owner == c.target {
        return Ok(Answer::AlreadyOwner);
    }
    let stamp = new_move(context, &c.of);
    let incarnation = stamp.incarnation;
    row.target = Some(Target { stamp, owner: c.target });
    context.rows.put(&assignment_key(&c.of.topic, c.of.partition), &row)?;
    Ok(Answer::MoveStarted { incarnation })
}

pub(super) fn complete(
    context: &mut ApplyContext<'_, '_>,
    c: &CompleteMove,
) -> Result<Answer, StoreFault> {
    let (mut row, target) = match take_target(context, &c.of, c.incarnation)? {
        Ok(found) => found,
        Err(rejection) => return Ok(rejection),
    };
    row.stamp = target.stamp;
    row.owner = target.owner;
    row.length = c.length;
    if c.forced {
        row.forced_at = Some(c.incarnation);
    }
    context.rows.put(&assignment_key(&c.of.topic, c.of.partition), &row)?;
    Ok(Answer::MoveCompleted { incarnation: c.incarnation })
}

pub(super) fn reassign(
    context: &mut ApplyContext<'_, '_>,
    Reassign { to, forced }: Reassign,
) -> Result<Answer, StoreFault> {
    if let Err(rule) = Command::SetTarget(to.clone()).validate() {
        return Ok(Answer::Invalid(rule));
    }
    let mut row = match assignment(context, &to.of)? {
        Ok(row) if row.stamp.incarnation == to.placed => row,
        Ok(row) => return Ok(Answer::WrongPlacement { current: row.stamp.incarnation }),
        Err(rejection) => return Ok(rejection),
    };
    if let Some(target) = row.target.as_ref().filter(|it| !forced && it.owner == to.target) {
        return Ok(Answer::MoveUnderWay { incarnation: target.stamp.incarnation });
    }
    if forced {
        if let Some(aborted) = row.target.take() {
            write_tombstone(context, aborted.stamp)?;
        }
        row.stamp = new_move(context, &to.of);
        (row.length, row.forced_at) = (0, Some(row.stamp.incarnation));
    } else if row.owner.volume != to.target.volume {
        return Ok(Answer::Invalid(Rule::Owner));
    }
    row.owner = to.target;
    context.rows.put(&assignment_key(&to.of.topic, to.of.partition), &row)?;
    Ok(Answer::MoveCompleted { incarnation: row.stamp.incarnation })
}

/// Aborts a move. Its tombstone allows the target to delete its copy.
pub(super) fn abort(
    context: &mut ApplyContext<'_, '_>,
    c: &AbortMove,
) -> Result<Answer, StoreFault> {
    let (row, target) = match take_target(context, &c.of, c.incarnation)? {
        Ok(found) => found,
        Err(rejection) => return Ok(rejection),
    };
    context.rows.put(&assignment_key(&c.of.topic, c.of.partition), &row)?;
    write_tombstone(context, target.stamp)?;
    Ok(Answer::MoveAborted { incarnation: c.incarnation })
}

/// Removes the placements of a deleted topic, and aborts their moves. Placements need no
/// tombstones, because the topic's tombstone covers every copy.
pub(super) fn remove_for_topic(
    context: &mut ApplyContext<'_, '_>,
    topic: &str,
) -> Result<(), StoreFault> {
    for (key, row) in context.rows.with_prefix::<Assignment>(&assignments_of(topic))? {
        context.rows.remove::<Assignment>(&key)?;
        if let Some(target) = row.target {
            write_tombstone(context, target.stamp)?;
        }
    }
    Ok(())
}

/// Returns a partition's assignment, if this incarnation of its topic exists.
fn assignment(
    context: &ApplyContext<'_, '_>,
    of: &PartitionRef,
) -> Result<Result<Assignment, Answer>, StoreFault> {
    if let Err(rejection) = context.topic(&of.topic, of.incarnation)? {
        return Ok(Err(rejection));
    }
    let row = context.rows.get::<Assignment>(&assignment_key(&of.topic, of.partition))?;
    Ok(row.ok_or(Answer::NotFound))
}

/// Returns a partition's assignment and, separately, its target, if this move is in progress.
fn take_target(
    context: &ApplyContext<'_, '_>,
    of: &PartitionRef,
    incarnation: u64,
) -> Result<Result<(Assignment, Target), Answer>, StoreFault> {
    let mut row = match assignment(context, of)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    Ok(match row.target.take() {
        None => Err(Answer::NoMove { placed: row.stamp.incarnation }),
        Some(target) if target.stamp.incarnation != incarnation => {
            Err(Answer::MoveUnderWay { incarnation: target.stamp.incarnation })
        }
        Some(target) => Ok((row, target)),
    })
}
