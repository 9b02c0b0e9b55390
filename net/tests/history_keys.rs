//! Keys that only etcd's API can write, as the other interfaces see them.

use crate::common::{Dev, done, fed, http, http_with, patient_options, stderr, wait_for_owner};
use crate::history::{base64, cli, parsed, put, record};
use bytes::Bytes;
use holdfast_client::protocol::{
    self, Greeting, Identity, Outgoing, Request, RequestBody, ResponseBody,
};
use holdfast_client::watch::Change;
use holdfast_client::{Client, Error, Level};
use holdfast_fsm::mvcc::{KEY_MAX, MvccCommand, Op, Put, REQUEST_BYTES_MAX, Txn};
use holdfast_node::hex::hex;
use holdfast_service::preconditions::tag;
use serde_json::Value;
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

#[tokio::test(flavor = "multi_thread")]
async fn the_client_reads_pages_watches_and_deletes_the_largest_keys() {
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
}

#[test]
fn the_command_line_reads_pages_and_deletes_the_largest_keys() {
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

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_long_key_needs_a_grant_and_dev_restarts_with_users() {
    let (dir, dev) = Dev::temporary(1, &[]);
    let (key, data, port) = ("k".repeat(300), dir.path().join("n1"), dev.http);
    put(port, &key, "v");
    wait_for_owner(&data);
    let owner = |command: &str| {
        let args = command.split(' ').chain(["--data-dir", data.to_str().expect("UTF-8")]);
        done(&fed(dir.path(), &args.collect::<Vec<_>>(), ""))
    };
    owner("user add alice --admin --no-password");
    owner("role set reader --grant read:keys:*");
    owner("user add bob --role reader --no-password");
    let token = owner("token add bob");
    dev.stop();
    let dev = Dev::start_at(dir.path(), 1, port, &[]);
    let bearer = format!("authorization: Bearer {token}");
    for route in ["/v1/kv/", "/v1/kv?prefix="] {
        assert_eq!(http_with(port, "DELETE", &format!("{route}{key}"), &[&bearer], b"").0, 403);
    }
    assert_eq!(http_with(port, "POST", "/v1/cluster/etcd", &[&bearer], b"").0, 403);
    let client = Client::with_token([dev.url(0)], patient_options(), token).expect("an endpoint");
    let denied = client.delete(key.clone()).await;
    assert!(matches!(denied, Err(Error::Refused { code, .. }) if code == "forbidden"));
    assert!(client.get(key, Level::Local).await.expect("read").is_some());
    assert!(!dev.process.text().contains("cannot enable"), "{}", dev.process.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_binary_protocol_rejects_history_commands() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", dev.http)).await.expect("open");
    let (name, build) = ("test".to_owned(), "0".to_owned());
    let hello = Greeting::Hello { speaks: protocol::NEWEST, name, build, more: Vec::new() };
    stream.write_all(&hello.frame(Identity::default()).expect("small")).await.expect("sent");
    let (node, _) = protocol::read_frame(&mut stream, 4096).await.expect("a greeting");
    let mut frames =
        Outgoing::new(Identity { cluster: node.cluster, epoch: node.epoch, ..Identity::default() });
    let command = MvccCommand::Txn(Txn::of(Op::Put(Put::new("k", "v"))));
    let ask = RequestBody::Write(command.encode(1).expect("small"));
    frames.request(&Request { id: 7, within_ms: 0, ask }).expect("small");
    stream.write_all(&frames.take(Default::default())).await.expect("sent");
    let response = loop {
        let (_, body) = protocol::read_frame(&mut stream, 4096).await.expect("a frame");
        if let Some(it) = protocol::replies(body).expect("valid").into_iter().find(|it| it.id == 7)
        {
            break it.said;
        }
    };
    assert!(matches!(response, ResponseBody::Refused(why) if why.message.contains("of this type")));
    assert_eq!(http(dev.http, "GET", "/v1/kv/k", b"").0, 404);
}
