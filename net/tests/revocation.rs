//! Revoked access stays revoked, through a password change and through a restore.

use crate::common::{
    Cluster, PASSWORD, Testbed, disk, done, fed, holdfast, http_with, parse_json, sleep, stderr,
    stdout, text, wait_for_owner,
};
use crate::recovery::restore;
use base64ct::{Base64, Encoding};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;
use tempfile::TempDir;

const CONSENT: &str = "--accept-returning-access";

/// One node with the administrator `alice`.
struct Secured {
    lone: Cluster,
    dir: TempDir,
}

impl Secured {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let lone = Cluster::of_one(dir.path(), &[]);
        wait_for_owner(&lone.data(0));
        let secured = Self { lone, dir };
        secured.as_owner("user add alice --admin");
        secured
    }

    /// Runs a command whose words contain no spaces. Any password is [`PASSWORD`].
    fn as_owner(&self, line: &str) -> String {
        let data = self.lone.data(0);
        let words = Vec::from_iter(line.split(' ').chain(["--data-dir", text(&data)]));
        done(&fed(self.dir.path(), &words, PASSWORD))
    }

    fn log_in(&self, name: &str) -> String {
        let url = format!("http://127.0.0.1:{}", self.lone.port);
        done(&fed(self.dir.path(), &["login", name, "--print", "--endpoint", &url], PASSWORD))
    }

    fn call(&self, token: &str, method: &str, path: &str, body: &str) -> u16 {
        let bearer = format!("authorization: Bearer {token}");
        http_with(self.lone.port, method, path, &[&bearer], body.as_bytes()).0
    }

    fn accepts(&self, token: &str) -> bool {
        self.call(token, "GET", "/v1/whoami", "") == 200
    }

    fn back_up(&self) -> PathBuf {
        let image = self.dir.path().join("image");
        self.as_owner(&format!("export {} --local", text(&image)));
        image
    }

    fn restore(&self, image: &Path, more: &[&str]) -> Output {
        let data = self.lone.data(0);
        let restore =
            ["restore", text(image), "--name=n1", "--members=n1", "--data-dir", text(&data)];
        holdfast(&[&restore, more].concat())
    }

    fn start_again(&mut self) {
        self.lone.start_seeded(0, &[]);
        self.lone.ready(0);
    }
}

