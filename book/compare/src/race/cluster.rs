//! Three members of either side as processes on loopback: started, loaded, killed and brought back.

use super::etcd::Client;
use super::{BATCH, Figures, Op, Way};
use crate::error::CompareError;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

const MEMBERS: u16 = 3;
/// Clients that write while a leader is lost.
pub(super) const LOSS_CLIENTS: u64 = 64;
/// Seconds before and after the loss.
const LOSS_SECONDS: u64 = 3;
/// Seconds that those clients wait for an answer, on both sides. etcd holds what it has passed on to a lost leader
/// for seconds after it has a new one: who waits for that measures its own patience.
const LOSS_TIMEOUT: &str = "0.2";
/// How long members may take to be ready.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Holdfast,
    Etcd,
}

/// A running cluster; its processes end with it.
pub(super) struct Cluster {
    side: Side,
    program: PathBuf,
    dir: PathBuf,
    port: u16,
    members: Vec<Child>,
}

/// A load under way.
pub(super) struct Load(Child);

impl Load {
    /// Waits for its end.
    ///
    /// # Errors
    /// [`CompareError`] if it had no answer at all.
    pub(super) fn figures(self) -> Result<Figures, CompareError> {
        let output = self
            .0
            .wait_with_output()
            .map_err(|e| CompareError::disk("wait for", Path::new("the load"), &e))?;
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().last().and_then(|line| serde_json::from_str(line).ok()).ok_or_else(|| {
            CompareError::Child { step: "make load".to_owned(), status: output.status.to_string() }
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.kill().ok();
            member.wait().ok();
        }
    }
}

impl Cluster {
    /// Starts three members and waits until they have a leader.
    ///
    /// # Errors
    /// [`CompareError`]: the program lacks, or there is no leader within a minute.
    pub(super) fn start(
        side: Side,
        program: &Path,
        dir: &Path,
        port: u16,
    ) -> Result<Self, CompareError> {
        fs::create_dir_all(dir).map_err(|e| CompareError::disk("make", dir, &e))?;
        let (program, dir) = (program.to_owned(), dir.to_owned());
        let mut cluster = Self { side, program, dir, port, members: Vec::new() };
        for n in 0..MEMBERS {
            let member = cluster.spawn(n)?;
            cluster.members.push(member);
        }
        cluster.leader()?;
        Ok(cluster)
    }

    /// Where clients reach a member.
    fn url(&self, n: u16) -> String {
        format!("http://127.0.0.1:{}", self.port + n)
    }

    fn peer(&self, n: u16) -> String {
        format!("127.0.0.1:{}", self.port + MEMBERS + n)
    }

    fn list(&self, scheme: &str) -> String {
        let entry = |n| format!("m{n}={scheme}{}", self.peer(n));
        (0..MEMBERS).map(entry).collect::<Vec<_>>().join(",")
    }

    fn spawn(&self, n: u16) -> Result<Child, CompareError> {
        let (name, data) = (format!("m{n}"), self.dir.join(format!("m{n}")));
        let log = self.dir.join(format!("m{n}.log"));
        let log = File::options()
            .create(true)
            .append(true)
            .open(&log)
            .map_err(|e| CompareError::disk("open", &log, &e))?;
        let mut command = Command::new(&self.program);
        match self.side {
            Side::Holdfast => {
                command.args(["serve", "--name", &name, "--cluster-state", "new"]);
                command.args(["--http-addr", self.url(n).trim_start_matches("http://")]);
                command.args(["--initial-members", &self.list("")]).arg("--data-dir").arg(data);
            }
            Side::Etcd => {
                let (client, peer) = (self.url(n), format!("http://{}", self.peer(n)));
                command.args(["--name", &name, "--initial-cluster-state", "new"]);
                command.args(["--logger", "zap", "--log-level", "warn"]);
                command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
                command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
                command.args(["--initial-cluster", &self.list("http://")]);
                command.arg("--data-dir").arg(data);
            }
        }
        let err = log.try_clone().map_err(|e| CompareError::disk("open", &self.dir, &e))?;
        command.stdin(Stdio::null()).stdout(log).stderr(err);
        command.spawn().map_err(|e| CompareError::disk("start", &self.program, &e))
    }

    /// The member that leads; waits until all are well and one does.
    fn leader(&self) -> Result<usize, CompareError> {
        let until = Instant::now() + PATIENCE;
        loop {
            match self.find_leader() {
                Ok(leader) => return Ok(leader),
                Err(e) if Instant::now() > until => return Err(e),
                Err(_) => sleep(Duration::from_millis(100)),
            }
        }
    }

