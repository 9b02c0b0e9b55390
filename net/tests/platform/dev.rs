//! A cluster like that of `holdfast dev`. The command itself starts real processes, so only system tests run it.

use super::{Process, disk, restart};
use crate::common::{
    SEGMENT_BYTES, address, eventually, get_json, metric, text, until_ok, wait_ready,
};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const RULES: &[u8] = br#"{"ready_after_sweep":true,"rebalance_on_join":true}"#;
/// Compaction removes only whole segments, so frequent snapshots need small ones.
const SMALL_SEGMENT_BYTES: &str = "262144";

pub(crate) struct Dev {
    dir: PathBuf,
    processes: BTreeMap<String, Process>,
    pub(crate) http: u16,
    pub(crate) nodes: u16,
    /// Always `None`, because a simulation has no TLS.
    pub(crate) ca: Option<String>,
}

impl Dev {
    /// `more` may have `--snapshot-entries` and `--segment-bytes`.
    pub(crate) fn start_at(dir: &Path, nodes: u16, http: u16, more: &[&str]) -> Self {
        let mut dev =
            Self { dir: dir.to_owned(), processes: BTreeMap::new(), http, nodes, ca: None };
        let is_new = !disk::exists(dir.join("n1"));
        let flags = if is_new { "--cluster-state new" } else { "" };
        fs::create_dir_all(dir).expect("a directory");
        for node in 0..nodes {
            let name = format!("n{}", node + 1);
            fs::write(dir.join(format!("{name}.toml")), dev.config(node, more)).expect("written");
            let process = restart(&(dev.command_line(&name) + flags));
            dev.processes.insert(name, process);
        }
        (http..http + nodes).for_each(wait_ready);
        if is_new {
            dev.prepare();
        }
        dev
    }

    fn config(&self, node: u16, more: &[&str]) -> String {
        let name = format!("n{}", node + 1);
        let mut config = format!(
            "name = {name:?}\ndata_dir = {:?}\nhttp_addr = {:?}\ninsecure_loopback = true\n",
            self.dir.join(&name),
            address(self.http + node)
        );
        let segment_bytes =
            if more.contains(&"--snapshot-entries") { SMALL_SEGMENT_BYTES } else { SEGMENT_BYTES };
        let mut flags = BTreeMap::from([("--segment-bytes", segment_bytes)]);
        flags.extend(more.chunks(2).map(|pair| (pair[0], pair[1])));
        for (flag, value) in flags {
            config += &format!("{} = {value}\n", flag.trim_start_matches('-').replace('-', "_"));
        }
        for member in 0..self.nodes {
            config += &format!(
                "[[initial_members]]\nname = 'n{}'\npeer = {:?}\nhttp = {:?}\n",
                member + 1,
                address(self.peer_port(member)),
                self.url(member)
            );
        }
        config
    }

    /// Stores the rules, waits for the rebalance that they start, and enables etcd's API.
    fn prepare(&self) {
        until_ok("the rules are stored", self.http, "PUT", "/v1/kv/_holdfast%2Fmembers", RULES);
        eventually("the first rebalance", || {
            let record = get_json(self.http, "/v1/kv/_holdfast%2Fpartitions?level=local");
            (record["rebalanced"].as_array()?.len() == usize::from(self.nodes)).then_some(())
        });
        until_ok("etcd's API is enabled", self.http, "POST", "/v1/cluster/etcd", b"");
        for port in self.http..self.http + self.nodes {
            eventually("every node serves it", || {
                (metric(port, "holdfast_history_revision") > 0).then_some(())
            });
        }
    }

    /// The path of the configuration, which may contain spaces, and a second line for flags.
    fn command_line(&self, name: &str) -> String {
        format!("{}/{name}.toml\n", text(&self.dir))
    }

    /// The first process of a node.
    pub(crate) fn node(&self, name: &str) -> &Process {
        &self.processes[name]
    }

    /// Waits until that process has ended, and returns the argument for [`restart`].
    pub(crate) fn restart_line(&self, name: &str) -> String {
        eventually("the node ends", || self.node(name).has_ended().then_some(()));
        self.command_line(name)
    }

    /// Stops the nodes that still run, and waits until they have.
    pub(crate) fn stop(mut self) {
        self.processes.retain(|_, process| !process.has_ended());
        self.processes.values_mut().for_each(Process::stop);
    }
}
