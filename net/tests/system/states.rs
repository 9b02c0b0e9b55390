//! Real nodes compare their states, and detect a store that was modified externally.

use crate::common::{Dev, eventually, http, killed, listens, put_keys, restart};
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Body, Entry, Index, MemberId};
use holdfast_fsm::startup::{Directory, Partitions};
use holdfast_fsm::{Command, StoreOptions, altered_store};
use holdfast_log::{HomeOptions, LogOptions, RealDisk};
use serde_json::Value;
use std::path::Path;

/// Changes a row in the store of a stopped node. The store remains well formed.
fn alter(data: &Path, name: &str) {
    let options = HomeOptions {
        name: name.to_owned(),
        fresh_member: MemberId(1),
        log: LogOptions { segment_bytes: 16 << 20 },
    };
    let disk = RealDisk::open(data).expect("a data directory");
    let directory = Directory::open(disk, &options, StoreOptions::new, Partitions::Here);
    let mut directory = directory.expect("a member's directory");
    let options = StoreOptions::small(directory.identity().cluster, directory.identity().epoch);
    let last = directory.log().recovered().last.index;
    let reader = directory.log().reader();
    let mut entries: Vec<Entry> = Vec::new();
    while entries.len() as u64 != last.0 {
        let next = Index(entries.len() as u64 + 1);
        entries.extend(reader.read(next, last, 1 << 20).expect("a whole log").iter().cloned());
    }
    drop(directory);
    let write = entries.iter().rfind(|entry| matches!(entry.body, Body::Command(_)));
    let write = write.expect("something was written").id.index;
    let other = Command::KvPut { key: "k39".into(), value: "forged".into() };
    let other = other.encode(None).expect("small");
    let file = altered_store(&entries, write, &other, options).expect("a store");
    std::fs::write(data.join("store/meta.redb"), file).expect("written");
}

fn digests(status: &Value) -> Vec<&str> {
    let members = status["members"].as_array().expect("members");
    members.iter().filter_map(|member| member["digest"].as_str()).collect()
}

#[test]
fn a_diverged_node_stops_and_rebuilds_its_store() {
    let (dir, dev) = Dev::temporary(3, &[]);
    put_keys(dev.http, 40, b"written");
    eventually("all hold it", || {
        let status = dev.status();
        let digests = digests(&status);
        (digests.len() == 3 && digests.iter().all(|digest| *digest == digests[0])).then_some(())
    });
    let lines = killed(&dev);
    alter(&dir.path().join("n3"), "n3");
    let _others = (restart(&lines[0]), restart(&lines[1]));
    let mut third = restart(&lines[2]);
    assert_eq!(third.ended(), Some(3), "{}", third.text());
    let said = third.text();
    assert!(said.contains("a majority of the voters holds another state"), "{said}");
    assert!(said.contains("n1 has ") && said.contains("n2 has "), "{said}");
    assert!(said.contains("Start the node again"), "{said}");
    eventually("the others go on", || {
        (listens(dev.http) && http(dev.http, "PUT", "/v1/kv/after", b"x").0 == 200).then_some(())
    });
    let third = restart(&lines[2]);
    eventually("it holds what was written", || {
        if !listens(dev.http + 2) {
            return None;
        }
        let (status, value) = http(dev.http + 2, "GET", "/v1/kv/k39", b"");
        (status == 200 && value == "written").then_some(())
    });
    third.wait_for_line("the rebuild", |line| line.contains("the store is set aside and rebuilt"));
    assert!(dir.path().join("n3/store/stale-1.redb").exists(), "it can be looked at");
}
