//! Membership changes and destructive commands in a cluster that has a streams group.

use crate::common::{Cluster, binary, done, eventually, listens, single, stderr, stdout};
use crate::streams::{group, said};
use std::fs;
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

/// Runs a command against one node.
fn at(trio: &Cluster, node: u16, words: &str) -> Output {
    trio.run_at(node, &words.split(' ').collect::<Vec<_>>())
}

/// Three nodes with one event. The streams group works on n1 and n2, and cannot be opened on n3.
fn broken_on_n3(dir: &std::path::Path) -> Cluster {
    let mut trio = Cluster::of_three(dir, &[]);
    said(&trio, "create orders");
    said(&trio, "append orders a");
    let is_healthy = |trio: &Cluster, node| group(trio, node).filter(|it| it["healthy"] == true);
    eventually("n3 runs the group", || is_healthy(&trio, 2));
    trio.stop(2);
    fs::write(trio.data(2).join("groups/1000/identity"), "?").expect("written");
    trio.start(2, binary(), &[]);
    trio.all_ready();
    eventually("the others continue", || is_healthy(&trio, 0).and(is_healthy(&trio, 1)));
    trio
}

#[test]
fn streams_survive_when_each_node_is_lost_right_after_the_last_replacement() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    said(&trio, "create orders");
    said(&trio, "append orders a");
    for node in [2, 1, 0] {
        trio.wipe(node);
        trio.start(node, binary(), &[]);
        done(&at(&trio, (node + 1) % 3, &format!("cluster replace n{} --timeout 60", node + 1)));
    }
    said(&trio, "append orders b --expect 1");
    assert_eq!(said(&trio, "read orders"), "a\nb\n");
}

#[test]
fn a_node_does_not_leave_while_the_streams_need_its_vote() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = broken_on_n3(dir.path());
    done(&at(&trio, 0, "cluster transfer n1 --timeout 60"));
    eventually("the group is named", || {
        let leave = at(&trio, 0, "cluster leave n2 --timeout 3");
        assert_eq!(leave.status.code(), Some(3), "{}", stdout(&leave));
        stderr(&leave).contains("group 1000").then_some(())
    });
    done(&at(&trio, 0, "stream append orders b --timeout 60"));

    trio.stop(2);
    fs::remove_dir_all(trio.data(2).join("groups/1000")).expect("removed");
    trio.start(2, binary(), &[]);
    done(&at(&trio, 0, "cluster leave n2 --timeout 60"));
    eventually("n2 has stopped", || (!listens(trio.port + 1)).then_some(()));
    assert_eq!(done(&at(&trio, 2, "stream read orders --timeout 60")), "a\nb");
}

#[test]
fn abandon_at_a_broken_member_does_not_discard_a_healthy_group() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = broken_on_n3(dir.path());
    let abandon = at(&trio, 2, "stream abandon --group 1000 --timeout 20");
    assert_eq!(abandon.status.code(), Some(1), "{}{}", stdout(&abandon), stderr(&abandon));
    assert!(stderr(&abandon).contains("has a majority"), "{}", stderr(&abandon));
    assert_eq!(done(&at(&trio, 0, "stream read orders --timeout 60")), "a");
}

#[test]
fn removing_an_unknown_name_fails_and_repeating_a_removal_does_not() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    for words in ["leave n33", "forget n33 --json", "replace n33 --with n1"] {
        let output = at(&trio, 0, &format!("cluster {words} --timeout 60"));
        assert_eq!(output.status.code(), Some(1), "{words}: {}", stdout(&output));
        assert!(stderr(&output).contains("no member is called n33"), "{}", stderr(&output));
    }
    for verb in ["leave", "leave", "forget"] {
        done(&at(&trio, 0, &format!("cluster {verb} n3 --timeout 60")));
    }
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
