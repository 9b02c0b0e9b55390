//! The examples in the simulator.
#![forbid(unsafe_code)]

mod lab;
mod tutorial;
