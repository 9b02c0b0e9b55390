//! `login`, `whoami` and `logout`, and input files as editors save them.

use crate::common;
use crate::common::proxy::{Proxy, Writes};
use crate::common::{
    Dev, PASSWORD, Process, Testbed, binary, done, fed, http_with, stderr, stdout, wait_for_owner,
};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Output;

/// A cluster of one node with the administrator `alice`.
pub(crate) fn secured(dir: &Path) -> Dev {
    let dev = Dev::start(&dir.join("dev"), 1, &[]);
    let data = dir.join("dev/n1");
    wait_for_owner(&data);
    let add = ["user", "add", "alice", "--admin", "--data-dir", data.to_str().expect("UTF-8")];
    done(&fed(dir, &add, PASSWORD));
    dev
}

/// The token of a new user with these grants, or of the administrator if there are none.
pub(crate) fn token(dir: &Path, name: &str, grants: &[&str]) -> String {
    let data = dir.join("dev/n1");
    let run = |args: &[&str]| {
        done(&fed(dir, &[args, &["--data-dir", data.to_str().expect("UTF-8")]].concat(), ""))
    };
    if !grants.is_empty() {
        let flags = grants.iter().flat_map(|grant| ["--grant", grant]);
        run(&["role", "set", name].into_iter().chain(flags).collect::<Vec<_>>());
        run(&["user", "add", name, "--role", name, "--no-password"]);
    }
    run(&["token", "add", name])
}

fn saved(home: &Path) -> Value {
    let file = std::fs::read(home.join("holdfast/tokens.json")).expect("the file of tokens");
    serde_json::from_slice(&file).expect("JSON")
}

fn parsed(output: &Output) -> Value {
    serde_json::from_str(&done(output)).expect("JSON")
}

#[test]
fn login_sets_the_default_cluster_and_logout_revokes_the_token() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (home, dev) = (dir.path(), secured(dir.path()));
    let url = dev.url(0);
    done(&fed(home, &["login", "alice", "--endpoint", &url], PASSWORD));
    assert_eq!(saved(home)["last login"], url);
    let me = parsed(&fed(home, &["whoami", "--json"], ""));
    assert_eq!((&me["user"], &me["administrator"]), (&json!("alice"), &json!(true)), "{me}");
    assert_eq!(me["endpoints"], json!([url]));

    done(&fed(home, &["kv", "put", "watched", "v"], ""));
    let mut watch = binary();
    watch.env("XDG_CONFIG_HOME", home).args(["kv", "watch", "watched", "--from", "1"]);
    Process::start(watch).wait_for_line("the change", |line| line.contains("put"));

    let bob = token(home, "bob", &["read:keys:app/*"]);
    let as_bob = |args: &[&str]| {
        let mut command = binary();
        command.env("XDG_CONFIG_HOME", home).env("HOLDFAST_TOKEN", &bob);
        done(&command.args(args).output().expect("it runs"))
    };
    let text = as_bob(&["whoami"]);
    assert!(text.contains("bob") && text.contains("read:keys:app/*"), "{text}");

    let alice = saved(home)[&url].as_str().expect("a token").to_owned();
    let status = |token: &str| {
        http_with(dev.http, "GET", "/v1/whoami", &[&format!("Authorization: Bearer {token}")], b"")
            .0
    };
    assert_eq!(status(&alice), 200);
    assert!(as_bob(&["logout"]).contains("is revoked"));
    assert_eq!((status(&alice), status(&bob)), (401, 200), "only the saved token is revoked");
    assert_eq!(saved(home), json!({}));
    assert!(done(&fed(home, &["logout", "--endpoint", &url], "")).contains("not logged in"));

    done(&fed(home, &["login", "alice", "--endpoint", &url], PASSWORD));
    dev.stop();
    assert_eq!(fed(home, &["logout", "--timeout", "0.3"], "").status.code(), Some(3));
    assert!(saved(home)[&url].is_string(), "a token that was not revoked stays saved");
    let forgotten = parsed(&fed(home, &["logout", "--forget", "--json"], ""));
    assert_eq!((forgotten, saved(home)), (json!({ "revoked": 0, "removed": 1 }), json!({})));
}

