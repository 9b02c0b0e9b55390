//! Child processes that end with the harness, even if it is killed.
//!
//! A child starts as the hidden `exec` subcommand, which asks the kernel for SIGKILL on the death of its parent and
//! then replaces itself with the real program.

use crate::error::CompareError;
use clap::Args;
use rustix::process::{Pid, Signal, getppid, kill_process, set_parent_process_death_signal};
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};

/// This path stays valid if the harness is rebuilt during a run.
const THIS_PROGRAM: &str = "/proc/self/exe";
/// Lines of a log that an error quotes. The log itself is removed with the scratch directory.
const QUOTED_LINES: usize = 5;

#[derive(Debug, Args)]
pub(crate) struct ExecArgs {
    /// Process id of the harness
    parent: i32,
    program: PathBuf,
    #[arg(last = true)]
    arguments: Vec<OsString>,
}

/// Runs the `exec` subcommand. Returns only on failure.
pub(crate) fn exec(args: &ExecArgs) -> Result<(), CompareError> {
    set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(|e| CompareError::peer("harness", "set the parent-death signal", e))?;
    if Pid::as_raw(getppid()) != args.parent {
        return Err(CompareError::peer("harness", "start a child", "the parent has exited"));
    }
    let error = Command::new(&args.program).args(&args.arguments).exec();
    Err(CompareError::disk("start", &args.program, &error))
}

/// A [`command`] that runs the harness itself.
pub(crate) fn this_program() -> Command {
    command(Path::new(THIS_PROGRAM))
}

/// A command whose process is killed when the thread that spawned it ends. Spawn it from the main thread.
pub(crate) fn command(program: &Path) -> Command {
    let mut command = Command::new(THIS_PROGRAM);
    command.arg("exec").arg(std::process::id().to_string()).arg(program).arg("--");
    command.env("PATH", search_path());
    command
}

/// The directories into which `net/scripts/etcd/install` puts its programs, and then those of the user.
fn search_path() -> OsString {
    let default = || crate::in_checkout("target/tools/etcd");
    let tools = std::env::var_os("ETCD_TOOLS").map_or_else(default, PathBuf::from);
    let directories = [tools.join("debian/usr/bin").into(), tools.join("kube/bin").into()];
    [&directories[..], &[std::env::var_os("PATH").unwrap_or_default()]].concat().join(":".as_ref())
}

/// Runs a command to its end, and returns its standard output. `step` describes it in errors.
pub(crate) fn output(command: &mut Command, step: &'static str) -> Result<String, CompareError> {
    let output = command.output().map_err(|e| CompareError::peer("harness", step, e))?;
    if !output.status.success() {
        let why = format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr));
        return Err(CompareError::peer("harness", step, why));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A child process that is killed when dropped.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a [`command`], and appends its standard error to `log`.
    pub(crate) fn spawn(command: &mut Command, log: PathBuf) -> Result<Self, CompareError> {
        let file = File::options().create(true).append(true).open(&log);
        command.stderr(file.map_err(|e| CompareError::disk("open", &log, &e))?);
        let child =
            command.spawn().map_err(|e| CompareError::disk("start the process of", &log, &e))?;
        Ok(Self { child, log })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal. Fails if the process has exited, because its id may have been reused.
    pub(crate) fn signal(&mut self, signal: Signal) -> Result<(), CompareError> {
        self.check_running()?;
        kill_process(Pid::from_child(&self.child), signal)
            .map_err(|e| self.error(&format!("cannot be signalled: {e}")))
    }

    pub(crate) fn wait(&mut self) -> Result<ExitStatus, CompareError> {
        self.child.wait().map_err(|e| self.error(&format!("cannot be waited for: {e}")))
    }

    /// Its exit status, or `None` while it runs.
    pub(crate) fn exited(&mut self) -> Result<Option<ExitStatus>, CompareError> {
        self.child.try_wait().map_err(|e| self.error(&format!("cannot be waited for: {e}")))
    }

    pub(crate) fn check_running(&mut self) -> Result<(), CompareError> {
        self.exited()?.map_or(Ok(()), |status| Err(self.error(&format!("ended with {status}"))))
    }

    /// An error about this process that quotes the end of its log.
    pub(crate) fn error(&self, problem: &str) -> CompareError {
        let tail = match fs::read(&self.log) {
            Ok(bytes) => {
                let text = String::from_utf8_lossy(&bytes);
                let lines: Vec<_> = text.lines().collect();
                lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n")
            }
            Err(e) => format!("(unreadable: {e})"),
        };
        CompareError::Process { problem: problem.to_owned(), log: self.log.clone(), tail }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(e) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("warning: cannot end process {}: {e}", self.id());
        }
    }
}
