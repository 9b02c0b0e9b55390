//! An entry that no member can decode.

use crate::common::status::put_once;
use crate::common::{Cluster, PATIENCE, eventually, metric};
use bytes::Bytes;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::Command;
use holdfast_net::config::Settings;
use std::assert_matches;

#[test]
fn an_undecodable_entry_is_logged_counted_and_skipped_by_every_member() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    // No route proposes such an entry, so n3 moves into this process.
    trio.stop(2);
    let peer = |node: u16| trio.peer(node);
    let member = |node: u16| format!("n{}={}", node + 1, peer(node)).parse().expect("a member");
    let settings = Settings {
        name: Some("n3".to_owned()),
        data_dir: Some(trio.data(2)),
        initial_members: Some((0..3).map(member).collect()),
        segment_bytes: Some(65536),
        election_min_ms: Some(crate::common::PATIENT_ELECTION_MS),
        ..Settings::default()
    };
    let whole = Command::KvPut { key: "k".into(), value: "v".into() }.encode(None);
    let whole = whole.expect("a command");
    crate::groups::run(async {
        let listener = tokio::net::TcpListener::bind(peer(2)).await.expect("the port is free");
        let config = settings.validate().expect("valid settings");
        let running = holdfast_net::node::Node::builder(config).start(listener).expect("n3 starts");
        while running.node.published().not_ready().is_some() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        for command in [Bytes::from_static(b"?"), whole.slice(..whole.len() - 1)] {
            let outcome = running.node.propose(command, PATIENCE).await;
            assert_matches!(outcome, Outcome::Committed { .. });
        }
        running.node.stop();
        running.join().await.expect("an orderly stop");
    });
    for node in 0..2 {
        let logged = |line: &str| line.contains("ERROR") && line.contains("cannot be decoded");
        trio.node(node).wait_for_line("the error", logged);
        let count = || metric(trio.port + node, "holdfast_undecodable_entries_total");
        eventually("both entries are counted", || (count() == 2).then_some(()));
    }
    eventually("writes continue", || (put_once(trio.port, "a").0 == 200).then_some(()));
}
