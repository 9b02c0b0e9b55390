//! The standard `process_*` metrics of Prometheus. Those that need `/proc` are omitted without it.

use holdfast_host::clock;
use holdfast_host::exposition::Samples;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::fs;
use std::sync::LazyLock;

/// `/proc` reports times in hundredths of a second.
const MILLIS_PER_TICK: u64 = 10;

/// In Unix seconds. It is computed once, because alerts count each change as a restart.
static STARTED: LazyLock<Option<u64>> = LazyLock::new(|| {
    let booted = clock::wall_millis().checked_sub(clock::now() / 1000)?;
    let ticks = start_ticks(&fs::read_to_string("/proc/self/stat").ok()?)?;
    Some((booted + ticks * MILLIS_PER_TICK) / 1000)
});

pub(super) fn metrics(out: &mut Samples) {
    // The figures would be those of the simulator, and differ between its runs.
    if holdfast_env::simulation().is_some() {
        return;
    }
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    out.add("process_cpu_seconds_total", &[], format!("{}.{:06}", cpu.tv_sec, cpu.tv_nsec / 1000));
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    for (name, value) in [
        ("process_resident_memory_bytes", bytes(&status, "VmRSS:")),
        ("process_virtual_memory_bytes", bytes(&status, "VmSize:")),
        ("process_open_fds", open_files()),
        ("process_max_fds", getrlimit(Resource::Nofile).current),
        ("process_start_time_seconds", *STARTED),
    ] {
        if let Some(value) = value {
            out.add(name, &[], value);
        }
    }
}

/// Field 22 of `/proc/self/stat`. Field 2 is the program's name in parentheses, which may contain anything.
fn start_ticks(stat: &str) -> Option<u64> {
    stat.rsplit_once(')')?.1.split_whitespace().nth(22 - 3)?.parse().ok()
}

/// A field of `/proc/self/status`, which has sizes in KiB.
fn bytes(status: &str, field: &str) -> Option<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix(field))?;
    Some(value.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// Linux 6.2 and later report the number as the size of the directory, which saves listing every connection.
fn open_files() -> Option<u64> {
    const DIRECTORY: &str = "/proc/self/fd";
    match fs::metadata(DIRECTORY).ok()?.len() {
        0 => Some(fs::read_dir(DIRECTORY).ok()?.count() as u64),
        count => Some(count),
    }
}
