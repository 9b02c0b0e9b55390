//! Disk corruption on real nodes. Peers repair corrupt entries, and a node that cannot verify its
//! log is fenced.

use crate::common;
use crate::common::{
    Dev, damage_entries, damage_headers, eventually, holdfast, http, killed, local_status,
    log_dump, metric, put_keys, restart, stderr, stdout,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// A cluster of three that holds forty keys, in logs of several segments, and was then killed.
fn cluster(dir: &Path) -> (Dev, Vec<String>) {
    let dev = Dev::start(dir, 3, &["--segment-bytes", "65536"]);
    put_keys(dev.http, 40, &[b'v'; 100]);
    common::wait_for_key(&dev, "k39");
    // Two watermarks after the last write mark it as durable.
    std::thread::sleep(std::time::Duration::from_millis(1500));
    let lines = killed(&dev);
    (dev, lines)
}

/// Every file that a fenced member must not change.
fn evidence(data: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    for dir in ["log", "snap", "store"] {
        let Ok(entries) = std::fs::read_dir(data.join(dir)) else { continue };
        for entry in entries {
            let path = entry.expect("the directory stays").path();
            let bytes = std::fs::read(&path).expect("a file");
            files.insert(path.display().to_string(), bytes);
        }
    }
    files
}

#[test]
fn a_node_reports_corruption_until_peers_repair_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let (dev, lines) = cluster(dir.path());
    let count = damage_entries(&dir.path().join("n2"));
    assert!(count >= 6, "{count}");
    let second = restart(&lines[1]);
    // No repair is possible while it runs alone.
    let status = eventually("it says that it is damaged", || {
        local_status(dev.http + 1).filter(|status| !status["damaged"].is_null())
    });
    assert_eq!(status["damaged"]["count"], count, "{status}");
    assert_eq!(status["healthy"], false, "{status}");
    let said = status["reason"].as_str().expect("a reason");
    assert!(said.contains("corrupt log entries"), "{said}");
    assert_eq!(metric(dev.http + 1, "holdfast_damaged_entries"), count as u64);
    let (first, last) = (&status["damaged"]["first"], &status["damaged"]["last"]);
    let range = format!("{count} entries of the log, i{first} to i{last}, do not verify");
    let line = second.wait_for_line("a line that names them", |line| line.contains(&range));
    assert!(line.contains("keep those running, and replace this disk"), "{line}");
    let _third = restart(&lines[2]);
    eventually("everything is back", || {
        let status = local_status(dev.http + 1)?;
        (status["damaged"].is_null() && status["healthy"] == true).then_some(())
    });
    assert_eq!(metric(dev.http + 1, "holdfast_repaired_entries_total"), count as u64);
    for i in 0..40 {
        let (status, body) = http(dev.http + 1, "GET", &format!("/v1/kv/k{i}"), b"");
        assert_eq!(status, 200, "{body}");
    }
    let _first = restart(&lines[0]);
    dev.wait_healthy();
    let verify = holdfast(&["log", "verify", dir.path().join("n2").to_str().expect("UTF-8")]);
    assert!(!stdout(&verify).contains("to be repaired"), "{}", stdout(&verify));
}

/// Every second of the first entries that hold a key. Later writes have sealed their segments.
fn hit(data: &Path, count: usize) -> Vec<Value> {
    let (_, records) = log_dump(data, &[]);
    let commands = records.into_iter().filter(|r| r["entry"]["command"] == "kv_put");
    let hit: Vec<Value> = commands.step_by(2).take(count).collect();
    assert_eq!(hit.len(), count, "the log holds some");
    hit
}

/// Flips a bit in each entry while the node has the file open.
fn rot(data: &Path, entries: &[Value]) {
    for entry in entries {
        let file = data.join(entry["file"].as_str().expect("a file"));
        let file = OpenOptions::new().read(true).write(true).open(file).expect("a segment");
        let (at, mut byte) = (entry["offset"].as_u64().expect("an offset") + 70, [0]);
        file.read_exact_at(&mut byte, at).expect("read");
        file.write_all_at(&[byte[0] ^ 0x40], at).expect("written");
    }
}

