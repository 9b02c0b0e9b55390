//! Backups that run unattended, and what clients see after a restore.

use crate::common::etcd_client::*;
use crate::common::history::{cli, enable};
use crate::common::nodes::small;
use crate::common::{
    PATIENCE, Process, binary, done, eventually, fed, holdfast, http, http_with, json, kill, lone,
    stderr, text,
};
use holdfast_fsm::backup::Rows;
use rustix::process::Signal;
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::Read;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory").map(|it| it.expect("an entry"));
    let mut names: Vec<_> = entries.map(|it| it.file_name().to_string_lossy().into()).collect();
    names.sort();
    names
}

fn import(image: &Path, data: &Path) -> Output {
    holdfast(&[
        "import",
        text(image),
        "--name",
        "n1",
        "--data-dir",
        text(data),
        "--accept-returning-access",
    ])
}

/// Checks a restored node, whose key `k` is `old` since the revision `kept`. Clients have seen the `lost` revisions.
/// Returns the revision of a new write.
async fn continues_after(port: u16, kept: i64, lost: &[i64]) -> i64 {
    let client = Grpc::connect(port).await;
    let at = |revision| pb("k").with_int(range::REVISION, revision);
    let since = |revision| pb("k").with_int(create::START_REVISION, revision);
    let restored = client.ok("KV/Range", pb("k")).await.revision();
    assert!(lost.iter().all(|seen| *seen < restored), "{restored} is not after {lost:?}");
    let mut current = client.watch(since(restored)).await;
    let written = client.put("k", "new").await;
    let event = current.next().await.get(watch::EVENTS);
    assert_eq!(event.get(event::KV).int(kv::MOD_REVISION), written);
    assert!(written > restored && written < 10_i64.pow(14));
    for revision in [kept, restored] {
        let record = client.ok("KV/Range", at(revision)).await.get(range::KVS);
        assert_eq!(record.text(kv::VALUE), "old");
    }
    for &seen in lost {
        assert!(client.error("KV/Range", at(seen)).await.contains("compacted"));
        let writing =
            txn::SUCCESS.of(op::RANGE.of(at(seen))).with(txn::SUCCESS, op::PUT.of(pb("x")));
        assert!(client.error("KV/Txn", writing).await.contains("compacted"));
        let ended = client.watch(since(seen + 1)).await.next().await;
        let ended = (ended.int(watch::CANCELED), ended.int(watch::COMPACT_REVISION));
        assert_eq!(ended, (1, restored), "a watch after {seen}");
        let etag = format!("If-Match: \"{seen}\"");
        assert_eq!(http_with(port, "PUT", "/v1/kv/k", &[&etag], b"stale").0, 412);
        assert_eq!(http(port, "GET", &format!("/v1/watch?from={seen}"), b"").0, 410);
    }
    let mut earlier = client.watch(since(kept)).await;
    assert_eq!(earlier.next().await.get(watch::EVENTS).get(event::KV).text(kv::VALUE), "old");
    let compacted = earlier.next().await.int(watch::COMPACT_REVISION);
    assert_eq!(compacted, restored, "no watch continues across a restore");
    written
}

#[tokio::test]
async fn no_import_or_recovery_reuses_a_revision_that_a_client_has_seen() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name| dir.path().join(name);
    let (node, port) = small(&path("first"));
    enable(port);
    let kept = Grpc::connect(port).await.put("k", "old").await;
    drop(node);
    // This stands for a member that has missed the later writes.
    done(
        &Command::new("cp").args(["-a", "first", "behind"]).current_dir(&dir).output().expect("cp"),
    );
    let (node, port) = lone(&path("first"));
    done(&cli(port, &["export", text(&path("image"))]));
    let client = Grpc::connect(port).await;
    let mut lost = vec![client.put("k", "lost").await, client.put("k", "lost too").await];
    drop(node);

    for data in ["second", "third"] {
        done(&import(&path("image"), &path(data)));
        let (_node, port) = lone(&path(data));
        done(&cli(port, &["export", text(&path("later image"))]));
        lost.push(continues_after(port, kept, &lost).await);
    }
    done(&import(&path("later image"), &path("fourth")));
    let (_node, port) = lone(&path("fourth"));
    lost.push(continues_after(port, kept, &lost).await);

    done(&holdfast(&["recover", text(&path("behind")), "--others-are-lost"]));
    let (_node, port) = lone(&path("behind"));
    continues_after(port, kept, &lost).await;
}

