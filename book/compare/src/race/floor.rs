//! The floor for one write on this machine: the time of a sync and of a loopback round trip.

use crate::error::CompareError;
use crate::loopback;
use crate::spread::Spread;
use serde::Serialize;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Barrier;
use std::thread;
use std::time::Instant;

const BLOCK: usize = 4096;
const SYNCS: usize = 500;
const ROUND_TRIPS: u32 = 2000;

/// Median times in milliseconds.
#[derive(Copy, Clone, Debug, Serialize)]
pub(super) struct Floor {
    /// One 4 KiB `pwrite` and `fdatasync` into a preallocated, zero-filled file.
    pub(super) sync_ms: f64,
    /// The same, while two other threads start one on their own files at the same moment.
    pub(super) three_syncs_ms: f64,
    /// One TCP round trip between two threads.
    pub(super) round_trip_ms: f64,
}

impl Floor {
    pub(super) fn measure(dir: &Path) -> Result<Self, CompareError> {
        let syncs = |files| sync_ms(dir, files).map_err(|e| CompareError::disk("sync in", dir, &e));
        let echo = loopback::listen(0)?;
        let round_trip_ms = echo
            .local_addr()
            .and_then(|address| loopback::round_trip_ms(&echo, address, ROUND_TRIPS))
            .map_err(|e| CompareError::peer("harness", "measure a round trip", e))?;
        Ok(Self { sync_ms: syncs(1)?, three_syncs_ms: syncs(3)?, round_trip_ms })
    }

    pub(super) fn median(rounds: &[Self]) -> Self {
        let median = |of: fn(&Self) -> f64| Spread::of(rounds.iter().map(of).collect()).median;
        Self {
            sync_ms: median(|it| it.sync_ms),
            three_syncs_ms: median(|it| it.three_syncs_ms),
            round_trip_ms: median(|it| it.round_trip_ms),
        }
    }
}

fn zero_filled(dir: &Path) -> io::Result<File> {
    let file = tempfile::tempfile_in(dir)?;
    rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, (SYNCS * BLOCK) as u64)?;
    // Small writes keep the folios of the page cache small, so that a sync writes only one block.
    for block in 0..SYNCS {
        file.write_all_at(&[0; BLOCK], (block * BLOCK) as u64)?;
    }
    file.sync_all()?;
    Ok(file)
}

/// The median time of a write and sync, when one starts on each of `files` files at once.
fn sync_ms(dir: &Path, files: usize) -> io::Result<f64> {
    let barrier = &Barrier::new(files);
    let files = (0..files).map(|_| zero_filled(dir)).collect::<io::Result<Vec<_>>>()?;
    let run = |file: &File| -> Vec<io::Result<f64>> {
        // A thread continues after an error, because the others would wait for it at the barrier forever.
        let sync = |block: usize| {
            barrier.wait();
            let began = Instant::now();
            file.write_all_at(&[0xa5; BLOCK], (block * BLOCK) as u64)?;
            file.sync_data()?;
            Ok(began.elapsed().as_secs_f64() * 1e3)
        };
        (0..SYNCS).map(sync).collect()
    };
    let times = thread::scope(|scope| {
        let threads: Vec<_> = files.iter().map(|file| scope.spawn(move || run(file))).collect();
        let times = threads.into_iter().flat_map(|it| it.join().expect("a sync does not panic"));
        times.collect::<io::Result<Vec<_>>>()
    })?;
    Ok(Spread::of(times).median)
}
