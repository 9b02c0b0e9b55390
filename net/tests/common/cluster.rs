//! Nodes that a test starts and stops individually.

use super::{
    Command, Process, binary, disk, eventually, free_ports, holdfast, http, json, kill, listens,
    stderr, stdout,
};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

/// The largest cluster of a test.
pub(crate) const NODES: u16 = 5;

/// A new node writes two segments, so tests use small ones. This size still fits the largest entry.
pub(crate) const SEGMENT_BYTES: &str = "2097152";

/// Overrides [`trusting_serve`], so that a node has the default.
pub(crate) const CLOSED: &str = "--insecure-loopback=false";

/// Adds `serve` to a program, for a node that the test can call without credentials. This is a variable, because a
/// released binary would reject the flag.
pub(crate) fn trusting_serve(program: &mut Command) -> &mut Command {
    program.arg("serve").env("HOLDFAST_INSECURE_LOOPBACK", "true")
}

/// Adds `serve` to a program, with HTTP on `port` and the peer listener on the next port. The node
/// knows only n1, at the peer address `first`.
pub(crate) fn serve(
    mut program: Command,
    name: &str,
    data: &Path,
    port: u16,
    first: &str,
) -> Command {
    trusting_serve(&mut program).args(["--name", name, "--data-dir"]).arg(data);
    program.env("HOLDFAST_SEGMENT_BYTES", SEGMENT_BYTES);
    program.args(["--http-addr", &address(port), "--peer-addr", &address(port + 1)]);
    program.arg(format!("--initial-members=n1={first}"));
    program
}

/// The command of a node with this list of members and HTTP on `port`. Other settings have their defaults.
pub(crate) fn serve_among(
    name: &str,
    members: &str,
    port: u16,
    data: &Path,
    more: &[&str],
) -> Command {
    let mut command = binary();
    trusting_serve(&mut command).args(["--name", name, "--initial-members", members]);
    command.args(["--http-addr", &address(port)]).args(more);
    command.arg("--data-dir").arg(data);
    command
}

/// The command that bootstraps a cluster of one node, and its HTTP port.
pub(crate) fn single_command(program: Command, data: &Path, more: &[&str]) -> (Command, u16) {
    let port = free_ports(2);
    let mut command = serve(program, "n1", data, port, &address(port + 1));
    command.args(["--cluster-state", "new"]).args(more);
    (command, port)
}

/// Bootstraps a cluster of one node and waits until it is ready.
pub(crate) fn single(data: &Path, more: &[&str]) -> (Process, u16) {
    let (command, port) = single_command(binary(), data, more);
    let node = Process::start(command);
    wait_ready(port);
    (node, port)
}

pub(crate) fn wait_ready(port: u16) {
    eventually(&format!("the node at port {port} is ready"), || {
        (listens(port) && http(port, "GET", "/readyz", b"").0 == 200).then_some(())
    });
}

/// Waits until a node is not ready, for a reason that contains all of these words.
pub(crate) fn wait_not_ready(port: u16, words: &[&str]) -> String {
    eventually(&format!("the node at port {port} reports {words:?}"), || {
        let (status, why) = listens(port).then(|| http(port, "GET", "/readyz", b""))?;
        (status == 503 && words.iter().all(|word| why.contains(word))).then_some(why)
    })
}

/// The status that a node reports about itself, if it listens.
pub(crate) fn local_status(port: u16) -> Option<Value> {
    if !listens(port) {
        return None;
    }
    serde_json::from_str(&http(port, "GET", "/v1/status?scope=local", b"").1).ok()
}

pub(crate) fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Up to [`NODES`] nodes. Node 0 is named n1. Methods for "all" nodes mean the first three.
pub(crate) struct Cluster {
    pub(crate) dir: PathBuf,
    /// The HTTP port of node 0. Those of the other nodes follow it.
    pub(crate) port: u16,
    peer_ports: [u16; NODES as usize],
    /// Flags for every node that starts without a configuration file.
    flags: &'static [&'static str],
    pub(crate) nodes: [Option<Process>; NODES as usize],
}

