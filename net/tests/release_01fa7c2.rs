//! The data and the interfaces of release 01fa7c2 work with this build.
//! `fixtures/01fa7c2/README.md` describes the data.

use crate::common::{binary, http, http_with, json, stderr, stdout};
use crate::released::{self, Release, Trio, acknowledged};
use crate::users::{done, fed};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const RELEASE: Release = Release::R01fa7c2;

/// True if `found` has everything that `released` has. Objects may have gained fields.
fn includes(found: &Value, released: &Value) -> bool {
    match (found, released) {
        (Value::Object(found), Value::Object(released)) => released
            .iter()
            .all(|(key, value)| found.get(key).is_some_and(|found| includes(found, value))),
        (Value::Array(found), Value::Array(released)) => {
            found.len() == released.len() && found.iter().zip(released).all(|(a, b)| includes(a, b))
        }
        _ => found == released,
    }
}

/// Checks the recorded reads that `applies` selects, and every acknowledged write, at one node.
fn serves_the_fixture(dir: &Path, port: u16, applies: impl Fn(&str) -> bool) {
    let endpoint = format!("http://127.0.0.1:{port}");
    let login = ["login", "alice", "--print", "--endpoint", &endpoint, "--timeout", "60"];
    let token = done(&fed(dir, &login, "not-a-secret-1\n"));
    let reads = std::fs::read(dir.join("reads.json")).expect("the fixture has it");
    let reads: Vec<Value> = serde_json::from_slice(&reads).expect("JSON");
    assert_eq!(reads.len(), 17);
    for read in reads {
        let command = read["command"].as_str().expect("a command");
        if !applies(command) {
            continue;
        }
        let mut run = binary();
        run.args(command.split(' ')).args(["--endpoint", &endpoint, "--timeout", "60"]);
        let output = run.env("HOLDFAST_TOKEN", &token).output().expect("it runs");
        assert!(output.status.success(), "{command}: {}", stderr(&output));
        let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
        let found = Value::Array(lines.collect::<Result<_, _>>().expect("JSON"));
        assert!(includes(&found, &read["output"]), "{command}: {found}\nwas {}", read["output"]);
    }
    let authorization = format!("authorization: Bearer {token}");
    let writes = acknowledged(&dir.join("acked.jsonl"));
    assert!(writes.len() > 10);
    for (key, (_, value)) in writes {
        let read = http_with(port, "GET", &format!("/v1/kv/{key}"), &[&authorization], b"");
        assert_eq!(read, (200, value), "{key}");
    }
    assert_eq!(http(port, "GET", "/v1/kv/greeting", b"").0, 401, "access control is still on");
}

#[test]
fn the_data_directories_of_01fa7c2_open_with_all_their_content() {
    let dir = tempfile::tempdir().expect("a directory");
    RELEASE.unpack("cluster.tar.xz", dir.path());
    let mut trio = Trio::over(dir.path());
    // The second start reads what this build wrote during the first.
    for node in 0..2 {
        trio.start_all();
        trio.all_ready();
        serves_the_fixture(dir.path(), trio.port + node, |_| true);
        trio.stop_all();
    }
}

#[test]
fn an_image_exported_by_01fa7c2_is_imported() {
    let dir = tempfile::tempdir().expect("a directory");
    RELEASE.unpack("cluster.tar.xz", dir.path());
    let (image, data) = (dir.path().join("state.image"), dir.path().join("imported"));
    let [image, path] = [&image, &data].map(|path| path.to_str().expect("UTF-8"));
    json(&["verify", image, "--json"]);
    json(&["import", image, "--name", "n1", "--data-dir", path, "--json"]);
    let (_node, port) = released::lone(&data);
    // That release exported no streams. Placements and rules name members that the new cluster does not have.
    let omitted = ["stream", "partition", "topic describe", "cluster"];
    serves_the_fixture(dir.path(), port, |command| {
        !omitted.iter().any(|start| command.starts_with(start))
    });
}

/// Collects every subcommand below `path`, and every long flag of each, from `--help`.
fn command_line(program: &dyn Fn() -> Command, path: &[&str], found: &mut BTreeSet<String>) {
    let help = stdout(&program().args(path).arg("--help").output().expect("it runs"));
    found.insert(path.join(" "));
    let mut section = "";
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        match (line.len() - text.len(), section) {
            (0, _) => section = line,
            (2, "Commands:") => {
                let name = text.split(' ').next().expect("a name");
                if name != "help" {
                    command_line(program, &[path, &[name]].concat(), found);
                }
            }
            (2..=6, _) if text.starts_with('-') => {
                let flag = text.split([' ', '[']).find(|word| word.starts_with("--"));
                found.extend(flag.map(|flag| format!("{} {flag}", path.join(" "))));
            }
            _ => {}
        }
    }
}

/// The commands, flags, routes and metrics of a program.
fn interfaces(program: &dyn Fn() -> Command) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    command_line(program, &[], &mut found);
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Trio::over(dir.path());
    for node in 0..3 {
        trio.start(node, program(), &["--cluster-state", "new"]);
    }
    trio.all_ready();
    let document = http(trio.port, "GET", "/v1/openapi.json", b"").1;
    let document: Value = serde_json::from_str(&document).expect("JSON");
    for (path, methods) in document["paths"].as_object().expect("paths") {
        let methods = methods.as_object().expect("methods").keys();
        found.extend(methods.map(|method| format!("{method} {path}")));
    }
    for port in trio.port..trio.port + 3 {
        let metrics = http(port, "GET", "/metrics", b"").1;
        found.extend(metrics.lines().filter(|line| line.starts_with("# TYPE ")).map(str::to_owned));
    }
    found
}

#[test]
fn every_command_flag_route_and_metric_of_01fa7c2_still_exists() {
    let Some(program) = RELEASE.program() else { return };
    let (released, current) = (interfaces(&|| released::command(&program)), interfaces(&binary));
    for sample in ["kv put --endpoint", "get /v1/watch", "# TYPE holdfast_is_leader gauge"] {
        assert!(released.contains(sample), "{sample} was not collected");
    }
    let lost: Vec<_> = released.difference(&current).collect();
    assert!(lost.is_empty(), "{lost:#?}");
}