#[test]
fn a_password_change_ends_that_users_logins_and_no_other_token() {
    let _testbed = Testbed::start();
    let node = Secured::start();
    node.as_owner("user add bob");
    let basic = Base64::encode_string(format!("bob:{PASSWORD}").as_bytes());
    let basic = format!("authorization: Basic {basic}");
    let made = http_with(node.lone.port, "POST", "/v1/tokens", &[&basic], br#"{"note":"mine"}"#);
    let over_http = parse_json(&made.1)["token"].as_str().expect("a token").to_owned();
    // Release 0.1.6 marks a login only by this note.
    let older = node.as_owner("token add bob --note login");
    let logins = [node.log_in("bob"), over_http, older];
    let others = [node.log_in("alice"), node.as_owner("token add bob")];
    assert!(logins.iter().all(|token| node.accepts(token)));

    node.as_owner("user password bob");
    assert_eq!(logins.map(|token| node.accepts(&token)), [false; 3]);
    assert_eq!(others.map(|token| node.accepts(&token)), [true; 2]);
    let listed = parse_json(&node.as_owner("token list --json"));
    assert_eq!(listed["tokens"].as_array().map(Vec::len), Some(2), "{listed}");
    assert!(node.accepts(&node.log_in("bob")));
}

#[test]
fn a_restore_lists_its_changes_and_needs_consent_for_returning_access() {
    let _testbed = Testbed::start();
    let mut node = Secured::start();
    node.as_owner("role set orders --grant read:keys:orders/*");
    node.as_owner("user add shop --role orders --no-password");
    node.as_owner("user add contractor --admin --no-password");
    let leaked = node.as_owner("token add contractor");
    let own = node.as_owner("token add alice");
    for (name, visibility) in [("old", "private"), ("kept", "public")] {
        let body = json!({ "name": name, "partitions": 1, "visibility": visibility });
        assert_eq!(node.call(&own, "POST", "/v1/topics", &body.to_string()), 201);
    }
    let image = node.back_up();
    node.as_owner("user remove contractor");
    node.as_owner("user password alice");
    node.as_owner("role set orders --grant read:cluster");
    node.as_owner("user add carol --no-password");
    assert_eq!(node.call(&own, "DELETE", "/v1/topics/old", ""), 200);
    assert_eq!(node.call(&own, "POST", "/v1/topics", r#"{"name":"new","partitions":1}"#), 201);
    assert_eq!(node.call(&own, "PATCH", "/v1/topics/kept", r#"{"visibility":"private"}"#), 200);

    let preview = node.restore(&image, &["--dry-run"]);
    assert_eq!(preview.status.code(), Some(1), "{}", stderr(&preview));
    let printed = stdout(&preview);
    for line in [
        "returns: user contractor",
        "returns: token ",
        "returns: a password of alice",
        "returns: grant read:keys:orders/* of shop",
        "returns: every user's access to topic kept",
        "returns: topic old",
        "vanishes: user carol",
        "vanishes: topic new",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    assert!(!printed.contains("user alice") && !printed.contains(": topic kept"), "{printed}");

    node.lone.stop(0);
    let rejected = node.restore(&image, &[]);
    assert_eq!(rejected.status.code(), Some(1));
    assert!(stderr(&rejected).contains("user contractor") && stderr(&rejected).contains(CONSENT));
    let preview = parse_json(&done(&node.restore(&image, &["--dry-run", "--json", CONSENT])));
    assert_eq!(
        preview["comparison"]["returns"][0],
        json!({ "kind": "user", "user": "contractor" })
    );
    node.start_again();
    assert!(node.accepts(&own) && !node.accepts(&leaked), "nothing has changed");

    node.lone.stop(0);
    done(&node.restore(&image, &[CONSENT]));
    node.start_again();
    assert!(node.accepts(&leaked));
}

#[test]
fn a_state_that_was_set_aside_still_knows_of_a_revocation() {
    let _testbed = Testbed::start();
    let mut node = Secured::start();
    let token = node.as_owner("token add alice");
    let image = node.back_up();
    node.as_owner(&format!("token revoke {token}"));
    node.lone.stop(0);
    let data = node.lone.data(0);
    done(&holdfast(&["recover", text(&data), "--set-aside"]));
    let import = ["import", text(&image), "--name", "n1", "--data-dir", text(&data)];
    for rejected in [node.restore(&image, &[]), holdfast(&import)] {
        assert_eq!(rejected.status.code(), Some(1));
        assert!(stderr(&rejected).contains("returns: token "), "{}", stderr(&rejected));
    }
    done(&holdfast(&[&import[..], &[CONSENT]].concat()));
}

#[test]
fn an_unreadable_state_needs_consent_and_lost_or_expired_access_does_not() {
    let _testbed = Testbed::start();
    let mut node = Secured::start();
    let expiring = node.as_owner("token add alice --ttl 5s");
    let image = node.back_up();
    node.as_owner(&format!("token revoke {expiring}"));
    node.as_owner("user add carol --no-password");
    node.lone.stop(0);
    sleep(Duration::from_secs(6));
    assert!(done(&node.restore(&image, &["--dry-run"])).contains("vanishes: user carol"));

    disk::write(node.lone.data(0).join("identity"), "?").expect("the disk works");
    let rejected = stderr(&node.restore(&image, &[]));
    assert!(rejected.contains("may return: user alice"), "{rejected}");
    done(&node.restore(&image, &[CONSENT]));
}

#[test]
fn a_member_that_lagged_during_the_backup_reports_no_certain_return() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.stop(2);
    let data = trio.data(0);
    wait_for_owner(&data);
    let add = ["user", "add", "alice", "--admin", "--data-dir", text(&data)];
    done(&fed(dir.path(), &add, PASSWORD));
    done(&holdfast(&["export", text(&image), "--local", "--data-dir", text(&data)]));
    let said = done(&restore(&trio, 2, &[text(&image), CONSENT]));
    assert!(said.contains("not newer than the image") && !said.contains("returns:"), "{said}");
}

#[test]
fn a_new_disk_needs_consent_for_every_kind_of_access() {
    let _testbed = Testbed::start();
    let mut node = Secured::start();
    node.as_owner("role set orders --grant read:keys:orders/*");
    node.as_owner("user add shop --role orders --no-password");
    let token = node.as_owner("token add alice");
    let body = r#"{"name":"news","partitions":1,"visibility":"public","owner":"shop"}"#;
    assert_eq!(node.call(&token, "POST", "/v1/topics", body), 201);
    let image = node.back_up();
    node.lone.wipe(0);

    let data = node.lone.data(0);
    let import = ["import", text(&image), "--name", "n1", "--data-dir", text(&data)];
    let preview = node.restore(&image, &["--dry-run"]);
    for rejected in [preview, holdfast(&import), node.restore(&image, &[])] {
        assert_eq!(rejected.status.code(), Some(1));
        let printed = stdout(&rejected) + &stderr(&rejected);
        for line in [
            "may return: user shop",
            "may return: a password of alice",
            "may return: token ",
            "may return: grant admin:cluster of alice",
            "may return: grant read:keys:orders/* of shop",
            "may return: shop as the owner of topic news",
            "may return: every user's access to topic news",
            CONSENT,
        ] {
            assert!(printed.contains(line), "{line}: {printed}");
        }
    }
    done(&node.restore(&image, &[CONSENT]));
    node.start_again();
    assert!(node.accepts(&token));
}

#[test]
fn a_new_disk_needs_consent_for_an_open_cluster_but_not_for_a_closed_one() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let lone = Cluster::of_one(dir.path(), &[]);
    wait_for_owner(&lone.data(0));
    let node = Secured { lone, dir };
    node.lone.must(&["topic", "create", "news"]);
    let import = |name: &str| {
        let image = node.back_up();
        let data = node.dir.path().join(name);
        holdfast(&["import", text(&image), "--name", "n1", "--data-dir", text(&data)])
    };
    done(&import("closed"));
    node.as_owner("cluster open");
    let rejected = stderr(&import("open"));
    assert!(
        rejected.contains("may return: full access without credentials from any"),
        "{rejected}"
    );
}

#[test]
fn a_topic_that_was_recreated_as_private_needs_consent() {
    let _testbed = Testbed::start();
    let node = Secured::start();
    let token = node.as_owner("token add alice");
    let create = |visibility| {
        let body = json!({ "name": "news", "partitions": 1, "visibility": visibility });
        assert_eq!(node.call(&token, "POST", "/v1/topics", &body.to_string()), 201);
    };
    create("public");
    let image = node.back_up();
    assert_eq!(node.call(&token, "DELETE", "/v1/topics/news", ""), 200);
    create("private");
    let preview = node.restore(&image, &["--dry-run"]);
    assert_eq!(preview.status.code(), Some(1));
    assert!(stdout(&preview).contains("returns: every user's access to topic news"));
}

#[test]
fn a_member_that_missed_a_revocation_cannot_vouch_for_the_absent_majority() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let first = trio.data(0);
    wait_for_owner(&first);
    let as_owner =
        |words: &[&str]| done(&holdfast(&[words, &["--data-dir", text(&first)]].concat()));
    for name in ["alice", "contractor"] {
        as_owner(&["user", "add", name, "--admin", "--no-password"]);
    }
    as_owner(&["export", text(&image), "--local"]);
    sleep(Duration::from_secs(1));
    trio.stop(2);
    as_owner(&["user", "remove", "contractor"]);
    trio.stop(0);
    trio.stop(1);

    let with =
        |node, members| restore(&trio, node, &[text(&image), "--dry-run", "--members", members]);
    assert_eq!(with(2, "n2,n3").status.code(), Some(1));
    assert!(stdout(&with(1, "n2,n3")).contains("returns: user contractor"));

    let third = trio.data(2);
    let recovery = holdfast(&["recover", text(&third)]);
    let first = restore(&trio, 2, &[text(&image), "--members", "n3,n1,n2"]);
    assert!(stderr(&first).contains("(n1, n2)"), "{}", stderr(&first));
    done(&holdfast(&["recover", text(&third), "--set-aside"]));
    let import = holdfast(&["import", text(&image), "--name", "n3", "--data-dir", text(&third)]);
    for rejected in [recovery, first, import] {
        assert_eq!(rejected.status.code(), Some(1));
        assert!(stderr(&rejected).contains("may return: user contractor"), "{}", stderr(&rejected));
    }
}
