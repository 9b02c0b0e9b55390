//! What the campaigns of both simulators share: threads, the determinism check and arguments.

use super::DETERMINISM;
use crate::check::Violation;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError, mpsc};
use std::{io, thread};

/// In the node simulator, a blocked job stays on the stack while others run.
const STACK_BYTES: usize = 64 << 20;

/// Runs seeds on `jobs` threads until `collect` returns false. It receives the results in the order
/// of the seeds, so it sees the same for any number of threads. Fails if a thread cannot start.
pub fn run_seeds<T: Send>(
    seeds: impl Iterator<Item = u64> + Send,
    jobs: usize,
    run: impl Fn(u64) -> T + Sync,
    mut collect: impl FnMut(T) -> bool,
) -> io::Result<()> {
    let (seeds, run) = (Mutex::new(seeds.enumerate()), &run);
    let next = || seeds.lock().unwrap_or_else(PoisonError::into_inner).next();
    thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for sender in vec![sender; jobs.max(1)] {
            let work = move || {
                std::iter::from_fn(next).try_for_each(|(at, seed)| {
                    // The thread waits, so that it starts no seed after the one that ends the campaign.
                    let (resume, resumed) = mpsc::channel();
                    sender.send((at, run(seed), resume)).ok().and_then(|()| resumed.recv().ok())
                })
            };
            thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work)?;
        }
        let (mut early, mut due) = (BTreeMap::new(), 0);
        for (at, result, resume) in results {
            early.insert(at, result);
            while let Some(result) = early.remove(&due) {
                due += 1;
                if !collect(result) {
                    return Ok(());
                }
            }
            resume.send(()).expect("the thread waits for this");
        }
        Ok(())
    })
}

/// Compares the hashes of two runs of one seed.
#[must_use]
pub fn nondeterminism(first: u64, second: u64) -> Option<Violation> {
    let evidence = format!("the first run has hash {first:016x}, the second {second:016x}");
    (first != second).then(|| Violation::new(DETERMINISM, evidence))
}

/// Parses `A..B`, which excludes `B`, or one seed.
pub fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let number = |part: &str| part.trim().parse::<u64>().ok();
    let seeds = match text.split_once("..") {
        Some((low, high)) => number(low).zip(number(high)).map(|(low, high)| low..high),
        None => number(text).map(|seed| seed..seed.saturating_add(1)),
    };
    let expected = "expected one seed, or a range A..B with A below B, such as 0..100";
    seeds.filter(|seeds| !seeds.is_empty()).ok_or_else(|| expected.to_owned())
}
