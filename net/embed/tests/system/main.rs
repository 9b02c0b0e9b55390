//! The tests of the public API on real sockets, threads and processes.
#![forbid(unsafe_code)]

mod backup;
mod cluster;
mod commands;
mod documentation;
mod events;
mod members;
mod processes;
mod queue;
mod released_names;
mod releases;
mod stock;
mod tutorial;
mod upgrades;
