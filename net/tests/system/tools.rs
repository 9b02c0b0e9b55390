//! The inspection tools, run on data directories of real nodes.

use crate::common;
use crate::common::{
    Dev, contents, damage_entries, damage_headers, eventually, flip, holdfast, http, killed,
    local_status, log_dump, put_keys, restart, stderr, stdout, wait_for_key,
};
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{Entries, Entry, HardState, LogId, MemberId, Seq};
use holdfast_log::{DataDir, HomeOptions, LogOptions, RealDisk};
use serde_json::Value;
use std::path::Path;

fn diff(a: &Path, b: &Path) -> (Option<i32>, Value) {
    let (a, b) = (a.to_str().expect("UTF-8"), b.to_str().expect("UTF-8"));
    let output = holdfast(&["log", "diff", a, b, "--json"]);
    let text = stdout(&output);
    (output.status.code(), serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e}: {text}")))
}

/// The directory of a node that does not run.
fn home(dir: &Path) -> DataDir<RealDisk> {
    let name = dir.file_name().and_then(|name| name.to_str()).expect("a node's name").to_owned();
    let log = LogOptions { segment_bytes: 65_536 };
    let options = HomeOptions { name, fresh_member: MemberId(1), log };
    let disk = RealDisk::open(dir).expect("a directory");
    DataDir::open(disk, &options).expect("it does not run")
}

/// Appends different entries with the same term and index to two stopped nodes. Their logs may
/// already differ, because a node can campaign or win while the cluster stops.
fn part(one: &Path, two: &Path) -> LogId {
    let mut homes = [home(one), home(two)];
    let ends = homes.each_mut().map(|home| home.log().recovered());
    let term = ends[0].hard.term.max(ends[1].hard.term);
    let last = ends[0].last.index.min(ends[1].last.index);
    let (id, time) = (LogId { term, index: last.next() }, ends[0].time.max(ends[1].time));
    for ((home, end), text) in homes.iter_mut().zip(ends).zip([&b"left"[..], b"right"]) {
        let body = holdfast_consensus::Body::Command(text.into());
        let append = Entries::new(vec![Entry { id, time, body }]).expect("one entry");
        let truncate_from = (end.last.index > last).then_some(id.index);
        let hard = (end.hard.term < term).then_some(HardState { term, voted_for: None });
        let persist = Persist { seq: Seq(1), truncate_from, append, hard };
        home.log().persist(&[persist]).expect("it takes it");
    }
    id
}

#[test]
fn two_members_are_compared_while_running_and_after_diverging() {
    let (dir, dev) = Dev::temporary(3, &["--segment-bytes", "65536"]);
    put_keys(dev.http, 20, b"v");
    wait_for_key(&dev, "k19");
    let (one, two) = (dir.path().join("n1"), dir.path().join("n2"));
    let (code, found) = diff(&one, &two);
    assert_eq!((code, found["verdict"].as_str()), (Some(0), Some("same")), "{found}");
    assert!(found["same"].as_u64() >= Some(10), "{found}");
    assert_eq!(found["one_cluster"], true);
    assert_ne!(found["a"]["member"], found["b"]["member"]);
    dev.stop();

    let whole = (contents(&one), contents(&two));
    assert_eq!(diff(&one, &two).0, Some(0));
    assert!(whole == (contents(&one), contents(&two)), "not a byte has changed");
    let dump = stdout(&holdfast(&["log", "dump", one.to_str().expect("UTF-8"), "--json"]));
    let last = dump.lines().last().expect("a summary");
    let summary: Value = serde_json::from_str(last).expect("JSON");
    assert!(summary["kind"] == "summary" && summary["ok"] == true, "{summary}");
    assert_eq!(summary["records"], dump.lines().count() - 1);
    assert!(summary["last_index"].as_u64() >= found["a"]["last_index"].as_u64(), "{summary}");
    a_dump_chooses_and_hides_no_damage(&one, summary["records"].as_u64().expect("a count"));

    let parted = part(&one, &two);
    let (code, found) = diff(&one, &two);
    assert_eq!((code, found["verdict"].as_str()), (Some(1), Some("violation")), "{found}");
    let first = &found["first_difference"];
    assert_eq!(
        (first["index"].as_u64(), first["by"].as_str()),
        (Some(parted.index.0), Some("payload"))
    );
    assert_eq!((first["a"]["bytes"].as_u64(), first["at_byte"].as_u64()), (Some(4), Some(0)));
    let (a, b) = (one.to_str().expect("UTF-8"), two.to_str().expect("UTF-8"));
    let text = holdfast(&["log", "diff", a, b]);
    assert!(
        stdout(&text).contains("SAFETY VIOLATION: index")
            && stdout(&text).contains("two different entries of the same term"),
        "{}",
        stdout(&text)
    );
    assert!(stderr(&text).contains("SAFETY VIOLATION"), "{}", stderr(&text));
    let none = holdfast(&["log", "diff", a, "/no/such/directory"]);
    assert_eq!(none.status.code(), Some(3));
}

