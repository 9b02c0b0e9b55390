//! The metadata store and the deletion guard, for a message broker that embeds a node.
//!
//! [`node::Node`] starts and runs the node, [`store`] has its commands and views, and [`partitions`] guards the
//! directories of partitions. The book's page "Write a broker" explains how they work together.

#[doc(no_inline)]
pub use holdfast_consensus::message::Outcome;
#[doc(no_inline)]
pub use holdfast_fsm as store;
#[doc(no_inline)]
pub use holdfast_net::{client, clock, config, http, node, schema_worker};
#[doc(no_inline)]
pub use holdfast_partitions as partitions;
