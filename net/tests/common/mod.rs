//! Real processes for the tests of this folder.
#![allow(dead_code, reason = "each test file uses its own part of this module")]

mod cluster;
mod files;

pub(crate) use cluster::{
    Cluster, NODES, address, local_status, serve, serve_among, single, single_after,
    single_command, wait_not_ready, wait_ready,
};
pub(crate) use files::{
    contents, copy_dir, damage_entries, damage_headers, flip, is_stored, log_dump, text,
};
use holdfast_client::Options;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long anything may take before a test fails.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
pub(crate) const PASSWORD: &str = "correct horse battery";
/// Shell words for [`binary_after`]. A file size limit simulates a full disk, and needs no privileges. Blocks have
/// 512 bytes in some shells and 1024 in others, so the limit is 2 MiB or 4.
pub(crate) const SMALL_DISK: &str = "trap '' XFSZ; ulimit -f 4096; ";

/// Client options with [`PATIENCE`] as the timeout.
pub(crate) fn patient_options() -> Options {
    Options { timeout: PATIENCE, ..Options::default() }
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

/// Runs the binary to its end.
pub(crate) fn holdfast(args: &[&str]) -> Output {
    binary().args(args).output().expect("the binary runs")
}

/// Runs a command to its end with this on its standard input.
pub(crate) fn feed(command: &mut Command, input: &[u8]) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    // A command that rejects its input or needs none may exit before it has read all of it.
    drop(child.stdin.take().expect("piped").write_all(input));
    child.wait_with_output().expect("it ends")
}

/// Runs the binary with this on its standard input, and a home of its own.
pub(crate) fn fed(home: &Path, args: &[&str], input: &str) -> Output {
    feed(binary().args(args).env("XDG_CONFIG_HOME", home), input.as_bytes())
}

/// Asserts that a command succeeded, and returns its trimmed standard output.
#[track_caller]
pub(crate) fn done(output: &Output) -> String {
    assert!(output.status.success(), "{}{}", stdout(output), stderr(output));
    stdout(output).trim().to_owned()
}

pub(crate) fn parse_json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|e| panic!("{e}: {text}"))
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Runs the binary, demands success, and returns its standard output as JSON.
pub(crate) fn json(args: &[&str]) -> Value {
    let output = holdfast(args);
    assert!(output.status.success(), "{args:?}: {}{}", stdout(&output), stderr(&output));
    serde_json::from_slice(&output.stdout).expect("JSON on standard output")
}

