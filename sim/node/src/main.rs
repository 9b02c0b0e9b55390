//! The command line of the node simulator.
#![forbid(unsafe_code)]

mod cli;
mod frequency;

use clap::Parser;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs whole Holdfast nodes in a deterministic simulation.
#[derive(Parser)]
#[command(version)]
enum Command {
    /// Simulate one cluster per seed; exit 1 if any run violates a property.
    Run(cli::Campaign),
    /// Replay one seed or tape with the nodes' logs; exit 1 if it violates a property, or else 2 if a part of the
    /// tape has no effect.
    Replay(cli::Replay),
    /// Reduce a failing seed or tape to a small tape that still fails.
    Shrink(cli::Shrink),
}

fn main() -> ExitCode {
    let held = match Command::parse() {
        Command::Run(command) => command.execute(),
        Command::Replay(command) => command.execute(),
        Command::Shrink(command) => command.execute(),
    };
    match held {
        Ok(held) => ExitCode::from(u8::from(!held)),
        Err(why) => {
            eprintln!("holdfast-sim-node: {why}");
            ExitCode::from(2)
        }
    }
}
