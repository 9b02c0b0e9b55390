//! Startups on directories that are partly restored, mounted on the wrong node or mixed up. The
//! production startup code must reject them, and the member must still start on its own files.

use super::driver::{SECOND, ScenarioDriver, off_plot};
use super::stress::write;
use crate::check::{Verdict, Violation};
use crate::world::rejected_start::Misfit;
use holdfast_consensus::ClusterId;
use holdfast_fsm::explain::Stage::{Home, Plane as Partitions, Store};
use holdfast_fsm::records::VolumeId;
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_partitions::plane::PartitionStorage;
use std::collections::BTreeMap;

const A: usize = 0;
const B: usize = 1;

type Files = BTreeMap<String, Vec<u8>>;

/// Returns a directory's files, except those under `prefix`.
fn without(files: &Files, prefix: &str) -> Files {
    let kept = files.iter().filter(|(path, _)| !path.starts_with(prefix));
    kept.map(|(path, bytes)| (path.clone(), bytes.clone())).collect()
}

/// Replaces the files under `prefix` with those of another directory.
fn mixed(files: &Files, other: &Files, prefix: &str) -> Files {
    let mut mixed = without(files, prefix);
    let others = other.iter().filter(|(path, _)| path.starts_with(prefix));
    mixed.extend(others.map(|(path, bytes)| (path.clone(), bytes.clone())));
    mixed
}

/// Returns the store and partition storage of an unrelated cluster.
fn foreign_files() -> Result<Files, Violation> {
    let (disk, cluster) = (MemDisk::new(), ClusterId(77));
    Metastore::open(disk.clone(), StoreOptions::small(cluster, 1))
        .map_err(|e| off_plot(e.to_string()))?;
    PartitionStorage::open(disk.clone(), cluster, "n9", VolumeId(5))
        .map_err(|e| off_plot(e.to_string()))?;
    Ok(disk.files())
}

fn invalid_directories(
    own: &Files,
    older: &Files,
    other: &Files,
) -> Result<Vec<Misfit>, Violation> {
    let foreign = foreign_files()?;
    let with = |path: &str, bytes: &[u8]| {
        let mut files = without(own, path);
        files.insert(path.to_owned(), bytes.to_vec());
        files
    };
    let no_log = without(own, "log/");
    let only_store = without(&no_log, "identity");
    let all = [
        ("the log of an older backup", mixed(own, older, "log/"), Store, "the log was lost"),
        ("its log missing", no_log, Home, "is gone although"),
        ("its identity file missing", without(own, "identity"), Home, "identity file is gone"),
        ("only its store", only_store, Store, "that log was lost"),
        ("a corrupt identity file", with("identity", b"nobody"), Home, "identity"),
        ("another member's log", mixed(own, other, "log/"), Home, "two directories are mixed"),
        ("another node's directory", other.clone(), Home, "belongs to node `n2`"),
        ("another cluster's store", mixed(own, &foreign, "store/"), Store, "belongs to cluster"),
        ("another's partitions", mixed(own, &foreign, "data/"), Partitions, "node `n9`"),
        ("a file in place of a directory", with("data", b"?"), Home, "`data` is not a directory"),
    ];
    Ok(all.map(|(what, files, by, why)| Misfit { what, files, by, why }).into())
}

pub(super) fn refused(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(B)?;
    write(driver, B, 10)?;
    driver.until_current(A)?;
    driver.world.run_for(SECOND)?;
    let older = driver.world.disk(A).files();
    write(driver, B, 10)?;
    driver.until_current(A)?;
    driver.world.run_for(SECOND)?;
    driver.power_cut(A);
    let (own, other) = (driver.world.disk(A).files(), driver.world.disk(B).files());
    for misfit in invalid_directories(&own, &older, &other)? {
        driver.world.must_refuse(A, &misfit)?;
    }
    driver.world.start(A)?;
    driver.until_current(A)?;
    driver.tell_of(A, "has its own files again and serves clients");
    driver.finish(SECOND)
}
