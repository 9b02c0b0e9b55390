//! The integration tests. They form one binary, so that their shared helpers compile once.
#![forbid(unsafe_code)]

mod common;
mod comparison_cases;
mod confirm_cases;
mod corruption_cases;
mod costs;
mod driver;
mod memory_conforms;
mod memory_limits;
mod own_machine;
mod paper;
mod replica_cases;
mod rivals;
mod runs;
mod scenario;
mod values;
mod wire_capabilities;
mod wire_golden;
mod wire_repair;
mod world;
