//! Partition directories that nothing but a proved deletion removes.
//!
//! A broker keeps the records of its partitions in directories, and the list of its topics in
//! replicated metadata. A replica of the metadata may be behind without knowing it; a broker that
//! believes such a replica deletes partitions that live. This crate stands between the two: it
//! makes and removes the directories, and removes none without a [`Permit`](guard::Permit), which
//! only the [`guard`] hands out.
//!
//! It works with any metadata in a Raft group of this project: a broker says how its own answers
//! the two questions of [`Metadata`]. `examples/own_metadata.rs` is a whole one.
//!
//! | module | what it does |
//! |---|---|
//! | [`stamp`] | the identities of topics, attachments, placements and copies |
//! | [`metadata`] | what the guard asks of the metadata |
//! | [`guard`] | permits: the only leave to destroy anything because of metadata |
//! | [`plane`] | the directories: copies, cursors and discarded records, all through permits |
//! | [`keeper`] | keeps a node's copies in step with the metadata |
//! | [`clearing`] | which tombstones a node needs no more |
//! | [`spread`] | which node gets a partition that has no owner |
//! | [`moves`] | which partitions move to another node |
#![forbid(unsafe_code)]

pub mod clearing;
pub mod guard;
pub mod keeper;
pub mod metadata;
pub mod moves;
pub mod plane;
pub mod spread;
pub mod stamp;

pub use metadata::Metadata;
