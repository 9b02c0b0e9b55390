//! The nodes: real processes, each with an address and a disk of its own.

use crate::disk;
use crate::failure::Failure;
use crate::http::{Answer, Http};
use crate::network::{self, Network};
use crate::shim::{Shim, Told};
use crate::tools::command;
use bytes::Bytes;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};

/// How long the nodes may take to be well again after a fault.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// How long a single question waits.
const QUESTION: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(25);
/// Those for clients and for peers, and where they move to in turn: another run may be at any of them.
const PORTS: [[u16; 3]; 2] = [[7600, 7601, 7602], [7700, 7701, 7702]];

/// Where each node serves clients; the clients look here before each call.
#[derive(Clone)]
pub(crate) struct Endpoints(Arc<RwLock<Vec<SocketAddr>>>);

impl Endpoints {
    pub(crate) fn of(&self, node: usize) -> SocketAddr {
        self.0.read().unwrap_or_else(PoisonError::into_inner)[node]
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all.iter().map(|at| format!("http://{at}")).collect()
    }
}

/// What a run gives to its nodes.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// Holds logs, disks and everything else of the run.
    pub(crate) dir: PathBuf,
    /// The executable under test.
    pub(crate) program: PathBuf,
    /// What the nodes run at first, if it is another one.
    pub(crate) older: Option<PathBuf>,
    pub(crate) nodes: usize,
    /// All on addresses of loopback, in the network of the machine.
    pub(crate) loopback: bool,
    pub(crate) shim: Option<Shim>,
    /// What the shim of each node is told at first.
    pub(crate) told: Told,
    /// Faults are to meet new segments often. Each takes several syncs, which would pass for the gap of a step.
    pub(crate) small_segments: bool,
    /// More arguments for every node.
    pub(crate) with: Vec<String>,
    /// The length of the lease by which leaders read, as `holdfast cluster rules` takes it.
    pub(crate) lease: Option<String>,
}

struct Node {
    child: Option<Child>,
    program: PathBuf,
    peer: SocketAddr,
}

/// All nodes, those that are no members included.
pub(crate) struct Cluster {
    pub(crate) setup: Setup,
    pub(crate) endpoints: Endpoints,
    nodes: Vec<Node>,
}

/// Addresses on loopback, in a net where nobody uses the ports.
fn loopback(nodes: usize) -> Result<Vec<Ipv4Addr>, Failure> {
    let hosts = |net: u8| (1..=u8::MAX).take(nodes).map(move |n| Ipv4Addr::new(127, 77, net, n));
    let free = |net: &u8| {
        let ports = PORTS.as_flattened();
        hosts(*net).all(|ip| ports.iter().all(|port| TcpListener::bind((ip, *port)).is_ok()))
    };
    let net = (0..=u8::MAX).find(free);
    let net =
        net.ok_or_else(|| Failure::Environment("no free ports on 127.77.0.0/16".to_owned()))?;
    Ok(hosts(net).collect())
}

/// The same host with the next port of its kind, and after the last with the first again.
fn moved(at: SocketAddr) -> SocketAddr {
    let next = |ports: &[u16; 3]| {
        ports.iter().position(|port| *port == at.port()).map(|now| ports[(now + 1) % ports.len()])
    };
    SocketAddr::new(at.ip(), PORTS.iter().find_map(next).expect("nodes have no other ports"))
}

