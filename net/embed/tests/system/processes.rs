//! Runs an example as real processes.
//!
//! The servers are copies of this test binary that run the example's `main`. Unlike a separately built example, they
//! cannot be missing or out of date.

use crate::cluster::{Cluster, eventually, soon};
use std::collections::BTreeMap;
use std::error::Error;
use std::process::Stdio;
use std::{env, thread};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// Makes a test run its server instead.
const SERVER_MODE: &str = "HOLDFAST_TEST_SERVER";

/// Runs `test`, or `main` if this process is one of that test's servers. The servers' settings start with `prefix`.
pub(crate) fn with_servers(
    prefix: &'static str,
    main: fn() -> Result<(), Box<dyn Error>>,
    test: impl AsyncFnOnce(Servers),
) {
    if env::var_os(SERVER_MODE).is_some() {
        return main().expect("the server runs");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let (peers, clients) = (Cluster::new(3), Cluster::new(3));
        test(Servers { prefix, processes: BTreeMap::new(), peers, clients }).await;
    });
}

pub(crate) struct Servers {
    prefix: &'static str,
    processes: BTreeMap<usize, Child>,
    /// Its root is the working directory of the servers.
    pub(crate) peers: Cluster,
    clients: Cluster,
}

impl Servers {
    fn command(&self, n: usize, settings: &[(&str, &str)]) -> Command {
        let members = [1, 2, 3].map(|m| format!("n{m}={}", self.peers.address(m))).join(",");
        let [name, peer, client] = [
            format!("n{n}"),
            self.peers.address(n).to_string(),
            self.clients.address(n).to_string(),
        ];
        let own = [("NAME", &*name), ("MEMBERS", &members), ("PEER", &peer), ("CLIENT", &client)];
        let settings = own.iter().chain(settings);
        let mut command = Command::new(env::current_exe().expect("the test binary"));
        command
            .args([thread::current().name().expect("the test's name"), "--exact", "--nocapture"])
            .env(SERVER_MODE, "1")
            .envs(settings.map(|(key, value)| (format!("{}_{key}", self.prefix), value)))
            .current_dir(&self.peers.root)
            .kill_on_drop(true);
        command
    }

    pub(crate) fn start(&mut self, n: usize, settings: &[(&str, &str)]) {
        let process = self.command(n, settings).stdout(Stdio::null()).spawn();
        assert!(self.processes.insert(n, process.expect("a process")).is_none());
    }

    /// Creates a cluster of the first three servers.
    pub(crate) fn bootstrap(&mut self, settings: &[(&str, &str)]) {
        (1..=3).for_each(|n| self.start(n, &[settings, &[("BOOTSTRAP", "1")]].concat()));
    }

    /// Runs a server that exits on its own. Returns its standard output, or its standard error if it fails.
    pub(crate) async fn run(&self, n: usize, settings: &[(&str, &str)]) -> Result<String, String> {
        let output = soon(self.command(n, settings).output()).await.expect("a process");
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        output.status.success().then(|| text(&output.stdout)).ok_or_else(|| text(&output.stderr))
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) async fn kill(&mut self, n: usize) {
        let mut process = self.processes.remove(&n).expect("the server was started");
        process.kill().await.expect("the server exits");
    }

    /// Sends one line. A response that reports an error is returned as one.
    pub(crate) fn send(
        &self,
        n: usize,
        line: &str,
    ) -> impl Future<Output = Result<String, String>> + use<> {
        let (address, line) = (self.clients.address(n), format!("{line}\n"));
        async move {
            let exchange = async {
                let mut stream = TcpStream::connect(address).await?;
                stream.write_all(line.as_bytes()).await?;
                BufReader::new(stream).lines().next_line().await
            };
            match soon(exchange).await {
                Ok(Some(response)) if !response.starts_with("error") => Ok(response),
                other => Err(format!("n{n}: {line}: {other:?}")),
            }
        }
    }

    /// Repeats a request until it succeeds.
    pub(crate) async fn ask(&self, n: usize, line: &str) -> String {
        eventually(async || self.send(n, line).await).await
    }

    /// Waits until the status of `n` names a running leader, whose number follows `before`.
    pub(crate) async fn leader(&self, n: usize, before: &str) -> usize {
        eventually(async || {
            let status = self.send(n, "status").await?;
            let mut running = self.processes.keys().copied();
            running.find(|m| status.contains(&format!("{before}{m}"))).ok_or(status)
        })
        .await
    }
}
