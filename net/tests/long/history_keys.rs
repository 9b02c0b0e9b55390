//! Keys that only etcd's API can write, as the other interfaces see them.

use crate::common;
use crate::common::history::{base64, cli, parsed, put, record};
use crate::common::{Dev, Testbed, done, http, http_with, patient_options, stderr};
use bytes::Bytes;
use holdfast_client::protocol::{
    self, Greeting, Identity, Outgoing, Request, RequestBody, ResponseBody,
};
use holdfast_client::watch::Change;
use holdfast_client::{Client, Level};
use holdfast_fsm::mvcc::{KEY_MAX, MvccCommand, Op, Put, REQUEST_BYTES_MAX, Txn};
use holdfast_node::hex::hex;
use holdfast_service::preconditions::tag;
use holdfast_socket::transport::Transport;
use serde_json::Value;
use std::assert_matches;
use tokio::io::AsyncWriteExt;

/// Writes binary keys and values of the largest size, more than one page of any protocol holds.
fn put_largest(port: u16) -> Vec<(Bytes, Bytes)> {
    let write = |byte| {
        let key = [&b"p/"[..], &[byte; KEY_MAX - 2]].concat();
        let value = vec![byte; REQUEST_BYTES_MAX - KEY_MAX];
        put(port, &key, &value);
        (key.into(), value.into())
    };
    (0xf0..0xf4).map(write).collect()
}

#[test]
fn the_client_reads_pages_watches_and_deletes_the_largest_keys() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Client::with([dev.url(0)], patient_options()).expect("an endpoint");
        let mut watch = client.watch("p/", None).await.expect("accepted");
        let written = put_largest(dev.http);
        for (key, value) in written.clone() {
            let found = client.get(key.clone(), Level::Local).await.expect("read");
            assert!(found.is_some_and(|found| found.bytes == value));
            assert!(watch.next().await.expect("an event").changes == [Change::Put { key, value }]);
        }
        let mut listed = Vec::<(Bytes, Bytes)>::new();
        while listed.len() < written.len() {
            let after = listed.last().map(|(key, _)| key.clone());
            let page = client.keys("", after, 1000, Level::Local).await.expect("a page");
            assert!(!page.is_empty());
            listed.extend(page.into_iter().map(|(key, value)| (key, value.bytes)));
        }
        assert!(listed == written);
        for (key, _) in written {
            assert_eq!(client.delete(key.clone()).await, Ok(true));
            assert_eq!(client.delete(key.clone()).await, Ok(false));
            assert!(watch.next().await.expect("an event").changes == [Change::Delete { key }]);
        }
    });
}

#[test]
fn the_command_line_reads_pages_and_deletes_the_largest_keys() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let (written, run) = (put_largest(dev.http), |args: &[&str]| cli(dev.http, args));
    let rows = done(&run(&["kv", "get", "--prefix", "p/", "--json"]));
    assert_eq!(rows.lines().count(), written.len());
    for (row, (key, value)) in rows.lines().zip(&written) {
        let row: Value = serde_json::from_str(row).expect("JSON");
        assert!(row["key_hex"] == hex(key) && row["value_hex"] == hex(value));
    }
    assert!(done(&run(&["kv", "list"])).contains(r"p/\xf3\xf3"));
    let key = hex(&written[0].0);
    assert!(run(&["kv", "get", "--hex", &key]).stdout == written[0].1);
    done(&run(&["kv", "delete", "--hex", &key]));
    assert!(stderr(&run(&["kv", "get", "--hex", &key])).contains("key_not_found"));
    (1..=130).for_each(|n| _ = put(dev.http, format!("p/{}", "k".repeat(3 * n)), ""));
    assert!(done(&run(&["kv", "delete", "--prefix", "p/"])).starts_with("deleted 133 keys"));
    assert_eq!(done(&run(&["kv", "list"])), "no keys");
}

#[test]
fn if_match_replaces_a_large_value_once() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let value = vec![1; REQUEST_BYTES_MAX - 1];
    put(dev.http, "k", &value);
    let replace = |expected: &[u8]| {
        let headers = [&format!("if-match: {}", tag(expected)), "idempotency-key: \"a\""];
        http_with(dev.http, "PUT", "/v1/kv/k", &headers, b"small")
    };
    assert_eq!(replace(b"other").0, 412);
    assert_eq!(parsed(replace(&value)), parsed(replace(&value)));
    assert_eq!(record(dev.http, "k", 0)["version"], "2");
}

#[test]
fn a_retried_delete_of_a_long_key_keeps_a_newer_value() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let key = "k".repeat(300);
    for (route, retried) in [("/v1/kv/", 412), ("/v1/kv?prefix=", 200)] {
        let once = format!("idempotency-key: \"{retried}\"");
        let delete = || http_with(dev.http, "DELETE", &format!("{route}{key}"), &[&once], b"").0;
        put(dev.http, &key, "old");
        assert_eq!((delete(), record(dev.http, &key, 0)), (200, Value::Null));
        put(dev.http, &key, "new");
        assert_eq!(delete(), retried);
        assert_eq!(record(dev.http, &key, 0)["value"], base64("new"));
    }
}

#[test]
fn the_binary_protocol_rejects_history_commands() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let mut stream = Transport::connect(&common::address(dev.http)).await.expect("open");
        let (name, build) = ("test".to_owned(), "0".to_owned());
        let hello = Greeting::Hello { speaks: protocol::NEWEST, name, build, more: Vec::new() };
        stream.write_all(&hello.frame(Identity::default()).expect("small")).await.expect("sent");
        let (node, _) = protocol::read_frame(&mut stream, 4096).await.expect("a greeting");
        let mut frames = Outgoing::new(Identity {
            cluster: node.cluster,
            epoch: node.epoch,
            ..Identity::default()
        });
        let command = MvccCommand::Txn(Txn::of(Op::Put(Put::new("k", "v"))));
        let ask = RequestBody::Write(command.encode(1).expect("small"));
        frames.request(&Request { id: 7, within_ms: 0, request: ask }).expect("small");
        stream.write_all(&frames.take(Default::default())).await.expect("sent");
        let response = loop {
            let (_, body) = protocol::read_frame(&mut stream, 4096).await.expect("a frame");
            if let Some(it) =
                protocol::replies(body).expect("valid").into_iter().find(|it| it.id == 7)
            {
                break it.response;
            }
        };
        assert_matches!(response, ResponseBody::Refused(why) if why.message.contains("of this type"));
        assert_eq!(http(dev.http, "GET", "/v1/kv/k", b"").0, 404);
    });
}
