//! What `common` runs on in the system tests: real processes, sockets and files.
#![allow(dead_code, unused_imports, reason = "the target `demo` uses only a part of this module")]

mod dev;
mod files;
mod process;

pub(crate) use dev::Dev;
pub(crate) use files::*;
pub(crate) use process::*;
pub(crate) use std::fs as disk;
pub(crate) use std::net::TcpStream;
pub(crate) use std::process::Command;
pub(crate) use std::thread::sleep;

use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{LazyLock, Mutex};
use tokio::runtime::Runtime;

/// Below the ephemeral ports, which any connection may take.
const PORTS: Range<u16> = 16_000..26_000;
/// Processes with consecutive ids start their search this far apart, so that a port is not reused at once.
const PORTS_PER_PROCESS: usize = 20;

/// The first of `count` consecutive free ports.
///
/// A TCP port is free until its node has started, and while that is down. So this process holds the UDP port of the
/// same number, which keeps the tests in other processes away.
pub(crate) fn free_ports(count: u16) -> u16 {
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let mut reserved = RESERVED.lock().expect("unpoisoned");
    let reserve = |port| {
        let reservation = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        TcpListener::bind(("127.0.0.1", port)).is_ok().then_some(reservation)
    };
    let start = std::process::id() as usize * PORTS_PER_PROCESS % PORTS.len();
    for base in PORTS.cycle().skip(start + reserved.len()).take(PORTS.len()) {
        if let Some(sockets) = (base..base + count).map(reserve).collect::<Option<Vec<_>>>() {
            reserved.extend(sockets);
            return base;
        }
    }
    panic!("no {count} consecutive ports in {PORTS:?} are free");
}

/// Tasks that the future starts keep running afterwards.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));
    RUNTIME.block_on(future)
}
