//! The broker's inputs and outputs.

use super::accepted::Accepted;
use super::layout::Copy;
use super::ledger::Place;
use super::meta::Link;
use super::records::Record;
use crate::trace::Decision;
use crate::trace::figure::FROM_TRASH;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::job::Call;
use holdfast_partitions::guard::Keep;
use holdfast_partitions::plane::SeenCursor;

/// Background work, done in passes.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    /// Creates directories for the node's partitions, and starts and stops cursors.
    Reconcile,
    /// Moves accepted records to their partitions.
    Dispatch,
    /// Feeds fan-out children.
    Feed,
    /// Removes the directories of deleted topics.
    Sweep,
}

/// Every task, with its interval.
pub const TASKS: [(Task, Micros); 4] = [
    (Task::Reconcile, 250_000),
    (Task::Dispatch, 100_000),
    (Task::Feed, 50_000),
    (Task::Sweep, 1_000_000),
];

/// A message between brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// An accepted record for a partition of the receiver.
    Commit(Accepted),
    /// The record is in the partition's log.
    Committed(u64),
    /// The receiver knows no such topic.
    NoSuchTopic(u64),
    /// A topic with this name was deleted. The broadcast does not name the incarnation.
    Purge(String),
    /// A question of the guard about the receiver's copy.
    Compare(Bytes),
    /// The response to that question.
    Compared(Bytes),
    /// A query by name, as brokers made without the guard.
    Question {
        /// The sender's id for the query.
        ask: u64,
        /// The subject of the query.
        about: About,
    },
    /// The response to a query.
    Answer {
        /// The query's id.
        ask: u64,
        /// True if the action may proceed.
        so: bool,
    },
}

/// A query by name. The action may proceed if the answer is yes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    /// Whether no topic of this name exists.
    Topic(String),
    /// Whether a partition has another owner than this node.
    Elsewhere {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The node.
        node: String,
    },
    /// Whether this is the child's current attachment.
    Current {
        /// The child.
        child: String,
        /// The attachment.
        attachment: u64,
    },
    /// Whether the child has a different attachment, or none.
    Ended {
        /// The child.
        child: String,
        /// The attachment.
        attachment: u64,
    },
}

/// The contents of a cursor file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The file does not exist.
    Nothing,
    /// An offset file of an unguarded broker.
    Offset(Vec<u8>),
    /// A cursor in the guarded partition storage.
    Cursor(SeenCursor),
    /// The file could not be read, which does not mean that it is missing.
    Unreadable(Keep),
}

/// A destructive action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// Remove the copy of a partition.
    Remove(Copy),
    /// Remove the copy of a partition of a live topic that has another owner.
    Reclaim {
        /// The copy.
        copy: Copy,
        /// The node that would remove it.
        node: String,
    },
    /// Reset a cursor, overwriting its file.
    Anchor {
        /// The link.
        link: Box<Link>,
        /// The copy of the parent.
        copy: Copy,
        /// The file's contents when it was read.
        seen: Box<Seen>,
    },
    /// Remove the file of a cursor.
    Clean {
        /// The link that it belonged to.
        link: Box<Link>,
        /// The copy of the parent.
        copy: Copy,
    },
    /// Drop an accepted record.
    Discard(Accepted),
}

/// Describes the permanent removal of a trash entry.
pub(super) fn reaping_of(name: &str) -> String {
    format!("permanently remove {name} {FROM_TRASH}")
}

impl Act {
    /// Describes the action.
    #[must_use]
    pub fn describe(&self) -> String {
        match self {
            Self::Remove(copy) => format!("remove the copy of {}", copy.place),
            Self::Reclaim { copy, .. } => {
                format!("reclaim the copy of {}, which has another owner", copy.place)
            }
            Self::Anchor { link, copy, .. } => format!(
                "reset the cursor of {} in {} for attachment {}",
                link.child.name, copy.place, link.stamp.incarnation
            ),
            Self::Clean { link, copy } => format!(
                "remove the cursor of {} in {} for attachment {}",
                link.child.name, copy.place, link.stamp.incarnation
            ),
            Self::Discard(accepted) => format!(
                "discard an accepted record for {} (incarnation {})",
                accepted.topic, accepted.incarnation
            ),
        }
    }

    /// Returns a key that identifies the action while it is being decided.
    #[must_use]
    pub fn key(&self) -> String {
        match self {
            Self::Remove(copy) => format!("remove {}", copy.dir),
            Self::Reclaim { copy, .. } => format!("reclaim {}", copy.dir),
            Self::Anchor { link, copy, .. } => format!("anchor {} {}", link.child.name, copy.dir),
            Self::Clean { link, copy } => {
                format!("clean {} {} {}", link.child.name, copy.dir, link.stamp.incarnation)
            }
            Self::Discard(accepted) => format!("discard {}", accepted.sequence),
        }
    }

    /// Returns the query by name that decides the action.
    #[must_use]
    pub fn about(&self) -> About {
        match self {
            Self::Remove(copy) => About::Topic(copy.place.topic.clone()),
            Self::Discard(accepted) => About::Topic(accepted.topic.clone()),
            Self::Reclaim { copy, node } => About::Elsewhere {
                topic: copy.place.topic.clone(),
                partition: copy.place.partition,
                node: node.clone(),
            },
            Self::Anchor { link, .. } => About::Current {
                child: link.child.name.clone(),
                attachment: link.stamp.incarnation,
            },
            Self::Clean { link, .. } => {
                About::Ended { child: link.child.name.clone(), attachment: link.stamp.incarnation }
            }
        }
    }
}

/// An effect that the world must carry out for the broker, in order.
#[derive(Debug)]
pub enum BrokerEffect {
    /// Call the node's replica. The outcome is returned with this number.
    Call {
        /// The call's id.
        ask: u64,
        /// The call.
        call: Call,
    },
    /// Send a message to another broker.
    Tell {
        /// The node.
        to: String,
        /// The message.
        note: Note,
    },
    /// A record was acknowledged to its producer.
    Acknowledged {
        /// Its partition.
        place: Place,
        /// The record.
        record: Record,
        /// A description of how it was acknowledged.
        how: &'static str,
    },
    /// A record was appended to the log of a partition.
    Appended {
        /// The partition.
        place: Place,
        /// The record.
        record: Record,
    },
    /// A decision about a destructive action.
    Decided(Decision, String),
    /// A line of narration.
    Say(String),
}
