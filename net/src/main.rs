//! The holdfast binary.
#![forbid(unsafe_code)]

use std::process::ExitCode;

/// What one thread of a node allocates another one frees. The allocator of the C library spends a seventh of a busy
/// node's time on that. It asks for no huge pages: with them a node has 30 to 45 MiB more, and whoever touches a new
/// one waits until 2 MiB are cleared.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    holdfast_net::cli::main()
}
