//! The watch of the Rust client.

use crate::common::{Cluster, PATIENCE, Testbed, binary, metric, single};
use bytes::Bytes;
use holdfast_client::watch::{Change, Position};
use holdfast_client::{Client, Error, Options, Session};
use holdfast_env::clock;
use std::assert_matches;
use std::time::Duration;

fn client(ports: impl IntoIterator<Item = u16>, timeout: Duration) -> Client {
    let endpoints = ports.into_iter().map(|port| format!("127.0.0.1:{port}"));
    Client::with(endpoints, Options { timeout, ..Options::default() }).expect("endpoints")
}

#[test]
fn a_watch_delivers_every_change_once_while_each_node_is_killed() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        let client = client(trio.port..trio.port + 3, PATIENCE);
        let session = Session::new(&client, 1);
        let mut watch = client.watch("a b/", None).await.expect("accepted");
        let start = watch.position();
        let mut events = Vec::new();
        for node in 0..3 {
            trio.kill(node);
            for n in 0..3 {
                let (key, value) = (Bytes::from("a b/k"), Bytes::from(vec![255, n]));
                session.put("other", "1").await.expect("stored");
                let index = session.put(key.clone(), value.clone()).await.expect("stored");
                let event = watch.next().await.expect("an event");
                assert_eq!(event.changes, [Change::Put { key, value }]);
                assert_eq!((event.position.index, watch.position()), (index, event.position));
                events.push(event);
            }
            trio.start(node, binary(), &[]);
            trio.ready(node);
        }
        let stored = start.to_string().parse().expect("a position");
        let mut again = client.watch("a b/", Some(stored)).await.expect("accepted");
        for event in events {
            assert_eq!(again.next().await, Ok(event));
        }
    });
}

#[test]
fn a_watch_that_cannot_continue_returns_an_error() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let small = ["--snapshot-entries", "8", "--kept-entries", "8", "--segment-bytes", "65536"];
        let (node, port) = single(dir.path(), &small);
        let (client, impatient) =
            (client([port], PATIENCE), client([port], Duration::from_secs(5)));
        let code = async |after| match client.watch("", Some(after)).await {
            Err(Error::Refused { code, .. }) => code,
            other => format!("{other:?}"),
        };
        let until = clock::instant() + PATIENCE;
        while metric(port, "holdfast_first_log_index") <= 2 {
            assert!(clock::instant() < until, "the log is not compacted");
            client.put("k", vec![0; 30_000]).await.expect("stored");
        }
        assert_eq!(code(Position::from(0)).await, "compacted");
        assert_eq!(code(Position { index: 0, history: Some(1) }).await, "history_changed");
        let mut watch = impatient.watch("", None).await.expect("accepted");
        drop(node);
        let error = watch.next().await;
        assert_matches!(error, Err(Error::Unreachable(_)));
        assert_eq!(watch.next().await, error);
    });
}