impl Cluster {
    /// Reserves ports and starts nothing.
    pub(crate) fn new(dir: &Path) -> Self {
        let (port, peer_ports) = (free_ports(NODES), std::array::from_fn(|_| free_ports(1)));
        Self { dir: dir.to_owned(), port, peer_ports, flags: &[], nodes: Default::default() }
    }

    /// Writes configuration files for `run/n1` to `run/n3` in `dir`, which may be empty. Each node
    /// takes a snapshot after 100 entries and has small segments, so a short test sees compaction.
    pub(crate) fn over(dir: &Path) -> Self {
        Self::configured(dir, "snapshot_entries = 100")
    }

    /// Like [`Self::over`], for nodes that write snapshots on demand, and keep no log that nobody needs.
    pub(crate) fn on_demand(dir: &Path) -> Self {
        Self::configured(dir, "kept_entries = 1")
    }

    /// Bootstraps three nodes with the configuration of [`Self::on_demand`].
    pub(crate) fn without_snapshots(dir: &Path) -> Self {
        let mut cluster = Self::on_demand(dir);
        (0..3).for_each(|node| _ = cluster.start(node, binary(), &["--cluster-state", "new"]));
        cluster.all_ready();
        cluster
    }

    fn configured(dir: &Path, setting: &str) -> Self {
        let cluster = Self::new(&dir.join("run"));
        fs::create_dir_all(&cluster.dir).expect("a directory");
        let members = [0, 1, 2].map(|node| {
            let (name, peer, url) = (Self::name(node), cluster.peer(node), cluster.url(node));
            format!("[[initial_members]]\nname = {name:?}\npeer = {peer:?}\nhttp = {url:?}\n")
        });
        for node in 0..3 {
            let config = format!(
                "name = {:?}\ndata_dir = {:?}\nhttp_addr = {:?}\n{setting}\nsegment_bytes = 65536\n{}",
                Self::name(node),
                cluster.data(node),
                address(cluster.port + node),
                members.concat()
            );
            fs::write(cluster.data(node).with_extension("toml"), config).expect("written");
        }
        cluster
    }

    /// Bootstraps three nodes with the configuration of [`Self::over`].
    pub(crate) fn of_three(dir: &Path, more: &[&str]) -> Self {
        Self::of_programs(dir, [binary(), binary(), binary()], [more; 3])
    }

    /// Like [`Self::of_three`], but only n3 gets the flags.
    pub(crate) fn with_flags_on_n3(dir: &Path, more: &[&str]) -> Self {
        Self::of_programs(dir, [binary(), binary(), binary()], [&[], &[], more])
    }

    /// Like [`Self::of_three`], with a program and flags for each node.
    pub(crate) fn of_programs(dir: &Path, programs: [Command; 3], flags: [&[&str]; 3]) -> Self {
        let mut cluster = Self::over(dir);
        for (node, program) in (0..3_u16).zip(programs) {
            let more = flags[usize::from(node)];
            cluster.start(node, program, &[&["--cluster-state", "new"], more].concat());
        }
        cluster.all_ready();
        cluster
    }

