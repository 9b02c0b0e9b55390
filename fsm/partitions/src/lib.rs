//! Partition directories that are removed only after a verified deletion or comparison.
//!
//! A broker stores its partitions' records in directories and its list of topics in replicated
//! metadata. A metadata replica can be stale without knowing it, and a broker that trusts such a
//! replica deletes live partitions. This crate creates and removes the directories for the broker.
//! Every removal requires a [`Permit`](guard::Permit), which only the deletion [`guard`] can issue.
//!
//! It works with any metadata stored in a Holdfast Raft group. The broker implements the two
//! methods of [`Metadata`].
//!
//! | module | purpose |
//! |---|---|
//! | [`stamp`] | the identities of topics, attachments, placements and copies |
//! | [`metadata`] | the interface between the guard and the metadata |
//! | [`guard`] | the deletion guard, which issues the permits needed to destroy data |
//! | [`plane`] | partition storage: copies, cursors and discarded records |
//! | [`keeper`] | reconciling a node's copies with the metadata |
//! | [`clearing`] | finding the tombstones that a node no longer needs |
//! | [`spread`] | assigning owners to new partitions |
//! | [`moves`] | planning partition moves |
//! | [`separation`] | keeping the partitions of linked topics on different nodes |
//!
//! # Example
//!
//! A missing row does not prove a deletion, but a tombstone does. `examples/own_metadata.rs`
//! continues from there to a permit and the removal of a directory.
//!
//! ```
//! use holdfast_consensus::{ClusterId, Index};
//! use holdfast_partitions::guard::{Claim, Verdict, local};
//! use holdfast_partitions::metadata::{Deletion, Evidence, Trust};
//! use holdfast_partitions::stamp::{ResourceKind, Stamp};
//!
//! let (cluster, kind, name) = (ClusterId(7), ResourceKind::Topic, "orders".to_owned());
//! let topic = Stamp { cluster, epoch: 0, group: 0, kind, name, incarnation: 5 };
//! let claim = Claim::Gone(topic.clone());
//!
//! // A stale replica has no row for the topic, which entry 5 created.
//! let mut rows = Evidence {
//!     generation: 0,
//!     trust: Trust::Walked,
//!     cluster,
//!     state_epoch: 0,
//!     applied: Index(4),
//!     tombstones: Vec::new(),
//!     live: Vec::new(),
//!     placement: None,
//! };
//! assert!(!local::judge(&claim, &rows).is_ok_and(|verdict| claim.is_granted_by(&verdict)));
//!
//! // It catches up to entry 9, which deleted the topic.
//! rows.applied = Index(9);
//! rows.tombstones.push(Deletion { stamp: topic, epoch: 0, deleted_at: 9 });
//! assert_eq!(local::judge(&claim, &rows), Ok(Verdict::Gone { deleted_at: 9 }));
//! ```
#![forbid(unsafe_code)]

pub mod clearing;
pub mod guard;
pub mod keeper;
pub mod metadata;
pub mod moves;
pub mod plane;
pub mod separation;
pub mod spread;
pub mod stamp;

pub use metadata::Metadata;
