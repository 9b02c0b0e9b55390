//! Members of Holdfast or etcd, as processes on loopback.

mod etcd;
pub(crate) mod etcd_load;
pub(crate) mod etcd_scenario;
pub(crate) mod failover;
mod fill;
pub(crate) mod load;
mod status;
mod workload;

use crate::error::CompareError;
use crate::process::{self, Process};
use rustix::process::Signal;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::runtime::Runtime;

pub(crate) use workload::{DEFAULT_KEYS, Op, VALUE_BYTES};

pub(crate) const MEMBERS: u16 = 3;
/// The ports of a cluster: those for clients, those for peers, and the rest for a Kubernetes API server.
const PORTS: u16 = 10;
/// Long enough for an election of Holdfast. etcd counts ticks, and so does not notice a pause.
const ELECTION: Duration = Duration::from_millis(400);

/// The system that a cluster runs.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Holdfast,
    /// Another build of Holdfast.
    Baseline,
    Etcd,
}

impl Side {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Holdfast => "Holdfast",
            Self::Baseline => "baseline",
            Self::Etcd => "etcd",
        }
    }
}

/// A running cluster. Dropping it kills its processes.
pub(crate) struct Cluster {
    side: Side,
    program: PathBuf,
    first_port: u16,
    dir: PathBuf,
    /// The number of members that bootstrapped it.
    initial: u16,
    has_history: bool,
    members: Vec<Process>,
}

impl Cluster {
    /// Starts the members in a new directory under `scratch`, and waits until they serve.
    pub(crate) fn start(
        side: Side,
        program: &Path,
        first_port: u16,
        scratch: &Path,
        initial: u16,
    ) -> Result<Self, CompareError> {
        require_free(first_port..first_port + PORTS)?;
        let (dir, program) = (scratch.join(first_port.to_string()), program.to_owned());
        fs::create_dir(&dir).map_err(|e| CompareError::disk("create", &dir, &e))?;
        let (has_history, members) = (side == Side::Etcd, Vec::new());
        let mut cluster = Self { side, program, first_port, dir, initial, has_history, members };
        cluster.members = (0..initial).map(|n| cluster.spawn(n)).collect::<Result<_, _>>()?;
        cluster.leader()?;
        Ok(cluster)
    }

    /// Makes the cluster keep revision history, which etcd's API needs.
    pub(crate) fn enable_history(&mut self) -> Result<(), CompareError> {
        if !std::mem::replace(&mut self.has_history, true) {
            // The leader refuses until it has heard from every member which entry types it knows.
            self.retry(|it| process::output(&mut it.cli(&["cluster", "etcd"]), "enable history"))?;
        }
        Ok(())
    }

    /// Starts another member of Holdfast. Returns the command that adds it as a learner.
    pub(crate) fn add_learner(&mut self, timeout_s: u64) -> Result<Process, CompareError> {
        let n = self.size();
        self.members.push(self.spawn(n)?);
        self.retry(|it| it.get(n, "/livez"))?;
        let (name, timeout) = (format!("m{n}"), timeout_s.to_string());
        let mut join = self.cli(&["cluster", "join", &name, "--learner", "--timeout", &timeout]);
        Process::spawn(join.stdout(Stdio::null()), self.dir.join("join.log"))
    }

    pub(crate) fn signal(&mut self, n: u16, signal: Signal) -> Result<(), CompareError> {
        self.members[usize::from(n)].signal(signal)
    }

    pub(crate) fn pause(&mut self) -> Result<(), CompareError> {
        self.members.iter_mut().try_for_each(|member| member.signal(Signal::STOP))
    }

    /// Ends a pause, and waits for the election that it may have caused.
    pub(crate) fn resume(&mut self) -> Result<(), CompareError> {
        self.members.iter_mut().try_for_each(|member| member.signal(Signal::CONT))?;
        std::thread::sleep(ELECTION);
        self.leader().map(drop)
    }

    /// Waits for a member to exit, and starts it again.
    pub(crate) fn restart(&mut self, n: u16) -> Result<(), CompareError> {
        self.members[usize::from(n)].wait()?;
        self.members[usize::from(n)] = self.spawn(n)?;
        Ok(())
    }

    pub(crate) const fn side(&self) -> Side {
        self.side
    }

    pub(crate) const fn has_history(&self) -> bool {
        self.has_history
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Process::id).collect()
    }

    const fn size(&self) -> u16 {
        self.members.len() as u16
    }

    fn check_running(&mut self) -> Result<(), CompareError> {
        self.members.iter_mut().try_for_each(Process::check_running)
    }

    /// Where clients reach a member.
    fn client_address(&self, n: u16) -> SocketAddr {
        address(self.first_port + n)
    }

    fn url(&self, n: u16) -> String {
        format!("http://{}", self.client_address(n))
    }

    fn peer_address(&self, n: u16) -> SocketAddr {
        address(self.first_port + MEMBERS + n)
    }

    /// A command of `holdfast` for the first member.
    fn cli(&self, arguments: &[&str]) -> Command {
        let mut command = process::command(&self.program);
        command.args(arguments).args(["--endpoint", &self.url(0)]);
        command
    }

    fn spawn(&self, n: u16) -> Result<Process, CompareError> {
        let (name, peer) = (format!("m{n}"), self.peer_address(n));
        let members = |scheme: &str| {
            let entry = |n| format!("m{n}={scheme}{}", self.peer_address(n));
            (0..self.initial.max(n + 1)).map(entry).collect::<Vec<_>>().join(",")
        };
        let state = if n < self.initial { "new" } else { "existing" };
        let mut command = process::command(&self.program);
        if self.side == Side::Etcd {
            let (client, peer) = (self.url(n), format!("http://{peer}"));
            command.args(["--name", &name, "--initial-cluster-state", state]);
            command.args(["--logger", "zap", "--log-level", "warn"]);
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            command.args(["--initial-cluster", &members("http://")]);
        } else {
            command.args(["serve", "--name", &name, "--cluster-state", state]);
            // A variable, because a released binary would reject the flag.
            command.env("HOLDFAST_INSECURE_LOOPBACK", "true");
            command.arg(format!("--http-addr={}", self.client_address(n)));
            command.args([
                format!("--peer-addr={peer}"),
                format!("--initial-members={}", members("")),
            ]);
        }
        command.arg("--data-dir").arg(self.dir.join(&name));
        command.stdin(Stdio::null()).stdout(Stdio::null());
        Process::spawn(&mut command, self.dir.join(format!("{name}.log")))
    }
}

/// Invariant: the load never reaches a server that the harness did not start.
pub(crate) fn require_free(ports: std::ops::Range<u16>) -> Result<(), CompareError> {
    for port in ports {
        TcpListener::bind(address(port)).map_err(|e| {
            let why = format!("port {port}: {e}; choose another --port");
            CompareError::peer("harness", "listen", why)
        })?;
    }
    Ok(())
}

fn address(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// A runtime on the current thread.
fn local_runtime() -> Result<Runtime, CompareError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|e| CompareError::peer("harness", "start a runtime", e))
}