impl Cluster {
    /// Makes the disks; nobody runs yet.
    pub(crate) async fn new(setup: Setup) -> Result<Self, Failure> {
        let hosts = match setup.loopback {
            true => loopback(setup.nodes)?,
            false => (0..setup.nodes).map(network::address).collect(),
        };
        let program = setup.older.clone().unwrap_or_else(|| setup.program.clone());
        let node = |ip: &Ipv4Addr| Node {
            child: None,
            program: program.clone(),
            peer: SocketAddr::from((*ip, 7700)),
        };
        let nodes = hosts.iter().map(node).collect();
        let endpoints = hosts.iter().map(|ip| SocketAddr::from((*ip, 7600))).collect();
        let endpoints = Endpoints(Arc::new(RwLock::new(endpoints)));
        let cluster = Self { setup, endpoints, nodes };
        for node in 0..cluster.nodes.len() {
            let disk = cluster.disk(node);
            fs::create_dir_all(&disk).map_err(|e| wrong(&disk, &e))?;
            if !cluster.setup.loopback {
                disk::mount(&disk).await?;
            }
            cluster.setup.told.write(&cluster.told(node))?;
        }
        Ok(cluster)
    }

    pub(crate) fn disk(&self, node: usize) -> PathBuf {
        self.setup.dir.join("disks").join(network::name(node))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.setup.dir.join(format!("{}.log", network::name(node)))
    }

    /// The file that the [shim](crate::shim) of a node reads.
    pub(crate) fn told(&self, node: usize) -> PathBuf {
        self.setup.dir.join(format!("{}.shim", network::name(node)))
    }

    /// Starts a node; `more` arguments are those of `holdfast serve`.
    pub(crate) fn start(&mut self, node: usize, more: &[&str]) -> Result<(), Failure> {
        let log = File::options().create(true).append(true).open(self.log(node));
        let log = log.map_err(|e| wrong(&self.log(node), &e))?;
        let program = self.nodes[node].program.clone();
        let mut child = match self.setup.loopback {
            // Without a sandbox nobody else ends it if this process is killed.
            true => command("setpriv"),
            false => command("nsenter"),
        };
        match self.setup.loopback {
            true => child.args(["--pdeathsig", "KILL"]),
            false => child.arg(format!("--net={}", Network::namespace(node))),
        };
        let (name, data) = (network::name(node), self.disk(node).join("data"));
        let members = self.nodes.iter().enumerate();
        let members = members.map(|(n, node)| format!("{}={}", network::name(n), node.peer));
        child.arg(program).args(["serve", "--name", &name, "--data-dir"]).arg(data);
        child.args(["--http-addr", &self.endpoints.of(node).to_string()]);
        child.args(["--peer-addr", &self.nodes[node].peer.to_string(), "--insecure-peers"]);
        child.arg("--insecure-plaintext");
        // Few, so that logs are compacted and snapshots travel within seconds.
        child.args(["--snapshot-entries", "1000"]);
        if self.setup.small_segments {
            child.args(["--segment-bytes", "524288"]);
        }
        if !more.contains(&"--initial-members") {
            child.args(["--initial-members", &members.collect::<Vec<_>>().join(",")]);
        }
        if let Some(shim) = &self.setup.shim {
            child.env("LD_PRELOAD", &shim.library).env("CHAOS_SHIM", self.told(node));
        }
        let errors = log.try_clone().map_err(|e| wrong(&self.log(node), &e))?;
        child.args(&self.setup.with).args(more).stdin(Stdio::null()).stdout(log).stderr(errors);
        let child = child.spawn();
        let child =
            child.map_err(|e| Failure::Environment(format!("failed to start {name}: {e}")))?;
        self.nodes[node].child = Some(child);
        Ok(())
    }

    /// The address of a node for other nodes.
    pub(crate) fn peer(&self, node: usize) -> SocketAddr {
        self.nodes[node].peer
    }

    /// From its next start on a node has other ports.
    pub(crate) fn move_ports(&mut self, node: usize) {
        let mut all = self.endpoints.0.write().unwrap_or_else(PoisonError::into_inner);
        let at = all[node];
        all[node] = moved(at);
        self.nodes[node].peer = moved(self.nodes[node].peer);
    }

    /// From its next start on a node runs the executable under test.
    pub(crate) fn upgrade(&mut self, node: usize) {
        self.nodes[node].program.clone_from(&self.setup.program);
    }

