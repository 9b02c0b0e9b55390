//! Runs the book's tutorial with real processes.
//!
//! The servers are copies of this test binary that run the example's `main`. Unlike a separately
//! built example, they cannot be missing or out of date.

#[path = "../examples/kv.rs"]
mod kv;

use crate::cluster::{INITIAL, finish, free_address, retry};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Stdio;
use std::{env, io};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const TEST: &str = "tutorial::the_server_survives_a_killed_leader_and_adds_a_member";
/// Makes the test run the server instead.
const SERVER_MODE: &str = "HOLDFAST_TEST_KV_SERVER";
const ALL: [&str; 4] = ["n1", "n2", "n3", "n4"];

struct Servers {
    processes: BTreeMap<String, Child>,
    peers: BTreeMap<&'static str, SocketAddr>,
    clients: BTreeMap<&'static str, SocketAddr>,
    dir: TempDir,
}

impl Servers {
    fn new() -> io::Result<Self> {
        let [peers, clients] = [(); 2].map(|()| ALL.map(|name| (name, free_address())).into());
        Ok(Self { processes: BTreeMap::new(), peers, clients, dir: TempDir::new()? })
    }

    fn start(&mut self, name: &str) -> io::Result<()> {
        let members = INITIAL.map(|name| format!("{name}={}", self.peers[name]));
        let process = Command::new(env::current_exe()?)
            .args([TEST, "--exact", "--nocapture"])
            .env(SERVER_MODE, "1")
            .env("KV_NAME", name)
            .env("KV_MEMBERS", members.join(","))
            .env("KV_PEER", self.peers[name].to_string())
            .env("KV_CLIENT", self.clients[name].to_string())
            .current_dir(&self.dir)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        self.processes.insert(name.to_owned(), process);
        Ok(())
    }

    /// Sends SIGKILL and waits for the process to exit.
    async fn kill(&mut self, name: &str) -> io::Result<()> {
        self.processes.remove(name).expect("the server was started").kill().await
    }

    /// Sends one line. Returns the rest of the response if it starts with `prefix`.
    async fn request(&self, name: &str, line: &str, prefix: &str) -> Result<String, String> {
        let exchange = async {
            let mut stream = TcpStream::connect(self.clients[name]).await?;
            stream.write_all(format!("{line}\n").as_bytes()).await?;
            BufReader::new(stream).lines().next_line().await
        };
        let response = finish(line, exchange).await;
        let rest = response.as_ref().ok().and_then(|text| text.as_ref()?.strip_prefix(prefix));
        rest.map(str::to_owned).ok_or_else(|| format!("{name}: {line}: {response:?}"))
    }

    async fn leader(&self, name: &str) -> String {
        retry(async || {
            let leader = self.request(name, "status", "ready, leader ").await?;
            let is_running = self.processes.contains_key(&leader);
            is_running.then_some(leader).ok_or_else(|| "the leader is not running".to_owned())
        })
        .await
    }

    async fn set(&self, name: &str, key: &str, value: &str) {
        retry(async || self.request(name, &format!("set {key} {value}"), "ok").await).await;
    }

    /// Retries errors, but no read may return another value.
    async fn assert_value(&self, name: &str, key: &str, value: &str) {
        let found = retry(async || {
            let response = self.request(name, &format!("get {key}"), "").await?;
            if response.starts_with("error") { Err(response) } else { Ok(response) }
        });
        assert_eq!(found.await, format!("{:?}", Some(value)), "{key} on {name}");
    }
}

async fn run_tutorial() -> io::Result<()> {
    let mut servers = Servers::new()?;
    for name in INITIAL {
        servers.start(name)?;
    }
    servers.set("n1", "color", "blue").await;
    servers.assert_value("n2", "color", "blue").await;

    let killed = servers.leader("n1").await;
    servers.kill(&killed).await?;
    let survivor = if killed == "n1" { "n2" } else { "n1" };
    servers.set(survivor, "shape", "round").await;

    servers.start("n4")?;
    retry(async || servers.request(&servers.leader(survivor).await, "join n4", "Done").await).await;
    servers.set("n4", "size", "large").await;

    servers.start(&killed)?;
    for name in ALL {
        for (key, value) in [("color", "blue"), ("shape", "round"), ("size", "large")] {
            servers.assert_value(name, key, value).await;
        }
    }
    assert!(servers.request("n1", "sett a b", "error: use: set").await.is_ok());
    for name in ALL {
        servers.kill(name).await?;
    }
    Ok(())
}

#[test]
fn the_server_survives_a_killed_leader_and_adds_a_member() {
    if env::var_os(SERVER_MODE).is_some() {
        return kv::main().unwrap();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(run_tutorial()).unwrap();
}

#[test]
fn the_server_has_fewer_than_80_lines() {
    assert!(include_str!("../examples/kv.rs").lines().count() < 80);
}
