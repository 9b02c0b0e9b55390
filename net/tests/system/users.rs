//! Managing users, roles and tokens from the command line.

use crate::common::{
    Dev, PASSWORD, done, eventually, fed, http, is_stored, stderr, stdout, wait_for_owner,
};
use serde_json::Value;
use std::path::Path;

#[test]
fn creating_the_first_administrator_locally_enables_authentication() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("dev"), 1, &["--segment-bytes", "65536"]);
    let (home, data) = (dir.path().join("home"), dir.path().join("dev").join("n1"));
    let (url, data) = (dev.url(0), data.to_str().expect("UTF-8").to_owned());
    let run = |args: &[&str], input: &str| fed(&home, args, input);
    assert_eq!(http(dev.http, "PUT", "/v1/kv/a", b"1").0, 200, "nobody is asked yet");
    let refused = http(dev.http, "PUT", "/v1/users/eve", b"{\"administrator\":true}");
    assert_eq!(refused.0, 401, "{}", refused.1);

    wait_for_owner(Path::new(&data));
    done(&run(&["user", "add", "alice", "--admin", "--data-dir", &data], PASSWORD));
    assert_eq!(http(dev.http, "GET", "/v1/kv/a", b"").0, 401);
    assert_eq!(http(dev.http, "GET", "/readyz", b"").0, 200);
    let plain = run(&["kv", "get", "a", "--endpoint", &url], "");
    assert_eq!(plain.status.code(), Some(1));
    assert!(stderr(&plain).contains("holdfast login"), "{}", stderr(&plain));

    let wrong = run(&["login", "alice", "--endpoint", &url], "wrong horse\n");
    assert_eq!(wrong.status.code(), Some(1), "{}", stderr(&wrong));
    done(&run(&["login", "alice", "--endpoint", &url], &format!("{PASSWORD}\n")));
    assert_eq!(done(&run(&["kv", "get", "a", "--endpoint", &url], "")), "1");

    done(&run(&["role", "set", "reader", "--grant", "read:keys:*", "--endpoint", &url], ""));
    done(&run(
        &["user", "add", "bob", "--role", "reader", "--no-password", "--endpoint", &url],
        "",
    ));
    let token = done(&run(&["token", "add", "bob", "--endpoint", &url], ""));
    let file = dir.path().join("token");
    std::fs::write(&file, format!("{token}\n")).expect("written");
    let file = file.to_str().expect("UTF-8");
    assert_eq!(done(&run(&["kv", "get", "a", "--token-file", file, "--endpoint", &url], "")), "1");
    let write =
        run(&["kv", "put", "a", "2", "--json", "--token-file", file, "--endpoint", &url], "");
    let said: Value = serde_json::from_str(&stdout(&write)).expect("JSON");
    assert_eq!((write.status.code(), &said["code"]), (Some(1), &"forbidden".into()));

    // The owner of the data directory can reset a password without logging in.
    done(&run(&["user", "password", "alice", "--data-dir", &data], "another horse"));
    done(&run(&["login", "alice", "--print", "--endpoint", &url], "another horse"));

    for (who, what) in [
        ("owner of the data directory", "PUT /v1/users/alice"),
        ("alice", "PUT /v1/roles/reader"),
        ("alice", "POST /v1/tokens"),
    ] {
        eventually(what, || {
            let audit = std::fs::read_to_string(Path::new(&data).join("audit.jsonl")).ok()?;
            let lines = audit.rsplit_once('\n')?.0.lines();
            let mut did = lines.map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
            did.find(|d| d["who"] == who && d["did"] == what && d["outcome"] == "done")
        });
    }
    dev.stop();
    for secret in [PASSWORD, "another horse", &token] {
        assert!(!is_stored(&dir.path().join("dev"), secret), "{secret} is on the disk of a node");
    }
}

#[test]
fn data_dir_is_enough_to_create_the_first_administrator_over_tls() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("dev"), 1, &["--tls"]);
    let data = dir.path().join("dev").join("n1");
    wait_for_owner(&data);
    let args = ["user", "add", "alice", "--admin", "--data-dir", data.to_str().expect("UTF-8")];
    done(&fed(&dir.path().join("home"), &args, "correct horse battery"));
    dev.stop();
}