#[test]
fn a_saved_token_is_not_sent_to_another_cluster() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (home, ours) = (dir.path(), secured(dir.path()));
    let other = Dev::start(&home.join("other"), 1, &[]);
    let (forward, elsewhere) =
        (Proxy::start(ours.http, Writes::Forward), Proxy::start(other.http, Writes::Forward));
    let at = |proxy: &Proxy, words: &str, input: &str| {
        fed(home, &words.split(' ').chain(["--endpoint", &proxy.url]).collect::<Vec<_>>(), input)
    };
    done(&at(&forward, "login alice", PASSWORD));
    done(&at(&forward, "kv put k v", ""));
    let token = saved(home)[&forward.url].as_str().expect("a token").to_owned();
    assert!(forward.rules().received.contains(&token));

    // The same address now leads to another cluster, as a port forward can.
    forward.rules().port = other.http;
    forward.rules().received.clear();
    for proxy in [&elsewhere, &forward] {
        for words in ["kv list", "kv put k v", "bench --protocol binary --clients 1 --seconds 0.1"]
        {
            let output = at(proxy, words, "");
            assert!(!proxy.rules().received.contains(&token), "{words}");
            let warned = stderr(&output).contains("the saved token is not sent");
            assert_eq!(warned, proxy.url == forward.url, "{words}: {}", stderr(&output));
        }
    }
    let watch = at(&forward, "kv watch --timeout 2", "");
    assert_eq!(watch.status.code(), Some(3), "{}", stderr(&watch));
    assert!(!forward.rules().received.contains(&token));
    assert_eq!(at(&forward, "logout", "").status.code(), Some(1));
    assert_eq!(saved(home)[&forward.url], token);
    ours.stop();
    other.stop();
}

#[test]
fn input_may_have_a_byte_order_mark_and_crlf_but_values_stay_exact() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (home, dev) = (dir.path(), secured(dir.path()));
    let file = home.join("input");
    let path = file.to_str().expect("UTF-8");
    let run = |args: &[&str], input: &[u8]| {
        std::fs::write(&file, input).expect("written");
        let mut command = binary();
        command.env("XDG_CONFIG_HOME", home).args(args).args(["--endpoint", &dev.url(0)]);
        common::feed(&mut command, input)
    };
    let encodings: [fn(String) -> Vec<u8>; 3] = [
        String::into_bytes,
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encodings {
        let edited = |text: &str| encode(format!("\u{feff}{text}\r\n"));
        done(&run(&["login", "alice"], &edited(PASSWORD)));
        let token = saved(home)[dev.url(0)].as_str().expect("a token").to_owned();
        let tokens = edited(&saved(home).to_string());
        std::fs::write(home.join("holdfast/tokens.json"), tokens).expect("written");
        let txn = edited("{\"then\":\r\n[{\"put\": {\"key\": \"k\", \"value\": \"v\"}}]}");
        done(&run(&["kv", "txn", "-"], &txn));
        assert_eq!(done(&run(&["kv", "get", "k", "--token-file", path], &edited(&token))), "v");
        done(&run(&["kv", "put", "k", "-"], &txn));
        assert_eq!(run(&["kv", "get", "k"], b"").stdout, txn);
    }
    let half_a_character = b"\xff\xfea\0\0\xd8\n\0";
    for input in [&b"caf\xe9\n"[..], half_a_character] {
        for command in [&["kv", "txn", "-"][..], &["stream", "append", "s", "--lines", "-"]] {
            let output = run(command, input);
            assert_eq!(output.status.code(), Some(1), "{}", stdout(&output));
            assert!(stderr(&output).contains("save it as UTF-8"), "{}", stderr(&output));
        }
    }
    for (input, why) in [
        (&b"caf\xe9\n"[..], "not UTF-8"),
        (half_a_character, "not UTF-8"),
        (&[b'x'; 9000], "longer than"),
    ] {
        let output = run(&["login", "alice"], input);
        assert_eq!(output.status.code(), Some(2), "{}", stdout(&output));
        assert!(stderr(&output).contains(why), "{}", stderr(&output));
    }
    dev.stop();
}

#[test]
fn whoami_shows_full_access_and_a_wrong_data_dir_is_named() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    let dev = Dev::start(&home.join("dev"), 1, &[]);
    let url = dev.url(0);
    let text = done(&fed(home, &["whoami", "--endpoint", &url], ""));
    assert!(text.contains("full access"), "{text}");
    let parent = home.join("dev");
    let parent = parent.to_str().expect("UTF-8");
    let output = fed(home, &["user", "list", "--data-dir", parent, "--endpoint", &url], "");
    assert!(stderr(&output).contains("is not the data directory of"), "{}", stderr(&output));
    dev.stop();
}
