//! Enabling and compacting revision history.

use crate::common::history::{base64, cli, enable, parsed, put, record};
use crate::common::{Testbed, done, eventually, http, metric, single};
use serde_json::json;

#[test]
fn rejected_requests_do_not_prevent_a_downgrade() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &[]);
    let (_, body) = http(port, "POST", "/v3/kv/put", br#"{"key":"aw=="}"#);
    assert!(body.contains("holdfast cluster etcd"), "{body}");
    for method in ["GET", "DELETE"] {
        assert_eq!(http(port, method, &format!("/v1/kv/{}", "k".repeat(257)), b"").0, 400);
    }
    let status = parsed(http(port, "GET", "/v1/status", b""));
    assert!(status["history"].is_null() && status["entry_types"]["used"] != 1023, "{status}");
}

#[test]
fn history_is_compacted_by_size_and_by_age() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &[]);
    enable(port);
    let gauge = |name| metric(port, &format!("holdfast_history_{name}"));
    let revisions: Vec<_> = (0..10).map(|byte| put(port, "k", vec![byte; 100_000])).collect();
    assert!(gauge("bytes") > 1 << 20 && gauge("floor") < revisions[0]);
    let rules = |flag, value| cli(port, &["cluster", "rules", flag, value]);
    assert_eq!(rules("--keep-history-bytes", "256").status.code(), Some(2));
    assert_eq!(rules("--keep-history", "forever").status.code(), Some(2));

    assert!(done(&rules("--keep-history-bytes", "1MiB")).ends_with("15 minutes, up to 1 MiB"));
    eventually("the size limit holds", || (gauge("bytes") <= 1 << 20).then_some(()));
    let request = json!({ "key": base64("k"), "revision": revisions[0] }).to_string();
    assert!(http(port, "POST", "/v3/kv/range", request.as_bytes()).1.contains("compacted"));
    assert_eq!(record(port, "k", revisions[7])["version"], "8");

    assert!(done(&rules("--keep-history", "1s")).ends_with("1 second, up to 1 MiB"));
    eventually("only the last revision stays", || (gauge("floor") == revisions[9]).then_some(()));
    assert_eq!(record(port, "k", 0)["version"], "10");
    assert!(done(&cli(port, &["status"])).contains(&format!("from revision {}", revisions[9])));
}
