//! A node whose log output is unread or full.

use crate::common::{Process, binary, http, metric, single_command, wait_ready};
use std::fs::OpenOptions;
use std::process::Stdio;

/// Writes a value, and finds that lines were lost.
fn goes_on(port: u16, mut node: Process) {
    wait_ready(port);
    assert_eq!(http(port, "PUT", "/v1/kv/a", b"b").0, 200);
    assert!(metric(port, "holdfast_log_lines_lost_total") > 0);
    node.stop();
}

#[test]
fn a_node_continues_when_its_log_output_is_unread_or_full() {
    for format in ["text", "json"] {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut command, port) =
            single_command(binary(), dir.path(), &["--log", "debug", "--log-format", format]);
        let mut child = command.stderr(Stdio::piped()).spawn().expect("the node starts");
        drop(child.stderr.take());
        goes_on(port, Process::of(child));

        let dir = tempfile::tempdir().expect("a directory");
        let (mut command, port) = single_command(binary(), dir.path(), &["--log-format", format]);
        let full = OpenOptions::new().write(true).open("/dev/full").expect("there");
        goes_on(port, Process::of(command.stderr(full).spawn().expect("the node starts")));
    }
}
