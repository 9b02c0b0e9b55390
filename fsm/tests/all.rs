//! Integration tests of the store and the deletion guard. They form one binary, so that shared
//! helpers are compiled once.
#![forbid(unsafe_code)]

mod assign_to_member;
mod child;
mod commands;
mod common;
mod compaction;
mod conformance;
mod crash;
mod entry_types;
mod explain;
mod file_access;
mod full;
mod golden;
mod guard;
mod idle;
mod last_state;
mod mvcc;
mod once;
mod overlay;
mod partition_storage;
mod placement;
mod preflight;
mod rot;
mod set_aside;
mod snapshot;
mod start;
mod streams;
mod summary;
mod tombstones;
mod topics;
mod transactions;
mod versions;
mod writeback;
