//! Commands and queries against a development cluster.

use super::{Dev, eventually, free_ports, holdfast, json, kill, stderr, stdout, until_ok};
use serde_json::Value;
use std::path::Path;
use std::process::Output;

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
}

/// Waits until every node has this key. A write is acknowledged as soon as a quorum has it.
pub(crate) fn wait_for_key(dev: &Dev, key: &str) {
    let path = format!("/v1/kv/{key}?level=local");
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
