//! Reports a run that loops within a single step.
//!
//! Such a step never returns to the simulator, so the run's own budget cannot stop it. A thread
//! watches the processor time and memory of each run, and ends the process with a report.

use super::usage::{cpu_time, resident_mib};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The property that such a run violates.
pub const PROPERTY: &str = "livelock";
/// The most that one run may use: processor time, and growth of the process in MiB.
const LIMITS: (Duration, u64) = (Duration::from_secs(60), 512);
const INTERVAL: Duration = Duration::from_millis(50);

/// A run in progress, with its thread's directory in `/proc` and the usage at its start.
struct Watched {
    seed: u64,
    thread: PathBuf,
    cpu: Duration,
    memory: u64,
}

/// The runs in progress.
#[derive(Default)]
pub struct Watchdog(Mutex<Vec<Watched>>);

impl Watchdog {
    /// Does `work`. If one of its runs exceeds a limit, passes the seed and the evidence to `report`
    /// and exits with status 1.
    pub fn during<T>(report: impl Fn(u64, &str) + Send, work: impl FnOnce(&Self) -> T) -> T {
        let watchdog = &Self::default();
        let (working, ended) = channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    if let Some((seed, evidence)) = watchdog.exceeds(LIMITS) {
                        report(seed, &evidence);
                        std::process::exit(super::FAILED.into());
                    }
                }
            });
            let _working = working;
            work(watchdog)
        })
    }

    /// Watches one run on the calling thread.
    pub fn watch<T>(&self, seed: u64, run: impl FnOnce() -> T) -> T {
        let watched = Path::new("/proc/thread-self").canonicalize().ok().and_then(|thread| {
            Some(Watched { seed, cpu: cpu_time(&thread)?, memory: resident_mib(&thread)?, thread })
        });
        self.runs().extend(watched);
        let result = run();
        self.runs().retain(|watched| watched.seed != seed);
        result
    }

    fn runs(&self) -> MutexGuard<'_, Vec<Watched>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks the run that has used the most processor time. All runs share memory, so any growth
    /// is also attributed to this run.
    fn exceeds(&self, (most_cpu, most_memory): (Duration, u64)) -> Option<(u64, String)> {
        let runs = self.runs();
        let used = runs.iter().filter_map(|run| Some((cpu_time(&run.thread)? - run.cpu, run)));
        let (cpu, run) = used.max_by_key(|(cpu, _)| *cpu)?;
        let grown = resident_mib(&run.thread)?.saturating_sub(run.memory);
        let evidence = format!("the run has not ended after {cpu:?} and {grown} MiB");
        (cpu >= most_cpu || grown >= most_memory).then_some((run.seed, evidence))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_active_runs_over_a_limit_are_reported() {
        let watchdog = Watchdog::default();
        let blamed = |limits| watchdog.exceeds(limits).map(|(seed, _)| seed);
        watchdog.watch(7, || {
            assert_eq!(blamed((Duration::MAX, u64::MAX)), None);
            assert_eq!(blamed((Duration::ZERO, u64::MAX)), Some(7));
            assert_eq!(blamed((Duration::MAX, 0)), Some(7));
        });
        assert_eq!(blamed((Duration::ZERO, 0)), None);
    }
}
