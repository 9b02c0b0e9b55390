//! Invalid settings and taken ports, also for `holdfast dev`.

use crate::common;
use crate::common::{Process, binary, free_ports, holdfast, serve_among, stderr};
use std::net::TcpListener;

#[test]
fn a_taken_port_names_the_option_that_changes_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken_port = taken.local_addr().expect("an address").port();
    let (port, free) = (taken_port.to_string(), free_ports(2));
    let dir_text = dir.path().to_str().expect("UTF-8");
    let dev = ["dev", "--nodes", "1", "--dir", dir_text, "--peer-base", &free.to_string()]
        .map(str::to_owned);
    let output = binary().args(&dev).args(["--http-base", &port]).output().expect("runs");
    assert_eq!(output.status.code(), Some(3));
    assert!(stderr(&output).contains("--http-base"), "{}", stderr(&output));

    let members = format!("n1=127.0.0.1:{taken_port}");
    let mut node = Process::start(serve_among("n1", &members, free, &dir.path().join("n1"), &[]));
    assert_eq!(node.ended(), Some(3));
    assert!(node.text().contains("--peer-addr"), "{}", node.text());
}

#[test]
fn bad_configuration_and_usage_exit_with_2_and_name_the_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("n1.toml");
    std::fs::write(&file, "name = 'n1'\nheart_beat = 3\n").expect("written");
    let file = file.to_str().expect("UTF-8");
    let cases: [(&[&str], &str); 9] = [
        (&["serve", "--config", file], "heart_beat"),
        (&["serve", "--name", "n1"], "data_dir"),
        (&["serve", "--name", "n1", "--data-dir", "x", "--peer-addr", "0.0.0.0:1"], "insecure"),
        (&["status", "--endpoint", "nonsense"], "nonsense"),
        (&["status", "--timeout", "0"], "above 0"),
        (&["status", "--endpoint", "http://localhost:99999"], "99999"),
        (&["dev", "--peer-base", "0", "--dir", dir.path().to_str().expect("UTF-8")], "--peer-base"),
        (&["bench", "--protocol", "binary", "--endpoint", "http://x:1/n1"], "proxy"),
        (&["status", "--endpoint", "https://x:1", "--ca", file], "holds no certificate"),
    ];
    for (args, word) in cases {
        let output = holdfast(args);
        assert_eq!(output.status.code(), Some(2), "{args:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(word), "{args:?}: {}", stderr(&output));
    }
    let nobody = format!("http://127.0.0.1:{}", free_ports(1));
    let output = holdfast(&["status", "--endpoint", &nobody, "--timeout", "0.3", "--json"]);
    assert_eq!(output.status.code(), Some(3), "{}", stderr(&output));
    let said: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON, always");
    assert_eq!(said["code"], "environment", "{said}");
    assert!(said["message"].as_str().is_some_and(|m| m.contains("cannot reach")), "{said}");
    assert_eq!(said["may_commit"], serde_json::Value::Null, "a read commits nothing: {said}");
    // The command reports what it is waiting for, and that nothing was written.
    let args = ["kv", "put", "a", "b", "--endpoint", &nobody, "--timeout", "1.6", "--json"];
    let output = holdfast(&args);
    assert_eq!(output.status.code(), Some(3), "{}", stderr(&output));
    assert!(stderr(&output).contains("cannot reach"), "{}", stderr(&output));
    assert!(stderr(&output).contains("trying for"), "{}", stderr(&output));
    let said: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON, always");
    assert_eq!(said["may_commit"], false, "{said}");
    let help = common::stdout(&holdfast(&["--help"]));
    assert!(help.starts_with("Replicated metadata that survives kill -9"), "{help}");
}
