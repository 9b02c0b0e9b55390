//! The CPU time and memory that a process uses, read from `/proc`.

use crate::error::CompareError;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// The positions of the user and system times in `stat`, after the program name.
const OWN_TIMES: usize = 11;
const CHILDREN_TIMES: usize = 13;

fn read<T>(pid: u32, file: &str, parse: fn(&str) -> Option<T>) -> Result<T, CompareError> {
    let path = PathBuf::from(format!("/proc/{pid}/{file}"));
    let text = fs::read_to_string(&path).map_err(|e| CompareError::disk("read", &path, &e))?;
    let problem = || format!("{} lacks a field; the process may have exited", path.display());
    parse(&text).ok_or_else(|| CompareError::peer("harness", "read resource usage", problem()))
}

/// The user and system time of these processes together.
pub(crate) fn cpu(pids: &[u32]) -> Result<Duration, CompareError> {
    let ticks: u64 =
        pids.iter().map(|pid| read(*pid, "stat", parse_ticks)).sum::<Result<_, _>>()?;
    Ok(duration(ticks))
}

/// The CPU time of this process in microseconds, divided by `ops`.
pub(crate) fn own_cpu_us(ops: u64) -> Result<f64, CompareError> {
    Ok(cpu(&[std::process::id()])?.as_secs_f64() * 1e6 / ops.max(1) as f64)
}

/// The CPU time of this process's children that have ended.
pub(crate) fn ended_children_cpu() -> Result<Duration, CompareError> {
    read(std::process::id(), "stat", |stat| sum_of_two_fields(stat, CHILDREN_TIMES)).map(duration)
}

fn duration(ticks: u64) -> Duration {
    Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

fn parse_ticks(stat: &str) -> Option<u64> {
    sum_of_two_fields(stat, OWN_TIMES)
}

fn sum_of_two_fields(stat: &str, first: usize) -> Option<u64> {
    // The program name may contain spaces.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(first).map(str::parse::<u64>);
    Some(fields.next()?.ok()? + fields.next()?.ok()?)
}

/// The memory of a process, or the largest of each figure among several processes or samples.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub(crate) struct Footprint {
    /// `VmRSS`, which includes mapped files.
    pub(crate) resident_mib: f64,
    /// `RssAnon`, which excludes them.
    pub(crate) anonymous_mib: f64,
}

impl Footprint {
    /// The largest of each figure among these processes.
    pub(crate) fn largest(pids: &[u32]) -> Result<Self, CompareError> {
        let add = |peak: Self, pid: &u32| Ok(peak.max(read(*pid, "status", Self::parse)?));
        pids.iter().try_fold(Self::default(), add)
    }

    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            resident_mib: self.resident_mib.max(other.resident_mib),
            anonymous_mib: self.anonymous_mib.max(other.anonymous_mib),
        }
    }

    fn parse(status: &str) -> Option<Self> {
        let field = |name: &str| -> Option<u64> {
            let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
            rest.split_whitespace().next()?.parse().ok()
        };
        let mib = |name| field(name).map(|kib| kib as f64 / 1024.0);
        Some(Self { resident_mib: mib("VmRSS:")?, anonymous_mib: mib("RssAnon:")? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_found_after_any_program_name() {
        assert_eq!(parse_ticks("7 (a) b) S 1 2 3 4 5 6 7 8 9 10 300 40 5 6"), Some(340));
        assert_eq!(parse_ticks("7 (a) S 1 2"), None);
    }

    #[test]
    fn a_status_without_memory_is_rejected() {
        let status = "VmHWM:\t 4096 kB\nVmRSS:\t 2048 kB\nRssAnon:\t 512 kB\nThreads:\t9\n";
        let expected = Footprint { resident_mib: 2.0, anonymous_mib: 0.5 };
        assert_eq!(Footprint::parse(status), Some(expected));
        assert_eq!(Footprint::parse("State:\tZ (zombie)\nThreads:\t1\n"), None);
    }
}
