//! Nodes with particular settings.

use crate::common::{Cluster, Process, eventually, http, single};
use http_body_util::BodyExt;
use std::path::Path;

/// Arguments of a cluster of one; HTTP on `port`, peers on the next one.
pub(crate) fn alone(port: u16, dir: &Path) -> Vec<String> {
    let dir = dir.to_str().expect("UTF-8");
    let members = format!("n1=127.0.0.1:{}", port + 1);
    let http = format!("127.0.0.1:{port}");
    ["--name", "n1", "--data-dir", dir, "--http-addr", &http, "--initial-members", &members]
        .map(str::to_owned)
        .to_vec()
}

pub(crate) fn wait_until_ready(node: &Process, port: u16) {
    node.wait_for_line("the listeners", |line| line.contains("HTTP on"));
    eventually("the node is ready", || (http(port, "GET", "/readyz", b"").0 == 200).then_some(()));
}

/// A single node with a limit of eight connections.
pub(crate) fn small(dir: &Path) -> (Process, u16) {
    single(dir, &["--http-connections", "8"])
}

pub(crate) fn led_by_n1(dir: &Path, flags: &[&str]) -> Cluster {
    let trio = Cluster::of_three(dir, flags);
    trio.cluster(0, &["transfer", "n1"]);
    trio
}

/// Bootstraps three nodes without configuration files, so that each start can change the list.
pub(crate) fn formed(dir: &Path) -> Cluster {
    let mut three = Cluster::new(dir);
    let list = three.list();
    (0..3).for_each(|node| three.serve(node, &["--cluster-state", "new", MEMBERS, &list]));
    three.all_ready();
    three
}

pub(crate) const MEMBERS: &str = "--initial-members";