    /// Bootstraps one node. It and all nodes that join it get these flags.
    pub(crate) fn of_one(dir: &Path, flags: &'static [&'static str]) -> Self {
        let mut cluster = Self { flags, ..Self::new(dir) };
        cluster.start_seeded(0, &["--cluster-state", "new"]);
        cluster.ready(0);
        cluster
    }

    /// Bootstraps one node, and lets two more join it.
    pub(crate) fn grown(dir: &Path) -> Self {
        let mut cluster = Self::of_one(dir, &[]);
        cluster.grow_to_three();
        cluster
    }

    pub(crate) fn grow_to_three(&mut self) {
        for node in [1, 2] {
            self.start_seeded(node, &[]);
            self.cluster(0, &["join", &Self::name(node)]);
            self.ready(node);
        }
    }

    pub(crate) fn name(node: u16) -> String {
        format!("n{}", node + 1)
    }

    pub(crate) fn data(&self, node: u16) -> PathBuf {
        self.dir.join(Self::name(node))
    }

    fn url(&self, node: u16) -> String {
        format!("http://{}", address(self.port + node))
    }

    pub(crate) fn peer(&self, node: u16) -> String {
        address(self.peer_ports[usize::from(node)])
    }

    /// Gives a node another peer address for its next start.
    pub(crate) fn relocate(&mut self, node: u16) {
        self.peer_ports[usize::from(node)] = free_ports(1);
    }

    /// The value of `--initial-members` for all nodes.
    pub(crate) fn list(&self) -> String {
        [0, 1, 2].map(|node| format!("{}={}", Self::name(node), self.peer(node))).join(",")
    }

    /// Starts a node with its configuration file.
    pub(crate) fn start(&mut self, node: u16, mut program: Command, more: &[&str]) -> &Process {
        let config = self.data(node).with_extension("toml");
        trusting_serve(&mut program).arg("--config").arg(config).args(more);
        self.nodes[usize::from(node)].insert(Process::start(program))
    }

    pub(crate) fn start_all(&mut self) {
        (0..3).for_each(|node| _ = self.start(node, binary(), &[]));
    }

    /// Starts a node without a configuration file or a list of members.
    pub(crate) fn serve(&mut self, node: u16, more: &[&str]) {
        self.launch(node, binary(), &Self::name(node), more);
    }

    /// Starts a node that knows only the address of n1.
    pub(crate) fn start_seeded(&mut self, node: u16, more: &[&str]) {
        self.start_as(node, binary(), &Self::name(node), more);
    }

    /// Like [`Self::start_seeded`], with another program or name.
    pub(crate) fn start_as(&mut self, node: u16, program: Command, name: &str, more: &[&str]) {
        let seed = format!("n1={}", self.peer(0));
        self.launch(node, program, name, &[&["--initial-members", &seed], more].concat());
    }

    fn launch(&mut self, node: u16, mut command: Command, name: &str, more: &[&str]) {
        trusting_serve(&mut command).args(["--name", name, "--data-dir"]).arg(self.data(node));
        command.args(["--http-addr", &address(self.port + node), "--peer-addr", &self.peer(node)]);
        command.env("HOLDFAST_SEGMENT_BYTES", SEGMENT_BYTES).args(self.flags).args(more);
        self.nodes[usize::from(node)] = Some(Process::start(command));
    }

    pub(crate) fn node(&self, node: u16) -> &Process {
        self.nodes[usize::from(node)].as_ref().expect("it was started")
    }

    /// Asks a node to stop, and waits until it has.
    pub(crate) fn stop(&mut self, node: u16) {
        self.stop_with_log(node);
    }

    /// Like [`Self::stop`], and returns what the node has logged.
    pub(crate) fn stop_with_log(&mut self, node: u16) -> String {
        let mut process = self.nodes[usize::from(node)].take().expect("it was started");
        kill(process.pid(), Signal::TERM);
        assert_eq!(process.ended(), Some(0), "n{}: {}", node + 1, process.text());
        process.text()
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, node: u16) {
        drop(self.nodes[usize::from(node)].take().expect("it was started"));
    }

    /// Kills a node and removes its data directory.
    pub(crate) fn wipe(&mut self, node: u16) {
        self.kill(node);
        disk::remove_dir_all(self.data(node)).expect("removed");
    }

    pub(crate) fn stop_all(&mut self) {
        (0..3).for_each(|node| self.stop(node));
    }

    /// Waits until a node is ready.
    pub(crate) fn ready(&self, node: u16) {
        wait_ready(self.port + node);
    }

    pub(crate) fn all_ready(&self) {
        (0..3).for_each(|node| self.ready(node));
    }

    pub(crate) fn local_status(&self, node: u16) -> Option<Value> {
        local_status(self.port + node)
    }

    /// `args`, and the endpoints of all three.
    pub(crate) fn args(&self, args: &[&str]) -> Vec<String> {
        let endpoints = (0..3).flat_map(|node| ["--endpoint".to_owned(), self.url(node)]);
        args.iter().map(|arg| (*arg).to_owned()).chain(endpoints).collect()
    }

    /// Sends a request, and retries while the node is unavailable.
    pub(crate) fn call(&self, node: u16, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, text) = eventually(&format!("an answer to {method} {path}"), || {
            Some(http(self.port + node, method, path, body.as_bytes()))
                .filter(|response| response.0 < 502)
        });
        (status, serde_json::from_str(&text).expect("JSON"))
    }

    pub(crate) fn run(&self, args: &[&str]) -> Output {
        holdfast(&self.args(args).iter().map(String::as_str).collect::<Vec<_>>())
    }

    pub(crate) fn json(&self, args: &[&str]) -> Value {
        json(&self.args(args).iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Runs a command that must succeed, and returns what it printed.
    pub(crate) fn must(&self, args: &[&str]) -> String {
        let output = self.run(args);
        assert!(output.status.success(), "{args:?}: {}", stderr(&output));
        stdout(&output)
    }

    /// Runs `holdfast` against one node.
    pub(crate) fn run_at(&self, node: u16, args: &[&str]) -> Output {
        let endpoint = self.url(node);
        holdfast(&[args, &["--endpoint", &endpoint]].concat())
    }

    /// Runs `holdfast cluster` against one node.
    pub(crate) fn cluster(&self, node: u16, args: &[&str]) -> Value {
        let output =
            self.run_at(node, &[&["cluster"], args, &["--timeout", "60", "--json"]].concat());
        assert!(output.status.success(), "{args:?}: {}", stderr(&output));
        serde_json::from_slice(&output.stdout).expect("JSON on standard output")
    }

    /// Name and role of each member, as one node reports them.
    pub(crate) fn roles(&self, node: u16) -> Vec<(String, String)> {
        let status = self.cluster(node, &["status"]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let members = status["members"].as_array().expect("members").iter();
        let mut roles: Vec<_> = members.map(|m| (text(&m["name"]), text(&m["role"]))).collect();
        roles.sort();
        roles
    }

    pub(crate) fn voters(&self, node: u16) -> Vec<String> {
        let voters = self.roles(node).into_iter().filter(|(_, role)| role == "voter");
        voters.map(|(name, _)| name).collect()
    }

    /// Waits until a removed node has logged its removal and exited cleanly.
    pub(crate) fn has_left(&mut self, node: u16) {
        let mut process = self.nodes[usize::from(node)].take().expect("it was started");
        assert_eq!(process.ended(), Some(0), "{}", process.text());
        assert!(process.text().contains("was removed from the cluster"), "{}", process.text());
    }
}

/// Starts the only voter of a cluster over its data, and waits until it is ready; with its HTTP port.
pub(crate) fn lone(data: &Path) -> (Process, u16) {
    lone_with("n1", data, &[])
}

/// As [`lone`], with a name and more flags.
pub(crate) fn lone_with(name: &str, data: &Path, more: &[&str]) -> (Process, u16) {
    let port = free_ports(2);
    let mut node = serve(binary(), name, data, port, &address(port + 1));
    node.args(["--segment-bytes", "65536"]).args(more);
    let node = Process::start(node);
    eventually(&format!("{} is ready", data.display()), || {
        (listens(port) && http(port, "GET", "/readyz", b"").1 == "ready\n").then_some(())
    });
    (node, port)
}
