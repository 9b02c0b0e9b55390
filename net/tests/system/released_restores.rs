//! This build continues from each stage of a restore that a release since 0.1.5 began.

use crate::common::{Cluster, done, holdfast, json};
use crate::released::Release::{self, R2a709471, R299a92fb, R1440af85};
use crate::released_partitions::{assert_record, configure, start_configured};
use crate::releases::serves;
use std::fs;
use std::path::Path;

const RELEASES: [Release; 3] = [R2a709471, R299a92fb, R1440af85];
/// The restored members n1 to n3 are in the fixture's directories `n6` to `n8`.
const RESTORED: u16 = 5;
const MEMBERS: [u16; 3] = [0, 1, 2];
/// The hex digits of a cluster's id that an import inherits.
const LINEAGE: std::ops::Range<usize> = 8..24;

fn restored(release: Release, dir: &Path) -> Cluster {
    release.unpack("cluster.tar.xz", dir);
    configure(dir, RESTORED, &MEMBERS)
}

#[test]
fn a_cluster_that_a_release_restored_keeps_its_repairs_and_its_unfinished_changes() {
    for release in RELEASES {
        let dir = tempfile::tempdir().expect("a directory");
        let mut cluster = restored(release, dir.path());
        start_configured(&mut cluster, &[0, 1]);
        serves(dir.path(), "repaired.json", cluster.port, |_| true);
        cluster.stop(0);
        cluster.stop(1);
        for topic in ["revived", "halfway"] {
            assert_record(&cluster.data(RESTORED + 1), topic);
        }
    }
}

#[test]
fn a_node_that_a_release_restored_and_never_started_serves_the_backup() {
    for release in RELEASES {
        let dir = tempfile::tempdir().expect("a directory");
        let mut cluster = restored(release, dir.path());
        fs::remove_dir_all(cluster.data(RESTORED)).expect("the fixture has it");
        fs::rename(cluster.dir.join("unstarted"), cluster.data(RESTORED))
            .expect("the fixture has it");
        start_configured(&mut cluster, &[0]);
        serves(dir.path(), "reads.json", cluster.port, |read| read["imported"] == true);
    }
}

#[test]
fn a_restore_of_a_release_is_undone() {
    for release in RELEASES {
        let dir = tempfile::tempdir().expect("a directory");
        let cluster = restored(release, dir.path());
        let data = cluster.data(RESTORED + 2);
        let identity = fs::read(data.join("before-recovery-1/identity")).expect("it was set aside");
        let config = cluster.data(2).with_extension("toml");
        done(&holdfast(&["restore", "--undo", "--config", config.to_str().expect("UTF-8")]));
        assert_eq!(fs::read(data.join("identity")).expect("it is back"), identity);
        done(&holdfast(&["log", "verify", data.to_str().expect("UTF-8")]));
    }
}

#[test]
fn an_import_of_a_backup_of_a_release_has_the_lineage_that_the_release_gave_it() {
    for release in RELEASES {
        let dir = tempfile::tempdir().expect("a directory");
        release.unpack("cluster.tar.xz", dir.path());
        let path = |name: &str| dir.path().join(name).to_str().expect("UTF-8").to_owned();
        let record = fs::read_to_string(path("run/unstarted/restored.json")).expect("a fixture");
        let record: Restored = serde_json::from_str(&record).expect("JSON");
        let released = format!("{:032x}", record.cluster);
        for file in ["state.image", "etcdctl.snapshot"] {
            let data = path(&format!("from-{file}"));
            let report = json(&[
                "import",
                &path(file),
                "--name",
                "n1",
                "--data-dir",
                &data,
                "--json",
                "--accept-returning-access",
            ]);
            let id = report["cluster"].as_str().expect("an id");
            assert_eq!(id[LINEAGE], released[LINEAGE], "{file}");
        }
    }
}

#[derive(serde::Deserialize)]
struct Restored {
    cluster: u128,
}
