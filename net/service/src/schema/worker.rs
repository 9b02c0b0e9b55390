//! Runs one schema job in a child process.
//!
//! The schema library has no limits of its own, and a thread can be neither stopped nor given a memory budget.
//! The child is the node's own executable. Its main thread watches CPU time and memory while a second thread works,
//! prints the outcome as JSON, and exits. The node kills a child that hangs.

use super::evaluate::{Stage, evaluate};
use super::{Job, Misfit, Outcome, Unchecked, spawn_thread};
use bytes::{Buf, Bytes};
use holdfast_explain::schema::Backtracking;
use rustix::time::{ClockId, clock_gettime};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The only argument of a worker.
const ARGUMENT: &str = "--schema-worker";
/// Largest compiled pattern, in bytes.
pub(super) const PATTERN_SIZE: usize = 16 << 20;
/// CPU time for validating a document, after the schema is compiled.
const VALIDATE_CPU: Duration = Duration::from_secs(1);
/// When the node kills a worker. The limits count CPU time, so that a busy machine does not change the outcome.
const KILL_AFTER: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(2);

/// True if this executable can run as a worker.
static AVAILABLE: AtomicBool = AtomicBool::new(false);

/// CPU time for compiling, and memory for the whole job.
#[derive(Copy, Clone)]
struct Budget {
    compile_seconds: u64,
    mib: u64,
}

/// A check gets more than adding did, so that an accepted schema still compiles on a slower node.
const ADD: Budget = Budget { compile_seconds: 1, mib: 48 };
const CHECK: Budget = Budget { compile_seconds: 3, mib: 64 };

/// Lets a program that embeds a node compile and check JSON Schemas in child processes, with limits on CPU time
/// and memory.
///
/// Call this first in `main`. `Some` means that this process was such a child and has finished: return the exit
/// code. Without this call, schemas are handled in the node's process, where only validation time is limited and
/// patterns must be small, without look-around or backreferences.
#[must_use]
pub fn schema_worker() -> Option<ExitCode> {
    if std::env::args_os().nth(1).is_none_or(|first| first != ARGUMENT) {
        AVAILABLE.store(true, Ordering::Relaxed);
        return None;
    }
    // If the container runs out of memory, the kernel should pick this process. Not every system allows that.
    drop(std::fs::write("/proc/self/oom_score_adj", "1000"));
    let outcome = read_job().and_then(supervise).unwrap_or_else(|e| Err(failed(e)));
    let mut out = io::stdout().lock();
    let written = serde_json::to_writer(&mut out, &outcome).is_ok() && out.flush().is_ok();
    Some(if written { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub(super) fn is_available() -> bool {
    AVAILABLE.load(Ordering::Relaxed)
}

fn failed(why: impl std::fmt::Display) -> Unchecked {
    Unchecked::Failed(format!("schema worker: {why}"))
}

/// Runs the job in a child process, which is killed if this future is dropped.
pub(super) async fn run(job: Job) -> Outcome {
    match tokio::time::timeout(KILL_AFTER, exchange(job)).await {
        Ok(outcome) => outcome.map_err(failed)?,
        Err(_) => Err(Unchecked::Busy),
    }
}

async fn exchange(job: Job) -> io::Result<Outcome> {
    // Starting a process blocks until its executable is loaded.
    let mut child = tokio::task::spawn_blocking(|| {
        let mut command = Command::new(executable()?);
        command.arg(ARGUMENT).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        // Otherwise the allocator keeps freed memory resident, and it counts against the budget.
        command.env("MIMALLOC_PURGE_DELAY", "0");
        command.kill_on_drop(true).spawn()
    })
    .await??;
    let mut input = child.stdin.take().expect("standard input is piped");
    input.write_u64(job.schema.len() as u64).await?;
    input.write_all(&job.schema).await?;
    input.write_all(&job.document.unwrap_or_default()).await?;
    drop(input);
    let output = child.wait_with_output().await?;
    serde_json::from_slice(&output.stdout)
        .map_err(|_| io::Error::other(format!("ended without a result ({})", output.status)))
}

/// The running executable, even if an upgrade has replaced its file.
fn executable() -> io::Result<PathBuf> {
    let running = Path::new("/proc/self/exe");
    if running.exists() { Ok(running.to_owned()) } else { std::env::current_exe() }
}

/// Reads the length of the schema, the schema, and the document if there is one.
fn read_job() -> io::Result<Job> {
    let mut input = Vec::new();
    io::stdin().lock().read_to_end(&mut input)?;
    let mut input = Bytes::from(input);
    let length = input.try_get_u64().ok().and_then(|length| usize::try_from(length).ok());
    let length = length.filter(|length| *length <= input.len());
    let schema = input.split_to(length.ok_or(io::ErrorKind::UnexpectedEof)?);
    Ok(Job { schema, document: (!input.is_empty()).then_some(input) })
}

enum Progress {
    Reached(Stage),
    Done(Outcome),
}

/// Waits until the job finishes or exceeds its budget. The caller exits, which stops the job.
fn supervise(job: Job) -> io::Result<Outcome> {
    let budget = if job.document.is_some() { CHECK } else { ADD };
    let (report, reports) = mpsc::channel();
    spawn_thread(move || {
        // Sending fails only while the process exits.
        let reached = |stage| drop(report.send(Progress::Reached(stage)));
        let outcome = evaluate(&job, PATTERN_SIZE, Backtracking::Unlimited, reached);
        drop(report.send(Progress::Done(outcome)));
    })?;
    let (mut stage, mut cpu_limit) = (None, Duration::from_secs(budget.compile_seconds));
    loop {
        match reports.recv_timeout(POLL) {
            Ok(Progress::Done(outcome)) => return Ok(outcome),
            Ok(Progress::Reached(next)) => {
                if next == Stage::Validating {
                    cpu_limit = cpu_time() + VALIDATE_CPU;
                }
                stage = Some(next);
            }
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the schema library panicked"));
            }
            Err(RecvTimeoutError::Timeout) => {
                let out_of_memory = resident_kib().is_some_and(|kib| kib > budget.mib << 10);
                if out_of_memory || cpu_time() > cpu_limit {
                    return Ok(over_budget(stage, budget, out_of_memory));
                }
            }
        }
    }
}

fn over_budget(stage: Option<Stage>, budget: Budget, out_of_memory: bool) -> Outcome {
    match stage {
        None => {
            let limit = match out_of_memory {
                true => format!("{} MiB of memory", budget.mib),
                false => format!("{} s of CPU time", budget.compile_seconds),
            };
            Err(Unchecked::Schema(format!(
                "compiling it needs more than {limit}; use fewer references or smaller repetition counts in patterns"
            )))
        }
        Some(Stage::Validating) if out_of_memory => Err(Unchecked::TooLarge(budget.mib)),
        Some(Stage::Validating) => Err(Unchecked::TooLong),
        Some(Stage::Explaining) => Ok(Some(Misfit {
            at: String::new(),
            why: "the document is not valid; locating the error exceeded the limits of a check"
                .to_owned(),
        })),
    }
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or(Duration::MAX)
}

/// Resident heap and stack. `None` without `/proc`, where only the time limit bounds memory.
fn resident_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    line.split_whitespace().next()?.parse().ok()
}
