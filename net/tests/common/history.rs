//! Revision history, through etcd's JSON gateway.

use crate::common::{done, eventually, fed, holdfast, http, json};
use base64ct::{Base64, Encoding};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Output;

/// Runs a command against one node.
pub(crate) fn cli(port: u16, args: &[&str]) -> Output {
    holdfast(&[args, &["--timeout", "60", "--endpoint", &format!("127.0.0.1:{port}")]].concat())
}

pub(crate) fn enable(port: u16) {
    done(&cli(port, &["cluster", "etcd"]));
}

pub(crate) fn base64(bytes: impl AsRef<[u8]>) -> String {
    Base64::encode_string(bytes.as_ref())
}

pub(crate) fn parsed((status, body): (u16, String)) -> Value {
    assert_eq!(status, 200, "{body:.500}");
    // In a chunked response, lines with a length alternate with the JSON, which has no line breaks.
    let lines = body.split("\r\n").skip(usize::from(!body.starts_with('{')));
    serde_json::from_str(&lines.step_by(2).collect::<String>()).expect("JSON")
}

/// Calls the JSON gateway, again if there is no leader.
pub(crate) fn call(port: u16, method: &str, body: &Value) -> Value {
    let send = || http(port, "POST", &format!("/v3/{method}"), body.to_string().as_bytes());
    parsed(eventually(method, || Some(send()).filter(|(status, _)| *status != 503)))
}

/// Returns the revision.
pub(crate) fn put(port: u16, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> u64 {
    let response = call(port, "kv/put", &json!({ "key": base64(key), "value": base64(value) }));
    response["header"]["revision"].as_str().and_then(|it| it.parse().ok()).expect("a revision")
}

/// Revision 0 is the current one.
pub(crate) fn record(port: u16, key: impl AsRef<[u8]>, revision: u64) -> Value {
    call(port, "kv/range", &json!({ "key": base64(key), "revision": revision }))["kvs"][0].clone()
}

pub(crate) fn import(home: &Path, url: &str, flags: &[&str], dump: &str) -> Output {
    fed(home, &[&["kv", "import-etcd", "--timeout", "60", "--endpoint", url], flags].concat(), dump)
}

pub(crate) fn dump(records: impl IntoIterator<Item = Value>) -> String {
    json!({ "header": {}, "kvs": Value::from_iter(records) }).to_string()
}
