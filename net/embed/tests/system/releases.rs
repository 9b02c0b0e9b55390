//! An application's data from release 0.1.3 works with this build. The `README.md` beside the archive describes it.

use crate::cluster::{Cluster, eventually, stop_all};
use holdfast::{App, Context, Host};
use lzma_rust2::XzReader;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const ARCHIVE: &[u8] = include_bytes!("../../../tests/fixtures/83bf8634/embedder.tar.xz");

/// The application that wrote the archive. Do not change it.
#[derive(Default, Serialize, Deserialize)]
struct Ledger(Vec<u64>);

impl App for Ledger {
    type Command = u64;
    type Reply = u64;

    const VERSION: u16 = 1;
    const RETRY_WINDOW: Duration = Duration::from_secs(50 * 365 * 86_400);

    fn needs(number: &u64) -> u16 {
        u16::from(number.is_multiple_of(2))
    }

    fn apply(&mut self, number: u64, _: &Context) -> u64 {
        self.0.push(number);
        self.0.len() as u64
    }
}

/// Asserts that every member has the numbers up to `last`, and that the cluster remembers their requests. Adds the next.
async fn continues_after(last: u64, hosts: &[Host<Ledger>]) {
    for host in hosts {
        assert_eq!(host.read(|ledger| ledger.0.clone()).await, Ok(Vec::from_iter(1..=last)));
    }
    for (number, host) in (1..=last + 1).zip(hosts.iter().cycle()) {
        assert_eq!(host.execute_once(&*format!("request-{number}"), &number).await, Ok(number));
    }
    stop_all(hosts).await;
}

impl Cluster {
    /// Three founders with the directories of a released fixture.
    pub(crate) fn unpacked(archive: &[u8]) -> Self {
        let cluster = Self::new(3);
        let mut archive = tar::Archive::new(XzReader::new(archive, true));
        archive.unpack(cluster.root.path()).expect("the archive is intact");
        cluster
    }
}

#[tokio::test]
async fn the_directories_of_0_1_3_open_with_their_state_and_request_ids() {
    let cluster = Cluster::unpacked(ARCHIVE);
    // n1 starts from its checkpoint, n2 from its snapshot, and n3 replays its log.
    std::fs::remove_file(cluster.directory(2).join("store/checkpoint")).expect("it exists");
    // The second start reads what this build wrote during the first.
    for last in [55, 56] {
        continues_after(last, &cluster.start_all().await).await;
    }
}

#[tokio::test]
async fn a_killed_member_of_0_1_3_is_recovered_without_its_peers() {
    let cluster = Cluster::unpacked(ARCHIVE);
    cluster.builder(3).recover::<Ledger>().await.expect("recovered");
    continues_after(55, &[cluster.start(3).await]).await;
}

#[tokio::test]
async fn a_backup_of_0_1_3_is_restored() {
    let (old, new) = (Cluster::unpacked(ARCHIVE), Cluster::new(1));
    let builder = new.builder(1).restore_from(old.root.path().join("backup"));
    continues_after(50, &[new.start_with(1, builder).await.expect("it starts")]).await;
}

/// A later version. In the positional encoding, it would read every number as another one.
#[derive(Default, Serialize, Deserialize)]
struct Signed(Vec<i64>);

impl App for Signed {
    type Command = i64;
    type Reply = i64;

    const NAME: &str = "Ledger";
    const VERSION: u16 = 2;

    fn apply(&mut self, number: i64, _: &Context) -> i64 {
        self.0.push(number);
        self.0.iter().map(|_| 1).sum()
    }

    fn migrate(&mut self, _: &Context) {
        self.0.insert(0, 0);
    }
}

#[tokio::test]
async fn a_cluster_of_0_1_3_can_change_its_types_after_the_upgrade() {
    let cluster = Cluster::unpacked(ARCHIVE);
    let (old, mut new) = (cluster.start_all::<Ledger>().await, Vec::new());
    for ((n, number), host) in (1..).zip(56..).zip(&old) {
        eventually(async || host.status().version.ok_or("it has no names yet")).await;
        assert_eq!(host.execute_once(u128::from(number), &number).await, Ok(number));
        host.stop().await.expect("it stops");
        new.push(cluster.start::<Signed>(n).await);
    }
    eventually(async || new[0].status().version.filter(|it| *it == 2).ok_or("not migrated")).await;
    // The log still has the old entries, but a new member must not replay them.
    new.push(cluster.start(4).await);
    new[0].join("n4").await.expect("it joins");
    for host in &new {
        assert_eq!(host.execute_once("request-7", &7).await, Ok(7));
        assert_eq!(host.read(|it| it.0.clone()).await, Ok(Vec::from_iter(0..=58)));
    }
    stop_all(&new).await;
}
