//! The commands that talk to a cluster, as people and their scripts use them.

use crate::common::{Dev, Testbed, binary, feed, holdfast, http, stderr, stdout};

#[test]
fn a_value_goes_in_and_comes_out_byte_for_byte() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("cluster"), 1, &[]);
    let bytes: Vec<u8> = (0..=255).chain(*b"\r\n\0").collect();
    let file = dir.path().join("value");
    std::fs::write(&file, &bytes).expect("written");
    let path = file.to_str().expect("UTF-8");
    assert!(dev.run(&["kv", "put", "file", "--file", path]).status.success());
    assert_eq!(dev.run(&["kv", "get", "file"]).stdout, bytes);
    let hex = dev.json(&["kv", "get", "file", "--json"])["value_hex"].clone();
    let hex = hex.as_str().expect("digits");
    dev.must(&["kv", "cas", "file", "text", "--expected-hex", hex]);

    let piped = |words: &[&str], bytes: &[u8]| feed(binary().args(dev.args(0, words)), bytes);
    assert!(piped(&["kv", "put", "piped", "-"], b"line\n").status.success());
    assert_eq!(dev.run(&["kv", "get", "piped"]).stdout, b"line\n");
    assert!(piped(&["kv", "cas", "piped", "-", "--expected", "line\n"], b"").status.success());
    assert_eq!(dev.run(&["kv", "get", "piped"]).stdout, b"");
    let refused = piped(&["kv", "put", "piped", "-", "--json"], &vec![b'x'; 1 << 20]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(stdout(&refused).contains("too_large"), "{}", stdout(&refused));
    dev.stop();
}

#[test]
fn values_may_begin_with_a_dash() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let url = dev.url(0);
    let cases: [&[&str]; 6] = [
        &["kv", "put", "t", "-5", "--endpoint", &url],
        &["kv", "cas", "t", "-x", "--expected", "-5", "--endpoint", &url],
        &["kv", "cas", "--endpoint", &url, "--expected=-x", "t", "--nonsense"],
        &["kv", "put", "--endpoint", &url, "t", "--", "--json"],
        &["kv", "cas", "--expected", "--json", "t", "-", "--endpoint", &url],
        &["kv", "put", "--endpoint", &url, "t", "-.5e3"],
    ];
    for words in cases {
        let output = holdfast(words);
        assert!(output.status.success(), "{words:?}: {}", stderr(&output));
    }
    assert_eq!(http(dev.http, "GET", "/v1/kv/t", b"").1, "-.5e3");
    let output = dev.run(&["topic", "create", "t", "--retention-ms", "-1"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("leave it out"), "{}", stderr(&output));
    let body = br#"{"name":"t","partitions":1,"retention_ms":-1}"#;
    let (status, text) = http(dev.http, "POST", "/v1/topics", body);
    assert!(status == 400 && text.contains("leave it out"), "{status} {text}");
    dev.stop();
}

#[test]
fn key_listings_escape_control_characters() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    assert_eq!(stdout(&dev.run(&["kv", "list"])), "no keys\n");
    for key in ["app/a", "app/b", "other", "app/\u{1b}[31m"] {
        assert!(dev.run(&["kv", "put", key, "12"]).status.success());
    }
    let told = dev.json(&["kv", "list", "app/", "--json", "--linearizable"]);
    assert_eq!(told["keys"][1]["key"], "app/a", "{told}");
    assert_eq!(
        (&told["keys"][1]["bytes"], told["keys"].as_array().map(Vec::len)),
        (&2.into(), Some(3))
    );
    let text = stdout(&dev.run(&["kv", "list", "app/"]));
    assert!(text.contains("app/b") && !text.contains("other"), "{text}");
    assert!(text.contains("\\u{1b}[31m") && !text.contains('\u{1b}'), "{text:?}");
    dev.stop();
}