/// Retries `attempt` until it returns a value.
pub(crate) fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let until = Instant::now() + PATIENCE;
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(Instant::now() < until, "not within {PATIENCE:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Waits until a log file contains `text`.
pub(crate) fn wait_for_log(file: &Path, text: &str) {
    eventually(text, || std::fs::read_to_string(file).ok().filter(|log| log.contains(text)));
}

/// Waits until a node has written the secret that gives access to the owner of its data directory.
pub(crate) fn wait_for_owner(data: &Path) {
    eventually("access.json is written", || data.join("access.json").exists().then_some(()));
}

/// The first of `count` consecutive free ports. The process id keeps concurrent test binaries
/// apart.
pub(crate) fn free_ports(count: u16) -> u16 {
    static NEXT: Mutex<u16> = Mutex::new(0);
    let mut next = NEXT.lock().expect("unpoisoned");
    // Stay below the ephemeral ports, which any connection may take.
    let start = 16_000 + u16::try_from(std::process::id() % 500).expect("below 500") * 20;
    loop {
        let base = start + *next;
        *next += count;
        assert!(*next < 5000, "no free ports");
        if (base..base + count).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            return base;
        }
    }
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

    pub(crate) fn start(mut command: Command) -> Self {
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

    pub(crate) fn text(&self) -> String {
        self.lines().join("\n")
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

    /// Sends SIGTERM, and asserts that the process exits cleanly.
    #[track_caller]
    pub(crate) fn stop(&mut self) {
        kill(self.pid(), rustix::process::Signal::TERM);
        assert_eq!(self.ended(), Some(0), "{}", self.text());
    }

    pub(crate) fn wait_for_line(&self, what: &str, wanted: impl Fn(&str) -> bool) -> String {
        let until = Instant::now() + PATIENCE;
        loop {
            if let Some(line) = self.lines().into_iter().find(|line| wanted(line)) {
                return line;
            }
            assert!(
                Instant::now() < until,
                "not within {PATIENCE:?}: {what}; it said:\n{}",
                self.text()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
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

/// A cluster under `holdfast dev`.
pub(crate) struct Dev {
    pub(crate) process: Process,
    pub(crate) http: u16,
    pub(crate) nodes: u16,
    /// The CA certificate file, with `--tls`.
    pub(crate) ca: Option<String>,
}

impl Dev {
    pub(crate) fn start(dir: &Path, nodes: u16, more: &[&str]) -> Self {
        let http = free_ports(2 * nodes);
        Self::start_at(dir, nodes, http, more)
    }

    /// Starts a cluster in a temporary directory, which the caller must keep while the cluster runs.
    pub(crate) fn temporary(nodes: u16, more: &[&str]) -> (tempfile::TempDir, Self) {
        let dir = tempfile::tempdir().expect("a directory");
        let dev = Self::start(dir.path(), nodes, more);
        (dir, dev)
    }

    pub(crate) fn start_at(dir: &Path, nodes: u16, http: u16, more: &[&str]) -> Self {
        let mut command = binary();
        command.arg("dev").arg("--dir").arg(dir).args(more).args([
            "--nodes",
            &nodes.to_string(),
            "--http-base",
            &http.to_string(),
            "--peer-base",
            &(http + nodes).to_string(),
        ]);
        if !more.iter().any(|it| it.starts_with("--segment-") || it.starts_with("--snapshot-")) {
            command.args(["--segment-bytes", cluster::SEGMENT_BYTES]);
        }
        let mut process = Process::start(command);
        eventually("dev is ready", || {
            let ended = process.child.try_wait().expect("a child");
            assert!(ended.is_none(), "dev ended early: {}", process.text());
            process.lines().iter().any(|line| line == "ready").then_some(())
        });
        let ca = dir.join("tls/ca.crt").to_str().expect("UTF-8").to_owned();
        Self { process, http, nodes, ca: more.contains(&"--tls").then_some(ca) }
    }

    pub(crate) fn url(&self, node: u16) -> String {
        let scheme = if self.ca.is_some() { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}", self.http + node)
    }

    pub(crate) fn peer_port(&self, node: u16) -> u16 {
        self.http + self.nodes + node
    }

    /// `args` and an endpoint for every node, beginning with `first`.
    pub(crate) fn args(&self, first: u16, args: &[&str]) -> Vec<String> {
        let mut all: Vec<String> = args.iter().map(|a| (*a).to_owned()).collect();
        for i in 0..self.nodes {
            all.push("--endpoint".to_owned());
            all.push(self.url((first + i) % self.nodes));
        }
        if let Some(ca) = &self.ca {
            all.extend(["--ca".to_owned(), ca.clone()]);
        }
        all
    }

    pub(crate) fn json(&self, args: &[&str]) -> Value {
        let all = self.args(0, args);
        json(&all.iter().map(String::as_str).collect::<Vec<_>>())
    }

    pub(crate) fn run(&self, args: &[&str]) -> Output {
        let all = self.args(0, args);
        holdfast(&all.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Runs a command that must succeed, and returns what it printed.
    pub(crate) fn must(&self, args: &[&str]) -> String {
        let output = self.run(args);
        assert!(output.status.success(), "{args:?}: {}{}", stdout(&output), stderr(&output));
        stdout(&output)
    }

    pub(crate) fn status(&self) -> Value {
        self.json(&["status", "--json"])
    }

    /// Name, process id and position of the leader.
    pub(crate) fn leader(&self) -> (String, u64, u16) {
        eventually("a leader", || {
            let status = self.status();
            let name = status["leader"].as_str()?.to_owned();
            let members = status["members"].as_array()?;
            let at = members.iter().position(|m| m["name"] == name.as_str())?;
            Some((name, members[at]["pid"].as_u64()?, u16::try_from(at).ok()?))
        })
    }

    pub(crate) fn wait_healthy(&self) {
        eventually("all are healthy", || {
            let status = self.status();
            status["members"].as_array()?.iter().all(|it| it["healthy"] == true).then_some(())
        });
    }

    /// Waits until `dev` prints the restart command of a node that has ended.
    pub(crate) fn restart_line(&self, name: &str) -> String {
        self.process.wait_for_line("the line that starts it again", |line| {
            line.contains("holdfast serve --config ") && line.contains(name)
        })
    }

    /// Kills a node, and returns its restart command.
    pub(crate) fn kill(&self, name: &str) -> String {
        let status = self.status();
        let members = status["members"].as_array().expect("members");
        let member = members.iter().find(|m| m["name"] == name).expect("a member");
        kill(member["pid"].as_u64().expect("a process id"), rustix::process::Signal::KILL);
        self.restart_line(name)
    }

    /// Kills every node except the one at this position.
    pub(crate) fn kill_all_but(&self, survivor: u16) {
        for (at, member) in self.status()["members"].as_array().expect("members").iter().enumerate()
        {
            if at != usize::from(survivor) {
                kill(member["pid"].as_u64().expect("a process id"), rustix::process::Signal::KILL);
            }
        }
    }

    /// Asks `dev` to stop and waits until it has.
    pub(crate) fn stop(mut self) {
        self.process.stop();
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // The nodes exit with `dev`, because their pipe to it closes.
        if std::thread::panicking() {
            eprintln!("dev said:\n{}", self.process.text());
        }
    }
}

/// True if the port accepts connections.
pub(crate) fn listens(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}

/// Sends a raw HTTP request, and returns the status and body.
pub(crate) fn http(port: u16, method: &str, path: &str, body: &[u8]) -> (u16, String) {
    http_with(port, method, path, &[], body)
}

/// As `http`, with extra headers.
pub(crate) fn http_with(
    port: u16,
    method: &str,
    path: &str,
    headers: &[&str],
    body: &[u8],
) -> (u16, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(2 * PATIENCE)).expect("an open socket");
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{}content-length: {}\r\n\r\n",
        headers.iter().map(|line| format!("{line}\r\n")).collect::<String>(),
        body.len()
    );
    stream.write_all(head.as_bytes()).expect("the node reads");
    // A node may reject a large body before it has read all of it.
    let sent = stream.write_all(body);
    let mut answer = Vec::new();
    let read = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let status = answer.split(' ').nth(1).and_then(|s| s.parse().ok());
    let status = status.unwrap_or_else(|| panic!("no answer ({sent:?}, {read:?}): {answer:?}"));
    let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    (status, body.to_owned())
}

/// As `http_with`, for a response that must be JSON.
pub(crate) fn http_json(
    port: u16,
    method: &str,
    path: &str,
    headers: &[&str],
    body: &str,
) -> (u16, Value) {
    let (status, text) = http_with(port, method, path, headers, body.as_bytes());
    (status, parse_json(&text))
}

/// Sends JSON, or no body for `null`, and returns the status and the JSON of the response.
pub(crate) fn call_json(port: u16, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    http_json(port, method, path, &[], &body)
}

/// The JSON of the response to a `GET`, whatever its status.
pub(crate) fn get_json(port: u16, path: &str) -> Value {
    http_json(port, "GET", path, &[], "").1
}

/// Opens a connection and sends these bytes.
pub(crate) fn send_raw(port: u16, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.write_all(bytes).expect("the node reads");
    stream
}

/// Sends a request that closes its connection, and returns the head and body of the response.
pub(crate) fn exchange(port: u16, request: &str) -> (String, String) {
    let mut answer = String::new();
    send_raw(port, request.as_bytes()).read_to_string(&mut answer).expect("the node answers");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.to_owned(), body.to_owned())
}

/// The head and body of the response to a `GET`.
pub(crate) fn get_raw(port: u16, path: &str) -> (String, String) {
    exchange(port, &format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"))
}

/// Repeats a request until its status is 200.
pub(crate) fn until_ok(what: &str, port: u16, method: &str, path: &str, body: &[u8]) {
    eventually(what, || (http(port, method, path, body).0 == 200).then_some(()));
}

/// Writes `value` to `count` keys, `k0`, `k1` and so on. Every write must succeed.
pub(crate) fn put_keys(port: u16, count: u32, value: &[u8]) {
    for key in 0..count {
        let (status, body) = http(port, "PUT", &format!("/v1/kv/k{key}"), value);
        assert_eq!(status, 200, "{body}");
    }
}

/// The value of a metric, zero if it is not there yet.
pub(crate) fn metric(port: u16, name: &str) -> u64 {
    let (_, text) = http(port, "GET", "/metrics", b"");
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.map_or(0, |value| value.trim().parse().expect("a number"))
}

/// Waits until a node counts at most `open` connections beside this scrape. It notices a close only after a while, and
/// a process that another test is starting may hold a copy of the socket.
pub(crate) fn wait_for_connections(port: u16, open: u64) {
    eventually("closed connections no longer count", || {
        (1..=open + 1).contains(&metric(port, "holdfast_http_connections")).then_some(())
    });
}

/// Waits until every node has this key. A write is acknowledged as soon as a quorum has it.
pub(crate) fn wait_for_key(dev: &Dev, key: &str) {
    let path = format!("/v1/kv/{key}");
    for port in dev.http..dev.http + dev.nodes {
        until_ok(&path, port, "GET", &path, b"");
    }
}

/// Kills every node of `dev`, and returns their restart commands in node order.
pub(crate) fn killed(dev: &Dev) -> Vec<String> {
    for member in dev.status()["members"].as_array().expect("members") {
        kill(member["pid"].as_u64().expect("a process id"), rustix::process::Signal::KILL);
    }
    (1..=dev.nodes).map(|node| dev.restart_line(&format!("n{node}"))).collect()
}

/// Runs a restart command from `killed`.
pub(crate) fn restart(line: &str) -> Process {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("an executable"));
    command.args(words);
    Process::start(command)
}
