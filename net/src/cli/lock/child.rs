//! A child process, with all the processes that it starts. The holder's child is the keeper, and the keeper's child is
//! the command.

use super::tree::{Process, descendants};
use futures_util::future::select_all;
use holdfast_env::{clock, process, sleep, timeout};
use holdfast_node::stderr::say;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, wait};
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};

/// Signals that ask the job to stop. The command and its descendants get them.
const STOPPING: [Signal; 4] = [Signal::TERM, Signal::HUP, Signal::INT, Signal::QUIT];
/// Signals that only the command gets. Unhandled, they would end this process and its renewals.
const OTHERS: [Signal; 3] = [Signal::USR1, Signal::USR2, Signal::ALARM];
/// Pause between two checks whether all processes have exited.
const CHECK_EVERY: Duration = Duration::from_millis(20);
/// How long SIGKILL is repeated before the remaining processes are reported.
const KILL_FOR: Duration = Duration::from_secs(5);

/// The process group of a child.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Group {
    Own,
    Inherited,
}

impl Group {
    /// Only the foreground group may read from a terminal.
    pub(super) fn for_input(input: &impl IsTerminal) -> Self {
        if process::is_terminal(input) { Self::Inherited } else { Self::Own }
    }
}

pub(super) struct Child {
    pid: Pid,
    /// Its exit status as a shell reports it, once it has been reaped.
    status: Option<i32>,
    /// Its own process group, if it has one.
    group: Option<Pid>,
    /// Processes that this one inherited through `exec`. They do not belong to the command.
    inherited: Vec<Pid>,
    signals: Vec<(Signal, unix::Signal)>,
    /// The command was killed by a signal, or a stopping signal arrived.
    interrupted: bool,
    /// All processes have been sent SIGTERM.
    terminated: bool,
}

impl Child {
    /// Starts a command. `inherited` is the result of [`track_descendants`].
    pub(super) fn start(
        mut command: Command,
        group: Group,
        inherited: Vec<Process>,
    ) -> io::Result<Self> {
        // Handlers come first: a signal must not end this process and leave the command running.
        let signals = STOPPING.into_iter().chain(OTHERS).chain([Signal::CHILD]).map(|signal| {
            unix::signal(SignalKind::from_raw(signal.as_raw())).map(|stream| (signal, stream))
        });
        let signals = signals.collect::<io::Result<_>>()?;
        if group == Group::Own {
            command.process_group(0);
        }
        let pid = command.spawn().map(|child| Pid::from_child(&child))?;
        Ok(Self {
            pid,
            status: None,
            group: (group == Group::Own).then_some(pid),
            inherited: inherited.into_iter().map(|process| process.pid).collect(),
            signals,
            interrupted: false,
            terminated: false,
        })
    }

    /// Forwards signals until the job has ended, and returns the command's exit status.
    ///
    /// An interrupted shell script leaves its workers running. They are asked to stop, and the job
    /// ends when they have. Processes that a command leaves behind on purpose are not waited for.
    pub(super) async fn end(&mut self) -> i32 {
        loop {
            self.reap();
            match self.status {
                Some(status) if !self.interrupted || self.processes().is_empty() => return status,
                Some(_) if !self.terminated => self.send(Signal::TERM),
                _ => {}
            }
            let signal = self.next_signal().await;
            self.forward(signal);
        }
    }

    /// Forwards signals to the child alone, until it has exited.
    pub(super) async fn relay(&mut self) {
        while self.status.is_none() {
            match self.next_signal().await {
                Signal::CHILD => self.reap(),
                signal => {
                    self.interrupted |= STOPPING.contains(&signal);
                    self.signal(signal);
                }
            }
        }
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted
    }

    /// Sends a signal to the child alone.
    pub(super) fn signal(&self, signal: Signal) {
        // The id of a reaped process may be reused.
        if self.status.is_none() {
            report(kill_process(self.pid, signal));
        }
    }

    async fn next_signal(&mut self) -> Signal {
        let arrivals = self.signals.iter_mut().map(|(signal, stream)| {
            Box::pin(async move {
                stream.recv().await;
                *signal
            })
        });
        select_all(arrivals).await.0
    }

    fn forward(&mut self, signal: Signal) {
        if STOPPING.contains(&signal) {
            self.interrupted = true;
            // A terminal sends these two to the whole foreground group itself.
            if self.group.is_some() || ![Signal::INT, Signal::QUIT].contains(&signal) {
                self.send(signal);
            }
        } else if OTHERS.contains(&signal) {
            self.signal(signal);
        }
    }

    /// Stops all processes with SIGTERM, and after `grace` with SIGKILL. Returns those that remain.
    pub(super) async fn stop(&mut self, grace: Duration) -> Vec<Pid> {
        self.send(Signal::TERM);
        let exited = async {
            while !self.running().is_empty() {
                sleep(CHECK_EVERY).await;
            }
        };
        if timeout(grace, exited).await.is_ok() {
            return Vec::new();
        }
        let until = clock::instant() + KILL_FOR;
        loop {
            // Repeated, because a process may fork between the scan and the signal.
            self.send(Signal::KILL);
            sleep(CHECK_EVERY).await;
            let running = self.running();
            if running.is_empty() || clock::instant() >= until {
                return running;
            }
        }
    }

    /// Collects every child that has exited, including adopted orphans.
    fn reap(&mut self) {
        while let Ok(Some((pid, end))) = wait(WaitOptions::NOHANG) {
            self.inherited.retain(|other| *other != pid);
            if pid == self.pid && self.status.is_none() {
                let signal = end.terminating_signal();
                self.interrupted |= signal.is_some();
                self.status = end.exit_status().or(signal.map(|signal| 128 + signal)).or(Some(1));
            }
        }
    }

    fn running(&mut self) -> Vec<Pid> {
        self.reap();
        self.processes().into_iter().map(|process| process.pid).collect()
    }

    /// The command and its descendants. Without `/proc`, only the command.
    fn processes(&self) -> Vec<Process> {
        let mut found = descendants(&self.inherited).unwrap_or_default();
        if self.status.is_none() && found.iter().all(|process| process.pid != self.pid) {
            found.push(Process { pid: self.pid, group: self.group });
        }
        found
    }

    /// Sends a signal once to each process.
    fn send(&mut self, signal: Signal) {
        self.terminated |= signal == Signal::TERM;
        let (members, others): (Vec<Process>, Vec<Process>) = (self.processes().into_iter())
            .partition(|process| self.group.is_some() && process.group == self.group);
        // The id of an empty group may be reused.
        if let Some(group) = self.group.filter(|_| !members.is_empty()) {
            report(kill_process_group(group, signal));
        }
        for process in others {
            report(kill_process(process.pid, signal));
        }
    }
}

/// Keeps all later descendants below this process. Returns those that it has already.
pub(super) fn track_descendants() -> io::Result<Vec<Process>> {
    adopt_orphans()?;
    descendants(&[])
}

/// Makes this process the parent of the descendants whose own parent exits.
fn adopt_orphans() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return Ok(rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?);
    #[cfg(not(target_os = "linux"))]
    Err(io::ErrorKind::Unsupported.into())
}

fn report(sent: Result<(), Errno>) {
    match sent {
        // It has exited, or it belongs to another user: `stop` returns those that survive.
        Ok(()) | Err(Errno::SRCH | Errno::PERM) => {}
        Err(e) => say(format_args!("cannot signal the command: {e}")),
    }
}
