//! The examples and the changes of types in the simulator.
#![forbid(unsafe_code)]

mod changes;
#[path = "../cluster.rs"]
mod cluster;
mod documentation;
mod lab;
#[path = "../port.rs"]
mod port;
mod tutorial;
