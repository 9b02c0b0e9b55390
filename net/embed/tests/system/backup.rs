//! Backups, restores and recoveries of real clusters.

use crate::cluster::{Cluster, Counter, eventually, soon, stop_all};
use holdfast::{App, Context, ErrorKind, Host};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;
use std::time::Duration;

/// The index and the log time of every command.
#[derive(Default, Serialize, Deserialize)]
struct Stamps(Vec<(u64, Duration)>);

impl App for Stamps {
    type Command = ();
    type Reply = (u64, Duration);

    fn apply(&mut self, (): (), context: &Context) -> Self::Reply {
        self.0.push((context.index(), context.time()));
        (context.index(), context.time())
    }
}

async fn restore<A: App>(cluster: &Cluster, n: usize, file: &Path) -> Host<A> {
    cluster.start_with(n, cluster.builder(n).restore_from(file)).await.expect("it starts")
}

async fn assert_stamps(hosts: &[Host<Stamps>], expected: &[(u64, Duration)]) {
    for host in hosts {
        assert_eq!(host.read(|stamps| stamps.0.clone()).await.expect("a read"), expected);
    }
}

/// Waits until commands fail for this reason.
async fn assert_unavailable(host: &Host<Counter>, reason: &str) {
    let host = host.with_timeout(Duration::from_millis(100));
    eventually(async || {
        let error = host.execute(&1).await.expect_err("no cluster has formed");
        error.to_string().contains(reason).ok_or(error)
    })
    .await;
}

#[tokio::test]
async fn restored_cluster_continues_from_the_backup() {
    let (old, new) = (Cluster::new(3), Cluster::new(3));
    let (hosts, file) = (old.start_all::<Stamps>().await, old.root.path().join("backup"));
    let kept = hosts[0].execute_once("kept", &()).await.expect("committed");
    assert!(hosts[2].backup(&file).await.expect("a backup").index >= kept.0);
    let lost = hosts[0].execute_once("lost", &()).await.expect("committed");
    stop_all(&hosts).await;

    let start = async || {
        let mut hosts = Vec::new();
        for n in 1..=4 {
            hosts.push(restore::<Stamps>(&new, n, &file).await);
        }
        hosts
    };
    let hosts = start().await;
    assert_eq!(hosts[1].execute_once("kept", &()).await.expect("committed"), kept);
    let next = hosts[2].execute_once("lost", &()).await.expect("committed");
    assert!(next.0 > lost.0 && next.1 >= kept.1, "{kept:?}, {lost:?}, {next:?}");
    hosts[0].join("n4").await.expect("joined");
    assert_stamps(&hosts, &[kept, next]).await;

    // With the setting in place, not even a bootstrap node that has lost its disk restores again.
    stop_all(&hosts).await;
    fs::remove_dir_all(new.directory(1)).expect("a file of this test");
    let mut hosts = start().await;
    assert_stamps(&hosts[1..], &[kept, next]).await;
    hosts[1].replace("n1").await.expect("replaced");
    stop_all(&hosts[2..3]).await;
    fs::remove_file(&file).expect("a file of this test");
    hosts[2] = restore(&new, 3, &file).await;
    assert_stamps(&hosts, &[kept, next]).await;
    stop_all(&hosts).await;
}

#[tokio::test]
async fn members_wait_until_they_have_the_same_backup() {
    let (old, new) = (Cluster::new(1), Cluster::new(2));
    let hosts = old.start_all::<Counter>().await;
    let [first, second] = ["first", "second"].map(|name| old.root.path().join(name));
    for file in [&first, &second] {
        hosts[0].execute(&5).await.expect("committed");
        hosts[0].backup(file).await.expect("a backup");
    }
    stop_all(&hosts).await;
    let start = async |n, file: Option<&_>| match file {
        Some(file) => restore::<Counter>(&new, n, file).await,
        None => new.start(n).await,
    };
    let (first, second) = (Some(first.as_path()), Some(second.as_path()));
    for (one, two) in [(first, second), (first, None), (None, first)] {
        let hosts = [start(1, one).await, start(2, two).await];
        for host in &hosts {
            assert_unavailable(host, "the backups differ").await;
        }
        stop_all(&hosts).await;
    }
    let hosts = [start(1, second).await, start(2, second).await];
    assert_eq!(hosts[1].execute_once("next", &1).await.expect("committed"), 11);
    stop_all(&hosts).await;
}

