//! Runs the `holdfast` executable.

use crate::common::{PATIENCE, eventually, get_json, single_command, wait_ready};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// Sets the election timeout of a node, unless it has a flag for that.
pub(crate) const ELECTION_VARIABLE: &str = "HOLDFAST_ELECTION_MIN_MS";
/// A node on a busy machine can stall for a second, and that must not start an election.
pub(crate) const PATIENT_ELECTION_MS: u64 = 2000;
/// Shell words for [`binary_after`]. A file size limit simulates a full disk, and needs no privileges. Blocks have
/// 512 bytes in some shells and 1024 in others, so the limit is 2 MiB or 4.
pub(crate) const SMALL_DISK: &str = "trap '' XFSZ; ulimit -f 4096; ";

/// True if a node on a [`SMALL_DISK`] will not accept another write. It also rejects writes when only the reserve for
/// a checkpoint exceeds the limit, but that ends if the checkpoint fits.
pub(crate) fn stays_full(port: u16) -> bool {
    let status = get_json(port, "/v1/status?scope=local");
    let reason = status["disk_full"].as_str().unwrap_or_default();
    reason.contains("too large") && !reason.contains("store/reserve")
}

pub(crate) fn binary() -> Command {
    command(Path::new(env!("CARGO_BIN_EXE_holdfast")))
}

/// The binary, after shell words that end in a space or a semicolon.
pub(crate) fn binary_after(shell: &str) -> Command {
    let mut sh = command(Path::new("sh"));
    sh.args(["-c", &format!("{shell}exec \"$0\" \"$@\"")]).arg(binary().get_program());
    sh
}

/// A program that the caller's environment does not configure.
pub(crate) fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (key, _) in std::env::vars().filter(|(key, _)| key.starts_with("HOLDFAST_")) {
        command.env_remove(key);
    }
    command
}

/// Runs a command to its end with this on its standard input.
pub(crate) fn feed(command: &mut Command, input: &[u8]) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    // A command that rejects its input or needs none may exit before it has read all of it.
    drop(child.stdin.take().expect("piped").write_all(input));
    child.wait_with_output().expect("it ends")
}

pub(crate) fn kill(pid: u64, signal: rustix::process::Signal) {
    let pid = i32::try_from(pid).expect("a process id");
    let pid = rustix::process::Pid::from_raw(pid).expect("not zero");
    rustix::process::kill_process(pid, signal).expect("the process is there");
}

/// A memory figure of a process in MiB, by its name in `/proc/PID/status`. `VmHWM` is the most it ever had.
pub(crate) fn memory_mib(pid: u64, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let value = value.and_then(|value| value.trim().strip_suffix(" kB")).expect("in kB");
    value.parse::<u64>().expect("a number") >> 10
}

/// A child process whose output lines are kept; it is killed when the value drops.
pub(crate) struct Process {
    pub(crate) child: Child,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Process {
    /// Wraps an existing child without capturing its output.
    pub(crate) fn of(child: Child) -> Self {
        Self { child, lines: Arc::default() }
    }

    /// A node gets patient timers, unless the command sets its own.
    pub(crate) fn start(mut command: Command) -> Self {
        if !command.get_envs().any(|(name, value)| name == ELECTION_VARIABLE && value.is_some()) {
            command.env(ELECTION_VARIABLE, PATIENT_ELECTION_MS.to_string());
        }
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the process starts");
        let lines = Arc::new(Mutex::new(Vec::new()));
        collect(child.stdout.take().expect("piped"), &lines);
        collect(child.stderr.take().expect("piped"), &lines);
        Self { child, lines }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.lines.lock().expect("unpoisoned").clone()
    }

    pub(crate) fn pid(&self) -> u64 {
        u64::from(self.child.id())
    }

    /// Waits for the end and for the last lines, and returns the exit status.
    pub(crate) fn ended(&mut self) -> Option<i32> {
        let status = eventually("the process ends", || self.child.try_wait().expect("a child"));
        // Each reader holds a reference until its pipe closes. A surviving descendant may keep a pipe open.
        let until = Instant::now() + PATIENCE / 6;
        eventually("its output is read", || {
            (Arc::strong_count(&self.lines) == 1 || Instant::now() > until).then_some(())
        });
        status.code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            self.child.kill().expect("a child of this process");
            self.child.wait().expect("a child of this process");
        }
    }
}

fn collect(from: impl Read + Send + 'static, into: &Arc<Mutex<Vec<String>>>) {
    let into = Arc::clone(into);
    std::thread::spawn(move || {
        for line in BufReader::new(from).lines().map_while(Result::ok) {
            into.lock().expect("unpoisoned").push(line);
        }
    });
}

/// Runs a restart command from `killed`.
pub(crate) fn restart(line: &str) -> Process {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("an executable"));
    command.args(words);
    Process::start(command)
}

/// Like `single`, after shell words that end in a space or a semicolon.
pub(crate) fn single_after(shell: &str, data: &Path, more: &[&str]) -> (Process, u16) {
    let (command, port) = single_command(binary_after(shell), data, more);
    let node = Process::start(command);
    wait_ready(port);
    (node, port)
}
