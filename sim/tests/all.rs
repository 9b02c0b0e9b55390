//! The simulator's integration tests. They form one binary, so that shared code is compiled once.
//!
//! Every test that runs a `World` or parses a tape belongs here. As a unit test, it would compile
//! the whole simulator a second time.
#![forbid(unsafe_code)]

mod browser;
mod campaign;
mod contract;
mod damage;
mod experiments;
mod history;
mod injection;
mod lab;
mod losses;
mod own;
mod playground;
mod rebase;
mod released_experiment;
mod scenarios;
mod script;
mod steps;
mod tape;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