#[test]
fn an_interrupted_export_leaves_only_the_previous_image() {
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("state.image");
    fs::write(&image, "previous").expect("written");
    // What a killed export to another name leaves on a file system that has no unnamed files.
    fs::write(dir.path().join("monday.image.partial-0123456789abcdef"), "").expect("written");
    for signal in [Signal::TERM, Signal::KILL] {
        let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
        silent.set_nonblocking(true).expect("an open socket");
        let endpoint = silent.local_addr().expect("an address").to_string();
        let mut export = binary();
        export.args(["export", text(&image), "--timeout", "600", "--endpoint", &endpoint]);
        let mut export = Process::start(export);
        let _open = eventually("the export asks for an image", || {
            let (mut stream, mut request) = (silent.accept().ok()?.0, [0; 14]);
            stream.set_read_timeout(Some(PATIENCE)).expect("an open socket");
            stream.read_exact(&mut request).ok()?;
            (request == *b"GET /v1/export").then_some(stream)
        });
        kill(export.pid(), signal);
        assert_ne!(export.ended(), Some(0));
        assert_eq!(names(dir.path()), ["state.image"]);
        assert_eq!(fs::read(&image).expect("a file"), b"previous");
    }
}

/// Downloads what `etcdctl snapshot save` would write.
async fn snapshot(client: &Grpc) -> Vec<u8> {
    let mut responses = client.open("Maintenance/Snapshot", Pb::default().framed()).await;
    let mut file = Vec::new();
    loop {
        let response = responses.next().await;
        file.extend(response.get(snapshot::BLOB).0);
        if response.int(snapshot::REMAINING_BYTES) == 0 {
            assert_eq!(responses.end().await, "0 ");
            return file;
        }
    }
}

#[tokio::test]
async fn a_snapshot_saved_through_etcds_api_is_verified_and_imported() {
    let dir = tempfile::tempdir().expect("a directory");
    let [data, saved, restored] = ["n1", "saved", "restored"].map(|name| dir.path().join(name));
    let (node, port) = small(&data);
    enable(port);
    let (client, value) = (Grpc::connect(port).await, "v".repeat(300_000));
    client.put("k", &value).await;
    done(&cli(port, &["stream", "create", "s"]));
    let file = snapshot(&client).await;
    drop(node);
    let (rest, hash) = file.split_at(file.len() - 32);
    assert_eq!((rest.len() % 512, hash), (0, &Sha256::digest(rest)[..]));

    for bad in [rest, &[rest, &[0; 32]].concat()] {
        fs::write(&saved, bad).expect("written");
        assert_eq!(holdfast(&["verify", text(&saved)]).status.code(), Some(1));
        assert_eq!(import(&saved, &restored).status.code(), Some(1));
        assert!(!restored.exists());
    }
    fs::write(&saved, &file).expect("written");
    assert_eq!(json(&["verify", text(&saved), "--json"])["streams"]["streams"], 1);
    done(&holdfast(&["snapshot", "inspect", text(&saved)]));
    done(&import(&saved, &restored));
    let (_node, port) = lone(&restored);
    let record = Grpc::connect(port).await.ok("KV/Range", pb("k")).await.get(range::KVS);
    assert!(record.text(kv::VALUE) == value);
}

#[test]
fn a_snapshot_of_etcd_is_named_with_the_remedy() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("etcd.db");
    // The first page of a bbolt database: its id, the flag of a meta page, the magic number and the version.
    let page = [&[0; 8][..], &[4, 0, 0, 0, 0, 0, 0, 0], &[0xed, 0xda, 0x0c, 0xed, 2], &[0; 4075]];
    fs::write(&file, page.concat()).expect("written");
    for output in [holdfast(&["verify", text(&file)]), import(&file, &dir.path().join("n1"))] {
        let said = stderr(&output);
        assert!(said.contains("snapshot of etcd") && said.contains("kv import-etcd"), "{said}");
        assert_eq!(output.status.code(), Some(1));
    }
}

/// The secret by which the members of the cluster in an image authenticate each other.
fn secret_in(image: &Path) -> String {
    let mut rows = Rows::open(File::open(image).expect("a file")).expect("an image");
    let mut rows = std::iter::from_fn(|| rows.next_row().expect("a row"));
    let (.., row) = rows.find(|(_, key, _)| key == "_holdfast/access/state").expect("its state");
    let state: serde_json::Value = serde_json::from_slice(&row[16..]).expect("JSON");
    state["members"].as_str().expect("a secret").to_owned()
}

