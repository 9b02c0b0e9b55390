//! A node of the metadata store inside a message broker.
//!
//! The [`Node`] replicates topics, assigns their partitions to nodes, and gives each partition a directory. It moves
//! partitions without losing an acknowledged record, and removes a directory only with proof that it is obsolete. The
//! broker stores its records in these directories, and implements [`Records`]. Use all of it inside a tokio runtime.
//!
//! ```no_run
//! # mod checked_without_code_generation {
#![doc = include_str!("example.rs")]
//! # }
//! ```
//!
//! | to | use |
//! |---|---|
//! | change topics, links and owners | [`Node::create_topic`], [`Node::attach`], [`Node::move_partition`] |
//! | look up a topic or an owner | [`Node::read`], [`Node::read_stale`], [`Node::schemas`] |
//! | learn of this node's partitions | [`Node::events`], [`Node::partition`] |
//! | store and read records | [`Partition::write`], [`Partition::read`] |
//! | take part in a move | [`Records`], [`Node::receive`] |
//! | feed a linked topic | [`Partition::cursor`], [`Partition::advance`] |
//! | drop the records of a deleted topic | [`Node::discard`] |
//! | store small values | [`Node::get`], [`Node::put`], [`Node::put_if`], [`Node::delete`] |
//! | change the members | [`Node::join`], [`Node::drain`], [`Node::remove`], [`Node::replace`] |
//! | survive a disaster | [`Node::backup`], [`Builder::restore`], [`Builder::recover`], [`Builder::set_aside`] |
//!
//! The node also serves the HTTP API, so operators manage it with the `holdfast` command line.

mod backup;
mod builder;
mod commands;
mod metadata;
mod node;
mod operations;
mod partition;

pub use builder::Builder;
#[doc(inline)]
pub use holdfast_node::broker::{Batch, Records, State};
#[cfg(feature = "schemas")]
#[doc(inline)]
pub use holdfast_service::{Validator, schema_worker};
pub use metadata::{Link, Metadata, Schemas, Topic, TopicId, TopicSettings};
pub use node::Node;
pub use partition::{Event, Events, Partition};

use crate::{Error, ErrorKind, Remedy};
use holdfast_host::internal::FrontEnd;
use holdfast_node::broker::KEPT;
use holdfast_node::error::{self, Kind};
use holdfast_node::node::NodeError;

/// Converts an error of the node or its service.
fn error(error: error::Error) -> Error {
    let kind = match error.kind {
        _ if error.is_in_doubt() => ErrorKind::Unknown,
        _ if error.code == KEPT => ErrorKind::Kept,
        _ if error.details.contains_key("older_member") => ErrorKind::OlderMember,
        Kind::Busy | Kind::Unavailable | Kind::DiskFull => ErrorKind::Unavailable,
        Kind::NotFound | Kind::Gone => ErrorKind::NotFound,
        Kind::Conflict | Kind::PreconditionFailed => ErrorKind::Conflict,
        Kind::Internal => ErrorKind::Storage,
        Kind::Invalid | Kind::TooLarge | Kind::Unprocessable => ErrorKind::Invalid,
        Kind::Unauthenticated | Kind::Forbidden => ErrorKind::Invalid,
    };
    let remedy = match error.details.get("older_member").and_then(|it| it.as_str()) {
        Some(member) => Some(Remedy::Upgrade { member: member.to_owned() }),
        None => (error.kind == Kind::DiskFull).then_some(Remedy::FreeSpace),
    };
    Error::new(kind, error.message).with_remedy(remedy)
}

/// Converts the reason why the node failed to start or stopped.
fn failure(kind: ErrorKind, error: NodeError) -> Error {
    let new = Error::of_fault(kind, FrontEnd::Broker, &error);
    match error {
        NodeError::Disk { error, .. } => new.caused_by(error),
        NodeError::Stopped(cause) => new.caused_by(cause),
        NodeError::Log(cause) => new.caused_by(cause),
        other => new.caused_by(other),
    }
}
