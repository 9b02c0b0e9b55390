//! A three-broker test cluster, with client and operator helpers.

use crate::wire::{Reply, ask};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub(crate) const NODES: [u8; 3] = [1, 2, 3];
const PATIENCE: Duration = Duration::from_secs(120);
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(50);
/// Elections start after one to two seconds. More would slow every stop, because the last leader tries to hand over.
pub(crate) const ELECTION: Duration = Duration::from_secs(1);

pub(crate) struct Cluster {
    /// The guard of n1. The others keep theirs, because any restart without it can lose records.
    guard: &'static str,
    election: Duration,
    net: (String, TcpListener),
    brokers: [Option<Child>; 3],
    dir: TempDir,
}

/// The first three octets of some loopback addresses, and a listener that reserves them.
pub(crate) fn reserve_addresses() -> (String, TcpListener) {
    let claim = |net| TcpListener::bind(format!("{net}.254:7900")).ok().map(|held| (net, held));
    let mut nets = (0..=u8::MAX).map(|third| format!("127.78.{third}"));
    nets.find_map(claim).expect("free addresses on loopback")
}

/// The status and the body of the response to one HTTP request.
pub(crate) fn request(at: &str, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
    let mut stream = TcpStream::connect(at).ok()?;
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let head = format!("{method} {path} HTTP/1.0\r\nHost: {at}\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).ok()?;
    let response = std::io::read_to_string(stream).ok()?;
    let json = serde_json::from_str(response.split_once("\r\n\r\n")?.1).unwrap_or_default();
    Some((response.split(' ').nth(1)?.parse().ok()?, json))
}

impl Cluster {
    pub(crate) fn new(guard: &'static str) -> Self {
        Self::over(tempfile::tempdir().expect("a directory"), guard, ELECTION)
    }

    /// Starts the brokers on the data in `dir`.
    pub(crate) fn over(dir: TempDir, guard: &'static str, election: Duration) -> Self {
        let mut cluster =
            Self { guard, election, net: reserve_addresses(), brokers: [None, None, None], dir };
        NODES.into_iter().for_each(|node| cluster.start(node));
        NODES.into_iter().for_each(|node| cluster.await_ready(node));
        cluster
    }

    pub(crate) fn data(&self, node: u8) -> PathBuf {
        self.dir.path().join(format!("n{node}"))
    }

    /// The broker's log output since its last start.
    pub(crate) fn log(&self, node: u8) -> String {
        fs::read_to_string(self.data(node).with_extension("log")).unwrap_or_default()
    }

    pub(crate) fn start(&mut self, node: u8) {
        let net = &self.net.0;
        let all = |port| NODES.map(|node| format!("n{node}={net}.{node}:{port}")).join(",");
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast-broker"));
        command.args(["--name", &format!("n{node}"), "--data-dir"]).arg(self.data(node));
        command.args(["--brokers", &all(7900), "--initial-members", &all(7700)]);
        command.args(["--http-addr", &format!("{net}.{node}:7600"), "--cluster-state", "new"]);
        let guard = if node == 1 { self.guard } else { "on" };
        command.args(["--guard", guard, "--stop-with-stdin", "--insecure-loopback"]);
        command.args(["--election-min-ms", &self.election.as_millis().to_string()]);
        let log = File::create(self.data(node).with_extension("log")).expect("a log");
        let child = command.stdin(Stdio::piped()).stderr(log).spawn().expect("it starts");
        self.brokers[usize::from(node - 1)] = Some(child);
    }

    fn take(&mut self, node: u8) -> Child {
        self.brokers[usize::from(node - 1)].take().expect("it runs")
    }

    pub(crate) fn kill(&mut self, node: u8) {
        let mut child = self.take(node);
        child.kill().and_then(|()| child.wait()).expect("it ends");
    }

    /// Stops a broker gracefully. Waiting for it closes its standard input.
    pub(crate) fn stop(&mut self, node: u8) {
        assert!(self.take(node).wait().expect("it ends").success(), "{}", self.log(node));
    }

    pub(crate) fn eventually<T>(&self, what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
        let until = Instant::now() + PATIENCE;
        loop {
            if let Some(found) = attempt() {
                return found;
            }
            let logs = || NODES.map(|node| self.log(node)).join("\n");
            assert!(Instant::now() < until, "never came about: {what}\n{}", logs());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Calls the API of a node until it succeeds.
    pub(crate) fn call(&self, node: u8, method: &str, path: &str, body: &Value) -> Value {
        let mut was_unsure = false;
        self.eventually(&format!("{method} {path}"), || {
            let (status, json) =
                request(&format!("{}.{node}:7600", self.net.0), method, path, body)?;
            // If an earlier attempt may have taken effect, "already done" counts as success.
            let done = matches!(status, 200 | 201) || was_unsure && matches!(status, 404 | 409);
            was_unsure |= json["may_commit"] == true;
            done.then_some(json)
        })
    }

    /// Asks a node to move a partition, without waiting for the end of the move.
    pub(crate) fn start_move(&self, node: u8, topic: &str, to: u8) {
        let (at, path) = (
            format!("{}.{node}:7600", self.net.0),
            format!("/v1/partitions/{topic}/0/move?to=n{to}"),
        );
        let send = || request(&at, "POST", &format!("{path}&timeout_ms=300"), &Value::Null);
        self.eventually("the move starts", || send().filter(|(status, _)| *status == 202));
    }

    pub(crate) fn await_ready(&self, node: u8) {
        self.call(node, "GET", "/readyz", &Value::Null);
    }

    /// The index up to which everything is committed by now.
    pub(crate) fn committed(&self, node: u8) -> u64 {
        let listed = self.call(node, "GET", "/v1/links?level=linearizable", &Value::Null);
        listed["applied"].as_u64().expect("an index")
    }

    /// Makes a topic whose only partition is on this node.
    pub(crate) fn create(&self, topic: &str, owner: u8) {
        self.call(1, "POST", "/v1/topics", &json!({ "name": topic, "partitions": 1 }));
        self.move_to(topic, owner);
    }

    /// The address of the partition of the topic's current incarnation.
    pub(crate) fn address(&self, topic: &str) -> String {
        let found = self.call(1, "GET", &format!("/v1/topics/{topic}"), &Value::Null);
        format!("{topic}/0@{}", found["incarnation"])
    }

    pub(crate) fn move_to(&self, topic: &str, owner: u8) {
        let path = format!("/v1/partitions/{topic}/0/move?to=n{owner}");
        self.call(1, "POST", &path, &Value::Null);
        self.granted(owner, &format!("read {topic}/0 0"));
    }

    pub(crate) fn broker(&self, node: u8) -> String {
        format!("{}.{node}:7900", self.net.0)
    }

    pub(crate) fn ask(&self, node: u8, request: &str) -> Result<Reply, String> {
        ask(&self.broker(node), request).unwrap_or_else(|why| Err(why.to_string()))
    }

    /// Retries a request until the broker accepts it.
    pub(crate) fn granted(&self, node: u8, request: &str) -> (u64, Vec<String>) {
        self.eventually(request, || self.ask(node, request).ok())
    }

    /// The records of a topic at the broker that owns it, once this one is among them.
    pub(crate) fn read_through(&self, node: u8, topic: &str, last: &str) -> Vec<String> {
        let mut texts = Vec::new();
        self.eventually(&format!("{last} in {topic}"), || {
            let (length, lines) =
                self.ask(node, &format!("read {topic}/0 {}", texts.len())).ok()?;
            texts.extend(lines.iter().filter_map(|line| Some(line.split_once(' ')?.1.to_owned())));
            (texts.len() as u64 == length && texts.iter().any(|text| text == last)).then_some(())
        });
        texts
    }

    /// Waits until a broker has reconciled a state that includes `index`. Returns its applied index
    /// after its first pass.
    pub(crate) fn await_pass(&self, node: u8, index: u64) -> u64 {
        let passed = || self.ask(node, "passes").ok().filter(|(newest, _)| *newest >= index);
        let (_, first) = self.eventually("a pass over the newest state", passed);
        first.last().and_then(|index| index.parse().ok()).expect("an index")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop the brokers before their directories are removed and their addresses are reused.
        let running = NODES.map(|node| self.brokers[usize::from(node - 1)].is_some());
        NODES.into_iter().zip(running).filter(|(_, runs)| *runs).for_each(|(n, _)| self.kill(n));
    }
}