#[tokio::test]
async fn the_export_grant_allows_a_backup_and_nothing_else() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name| dir.path().join(name);
    let (_node, port) = small(&path("n1"));
    enable(port);
    let owner = |words: &str| {
        let words = format!("{words} --timeout 60 --data-dir {}", text(&path("n1")));
        done(&fed(&path("home"), &words.split(' ').collect::<Vec<_>>(), "correct horse battery"))
    };
    owner("user add alice --admin");
    let [backup, viewer] =
        [("backup", "read:export"), ("viewer", "read:cluster")].map(|(name, grant)| {
            owner(&format!("role set {name} --grant {grant}"));
            owner(&format!("user add {name} --role {name} --no-password"));
            owner(&format!("token add {name}"))
        });
    let export = |token: &str, image| {
        fs::write(path("token"), token).expect("written");
        cli(port, &["export", text(&path(image)), "--token-file", text(&path("token"))])
    };
    assert!(stderr(&export(&viewer, "none")).contains("read:export"));
    done(&export(&backup, "image"));
    done(&export(&owner("token add alice"), "original"));
    assert_ne!(secret_in(&path("image")), secret_in(&path("original")));

    let client = Grpc::connect(port).await;
    let denied = client.with("token", &viewer).error("Maintenance/Snapshot", Pb::default()).await;
    assert!(denied.starts_with("7 "), "{denied}");
    let client = client.with("token", &backup);
    fs::write(path("saved"), snapshot(&client).await).expect("written");
    for method in ["KV/Range", "KV/Put"] {
        assert!(client.error(method, pb("k")).await.starts_with("7 "), "{method}");
    }
    eventually("both exports are audited", || {
        let log = fs::read_to_string(path("n1/audit.jsonl")).ok()?;
        (log.matches(r#""who":"backup""#).count() == 2).then_some(())
    });

    done(&import(&path("saved"), &path("restored")));
    let (_node, port) = lone(&path("restored"));
    let bearer = format!("Authorization: Bearer {backup}");
    for (route, status) in [("/v1/whoami", 200), ("/v1/status", 403), ("/v1/users", 403)] {
        assert_eq!(http_with(port, "GET", route, &[&bearer], b"").0, status, "{route}");
    }
}

#[test]
fn the_scheduled_backup_rotates_only_after_a_verified_export() {
    let dir = tempfile::tempdir().expect("a directory");
    let [data, backups, bin] = ["n1", "backups", "bin"].map(|name| dir.path().join(name));
    let (node, port) = small(&data);
    [&backups, &bin].into_iter().for_each(|dir| fs::create_dir(dir).expect("created"));
    // This damages the image between the export and its verification.
    let wrapper = "#!/bin/sh\n[ \"$1\" != \"$DAMAGE\" ] || echo >>\"$2\"\nexec \"$REAL\" \"$@\"\n";
    fs::write(bin.join("holdfast"), wrapper).expect("written");
    fs::set_permissions(bin.join("holdfast"), fs::Permissions::from_mode(0o755)).expect("set");
    let run = |keep: &str, damage: &str| {
        let mut script =
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/holdfast-backup"));
        script.env_clear().env("PATH", format!("{}:/usr/bin:/bin", text(&bin)));
        script.env("REAL", binary().get_program()).env("DAMAGE", damage);
        script.env("BACKUP_DIR", &backups).env("BACKUP_KEEP", keep);
        script.env("HOLDFAST_ENDPOINT", format!("127.0.0.1:{port}"));
        script.args(["--timeout", "60"]).output().expect("it runs")
    };
    let [oldest, future, latest] =
        [2001, 2998, 2999].map(|year| format!("holdfast-{year}0101T000000Z.image"));
    let [foreign, corrupt] = [3000, 3001].map(|year| format!("holdfast-{year}0101T000000Z.image"));
    for name in [".lock", &corrupt, "holdfast-manual.image"] {
        fs::write(backups.join(name), "").expect("written");
    }
    let (_other, other_port) = small(&dir.path().join("other"));
    for (name, port) in [(&oldest, port), (&future, port), (&latest, port), (&foreign, other_port)]
    {
        done(&cli(port, &["export", text(&backups.join(name))]));
    }
    let before = names(&backups);
    for (keep, damage, status) in [("0", "", 2), ("two", "", 2), ("1", "verify", 1)] {
        let output = run(keep, damage);
        assert_eq!(output.status.code(), Some(status), "{}", stderr(&output));
        assert_eq!(names(&backups), before);
    }

    done(&run("2", ""));
    let after = names(&backups);
    assert_eq!(after[2..], [latest.as_str(), &foreign, &corrupt, "holdfast-manual.image"]);
    done(&holdfast(&["verify", text(&backups.join(&after[1]))]));
    // A run within the same second replaces no image either.
    done(&run("9", ""));
    done(&run("9", ""));
    assert_eq!(names(&backups).len(), after.len() + 2);
    let after = names(&backups);
    drop(node);
    assert_eq!(run("1", "").status.code(), Some(3));
    assert_eq!(names(&backups), after);
}