    pub(crate) fn signal(&self, node: usize, signal: Signal) -> Result<(), Failure> {
        let pid = self.nodes[node].child.as_ref().and_then(Child::id);
        let pid = pid.and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let sent = pid.map(|pid| kill_process(pid, signal));
        sent.and_then(Result::ok).ok_or_else(|| self.ended_early(node, "it was to be signalled"))
    }

    fn ended_early(&self, node: usize, how: &str) -> Failure {
        let (name, log) = (network::name(node), self.log(node));
        let text = fs::read_to_string(&log).unwrap_or_default();
        let last = text.lines().last().unwrap_or("it logged nothing").to_owned();
        Failure::Found(format!("{name} exited unexpectedly ({how}): {last}"))
    }

    /// Ends a process, and gives it no chance to do anything before.
    pub(crate) async fn kill(&mut self, node: usize) -> Result<(), Failure> {
        self.signal(node, Signal::KILL)?;
        self.wait(node).await.map(drop)
    }

    /// Ends a process in good order.
    pub(crate) async fn stop(&mut self, node: usize) -> Result<(), Failure> {
        self.signal(node, Signal::TERM)?;
        self.left(node).await
    }

    /// Waits until a process has ended in good order.
    pub(crate) async fn left(&mut self, node: usize) -> Result<(), Failure> {
        let status = self.wait(node).await?;
        match status.success() {
            true => Ok(()),
            false => Err(self.ended_early(node, &status.to_string())),
        }
    }

    async fn wait(&mut self, node: usize) -> Result<std::process::ExitStatus, Failure> {
        let name = network::name(node);
        let stays = || Failure::Found(format!("{name} did not exit within {PATIENCE:?}"));
        let mut child = self.nodes[node].child.take().ok_or_else(stays)?;
        let ended = tokio::time::timeout(PATIENCE, child.wait()).await.map_err(|_| stays())?;
        ended.map_err(|e| Failure::Environment(format!("{name}: {e}")))
    }

    /// Nobody has ended who was not told to.
    pub(crate) fn all_run(&mut self) -> Result<(), Failure> {
        for node in 0..self.nodes.len() {
            let ended = self.nodes[node].child.as_mut().and_then(|child| child.try_wait().ok()?);
            if let Some(status) = ended {
                return Err(self.ended_early(node, &status.to_string()));
            }
        }
        Ok(())
    }

    pub(crate) fn runs(&self, node: usize) -> bool {
        self.nodes[node].child.is_some()
    }

    /// Removes all that a node that does not run has stored.
    pub(crate) fn wipe(&self, node: usize) -> Result<(), Failure> {
        let data = self.disk(node).join("data");
        fs::remove_dir_all(&data).map_err(|e| wrong(&data, &e))
    }

    /// Asks one node.
    pub(crate) async fn get(&self, node: usize, path: &str) -> Option<Answer> {
        Http::default()
            .ask(self.endpoints.of(node), ("GET", path), Bytes::new(), QUESTION)
            .await
            .ok()
    }

