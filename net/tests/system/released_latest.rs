//! This build works with the kinds of data that are new in the fixture of 0.2.0. Its `README.md` describes them.

use crate::common::{Cluster, binary, eventually, holdfast, http_with, metric, text};
use crate::released::Release::R1440af85;
use crate::released_partitions::{configure, partition, records, start, start_configured, trashed};
use crate::releases::{repeats_reads, serves};
use std::fs;
use std::path::Path;
use std::time::SystemTime;

/// The members n1 to n3 are in the fixture's directories after these numbers.
const UPGRADED: u16 = 30;
const INITIALIZED: u16 = 40;
const MEMBERS: [u16; 3] = [0, 1, 2];

fn configured(dir: &Path, first: u16) -> Cluster {
    R1440af85.unpack("cluster.tar.xz", dir);
    configure(dir, first, &MEMBERS)
}

#[test]
fn a_history_that_0_1_6_began_and_0_2_0_continued_is_served() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = configured(dir.path(), UPGRADED);
    let reads = dir.path().join("upgraded.json");
    // The second start reads what this build wrote during the first.
    for reader in [2, 0] {
        start_configured(&mut cluster, &MEMBERS);
        assert_eq!(repeats_reads(&reads, cluster.port + reader, None, |_| true), 11);
        cluster.stop_all();
    }
}

#[test]
fn a_login_of_0_2_0_ends_with_its_password() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = start(R1440af85, dir.path(), &MEMBERS);
    let administrator = serves(dir.path(), "reads.json", cluster.port, |_| true);
    let token = fs::read_to_string(dir.path().join("login.token")).expect("the fixture has it");
    let login = format!("authorization: Bearer {}", token.trim());
    let whoami = || http_with(cluster.port, "GET", "/v1/whoami", &[&login], b"").0;
    assert_eq!(whoami(), 200);

    let path = "/v1/users/carol/password";
    let password = br#"{"password": "not-a-secret-6"}"#;
    let (status, body) = http_with(cluster.port, "PUT", path, &[&administrator], password);
    assert_eq!(status, 200, "{body}");
    assert_eq!(whoami(), 401);
}

#[test]
fn directories_that_0_2_0_initialized_bootstrap_with_its_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = configured(dir.path(), INITIALIZED);
    for node in MEMBERS {
        // The archive has kept the date of the mark, which has expired since.
        let mark = fs::File::open(cluster.data(INITIALIZED + node).join("bootstrap"));
        mark.and_then(|mark| mark.set_modified(SystemTime::now())).expect("the fixture has it");
        cluster.start(node, binary(), &[]);
    }
    let endpoint = format!("https://127.0.0.1:{}", cluster.port);
    let ca = cluster.dir.join("tls/ca.crt");
    let health = ["health", "--endpoint", &endpoint, "--ca", text(&ca)];
    eventually("the cluster is healthy", || holdfast(&health).status.success().then_some(()));
    cluster.stop_all();
}

#[test]
fn an_old_copy_of_0_2_0_goes_only_if_the_owner_has_its_records() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = configured(dir.path(), UPGRADED);
    let first = cluster.data(UPGRADED);
    let second = cluster.data(UPGRADED + 1);
    let owner = cluster.data(UPGRADED + 2);
    start_configured(&mut cluster, &MEMBERS);
    eventually("the covered copy goes", || partition(&first, "exact").is_none().then_some(()));
    eventually("the other copy is quarantined", || {
        (metric(cluster.port, "holdfast_copies_quarantined") == 1).then_some(())
    });
    cluster.stop_all();

    assert_eq!(trashed(&first, "exact").as_deref(), Some("of exact\n"));
    assert_eq!(records(&first, "hasty"), "of hasty\nleft behind\n");
    for topic in ["hasty", "exact"] {
        assert_eq!(trashed(&second, topic), Some(format!("of {topic}\nsecond\n")));
        assert_eq!(records(&owner, topic), format!("of {topic}\nsecond\nthird\n"));
    }
}
