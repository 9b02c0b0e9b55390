//! What nodes report about themselves and each other.

use crate::common::{Cluster, Dev, http, http_with, metric, stderr, stdout};
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Output;

/// True if all members are healthy and hold the same state.
pub(crate) fn agree(dev: &Dev) -> bool {
    let status = dev.status();
    let members = status["members"].as_array().expect("members");
    members.len() == usize::from(dev.nodes)
        && members.iter().all(|m| {
            m["healthy"] == true
                && m["applied"] == members[0]["applied"]
                && m["digest"] == members[0]["digest"]
        })
}

/// Every sample with an integer value, by series.
pub(crate) fn samples(text: &str) -> BTreeMap<String, u64> {
    let sample = |line: &str| {
        let (series, value) = line.rsplit_once(' ')?;
        Some((series.to_owned(), value.parse().ok()?))
    };
    text.lines().filter(|line| !line.starts_with('#')).filter_map(sample).collect()
}

pub(crate) fn scrape(port: u16) -> BTreeMap<String, u64> {
    samples(&http(port, "GET", "/metrics", b"").1)
}

/// The value of the series of this metric that has this label.
pub(crate) fn labelled(port: u16, name: &str, label: &str) -> Option<u64> {
    let wanted = |series: &str| series.starts_with(&format!("{name}{{")) && series.contains(label);
    scrape(port).into_iter().find(|(series, _)| wanted(series)).map(|(_, value)| value)
}

pub(crate) fn put_once(port: u16, key: &str) -> (u16, String) {
    let header = format!("idempotency-key: {key}");
    http_with(port, "PUT", &format!("/v1/kv/{key}"), &[&header], b"v")
}

pub(crate) fn member(cluster: &Cluster, name: &str, role: &str) -> Value {
    let said = cluster.cluster(0, &["status"]);
    let mut members = said["members"].as_array().expect("members").iter();
    let found = members.find(|member| member["name"] == name && member["role"] == role);
    found.unwrap_or_else(|| panic!("{name} is no {role}: {said}")).clone()
}

pub(crate) fn id(member: &Value) -> &str {
    member["member"].as_str().expect("an id")
}

pub(crate) fn leads(cluster: &Cluster, node: u16) -> bool {
    metric(cluster.port + node, "holdfast_is_leader") == 1
}

/// The last line of a command that failed with this status.
pub(crate) fn last_words(output: &Output, status: i32) -> String {
    assert_eq!(output.status.code(), Some(status), "{}{}", stdout(output), stderr(output));
    stderr(output).lines().last().unwrap_or_default().to_owned()
}

pub(crate) fn all_healthy(dev: &Dev) -> Option<()> {
    let status = dev.status();
    let well = status["members"].as_array()?.iter().all(|m| m["healthy"] == true);
    (well && !status["leader"].is_null()).then_some(())
}