    fn find_leader(&self) -> Result<usize, CompareError> {
        let leads: Vec<bool> = match self.side {
            Side::Holdfast => self.ask_holdfast()?,
            Side::Etcd => {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                let runtime = runtime.map_err(|e| CompareError::peer("etcd", "ask", e))?;
                runtime.block_on(async {
                    let mut leads = Vec::new();
                    for n in 0..MEMBERS {
                        leads.push(Client::connect(&self.url(n)).await?.leads().await?);
                    }
                    Ok::<_, CompareError>(leads)
                })?
            }
        };
        leads.iter().position(|leads| *leads).ok_or_else(|| self.fault("there is no leader"))
    }

    /// Who leads, by the word of each member's own status; an error unless all are healthy.
    fn ask_holdfast(&self) -> Result<Vec<bool>, CompareError> {
        let mut command = Command::new(&self.program);
        let output = command.args(["status", "--json", "--endpoint", &self.url(0)]).output();
        let output = output.map_err(|e| CompareError::disk("run", &self.program, &e))?;
        let status: serde_json::Value = serde_json::from_slice(&output.stdout)
            .map_err(|_| self.fault("the status cannot be read"))?;
        let members = status["members"].as_array().cloned().unwrap_or_default();
        if members.len() != usize::from(MEMBERS) || members.iter().any(|m| m["healthy"] != true) {
            return Err(self.fault("not all members are healthy"));
        }
        let role = |n| members.iter().find(|m| m["name"] == format!("m{n}")).map(|m| &m["role"]);
        Ok((0..MEMBERS).map(|n| role(n).is_some_and(|role| role == "leader")).collect())
    }

    fn fault(&self, what: &str) -> CompareError {
        let peer = if self.side == Side::Etcd { "etcd" } else { "holdfast" };
        CompareError::peer(peer, "find the leader", format!("{what}; logs: {}", self.dir.display()))
    }

    /// Processor time that the members have used.
    ///
    /// # Errors
    /// [`CompareError::Disk`].
    pub(super) fn cpu(&self) -> Result<Duration, CompareError> {
        let mut ticks = 0;
        for member in &self.members {
            let path = PathBuf::from(format!("/proc/{}/stat", member.id()));
            let text =
                fs::read_to_string(&path).map_err(|e| CompareError::disk("read", &path, &e))?;
            // The name of the program may hold blanks; user and system time are the 12th and 13th behind it.
            let fields = text.rsplit(") ").next().unwrap_or_default().split(' ');
            ticks += fields.skip(11).take(2).filter_map(|t| t.parse::<u64>().ok()).sum::<u64>();
        }
        Ok(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
    }

    /// Starts a load on all members, with `more` flags that both load clients know.
    ///
    /// # Errors
    /// [`CompareError`] if its program cannot be started.
    pub(super) fn load(
        &self,
        way: Way,
        op: Op,
        clients: u64,
        seconds: u64,
        more: &[&str],
    ) -> Result<Load, CompareError> {
        let program = match self.side {
            Side::Holdfast => self.program.clone(),
            Side::Etcd => std::env::current_exe()
                .map_err(|e| CompareError::disk("find", Path::new("this program"), &e))?,
        };
        let mut command = Command::new(&program);
        match way {
            Way::Http => command.args(["bench", "--json"]),
            Way::Binary => command.args(["bench", "--json", "--protocol", "binary"]),
            Way::Batch => command.args(["bench", "--json", "--batch", BATCH]),
            Way::Etcd => command.arg("etcd-load"),
        };
        for n in 0..MEMBERS {
            command.args(["--endpoint", &self.url(n)]);
        }
        command.args(["--op", op.word(), "--clients", &clients.to_string()]);
        command.args(["--seconds", &seconds.to_string()]).args(more).stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        Ok(Load(command.spawn().map_err(|e| CompareError::disk("start", &program, &e))?))
    }

    /// Loses the leader while clients write, and brings it back: killed, or stopped as planned.
    ///
    /// # Errors
    /// [`CompareError`] if there is no leader before, or none after.
    pub(super) fn lose_leader(&mut self, way: Way, planned: bool) -> Result<Figures, CompareError> {
        let leader = self.leader()?;
        let impatient = ["--timeout", LOSS_TIMEOUT];
        let load = self.load(way, Op::Put, LOSS_CLIENTS, 2 * LOSS_SECONDS, &impatient)?;
        sleep(Duration::from_secs(LOSS_SECONDS));
        let member = &mut self.members[leader];
        let signal = if planned { Signal::TERM } else { Signal::KILL };
        let id = Pid::from_child(member);
        kill_process(id, signal).map_err(|e| CompareError::peer("a member", "end it", e))?;
        member.wait().map_err(|e| CompareError::disk("wait for", &self.program, &e))?;
        if planned {
            self.bring_back(leader)?;
        }
        let figures = load.figures()?;
        if !planned {
            self.bring_back(leader)?;
        }
        self.leader()?;
        Ok(figures)
    }

    fn bring_back(&mut self, n: usize) -> Result<(), CompareError> {
        self.members[n] = self.spawn(u16::try_from(n).unwrap_or_default())?;
        Ok(())
    }
}
