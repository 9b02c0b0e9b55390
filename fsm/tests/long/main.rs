//! Tests of the store with many seeds, every crash point or large states.
#![forbid(unsafe_code)]

#[path = "../common/mod.rs"]
mod common;
mod compaction;
mod crash;
mod explain;
mod full;
mod keys_model;
mod mvcc_limits;
mod mvcc_pages;
mod mvcc_space;
mod overlay;
mod partition_storage_crash;
mod rot;
mod snapshot;
mod snapshot_memory;
mod start;
mod streams;
mod writeback;
