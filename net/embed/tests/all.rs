//! The tests of the public API, in one binary.
#![forbid(unsafe_code)]

mod backup;
mod cluster;
mod commands;
mod events;
mod lab;
mod members;
mod processes;
mod queue;
mod releases;
mod tutorial;
mod upgrades;
