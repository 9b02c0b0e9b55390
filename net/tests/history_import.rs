//! `holdfast kv import-etcd`.

use crate::common::history::{base64, call, dump, import, put, record};
use crate::common::{Dev, Testbed, done, fed, http, stderr, stdout, text};
use serde_json::{Value, json};

#[test]
fn existing_leased_and_reserved_keys_are_skipped_and_counted() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    put(dev.http, "existing", "ours");
    let keys = [("_holdfast/x", 0), ("existing", 0), ("leased", i64::MAX), ("new", 0)];
    let input = dump(keys.map(
        |(key, lease)| json!({ "key": base64(key), "value": base64("theirs"), "lease": lease }),
    ));
    let run = |flags: &[&str]| {
        let output = import(dir.path(), &dev.url(0), flags, &input);
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains("cannot import _holdfast/x"), "{}", stderr(&output));
        let counts: Value = serde_json::from_str(&stdout(&output)).expect("JSON");
        json!(["imported", "different", "leased", "rejected"].map(|name| &counts[name]))
    };
    assert_eq!(run(&["--json"]), json!([1, 1, 1, 1]));
    assert_eq!(record(dev.http, "existing", 0)["value"], base64("ours"));
    assert_eq!(record(dev.http, "leased", 0), Value::Null);
    assert_eq!(run(&["--json", "--overwrite", "--include-leased"]), json!([3, 0, 0, 1]));
    assert_eq!(record(dev.http, "existing", 0)["value"], base64("theirs"));
}