/// Checks `log dump` on a stopped node with the given number of records.
fn a_dump_chooses_and_hides_no_damage(dir: &Path, all: u64) {
    let range = ["--from", "5", "--to", "7"];
    let indexes = |told: &[Value]| -> Vec<_> {
        let records = told.iter().filter(|r| r["kind"] == "entry");
        records.map(|r| r["index"].as_u64().expect("an index")).collect()
    };
    let (code, some) = log_dump(dir, &[&range[..], &["--kind", "entry"]].concat());
    assert_eq!((code, indexes(&some)), (Some(0), vec![5, 6, 7]));
    let summary = some.last().expect("a summary");
    assert_eq!((some.len(), summary["records"].as_u64()), (4, Some(3)));
    assert_eq!(summary["passed_over"].as_u64(), Some(all - 3), "{summary}");

    let (_, commands) = log_dump(dir, &["--kind", "command,configuration"]);
    let put = |r: &&Value| r["entry"]["command"] == "kv_put" && r["entry"]["key"] == "k13";
    let put: Vec<_> = commands.iter().filter(put).collect();
    assert!(put.len() == 1 && put[0]["entry"]["value"] == "v", "{put:?}");
    let kinds = |kind: &str| commands.iter().filter(|r| r["entry"]["kind"] == kind).count();
    assert!(kinds("configuration") >= 1 && kinds("blank") == 0 && kinds("command") >= 20);
    let text = holdfast(&["log", "dump", dir.to_str().expect("UTF-8"), "--kind", "command"]);
    assert!(stdout(&text).contains(": command kv put \"k13\" = \"v\""), "{}", stdout(&text));
    assert!(stdout(&text).contains("passed over; the log ends with t"), "{}", stdout(&text));

    let copy = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(copy.path().join("log")).expect("made");
    for (path, bytes) in contents(&dir.join("log")) {
        let name = path.file_name().expect("a name");
        std::fs::write(copy.path().join("log").join(name), bytes).expect("written");
    }
    let six = some.iter().find(|r| r["index"] == 6).expect("entry 6");
    let offset = six["offset"].as_u64().zip(six["len"].as_u64()).expect("a place");
    let file = copy.path().join(six["file"].as_str().expect("a file"));
    flip(&file, &[offset.0 + offset.1 - 9]);
    let (code, told) = log_dump(copy.path(), &[&range[..], &["--kind", "blank"]].concat());
    assert_eq!((code, indexes(&told)), (Some(1), vec![]));
    assert!(told[0]["kind"] == "none" && told[0]["offset"] == six["offset"], "{told:?}");
    let missing = |told: &[Value]| told.last().expect("a summary")["missing_here"].clone();
    assert_eq!(missing(&told), serde_json::json!([[6, 6]]));
    let (code, told) = log_dump(copy.path(), &["--from", "7"]);
    assert_eq!((code, missing(&told)), (Some(1), serde_json::json!([])), "it lies elsewhere");
    for wrong in [["--kind", "batch"], ["--from", "8"], ["--kind", "what"]] {
        assert_eq!(log_dump(dir, &[&range[2..], &wrong].concat()).0, Some(2), "{wrong:?}");
    }
}