    /// Waits until every node that runs is ready, and returns how long that took.
    pub(crate) async fn well(&mut self) -> Result<Duration, Failure> {
        let begun = Instant::now();
        for node in 0..self.nodes.len() {
            while self.runs(node) {
                self.all_run()?;
                let said = self.get(node, "/readyz").await;
                if said.as_ref().is_some_and(|said| said.status == 200) {
                    break;
                }
                if begun.elapsed() > PATIENCE {
                    let why =
                        said.map(|said| String::from_utf8_lossy(&said.body).trim().to_owned());
                    let (name, why) = (network::name(node), why.unwrap_or("no answer".to_owned()));
                    return Err(Failure::Found(format!(
                        "{name} is not ready {PATIENCE:?} after the fault was over: {why}"
                    )));
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
        Ok(begun.elapsed())
    }

    /// Asks for a change of one member.
    pub(crate) async fn wish(&self, about: usize, verb: &str) -> Result<(), Failure> {
        self.order(about, &[verb, &network::name(about)]).await
    }

    /// True if a node leads and answers linearizable reads alone.
    pub(crate) async fn has_lease(&self) -> bool {
        for node in (0..self.nodes.len()).filter(|node| self.runs(*node)) {
            let said = self.get(node, "/metrics").await.map(|said| said.body).unwrap_or_default();
            if String::from_utf8_lossy(&said).lines().any(|line| line == "holdfast_lease 1") {
                return true;
            }
        }
        false
    }

    /// Admits the clients, which have no credentials and run on another host than the nodes.
    pub(crate) async fn open(&self) -> Result<(), Failure> {
        let mut asked = command(&self.setup.program.to_string_lossy());
        asked.args(["cluster", "open", "--timeout", "60", "--data-dir"]);
        asked.arg(self.disk(0).join("data"));
        Self::run_order(asked, &["open"]).await
    }

    /// Runs `holdfast cluster` against the nodes that run, beginning with another one than `about`.
    pub(crate) async fn order(&self, about: usize, words: &[&str]) -> Result<(), Failure> {
        let nodes = self.nodes.len();
        let mut asked = command(&self.setup.program.to_string_lossy());
        asked.arg("cluster").args(words).args(["--timeout", "60"]);
        let others = (1..=nodes).map(|next| (about + next) % nodes).filter(|node| self.runs(*node));
        for node in others {
            asked.args(["--endpoint", &format!("http://{}", self.endpoints.of(node))]);
        }
        Self::run_order(asked, words).await
    }

    async fn run_order(mut asked: Command, words: &[&str]) -> Result<(), Failure> {
        let output = asked.output().await;
        let output = output
            .map_err(|e| Failure::Environment(format!("cannot run `holdfast cluster`: {e}")))?;
        let said = String::from_utf8_lossy(&output.stderr);
        let why = format!("`holdfast cluster {}` failed: {}", words.join(" "), said.trim());
        match output.status.code() {
            Some(0) => Ok(()),
            // It has refused its arguments, which says nothing against the nodes.
            Some(2) if words.first() == Some(&"rules") => Err(Failure::Usage(why)),
            _ => Err(Failure::Found(why)),
        }
    }

    /// Waits until all nodes that run hold the same state, and returns its index.
    pub(crate) async fn agree(&self) -> Result<u64, Failure> {
        let until = Instant::now() + PATIENCE;
        loop {
            let mut states = Vec::new();
            for node in (0..self.nodes.len()).filter(|node| self.runs(*node)) {
                let said = self.get(node, "/v1/status?scope=local").await;
                let said = said.map(|said| said.json()).unwrap_or_default();
                states.push((said["applied"].as_u64(), said["digest"].clone()));
            }
            match states.first() {
                Some((Some(applied), digest))
                    if !digest.is_null() && states.iter().all(|state| *state == states[0]) =>
                {
                    return Ok(*applied);
                }
                _ if Instant::now() > until => {
                    return Err(Failure::Found(format!(
                        "the states of the nodes differ: {states:?}"
                    )));
                }
                _ => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// Ends all processes, and copies what would vanish with the sandbox.
    pub(crate) fn keep(&self) -> Result<(), Failure> {
        for node in 0..self.nodes.len() {
            let (from, to) = (self.disk(node).join("data"), self.setup.dir.join("data"));
            // One that has ended already is the reason why this is called.
            drop(self.signal(node, Signal::KILL));
            if !self.setup.loopback && from.is_dir() {
                disk::copy(&from, &to.join(network::name(node))).map_err(|e| wrong(&from, &e))?;
            }
        }
        Ok(())
    }
}

pub(crate) fn wrong(path: &Path, e: &std::io::Error) -> Failure {
    Failure::Environment(format!("{}: {e}", path.display()))
}
