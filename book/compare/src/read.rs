//! Reads entries in order from a log that this process has just written. Both logs verify checksums on every read:
//! raft-engine those of whole blocks, and Holdfast that of each entry.

use crate::Options;
use crate::batch::Payloads;
use crate::error::CompareError;
use crate::peers::{Holdfast, Peer, RaftEngine, Replay};
use crate::report::{Pair, Report, median};
use holdfast_log::RealDisk;
use std::time::Instant;

/// Entries of one batch while the logs are filled.
const BATCH: usize = 1024;
const ENTRIES: u64 = 1 << 20;
const BYTES: usize = 128;
const PASSES: usize = 9;

fn filled<P: Peer + Replay + 'static>(mut peer: P) -> Result<Box<dyn Replay>, CompareError> {
    let mut payloads = Payloads::new();
    for first in (1..=ENTRIES).step_by(BATCH) {
        peer.append(&payloads.batch(first, BATCH, BYTES))?;
    }
    Ok(Box::new(peer))
}

pub(crate) fn run(options: &Options, report: &mut Report) -> Result<(), CompareError> {
    let dirs = [options.scratch()?, options.scratch()?];
    let mut logs = [
        (filled(Holdfast::open(RealDisk::create(dirs[0].path()), false)?)?, Vec::new()),
        (filled(RaftEngine::open(dirs[1].path())?)?, Vec::new()),
    ];
    for _ in 0..PASSES {
        for (log, rates) in &mut logs {
            let began = Instant::now();
            let read = log.read_all(ENTRIES)?;
            rates.push(ENTRIES as f64 / began.elapsed().as_secs_f64());
            if read != ENTRIES * BYTES as u64 {
                return Err(CompareError::peer(
                    "a log",
                    "read",
                    format!("it returned {read} bytes"),
                ));
            }
        }
    }
    let [ours, theirs] = logs.map(|(_, rates)| median(rates));
    let what = "128 B entries read and verified per second";
    report.compare("log-read", "raft-engine", what, Pair { ours, theirs, more_is_better: true });
    Ok(())
}