fn explain(dir: &Path, more: &[&str]) -> (Option<i32>, Value) {
    let mut args = vec!["explain-restart", dir.to_str().expect("UTF-8"), "--json"];
    args.extend(more);
    let output = holdfast(&args);
    let text = stdout(&output);
    let told = serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e}: {text}"));
    (output.status.code(), told)
}

#[test]
fn the_startup_plan_is_shown_for_a_live_node_and_matches_the_restart() {
    let (dir, dev) = Dev::temporary(3, &["--segment-bytes", "65536"]);
    put_keys(dev.http, 30, &[b'v'; 100]);
    wait_for_key(&dev, "k29");
    // Two watermarks after the last write mark it as durable.
    std::thread::sleep(std::time::Duration::from_millis(1500));
    let data: Vec<_> = (1..=3).map(|n| dir.path().join(format!("n{n}"))).collect();
    let (code, told) = explain(&data[1], &[]);
    assert!(code == Some(0) && told["live"] == true && told["end"] == "runs", "{told}");
    assert!(told["replica"]["acknowledges"].as_u64() >= Some(30), "{told}");
    assert_eq!(told["replica"]["stands"], true, "{told}");
    let lines = killed(&dev);

    std::fs::write(data[0].join("store/meta.redb"), vec![7; 5000]).expect("written");
    damage_entries(&data[1]);
    damage_headers(&data[2]);
    let before = contents(dir.path());
    let told: Vec<_> = data.iter().map(|dir| explain(dir, &[])).collect();
    let text = holdfast(&["explain-restart", data[1].to_str().expect("UTF-8")]);
    assert!(contents(dir.path()) == before, "not a byte has changed");
    assert!(stdout(&text).contains("on disk it would change"), "{}", stdout(&text));
    assert!(told.iter().all(|(_, told)| told["live"] == false));
    let codes: Vec<_> = told.iter().map(|(code, _)| *code).collect();
    assert_eq!(codes, [Some(0), Some(0), Some(1)], "who is held would not come back");
    let kinds: Vec<_> = told.iter().map(|(_, told)| told["plan"]["kind"].clone()).collect();
    assert_eq!(kinds, ["set_aside", "replay", "look"]);
    let renamed = told[0].1["changes"].as_array().expect("changes");
    assert!(renamed.iter().any(|c| c["to"] == "store/stale-1.redb"), "{renamed:?}");

    for (n, (line, (_, told))) in (0..3u16).zip(lines.iter().zip(&told)) {
        let process = restart(line);
        let text = told["plan"]["text"].as_str().expect("words");
        process.wait_for_line("the plan that was told", |line| line.contains(text));
        let status = eventually("it answers", || {
            local_status(dev.http + n).filter(|status| !status["last"].is_null())
        });
        assert_eq!(status["held"], told["replica"]["held"], "{status}");
        assert_eq!(status["damaged"], told["replica"]["damaged"], "{status}");
    }
    assert!(data[0].join("store/stale-1.redb").is_file(), "as was told");
}

/// The exit status with standard output, or standard error, on a device that is full.
fn on_a_full_device(args: &[&str], stderr_too: bool) -> Option<i32> {
    let full = || std::fs::OpenOptions::new().write(true).open("/dev/full").expect("a device");
    let mut command = common::binary();
    command.args(args).stdout(full());
    if stderr_too {
        command.stderr(full());
    }
    command.output().expect("it runs").status.code()
}