/// Two entries are corrupted at run time, in a sealed segment that is not being read.
#[test]
fn the_scrubber_finds_corruption_and_peers_repair_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let (dev, lines) = cluster(dir.path());
    let data = dir.path().join("n2");
    let hit = hit(&data, 2);
    let (_first, _third) = (restart(&lines[0]), restart(&lines[2]));
    let second = restart(&lines[1]);
    // By then startup verification and log replay are complete, and the scrub has not started. Any
    // later read would find the corruption before the scrubber does.
    eventually("it holds the last key", || {
        local_status(dev.http + 1)?;
        (http(dev.http + 1, "GET", "/v1/kv/k39?level=local", b"").0 == 200).then_some(())
    });
    rot(&data, &hit);
    second.wait_for_line("a line of the scrub", |line| {
        let index = hit[0]["index"].as_u64().expect("an index");
        line.contains(&format!("the scrub found entries i{index} to i{index} corrupt"))
    });
    eventually("both are back", || {
        let back = metric(dev.http + 1, "holdfast_repaired_entries_total") == 2;
        let status = local_status(dev.http + 1)?;
        (back && status["damaged"].is_null() && status["healthy"] == true).then_some(())
    });
    for (node, found) in [(0, 0), (1, 2), (2, 0)] {
        let count = |name: &str| metric(dev.http + node, name);
        eventually("a pass has ended", || {
            (count("holdfast_log_scrub_passes_total") > 0).then_some(())
        });
        assert_eq!(count("holdfast_log_scrub_damaged_total"), found, "n{}", node + 1);
        assert!(count("holdfast_log_scrub_bytes_total") >= 2 * 49_152);
    }
    let verify = holdfast(&["log", "verify", data.to_str().expect("UTF-8")]);
    assert!(!stdout(&verify).contains("to be repaired"), "{}", stdout(&verify));
}

#[test]
fn a_single_voter_continues_after_finding_unrepairable_corruption() {
    let (dir, dev) = Dev::temporary(1, &["--segment-bytes", "65536"]);
    let value = vec![b'x'; 2000];
    put_keys(dev.http, 60, &value);
    let data = dir.path().join("n1");
    let hit = hit(&data, 1);
    // The scrub starts ten seconds after the node, and the writes may have taken longer.
    let node = restart(&dev.kill("n1"));
    eventually("it has replayed its log", || {
        local_status(dev.http)?;
        (http(dev.http, "GET", "/v1/kv/k59?level=local", b"").0 == 200).then_some(())
    });
    rot(&data, &hit);
    eventually("the scrub has found it", || {
        (metric(dev.http, "holdfast_log_scrub_damaged_total") == 1).then_some(())
    });
    node.wait_for_line("its decision", |line| line.contains("the only voter: it keeps running"));
    assert_eq!(http(dev.http, "PUT", "/v1/kv/after", b"x").0, 200);
    assert_eq!(http(dev.http, "GET", "/v1/kv/k1", b"").1.as_bytes(), value);
}

#[test]
fn a_node_with_an_unverifiable_log_is_fenced_and_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let (dev, lines) = cluster(dir.path());
    let data = dir.path().join("n3");
    damage_headers(&data);
    let before = evidence(&data);
    let (_first, _second) = (restart(&lines[0]), restart(&lines[1]));
    let mut held = restart(&lines[2]);
    let status = eventually("it says that it is held", || {
        local_status(dev.http + 2).filter(|status| !status["held"].is_null())
    });
    assert_eq!(status["healthy"], false, "{status}");
    assert_eq!(metric(dev.http + 2, "holdfast_held"), 1);
    let (ready, why) = http(dev.http + 2, "GET", "/readyz", b"");
    assert!(ready == 503 && why.contains("this member is fenced"), "{why}");
    held.wait_for_line("a line with the remedy", |line| {
        line.contains("this member is fenced") && line.contains("holdfast log verify")
    });
    eventually("the others serve", || {
        local_status(dev.http)?;
        let write = http(dev.http, "PUT", "/v1/kv/after", b"x");
        (write.0 == 200).then_some(())
    });
    let (read, _) = http(dev.http + 2, "GET", "/v1/kv/after?level=local", b"");
    assert_ne!(read, 200, "it serves no reads");
    for (method, path) in [("GET", "/v1/kv/after?level=linearizable"), ("PUT", "/v1/kv/after")] {
        let (status, body) = http(dev.http + 2, method, path, b"y");
        assert!(status == 503 && body.contains("\"code\":\"not_ready\""), "{method}: {body}");
        assert!(body.contains("this member is fenced") && body.contains("ask another"), "{body}");
        assert!(body.contains("\"may_commit\":false"), "{body}");
    }
    held.stop();
    assert!(evidence(&data) == before, "not a byte has changed");
    let alone = holdfast(&["log", "verify", data.to_str().expect("UTF-8")]);
    assert_eq!(alone.status.code(), Some(1), "{}", stderr(&alone));
}
