//! The log's integration tests, in one binary so that shared code is compiled once.
#![forbid(unsafe_code)]

mod common;
mod conformance;
mod failed_sync;
mod large_writes;
mod recovery;
mod recycle;
mod replicated;
mod retention;
