//! The tests of the simulator from outside, in one binary: what they share is compiled once.
#![forbid(unsafe_code)]

mod browser;
mod campaign;
mod contract;
mod damage;
mod lab;
mod losses;
mod rebase;
mod scenarios;
mod script;
mod tape;
