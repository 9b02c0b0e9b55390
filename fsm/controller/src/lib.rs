//! The leader duties of the Holdfast metadata store, as deterministic state machines.
#![forbid(unsafe_code)]
