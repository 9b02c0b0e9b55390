//! Requests and commands for event streams.

use crate::common::{Cluster, call_json, stderr, stdout};
use serde_json::Value;
use std::process::Output;

pub(crate) fn call(port: u16, method: &str, path: &str, body: &Value) -> (u16, Value) {
    call_json(port, method, &format!("/v1/streams{path}"), body)
}

/// Runs `holdfast stream` with these words.
pub(crate) fn run(trio: &Cluster, words: &str) -> Output {
    let words: Vec<_> = ["stream"].into_iter().chain(words.split(' ')).collect();
    trio.run(&[&words[..], &["--timeout", "60"]].concat())
}

pub(crate) fn said(trio: &Cluster, words: &str) -> String {
    let output = run(trio, words);
    assert!(output.status.success(), "{words}: {}", stderr(&output));
    stdout(&output)
}

pub(crate) fn group(trio: &Cluster, node: u16) -> Option<Value> {
    Some(trio.local_status(node)?["groups"].get(0)?.clone())
}