#[test]
fn incomplete_input_is_an_error_and_the_import_can_be_repeated() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let run = |input: &str| import(dir.path(), &dev.url(0), &[], input);
    let page =
        |keys: std::ops::Range<u32>| dump(keys.map(|n| json!({ "key": base64(n.to_string()) })));
    let whole = page(0..300);
    for (input, message) in [
        ("", "empty or truncated"),
        ("key\nvalue\n", "-w json"),
        (r#"{"header":{},"count":3}"#, "missing field `kvs`"),
        (r#"{"header":{},"kvs":[],"more":true}"#, "--limit"),
        (r#"{"kvs":[{"key":"a key"}]}"#, "not Base64 at line 1"),
        (&whole[..whole.len() / 2], "keys imported so far: 127"),
    ] {
        let output = run(input);
        assert_eq!(output.status.code(), Some(1), "{input}");
        assert!(stderr(&output).contains(message), "{}", stderr(&output));
    }
    let output = run(&whole);
    assert!(done(&output).starts_with("imported 173 keys\nskipped 127 keys"));
    assert!(stderr(&output).contains("--keys-only"), "all values are empty: {}", stderr(&output));
    let overlapping = format!("\u{feff}{}\r\n{}\r\n", page(300..302), page(301..303));
    let output = import(dir.path(), &dev.url(0), &["--other-keys", "keep"], &overlapping);
    assert!(done(&output).starts_with("imported 3 keys\nskipped 1 key "));
}

#[test]
fn revisions_continue_above_those_of_the_dump() {
    let _testbed = Testbed::start();
    const LAST: u64 = 5_000_000_000;
    let (dir, dev) = Dev::temporary(1, &[]);
    put(dev.http, "ours", "v");
    let (ours, key) = (record(dev.http, "ours", 0), base64("theirs"));
    let input = json!({ "header": { "revision": LAST }, "kvs": [{ "key": key, "value": key }] });
    done(&import(dir.path(), &dev.url(0), &["--strict", "--prefix", "their"], &input.to_string()));
    assert_eq!(record(dev.http, "ours", 0), ours);
    let modified = record(dev.http, "theirs", 0)["mod_revision"].take();
    let modified: u64 = modified.as_str().expect("a string").parse().expect("a number");
    assert!((LAST + 1..LAST + 100).contains(&modified), "{modified}");
    let post = |path, body: Value| http(dev.http, "POST", path, body.to_string().as_bytes()).1;
    for (revision, is_ours) in [(LAST, false), (modified, true)] {
        let compare =
            json!({ "compare": [{ "key": key, "target": "MOD", "mod_revision": revision }] });
        assert_eq!(post("/v3/kv/txn", compare).contains(r#""succeeded":true"#), is_ours);
        let read = post("/v3/kv/range", json!({ "key": key, "revision": revision }));
        assert!(read.contains(if is_ours { "kvs" } else { "compacted" }), "{read}");
    }
}

#[test]
fn an_import_that_cannot_raise_the_revision_fails_and_writes_nothing() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let data = dir.path().join("n1");
    let owner = |line: &str| {
        let args = Vec::from_iter(line.split(' ').chain(["--data-dir", text(&data)]));
        done(&fed(dir.path(), &args, ""))
    };
    owner("user add root --admin --no-password");
    owner("role set all --grant write:keys:*");
    owner("user add app --role all --no-password");
    let token = dir.path().join("token");
    std::fs::write(&token, owner("token add app")).expect("written");
    let as_app = ["--token-file", text(&token)];
    let input = json!({ "header": { "revision": 500_000 }, "kvs": [{ "key": base64("a") }] });
    let output = import(dir.path(), &dev.url(0), &as_app, &input.to_string());
    assert_eq!(output.status.code(), Some(1), "{}", stdout(&output));
    assert!(stderr(&output).contains("as an administrator"), "{}", stderr(&output));
    assert_eq!(dev.must(&[&["kv", "list"], &as_app[..]].concat()).trim(), "no keys");
}

fn dump_of(pairs: &[(&str, &str)]) -> String {
    dump(pairs.iter().map(|(key, value)| json!({ "key": base64(key), "value": base64(value) })))
}

/// All keys and values of a node, in the form of [`dump_of`].
fn contents(port: u16) -> String {
    let all = call(port, "kv/range", &json!({ "key": base64([0]), "range_end": base64([0]) }));
    let records = all["kvs"].as_array().into_iter().flatten();
    dump(records.map(|it| json!({ "key": it["key"], "value": it["value"] })))
}

#[test]
fn an_import_after_a_rehearsal_fails_until_the_cluster_equals_the_dump() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let run = |flags: &[&str], input: &str| import(dir.path(), &dev.url(0), flags, input);
    let rehearsal = dump_of(&[("a", "1"), ("primary", "db1"), ("same", "1"), ("z", "1")]);
    done(&run(&[], &rehearsal));
    assert!(done(&run(&[], &rehearsal)).contains("4 keys that already had the same value"));

    // The deleted keys lie outside the first and the last key of the dump.
    let later = dump_of(&[("primary", "db2"), ("same", "1")]);
    let delete = ["--overwrite", "--other-keys", "delete", "--prefix", ""];
    for (flags, input, status, message) in [
        (&[][..], &later[..], 1, "key z is not in the dump"),
        (&[], &dump_of(&[]), 1, "4 keys that the dump lacks"),
        (&["--other-keys", "keep"], &later, 1, "key primary has another value"),
        (&["--overwrite", "--dry-run"], &later, 1, "2 keys that the dump lacks"),
        (&["--other-keys", "delete"], &later, 2, "--prefix"),
        (&delete, &later[..later.len() - 1], 1, "truncated"),
        (&[&delete[..], &["--dry-run"]].concat(), &later, 0, "would delete 2 keys"),
    ] {
        let output = run(flags, input);
        let said = stdout(&output) + &stderr(&output);
        assert_eq!(output.status.code(), Some(status), "{flags:?}: {said}");
        assert!(said.contains(message), "{flags:?}: {said}");
        assert_eq!(contents(dev.http), rehearsal, "{flags:?}");
    }
    assert_eq!(run(&["--overwrite"], &later).status.code(), Some(1));
    assert_eq!(record(dev.http, "a", 0)["value"], base64("1"), "--overwrite deletes nothing");
    done(&run(&delete, &later));
    assert_eq!(contents(dev.http), later);
}

#[test]
fn a_deletion_covers_the_whole_prefix_and_spares_all_other_keys() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let run = |flags: &[&str], input: &str| import(dir.path(), &dev.url(0), flags, input);
    // More keys than fit into one page.
    done(&run(&[], &dump((0..1100).map(|n| json!({ "key": base64(format!("app/{n}")) })))));
    put(dev.http, "app", "ours");
    put(dev.http, "app0", "ours");
    call(dev.http, "lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    let lock = json!({ "key": base64("app/lock"), "value": base64("held"), "lease": 7 });
    call(dev.http, "kv/put", &lock);

    let flags = ["--prefix", "app/", "--other-keys", "delete"];
    let said = done(&run(&flags, &dump_of(&[("app/new", "1")])));
    assert_eq!(said, "imported 1 key\ndeleted 1100 keys that the dump lacks");
    let left = [("app", "ours"), ("app/lock", "held"), ("app/new", "1"), ("app0", "ours")];
    assert_eq!(contents(dev.http), dump_of(&left));

    let output = run(&[&flags[..], &["--overwrite"]].concat(), &dump_of(&[("app", "theirs")]));
    assert!(stderr(&output).contains("does not start with --prefix"), "{}", stderr(&output));
    assert_eq!(contents(dev.http), dump_of(&left));
}

#[test]
fn large_values_of_a_rehearsal_are_replaced_and_deleted() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let large = "x".repeat(1_000_000);
    let names = Vec::from_iter((10..78).map(|number| number.to_string()));
    for name in &names {
        put(dev.http, name, &large);
    }
    let later = dump_of(&Vec::from_iter(names[..34].iter().map(|name| (&name[..], "small"))));
    let flags = ["--overwrite", "--other-keys", "delete", "--prefix", ""];
    done(&import(dir.path(), &dev.url(0), &flags, &later));
    assert_eq!(contents(dev.http), later);
}

#[test]
fn oversized_input_gets_a_short_error() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    for (input, message) in [
        (format!(r#"{{"kvs":[{{"key":"aw==","value":"{}"#, "A".repeat(15 << 20)), "than 14 MiB"),
        (format!(r#"{{"more":"{}"}}"#, "A".repeat(100_000)), "invalid type"),
        (json!({ "header": { "revision": i64::MAX } }).to_string(), "is too high"),
    ] {
        let said = stderr(&import(dir.path(), &dev.url(0), &[], &input));
        assert!(said.contains(message) && said.len() < 500, "{said:.500}");
    }
}
