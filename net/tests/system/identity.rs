//! Two `dev` processes on one directory.

use crate::common;
use crate::common::status::all_healthy;
use crate::common::{Dev, binary, eventually, http, stderr};
use std::path::Path;

fn configurations(dir: &Path) -> Vec<String> {
    let path = |i: u16| dir.join(format!("n{i}.toml"));
    (1..=3).map(|i| std::fs::read_to_string(path(i)).expect("it is there")).collect()
}

#[test]
fn dev_rejects_a_directory_in_use_and_reports_changed_settings() {
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["kv", "put", "color", "green", "--json"]);
    let before = configurations(dir.path());
    let ports = common::free_ports(6);
    let (base, peers) = (ports.to_string(), (ports + 3).to_string());
    let second = || {
        let mut command = binary();
        command.arg("dev").arg("--dir").arg(dir.path());
        command.args(["--http-base", &base, "--peer-base", &peers]);
        command
    };
    let output = second().output().expect("runs");
    assert_eq!(output.status.code(), Some(3), "{}", stderr(&output));
    assert!(stderr(&output).contains("another `holdfast dev` runs in"), "{}", stderr(&output));
    assert_eq!(configurations(dir.path()), before);
    eventually("the cluster goes on", || all_healthy(&dev));
    dev.stop();

    let output = second().args(["--nodes", "2"]).output().expect("runs");
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("give --nodes 3"), "{}", stderr(&output));
    assert_eq!(configurations(dir.path()), before);

    let dev = Dev::start_at(dir.path(), 3, ports, &[]);
    dev.process.wait_for_line("the change", |it| it.contains("n1.toml changes: http_addr from "));
    assert_eq!(http(dev.http + 2, "GET", "/v1/kv/color", b""), (200, "green".to_owned()));
    eventually("the same cluster, elsewhere", || all_healthy(&dev));
    dev.stop();
}
