//! Runs the simulator's executable.

use std::process::{Command, Output};

pub(crate) fn run(request: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_holdfast-sim"))
        .args(request.split(' '))
        .output()
        .expect("it runs")
}