#[tokio::test]
async fn unusable_backups_are_rejected_with_cause_and_remedy() {
    let (old, new) = (Cluster::new(1), Cluster::new(1));
    let (hosts, file) = (old.start_all::<Stamps>().await, old.root.path().join("backup"));
    hosts[0].execute(&()).await.expect("committed");
    assert_eq!(
        hosts[0].backup(file.join("nested")).await.expect_err("rejected").kind(),
        ErrorKind::Storage
    );
    hosts[0].backup(&file).await.expect("a backup");
    stop_all(&hosts).await;
    let intact = fs::read(&file).expect("a file of this test");
    let mut flipped = intact.clone();
    flipped[20] ^= 1;
    for (content, cause, remedy) in [
        (None, "cannot be read", "correct the path"),
        (Some(&b"some other file"[..]), "is not a backup", "`Host::backup`"),
        (Some(&flipped), "checksum", "another backup"),
        (Some(&intact[..intact.len() - 1]), "incomplete", "copy it again"),
        (Some(&intact), "state type", "run the build that wrote it"),
    ] {
        content
            .map_or_else(|| fs::remove_file(&file), |it| fs::write(&file, it))
            .expect("a file of this test");
        let error = new
            .start_with::<Counter>(1, new.builder(1).restore_from(&file))
            .await
            .expect_err("rejected");
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!([cause, remedy].iter().all(|part| error.to_string().contains(part)), "{error}");
    }
    let host = restore::<Stamps>(&new, 1, &file).await;
    assert_eq!(host.read(|stamps| stamps.0.len()).await.expect("a read"), 1);
    stop_all(&[host]).await;
}

#[tokio::test]
async fn recovered_survivor_continues_without_the_old_members() {
    let cluster = Cluster::new(3);
    let hosts = cluster.start_all::<Stamps>().await;
    let first = hosts[2].execute_once("first", &()).await.expect("committed");
    stop_all(&hosts[2..]).await;
    let second = hosts[1].execute_once("second", &()).await.expect("committed");
    let (ahead, behind) = (cluster.builder(2), cluster.builder(3));
    let running = ahead.recover::<Stamps>().await.expect_err("rejected");
    assert!(running.to_string().contains("stop its member"), "{running}");
    stop_all(&hosts[..2]).await;
    fs::remove_dir_all(cluster.directory(1)).expect("a file of this test");

    let last = ahead.last_entry::<Stamps>().await.expect("readable");
    assert!(last > behind.last_entry::<Stamps>().await.expect("readable"));
    assert_eq!(ahead.recover::<Stamps>().await.expect("recovered"), last);
    let old = cluster.start::<Stamps>(3).await;
    let hosts = [cluster.start::<Stamps>(1).await, cluster.start(2).await];
    assert_eq!(hosts[1].execute_once("second", &()).await.expect("committed"), second);
    let third = hosts[1].execute_once("third", &()).await.expect("committed");
    assert!(third.0 > last.index && third.1 >= second.1);
    hosts[1].join("n1").await.expect("joined");
    assert_stamps(&hosts, &[first, second, third]).await;

    let impatient = old.with_timeout(Duration::from_secs(2));
    let stale = impatient.backup(cluster.root.path().join("backup")).await.expect_err("rejected");
    assert_eq!(stale.kind(), ErrorKind::Unavailable);
    assert!(old.read_stale(|stamps| stamps.0.len()).await.expect("a read") <= 1);
    stop_all(&[old]).await;

    // A second recovered member finds the first, and does not serve.
    behind.recover::<Stamps>().await.expect("recovered");
    let rival = soon(cluster.start::<Stamps>(3).await.ready()).await.expect_err("rejected");
    assert!(rival.to_string().contains("recover only one member"), "{rival}");
    stop_all(&hosts).await;
}
