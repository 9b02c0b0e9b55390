//! The ordinary tests of the public API. Their clusters run in virtual time.
#![forbid(unsafe_code)]

mod cluster;
mod comparisons;
mod deadlines;
mod examples;
mod failing_store;
mod hooked;
mod members;
mod migrations;
mod port;
mod stores;
mod upgrades;
mod usable;
