//! The data plane of a real node: who owns which partition, and the directories of the partitions
//! that this node owns.

pub(crate) mod assign;
pub(crate) mod brokers;
pub(crate) mod copy;
pub(crate) mod moves;
pub(crate) mod partitions;
pub(crate) mod reaping;
pub(crate) mod report;
pub(crate) mod runner;
pub(crate) mod scene;
pub(crate) mod takeover;
pub(crate) mod wishes;
pub(crate) mod worker;
