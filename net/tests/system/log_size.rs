//! The size of a real node's log.

use crate::common::{Dev, eventually, metric, until_ok};
use std::fs;

const MIB: u64 = 1 << 20;

#[test]
fn rewriting_a_large_value_keeps_the_log_within_its_documented_size() {
    let (dir, dev) = Dev::temporary(1, &["--segment-bytes", "2097152"]);
    // The history is part of the state, which must stay below the log's minimum.
    dev.must(&["cluster", "rules", "--keep-history-bytes", "4MiB"]);
    let (port, value) = (dev.http, vec![b'v'; 64 << 10]);
    let rewrite = || {
        for _ in 0..200 {
            until_ok("the write succeeds", port, "PUT", "/v1/kv/document", &value);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(rewrite);
        }
    });
    eventually("a snapshot", || (metric(port, "holdfast_snapshot_index") > 0).then_some(()));
    eventually("the log is compacted", || {
        let files = fs::read_dir(dir.path().join("n1/log")).expect("the log's directory");
        let bytes: u64 = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum();
        (bytes <= (2 * 32 + 5 * 2) * MIB).then_some(())
    });
    dev.stop();
}
