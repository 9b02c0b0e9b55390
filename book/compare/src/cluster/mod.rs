//! Three members of Holdfast, etcd or a bare HTTP server, as processes on loopback.

pub(crate) mod bare;
mod etcd;
pub(crate) mod etcd_load;
pub(crate) mod etcd_scenario;
pub(crate) mod failover;
mod fill;
mod grpc;
mod leader;
pub(crate) mod load;
pub(crate) mod options;
pub(crate) mod settle;
mod workload;

use crate::error::CompareError;
use crate::loopback;
use crate::process::{self, Process};
use serde::Serialize;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::runtime::Runtime;

pub(crate) use workload::{DEFAULT_KEYS, Op, VALUE_BYTES};

pub(crate) const MEMBERS: u16 = 3;

/// The system that a cluster runs.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Side {
    Holdfast,
    Etcd,
    /// HTTP servers that store nothing.
    Bare,
}

impl Side {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Holdfast => "Holdfast",
            Self::Etcd => "etcd",
            Self::Bare => "bare hyper",
        }
    }
}

/// The ports of one cluster. Each side has ten, so that all sides can run at once.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Ports {
    side: Side,
    first: u16,
    is_relayed: bool,
}

impl Ports {
    /// Members connect to each other directly.
    pub(crate) const fn direct(side: Side, base: u16) -> Self {
        Self { side, first: base + 10 * side as u16, is_relayed: false }
    }

    /// Members advertise other ports than they listen on. The caller runs a relay on each.
    pub(crate) const fn relayed(side: Side, base: u16) -> Self {
        Self { is_relayed: true, ..Self::direct(side, base) }
    }

    const fn client(self, member: u16) -> u16 {
        self.first + member
    }

    /// Where a member listens for the other members.
    pub(crate) const fn peer(self, member: u16) -> u16 {
        self.first + MEMBERS + member
    }

    /// Where the other members connect to it.
    pub(crate) const fn advertised(self, member: u16) -> u16 {
        self.peer(member) + if self.is_relayed { MEMBERS } else { 0 }
    }
}

/// A running cluster. Dropping it kills its processes.
pub(crate) struct Cluster {
    ports: Ports,
    holdfast: PathBuf,
    dir: PathBuf,
    members: Vec<Process>,
}

impl Cluster {
    /// Starts three members in a new directory under `scratch`, and waits until they serve.
    pub(crate) fn start(
        ports: Ports,
        holdfast: &Path,
        scratch: &Path,
    ) -> Result<Self, CompareError> {
        // Invariant: the load never reaches a server that the harness did not start.
        for port in (0..MEMBERS).flat_map(|n| [ports.client(n), ports.peer(n)]) {
            loopback::listen(port)?;
        }
        let dir = scratch.join(ports.side.name().to_lowercase().replace(' ', "-"));
        fs::create_dir(&dir).map_err(|e| CompareError::disk("make", &dir, &e))?;
        let mut cluster = Self { ports, holdfast: holdfast.to_owned(), dir, members: Vec::new() };
        for n in 0..MEMBERS {
            let member = cluster.spawn(n)?;
            cluster.members.push(member);
        }
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// Makes a Holdfast cluster keep revision history, which etcd's API needs.
    pub(crate) fn enable_history(&mut self) -> Result<(), CompareError> {
        // The leader refuses until it has heard from every member which entry types it knows.
        self.retry(|cluster| {
            let mut command = process::command(&cluster.holdfast);
            let output = command.args(["cluster", "etcd", "--endpoint", &cluster.url(0)]).output();
            let output = output.map_err(|e| CompareError::disk("run", &cluster.holdfast, &e))?;
            if output.status.success() {
                return Ok(());
            }
            let stderr = String::from_utf8_lossy(&output.stderr);
            Err(CompareError::peer("Holdfast", "enable history", stderr))
        })
    }

    pub(crate) const fn side(&self) -> Side {
        self.ports.side
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Process::id).collect()
    }

    fn check_running(&mut self) -> Result<(), CompareError> {
        self.members.iter_mut().try_for_each(Process::check_running)
    }

    /// Where clients reach a member.
    fn url(&self, n: u16) -> String {
        format!("http://{}", loopback::address(self.ports.client(n)))
    }

    fn member_list(&self, scheme: &str) -> String {
        let entry = |n| format!("m{n}={scheme}{}", loopback::address(self.ports.advertised(n)));
        (0..MEMBERS).map(entry).collect::<Vec<_>>().join(",")
    }

    fn spawn(&self, n: u16) -> Result<Process, CompareError> {
        let (name, data) = (format!("m{n}"), self.dir.join(format!("m{n}")));
        let [client, peer, advertised] =
            [self.ports.client(n), self.ports.peer(n), self.ports.advertised(n)]
                .map(|port| loopback::address(port).to_string());
        let mut command;
        match self.side() {
            Side::Holdfast => {
                command = process::command(&self.holdfast);
                command.args(["serve", "--name", &name, "--cluster-state", "new"]);
                command.args(["--http-addr", &client, "--peer-addr", &peer]);
                command.args(["--initial-members", &self.member_list("")]);
                command.arg("--data-dir").arg(data);
            }
            Side::Etcd => {
                let [client, peer, advertised] =
                    [client, peer, advertised].map(|address| format!("http://{address}"));
                command = process::command(Path::new("etcd"));
                command.args(["--name", &name, "--initial-cluster-state", "new"]);
                command.args(["--logger", "zap", "--log-level", "warn"]);
                command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
                command.args(["--listen-peer-urls", &peer]);
                command.args(["--initial-advertise-peer-urls", &advertised]);
                command.args(["--initial-cluster", &self.member_list("http://")]);
                command.arg("--data-dir").arg(data);
            }
            Side::Bare => {
                command = process::this_program();
                command.args(["bare-http", "--port", &self.ports.client(n).to_string()]);
            }
        }
        command.stdin(Stdio::null()).stdout(Stdio::null());
        Process::spawn(&mut command, self.dir.join(format!("{name}.log")))
    }
}

/// A runtime on the current thread.
fn local_runtime() -> Result<Runtime, CompareError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|e| CompareError::peer("harness", "start a runtime", e))
}
