//! Applies the entries that create or alter a topic or add a schema, and guards comparisons of
//! schemas against races.
//!
//! A command of an older entry type names no checked topics. It is therefore rejected if a topic has
//! started to require compatibility since the command was proposed.

use super::{ApplyContext, child, links, topics};
use crate::answer::Answer;
use crate::command::kind;
use crate::once;
use crate::records::{self, Link, TableId, Topic};
use bytes::Bytes;
use holdfast_command::Ticket;
use holdfast_command::checked::{CheckedCommand, TopicOperation, TopicState};
use holdfast_command::policy::TopicPolicy;
use holdfast_command::topics::{TopicAnswer, TopicCommand, TopicRule};
use holdfast_consensus::fault::StoreFault;
use std::collections::BTreeSet;

/// Executes a [`CheckedCommand`], at most once per ticket.
pub(super) fn apply(
    context: &mut ApplyContext<'_, '_>,
    ticket: Option<Ticket>,
    command: CheckedCommand,
) -> Result<Bytes, StoreFault> {
    let valid = command.validate();
    let CheckedCommand { operation, policy, checked } = command;
    match (operation, valid) {
        (TopicOperation::Link(_), Err(TopicRule::Topic(rule))) => {
            Ok(Answer::Invalid(rule).encode())
        }
        (TopicOperation::Link(c), _) => Ok(links::attach(context, c, &checked)?.encode()),
        (_, Err(rule)) => run_once(context, ticket, |_| Ok(TopicAnswer::Invalid(rule))),
        (TopicOperation::Topic(c), Ok(())) => run_once(context, ticket, |context| {
            let groups = compared(context, &c)?;
            if !is_checked(context, &checked, &groups, false)? {
                return Ok(TopicAnswer::Unchecked);
            }
            topics::run(context, c, policy)
        }),
        (TopicOperation::Child(c), Ok(())) => run_once(context, ticket, |context| {
            let is_required = TopicPolicy::default().changed(policy).checks_schemas();
            if !is_checked(context, &checked, &[vec![c.parent.clone()]], is_required)? {
                return Ok(TopicAnswer::Unchecked);
            }
            child::create(context, c, policy)
        }),
    }
}

fn run_once(
    context: &mut ApplyContext<'_, '_>,
    ticket: Option<Ticket>,
    run: impl FnOnce(&mut ApplyContext<'_, '_>) -> Result<TopicAnswer, StoreFault>,
) -> Result<Bytes, StoreFault> {
    let answer = once::execute_with_ticket(context, ticket, |context| {
        let answer = run(context)?;
        // Do not store failures. The proposer reads the topic again and retries with the same
        // ticket.
        Ok((answer.encode(), answer.is_done()))
    })?;
    Ok(answer.encode())
}

/// The groups of topics whose schemas a new version is compared with: its topic, and the two topics
/// of each of its links.
fn compared(
    context: &ApplyContext<'_, '_>,
    command: &TopicCommand,
) -> Result<Vec<Vec<String>>, StoreFault> {
    let TopicCommand::AddSchema(c) = command else { return Ok(Vec::new()) };
    let mut groups = vec![vec![c.name.clone()]];
    if has_policies(context) {
        context.rows.each::<Link>(|_, link| {
            if link.child.name == c.name || link.parent.name == c.name {
                groups.push(vec![link.child.name, link.parent.name]);
            }
        })?;
    }
    Ok(groups)
}

/// False until the first entry that can set a policy, so that older logs apply as they always did.
fn has_policies(context: &ApplyContext<'_, '_>) -> bool {
    context.header.newest_type >= kind::CHECKED_TOPIC
}

/// True if the `checked` topics are unchanged, and include every group that needs a comparison. A
/// group needs one if `is_required`, or if one of its topics requires compatibility.
pub(super) fn is_checked(
    context: &ApplyContext<'_, '_>,
    checked: &[TopicState],
    groups: &[Vec<String>],
    is_required: bool,
) -> Result<bool, StoreFault> {
    if !has_policies(context) {
        return Ok(true);
    }
    let topic =
        |name: &str| context.rows.get::<Topic>(&records::key(TableId::Topics, name.as_bytes()));
    for state in checked {
        let current = topic(&state.name)?.map(|it| topics::state(context, it.stamp)).transpose()?;
        if current.as_ref() != Some(state) {
            return Ok(false);
        }
    }
    let names: BTreeSet<_> = checked.iter().map(|state| &state.name).collect();
    for group in groups {
        let (mut is_required, mut is_covered) = (is_required, true);
        for name in group {
            let Some(topic) = topic(name)? else { continue };
            is_required |= topics::policy(context, &topic.stamp)?.checks_schemas();
            is_covered &= names.contains(name);
        }
        if is_required && !is_covered {
            return Ok(false);
        }
    }
    Ok(true)
}
