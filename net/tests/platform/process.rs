//! Runs the `holdfast` command line in simulated processes.

use crate::common::eventually;
use holdfast_env::process;
use holdfast_sim_node::testbed::{self, Child};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Output};
use std::rc::Rc;

/// The counterpart of `std::process::Command`. It inherits no variables.
pub(crate) struct Command {
    args: Vec<OsString>,
    variables: BTreeMap<OsString, OsString>,
}

pub(crate) fn binary() -> Command {
    Command { args: vec!["holdfast".into()], variables: BTreeMap::new() }
}

impl Command {
    pub(crate) fn arg(&mut self, arg: impl AsRef<OsStr>) -> &mut Self {
        self.args([arg])
    }

    pub(crate) fn args(&mut self, args: impl IntoIterator<Item: AsRef<OsStr>>) -> &mut Self {
        self.args.extend(args.into_iter().map(|arg| arg.as_ref().to_owned()));
        self
    }

    pub(crate) fn env(&mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> &mut Self {
        self.variables.insert(name.as_ref().to_owned(), value.as_ref().to_owned());
        self
    }

    pub(crate) fn envs<'a>(
        &mut self,
        variables: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> &mut Self {
        self.variables
            .extend(variables.into_iter().map(|(name, value)| (name.into(), value.into())));
        self
    }

    pub(crate) fn output(&mut self) -> io::Result<Output> {
        Ok(feed(self, b""))
    }

    fn spawn(&self, input: &[u8]) -> Rc<Child> {
        let process = process::Process {
            variables: self.variables.clone(),
            stdin: input.to_vec().into(),
            ..process::Process::default()
        };
        Child::spawn(process, holdfast_net::cli::execute(self.args.clone()))
    }
}

/// Runs a command to its end with this on its standard input.
pub(crate) fn feed(command: &mut Command, input: &[u8]) -> Output {
    let child = command.spawn(input);
    let code = child.wait().expect("nobody kills it");
    Output {
        // A wait status has the exit code in its second byte.
        status: ExitStatus::from_raw(i32::from(code) << u8::BITS),
        stdout: child.process().stdout.contents(),
        stderr: [child.log().into_bytes(), child.process().stderr.contents()].concat(),
    }
}

pub(crate) fn kill(pid: u64, signal: Signal) {
    let signal = match signal {
        Signal::TERM | Signal::INT => testbed::Signal::Terminate,
        Signal::KILL => testbed::Signal::Kill,
        Signal::STOP => testbed::Signal::Stop,
        Signal::CONT => testbed::Signal::Continue,
        other => panic!("only a system test can send {other:?}"),
    };
    testbed::signal(pid, signal);
}

/// A process that is killed when the value drops.
pub(crate) struct Process(Rc<Child>);

impl Process {
    pub(crate) fn start(command: Command) -> Self {
        Self(command.spawn(b""))
    }

    /// Runs a program that embeds a node.
    pub(crate) fn embedding(main: impl Future<Output = u8> + 'static) -> Self {
        Self(Child::spawn(process::Process::default(), main))
    }

    /// Its standard output, its log and its standard error.
    pub(crate) fn lines(&self) -> Vec<String> {
        let process = self.0.process();
        let all = [process.stdout.contents(), self.0.log().into_bytes(), process.stderr.contents()];
        String::from_utf8_lossy(&all.concat()).lines().map(str::to_owned).collect()
    }

    pub(crate) fn pid(&self) -> u64 {
        self.0.process().id.into()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.0.has_ended()
    }

    /// Waits for the end, and returns the exit status.
    pub(crate) fn ended(&mut self) -> Option<i32> {
        eventually("the process ends", || self.has_ended().then_some(()));
        self.0.wait().map(i32::from)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.0.signal(testbed::Signal::Kill);
    }
}

/// Runs a restart command from `Dev::restart_line`.
pub(crate) fn restart(line: &str) -> Process {
    let (path, flags) = line.split_once('\n').expect("a restart command");
    let mut command = binary();
    command.args(["serve", "--config", path]).args(flags.split_whitespace());
    Process::start(command)
}
