//! The examples in the simulator.
#![forbid(unsafe_code)]

mod documentation;
mod lab;
mod tutorial;
