//! Processor time and memory as Linux reports them. Other systems report nothing.

use std::path::Path;
use std::time::Duration;

/// The unit of the processor times in `/proc`.
pub const TICK: Duration = Duration::from_millis(10);

/// The processor time of the process or thread with this directory in `/proc`.
pub fn cpu_time(task: &Path) -> Option<Duration> {
    parse_stat(&std::fs::read_to_string(task.join("stat")).ok()?)
}

/// The resident memory in MiB of the process with this directory in `/proc`.
pub fn resident_mib(task: &Path) -> Option<u64> {
    let status = std::fs::read_to_string(task.join("status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? >> 10)
}

/// Adds the user and system times of a `stat` file. The name before them may contain anything.
fn parse_stat(stat: &str) -> Option<Duration> {
    let mut ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<u32>);
    Some(TICK * (ticks.next()?.ok()? + ticks.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_is_parsed_after_any_name() {
        let stat = "7 (a) b) R 1 7 7 0 -1 4194304 90 0 0 0 120 30 5 5 20 0 1";
        assert_eq!(parse_stat(stat), Some(Duration::from_millis(1500)));
    }
}
