//! The tests of the public API on real sockets, threads and processes.
#![forbid(unsafe_code)]

mod accounts;
mod backup;
mod bank;
#[path = "../cluster.rs"]
mod cluster;
mod commands;
mod documentation;
mod events;
#[path = "../hooked.rs"]
mod hooked;
mod hung_store;
mod port;
mod processes;
mod queue;
mod released_deadlines;
mod released_disputes;
mod released_names;
mod released_store;
mod releases;
mod reminders;
mod stock;
mod tutorial;
mod two_clusters;
