//! Campaigns, shrinking, searches and other tests that need an optimised simulator.
#![forbid(unsafe_code)]

mod campaign;
#[path = "../common/mod.rs"]
mod common;
mod contract;
mod damage;
mod experiments;
mod explore;
mod history;
mod injection;
mod lab;
mod lockstep;
mod losses;
mod own;
mod playground;
mod scenarios;
mod script;
mod steps;
mod tape;
mod tla;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
