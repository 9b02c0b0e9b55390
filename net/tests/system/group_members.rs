//! Destructive commands ask for confirmation at a terminal.

use crate::common::commands::at;
use crate::common::{Cluster, binary, done, eventually, single, stderr, stdout};
use std::io::Write;
use std::process::{Command, Output, Stdio};

/// Runs a command against one node at a terminal, and types `answer`.
fn typed(port: u16, words: &str, answer: &str) -> Output {
    let line = format!("\"$PROGRAM\" {words} --timeout 60 --endpoint http://127.0.0.1:{port}");
    let mut terminal = Command::new("script");
    terminal.args(["-qec", &line, "/dev/null"]).env("PROGRAM", binary().get_program());
    let terminal =
        terminal.env("SHELL", "/bin/sh").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut terminal = terminal.expect("`script` of util-linux provides the terminal");
    let mut keyboard = terminal.stdin.take().expect("piped");
    keyboard.write_all(answer.as_bytes()).expect("typed");
    terminal.wait_with_output().expect("it ends")
}

#[test]
fn at_a_terminal_leave_asks_before_it_strands_partitions() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    done(&at(&trio, 0, "topic create t --partitions 6 --timeout 60"));
    let owner = eventually("a node other than n1 owns a partition", || {
        let nodes =
            serde_json::from_slice::<serde_json::Value>(&at(&trio, 0, "node list --json").stdout);
        let nodes = nodes.ok()?["nodes"].as_array()?.clone();
        let owner =
            nodes.iter().find(|it| it["name"] != "n1" && it["partitions"].as_u64() > Some(0))?;
        owner["name"].as_str().map(str::to_owned)
    });
    let typed = |answer| typed(trio.port, &format!("cluster leave {owner}"), answer);
    let declined = typed("n\n");
    assert_eq!(declined.status.code(), Some(1), "{}", stdout(&declined));
    assert!(stdout(&declined).contains("node drain"), "{}", stdout(&declined));
    assert!(done(&typed("y\n")).contains("has left the cluster"));
}

#[test]
fn fewer_than_three_voters_need_a_confirmation_at_a_terminal_and_warn_a_script() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    for words in ["cluster leave n3", "cluster forget n3"] {
        let declined = typed(trio.port, words, "n\n");
        let text = stdout(&declined);
        assert!(
            text.contains("leaves two voters") && text.contains("nothing was changed"),
            "{text}"
        );
        assert_eq!(declined.status.code(), Some(1), "{text}");
    }
    let text = done(&typed(trio.port, "cluster leave n3 --yes", "n\n"));
    assert!(text.contains("warning: removing n3") && text.contains("has left"), "{text}");
    let script = at(&trio, 0, "cluster leave n2 --timeout 60");
    assert_eq!(done(&script), "n2 has left the cluster");
    assert!(
        stderr(&script).contains("warning: removing n2 leaves one voter"),
        "{}",
        stderr(&script)
    );
}

#[test]
fn irreversible_commands_ask_at_a_terminal() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &[]);
    for words in ["cluster etcd", "stream abandon --group 1000"] {
        let declined = typed(port, words, "n\n");
        let text = stdout(&declined);
        assert!(
            text.contains("cannot be undone") && text.contains("nothing was changed"),
            "{text}"
        );
        assert_eq!(declined.status.code(), Some(1), "{text}");
    }
    let status = crate::common::http(port, "GET", "/v1/status", b"").1;
    assert!(!status.contains("\"history\""), "{status}");
    assert!(done(&typed(port, "cluster etcd", "y\n")).contains("is enabled"));
    assert!(
        !done(&typed(port, "cluster etcd", "n\n")).contains("Continue?"),
        "it is enabled already"
    );
}
