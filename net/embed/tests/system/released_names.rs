//! An application's data from the releases since 0.1.4, which store field names, works with this build. The `README.md`
//! beside each archive describes it.

use crate::cluster::{Cluster, stop_all};
use crate::released_disputes::{assert_settled, resolve};
use crate::stock::{Change, Stock};
use holdfast::{ErrorKind, Host};
use std::fs;

/// Of 0.1.4 and 0.1.6.
const ARCHIVES: [&[u8]; 2] = [
    include_bytes!("../../../tests/fixtures/92cee12f/embedder.tar.xz"),
    include_bytes!("../../../tests/fixtures/299a92fb/embedder.tar.xz"),
];
const DISPUTED: &[u8] = include_bytes!("../../../tests/fixtures/299a92fb/embedder-disputed.tar.xz");
/// The numbers of changes at the migration, in the backup and in the directories.
const MIGRATED: usize = 25;
const BACKED_UP: u8 = 50;
const COMMITTED: u8 = 55;

/// Asserts that every member has the changes up to `last`, and that the cluster remembers their requests. Adds the next.
async fn continues_after(last: u8, hosts: &[Host<Stock<2>>]) {
    let changes = (1..=last).map(Change::numbered).collect();
    let expected = Stock { changes, migrations: [(2, MIGRATED)].into() };
    for host in hosts {
        assert_eq!(host.read(Stock::clone).await.as_ref(), Ok(&expected));
    }
    for (number, host) in (1..=last + 1).zip(hosts.iter().cycle()) {
        let id = format!("request-{number}");
        assert_eq!(host.execute_once(&*id, &Change::numbered(number)).await, Ok(number.into()));
    }
    let reused = hosts[0].execute_once("request-1", &Change::Count).await;
    assert_eq!(reused.map_err(|error| error.kind()), Err(ErrorKind::Conflict));
    stop_all(hosts).await;
}

#[tokio::test]
async fn released_directories_open_with_their_state_and_request_ids() {
    for archive in ARCHIVES {
        let cluster = Cluster::unpacked(archive);
        // n1 starts from its checkpoint, n2 from its snapshot, and n3 replays its log.
        fs::remove_file(cluster.directory(2).join("store/checkpoint")).expect("it exists");
        // The second start reads what this build wrote during the first.
        for last in [COMMITTED, COMMITTED + 1] {
            continues_after(last, &cluster.start_all().await).await;
        }
    }
}

#[tokio::test]
async fn a_killed_member_of_a_release_is_recovered_without_its_peers() {
    for archive in ARCHIVES {
        let cluster = Cluster::unpacked(archive);
        cluster.builder(3).recover::<Stock<2>>().await.expect("recovered");
        continues_after(COMMITTED, &[cluster.start(3).await]).await;
    }
}

#[tokio::test]
async fn a_released_backup_is_restored() {
    for archive in ARCHIVES {
        let old = Cluster::unpacked(archive);
        let backup = old.root.path().join("backup");
        assert!(fs::read(&backup).expect("it exists").starts_with(b"HFAPPSTA\x03\0\0\0"));
        let new = Cluster::new(1);
        let host = new.start_with(1, new.builder(1).restore_from(backup)).await.expect("it starts");
        continues_after(BACKED_UP, &[host]).await;
    }
}

#[tokio::test]
async fn a_dispute_of_0_1_6_lasts_until_the_damaged_member_is_removed() {
    let cluster = Cluster::unpacked(DISPUTED);
    continues_after(COMMITTED, &resolve(&cluster).await).await;
    assert_settled(&cluster);
}
