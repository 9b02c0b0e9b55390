//! The replicated metadata store of Holdfast: a deterministic state machine on redb.
//!
//! Guarantees: an entry's effects, its index, the session table and the state digest become
//! visible and durable together or not at all; entries already held are skipped when the log hands
//! them again; the same entries give the same records, answers, digest and snapshot bytes on every
//! replica. Assumes: one owner calls [`Metastore`]; the log hands entries in order; the disk keeps
//! what a successful sync covered.
//!
//! | module | what it does |
//! |---|---|
//! | [`command`], [`answer`], [`rules`] | what clients ask, what they are told, what the limits are |
//! | [`records`], [`header`], [`digest`] | what is stored, and how it is summed up |
//! | [`metastore`] | applies entries, checkpoints, pins images, adopts restored states |
//! | [`view`] | local reads |
//! | [`guard`] | permits: the only leave to destroy anything because of metadata |
//! | [`plane`] | the data plane's directory: copies, cursors and discards, all through permits |
//! | [`snapshot`] | the stream that carries a whole state |
//! | [`backup`] | a state as a file: checked, taken from a stopped node, made the beginning of a cluster |
//! | [`startup`] | the one way to start on a data directory, and to say beforehand what a start would do |
#![forbid(unsafe_code)]

mod altered;
mod apply;
mod backend;
mod backlog;
pub mod backup;
mod compaction;
mod corruption_marker;
pub mod digest;
mod effects;
pub mod header;
mod idle;
mod image;
mod lifetimes;
mod long_reads;
pub mod metastore;
mod notice;
mod once;
mod panic_guard;
mod partitions;
pub mod records;
mod reserve;
mod restore;
mod rows;
mod session;
mod shared_reader;
pub mod snapshot;
pub mod startup;
pub mod store;
mod tombstones;
mod versions;
pub mod view;

/// What a start does with what a directory holds.
pub mod start {
    pub use crate::startup::decision::{Plan, Refused, StoreFacts, decide};
    pub use crate::startup::open::{StartError, Started, facts, start};
}
pub use startup::explain;
pub use startup::preflight as entrance;

pub use altered::{Contradicted, altered_store, contradicted};
pub use backlog::Writeback;
pub use compaction::Compaction;
pub use corruption_marker::{DISTRUST_FILE, distrust};
pub use effects::Effects;
pub use holdfast_command::{
    Answer, Command, CreateTopic, Current, DeleteTopic, Once, OnceAnswer, PutMember, Rule,
    SessionRef, Ticket, answer, command, expire, levels, reap, rules, streams, topics, transaction,
};
pub use holdfast_partitions::clearing;
pub use image::Image;
pub use metastore::Metastore;
pub use notice::Notice;
pub use once::{ANSWERS_MAX, KEPT_AT_LEAST, KEPT_AT_MOST};
pub use panic_guard::panic_is_contained;
pub use partitions::{guard, plane};
pub use plane::{Plane, PlaneError};
pub use restore::Restore;
pub use session::{SESSION_TTL, SESSIONS_MAX};
pub use startup::decision::Plan;
pub use startup::open::{StartError, Started, start};
pub use store::{OpenError, StoreOptions};
pub use view::{At, DigestWalk, Held, ReadError, Trust, View, WalkStep};
