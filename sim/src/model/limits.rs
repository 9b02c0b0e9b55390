//! The limits on commands that do not depend on the state.
//!
//! The numbers are the documented ones, repeated here on purpose: a changed constant in the store
//! must show up as a difference. If a command violates several limits, the response names the first
//! in the order below.

use bytes::Bytes;
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::records::Owner;
use holdfast_fsm::streams::{StreamCommand, StreamOperation, StreamRule};
use holdfast_fsm::topics::{TopicChange, TopicCommand, TopicRule};
use holdfast_fsm::transaction::{Compare, Operation, Transaction, TransactionRule};
use holdfast_fsm::{Command, CreateTopic, Rule};

const KIB: usize = 1024;
const HUNDRED_YEARS_MS: u64 = 100 * 365 * 24 * 60 * 60 * 1000;

pub(super) fn require<E>(holds: bool, otherwise: E) -> Result<(), E> {
    if holds { Ok(()) } else { Err(otherwise) }
}

fn is_word(text: &str, longest: usize, punctuation: &str) -> bool {
    (1..=longest).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// True if a topic, a stream or a consumer may have this name.
pub fn is_name(text: &str) -> bool {
    is_word(text, 249, "._-") && !matches!(text, "." | "..")
}

fn name(text: &str) -> Result<(), Rule> {
    require(is_name(text), Rule::TopicName)
}

fn key(key: &[u8]) -> Result<(), Rule> {
    require((1..=256).contains(&key.len()), Rule::KvKey)
}

fn value(value: &Bytes) -> Result<(), Rule> {
    require(value.len() <= 64 * KIB, Rule::KvValue)
}

fn owner(owner: &Owner) -> Result<(), Rule> {
    require((1..=255).contains(&owner.node.len()) && owner.volume.0 != 0, Rule::Owner)
}

fn sizing(partitions: Option<u32>, retention_ms: Option<u64>) -> Result<(), Rule> {
    require(partitions.is_none_or(|n| (1..=100_000).contains(&n)), Rule::TopicPartitions)?;
    require(retention_ms != Some(0), Rule::TopicRetention)
}

fn new_topic(c: &CreateTopic) -> Result<(), Rule> {
    name(&c.name).and(sizing(Some(c.partitions), c.retention_ms))
}

pub(super) fn command(command: &Command) -> Result<(), Rule> {
    match command {
        Command::KvPut { key: k, value: v } => key(k).and(value(v)),
        Command::KvCas { key: k, expected, value: v } => {
            key(k).and(expected.iter().chain([v]).try_for_each(value))
        }
        Command::KvDelete { key: k } => key(k),
        Command::CreateTopic(c) => new_topic(c),
        Command::DeleteTopic(c) => name(&c.name),
        Command::AssignPartition(c) => name(&c.to.topic).and(owner(&c.owner)),
        Command::SetTarget(c) => name(&c.of.topic).and(owner(&c.target)),
        Command::CompleteMove(c) => name(&c.of.topic),
        Command::AbortMove(c) => name(&c.of.topic),
        Command::AttachChild(c) => {
            name(&c.child).and(name(&c.parent)).and(require(c.tails.len() <= 100_000, Rule::Tails))
        }
        Command::DetachChild(c) => name(&c.child),
        Command::PutMember(c) => {
            let is_named = c.member.0 != 0 && (1..=255).contains(&c.name.len());
            require(is_named && c.http.len().max(c.build.len()) <= 512, Rule::Member)
        }
        Command::RegisterSession | Command::CloseSession { .. } => Ok(()),
    }
}

/// Checks one comparison or operation, and returns its size.
fn part(k: &Bytes, v: Option<&Bytes>, ttl_ms: Option<u64>) -> Result<usize, TransactionRule> {
    key(k)?;
    require(!k.starts_with(super::keys::TTL_PREFIX.as_bytes()), TransactionRule::Reserved)?;
    v.into_iter().try_for_each(value)?;
    require(ttl_ms.is_none_or(|ms| (1..=HUNDRED_YEARS_MS).contains(&ms)), TransactionRule::Ttl)?;
    Ok(k.len() + v.map_or(0, Bytes::len))
}

pub(super) fn transaction(it: &Transaction) -> Result<(), TransactionRule> {
    require(it.compare.len() + it.then.len() + it.otherwise.len() <= 128, TransactionRule::Parts)?;
    let mut bytes = 0;
    for compare in &it.compare {
        bytes += match compare {
            Compare::Value { key, value } => part(key, Some(value), None)?,
            Compare::Absent { key } | Compare::Exists { key } | Compare::Modified { key, .. } => {
                part(key, None, None)?
            }
            Compare::Topic { name: topic, .. } => name(topic).map(|()| topic.len())?,
        };
    }
    for operation in it.then.iter().chain(&it.otherwise) {
        bytes += match operation {
            Operation::Put { key, value, ttl_ms } => part(key, Some(value), *ttl_ms)?,
            Operation::Renew { key, ttl_ms } => part(key, None, Some(*ttl_ms))?,
            Operation::Get { key } | Operation::Delete { key } => part(key, None, None)?,
        };
    }
    require(bytes <= KIB * KIB, TransactionRule::Bytes)
}

fn topic_change(change: &TopicChange) -> Result<(), TopicRule> {
    sizing(change.partitions, change.retention_ms.flatten())?;
    let record_bytes = change.max_record_bytes.flatten();
    require(record_bytes.is_none_or(|n| (1..=1 << 30).contains(&n)), TopicRule::RecordBytes)?;
    for text in change.owner.iter().flatten().flat_map(|owner| [&owner.name, &owner.id]) {
        require((1..=64).contains(&text.len()), TopicRule::Owner)?;
    }
    // One change can remove 64 labels and add 64 others.
    require(change.labels.len() <= 128, TopicRule::Labels)?;
    change.labels.iter().try_for_each(|(key, value)| {
        let value = value.as_deref().unwrap_or_default();
        let is_text = value.len() <= 255 && !value.contains(char::is_control);
        require(is_word(key, 63, "._-/") && is_text, TopicRule::Label)
    })
}

pub(super) fn topic_command(command: &TopicCommand) -> Result<(), TopicRule> {
    let schema = |it: &Bytes| require((1..=128 * KIB).contains(&it.len()), TopicRule::Schema);
    name(command.topic())?;
    match command {
        TopicCommand::Alter(c) => topic_change(&c.change),
        TopicCommand::AddSchema(c) => schema(&c.document),
        TopicCommand::Delete(_) => Ok(()),
        TopicCommand::Create(c) => {
            new_topic(&c.topic)?;
            let once = c.with.partitions.is_none() && c.with.retention_ms.is_none();
            require(once, TopicRule::SaidTwice)?;
            topic_change(&c.with).and(c.schema.iter().try_for_each(schema))
        }
    }
}

pub(super) fn child(c: &CreateChild) -> Result<(), TopicRule> {
    topic_command(&TopicCommand::Create(c.child.clone()))?;
    let tails = c.tails.as_ref().map_or(0, Vec::len);
    Ok(name(&c.parent).and(require(tails <= 100_000, Rule::Tails))?)
}

pub(super) fn stream_command(command: &StreamCommand) -> Result<(), StreamRule> {
    let named = |text: &str| require(is_name(text), StreamRule::Name);
    let retention = |ms, bytes| require(ms != Some(0) && bytes != Some(0), StreamRule::Retention);
    match command {
        StreamCommand::Place { .. } | StreamCommand::Trim => Ok(()),
        StreamCommand::Create { name, settings, .. } => {
            named(name).and(retention(settings.retention_ms, settings.retention_bytes))
        }
        StreamCommand::With { name, deed, .. } => named(name).and(match deed {
            StreamOperation::Delete => Ok(()),
            StreamOperation::Alter(change) => {
                retention(change.retention_ms.flatten(), change.retention_bytes.flatten())
            }
            StreamOperation::Acknowledge { consumer, .. }
            | StreamOperation::Forget { consumer } => named(consumer),
            StreamOperation::Append(append) => events(&append.events),
        }),
    }
}

fn events(events: &[Bytes]) -> Result<(), StreamRule> {
    require((1..=128).contains(&events.len()), StreamRule::Events)?;
    require(!events.iter().any(Bytes::is_empty), StreamRule::Empty)?;
    require(events.iter().all(|event| event.len() <= 64 * KIB), StreamRule::Bytes)?;
    require(events.iter().map(Bytes::len).sum::<usize>() <= 256 * KIB, StreamRule::Bytes)
}
