//! The integration tests. They form one binary, so that their shared helpers compile once.
#![forbid(unsafe_code)]

mod common;
mod comparison_cases;
mod confirm_cases;
mod corruption_cases;
mod costs;
mod driver;
mod memory_conforms;
mod own_machine;
mod paper;
mod replica_cases;
mod runs;
mod scenario;
mod wire_capabilities;
mod wire_golden;
mod wire_repair;
mod world;