#[test]
fn a_command_fails_if_it_cannot_write_its_output() {
    let (dir, dev) = Dev::temporary(1, &[]);
    assert_eq!(http(dev.http, "PUT", "/v1/kv/k", b"v").0, 200);
    let (data, url) = (dir.path().join("n1"), dev.url(0));
    let (data, url) = (data.to_str().expect("UTF-8"), url.as_str());
    let asks: [&[&str]; 8] = [
        &["log", "dump", data],
        &["log", "verify", data],
        &["log", "diff", data, data],
        &["explain-restart", data],
        &["status", "--endpoint", url],
        &["topic", "list", "--endpoint", url],
        &["kv", "get", "k", "--endpoint", url],
        &["kv", "put", "k", "v", "--endpoint", url],
    ];
    for ask in asks {
        for more in [&[][..], &["--json"]] {
            let args = [ask, more].concat();
            assert_eq!(holdfast(&args).status.code(), Some(0), "{args:?}");
            assert_eq!(on_a_full_device(&args, false), Some(3), "{args:?}");
            assert_eq!(on_a_full_device(&args, true), Some(3), "{args:?}");
        }
    }
    assert_eq!(on_a_full_device(&["--version"], false), Some(3));
    assert_eq!(on_a_full_device(&["serve", "--config", "/no/such/file"], true), Some(2));
}

#[test]
fn dev_rejects_an_invalid_setting_before_writing_anything() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = dir.path().join("dev");
    let (http, peer) = (common::free_ports(3).to_string(), common::free_ports(3).to_string());
    let mut args = vec!["dev", "--dir", dev.to_str().expect("UTF-8"), "--segment-bytes", "5"];
    args.extend(["--http-base", &http, "--peer-base", &peer]);
    let output = holdfast(&args);
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("segment_bytes"), "{}", stderr(&output));
    assert!(stdout(&output).is_empty(), "{}", stdout(&output));
    assert!(!dev.join("n1.toml").exists() && !dev.join("n1").exists());
}

#[test]
fn the_startup_plan_reports_why_a_start_would_fail() {
    let (dir, dev) = Dev::temporary(1, &[]);
    assert_eq!(http(dev.http, "PUT", "/v1/kv/k", b"v").0, 200);
    dev.stop();
    let data = dir.path().join("n1");
    let config = dir.path().join("other.toml");
    std::fs::write(&config, "name = 'n9'\n").expect("written");
    let (code, told) = explain(&data, &["--config", config.to_str().expect("UTF-8")]);
    assert!(code == Some(1) && told["end"] == "refused" && told["refused_by"] == "home", "{told}");
    assert!(told["why"].as_str().is_some_and(|why| why.contains("configured as `n9`")), "{told}");
    std::fs::rename(data.join("log"), dir.path().join("elsewhere")).expect("renamed");
    let (code, told) = explain(&data, &[]);
    assert!(code == Some(1) && told["why"].as_str().is_some_and(|why| why.contains("is gone")));
    let nowhere = holdfast(&["explain-restart", "/no/such/directory"]);
    assert_eq!(nowhere.status.code(), Some(3), "{}", stderr(&nowhere));
    let empty = tempfile::tempdir().expect("a directory");
    let (code, told) = explain(empty.path(), &[]);
    assert!(code == Some(0) && told["end"] == "waits", "{told}");
    assert!(contents(empty.path()).is_empty(), "nothing was made");
}

#[test]
fn the_startup_plan_of_a_copied_directory_says_that_it_waits() {
    let (dir, dev) = Dev::temporary(3, &[]);
    put_keys(dev.http, 1, b"v");
    let original = dir.path().join("n1");
    crate::common::eventually("the peers file", || original.join("peers").exists().then_some(()));
    killed(&dev);
    let copy = dir.path().join("copy");
    let copied = std::process::Command::new("cp").arg("-a").args([&original, &copy]).status();
    assert!(copied.expect("cp runs").success());
    assert_eq!(explain(&original, &[]).1["waits_as_copy"], Value::Null);
    let (_, told) = explain(&copy, &[]);
    let why = told["waits_as_copy"].as_str();
    assert!(why.is_some_and(|why| why.contains("is a copy, and waits for n")), "{told}");
}
