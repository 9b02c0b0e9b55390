//! A damaged database is found, and never outvotes a correct one.

use crate::cluster::{Cluster, eventually, soon, stop_all};
use crate::hooked::{Hooked, Hooks, Member, sum};
use holdfast::{Builder, ErrorKind, OnDisk, Remedy};
use holdfast_env::sleep;
use holdfast_sim_node::testbed::{Testbed, disk};
use std::time::Duration;

/// Every entry is synced alone, so that these fill several segments of the log.
const ENTRIES_TO_OUTRUN: usize = 80;

/// Only a restart or a snapshot leads to a comparison.
fn rarely(builder: Builder) -> Builder {
    builder.compare_states(Duration::from_secs(3600)).snapshot_entries(4)
}

fn never(builder: Builder) -> Builder {
    rarely(builder).compare_states(Duration::MAX)
}

/// Three members whose sum is 7.
async fn three(cluster: &Cluster, hooks: &Hooks, adjust: fn(Builder) -> Builder) -> Vec<Member> {
    let mut hosts = Vec::new();
    for n in 1..=3 {
        hosts.push(hooks.start(cluster, n, adjust).await);
    }
    assert_eq!(soon(hosts[0].execute(&7)).await, Ok(7));
    assert_eq!(sum(&hosts[2]).await, Ok(7));
    hosts
}

async fn is_disputed<const VERSION: u16>(host: &Member<VERSION>) {
    let hasty = host.with_timeout(Duration::from_secs(1));
    let kind = async || sum(&hasty).await.map_err(|error| error.kind());
    let is_diverged = |kind| (kind == Err(ErrorKind::Diverged)).ok_or(kind);
    eventually(async || is_diverged(kind().await)).await;
}

#[test]
fn a_database_that_changes_while_its_member_is_down_is_found_without_a_write() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hooks = Hooks::default();
        let hosts = three(&cluster, &hooks, rarely).await;
        hosts[2].stop().await.expect("a graceful stop");
        hooks.damage(1);
        let damaged: Member = hooks.start(&cluster, 3, rarely).await;
        let error = soon(damaged.ready()).await.expect_err("it has diverged");
        assert_eq!(error.remedy(), Some(Remedy::Replace), "{error}");
        assert_eq!(eventually(async || hosts[0].execute_once("next", &1).await).await, 8);
        stop_all(&hosts[..2]).await;
    });
}

#[test]
fn a_member_that_cannot_export_abstains_until_it_can() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hooks = Hooks::default();
        let mut hosts = three(&cluster, &hooks, rarely).await;
        stop_all(&hosts[1..]).await;
        let unexported = Hooks::default();
        unexported.fail("export");
        hosts[2] = unexported.start(&cluster, 3, rarely).await;
        hooks.damage(1);
        hosts[1] = hooks.start(&cluster, 2, rarely).await;
        is_disputed(&hosts[0]).await;
        unexported.clear();
        soon(hosts[1].stopped()).await.expect_err("it has diverged");
        assert_eq!(eventually(async || sum(&hosts[0]).await).await, 7);
        assert_eq!(sum(&hosts[2]).await, Ok(7));
        stop_all(&[hosts[0].clone(), hosts[2].clone()]).await;
    });
}

#[test]
fn a_copy_of_a_damaged_database_does_not_outvote_the_correct_one() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hooks = Hooks::default();
        stop_all(&three(&cluster, &hooks, never).await).await;
        // After an upgrade, a new member gets a snapshot in place of the log.
        let mut hosts: Vec<Member<1>> = Vec::new();
        for n in 1..=3 {
            hooks.damage(if n == 3 { 100 } else { 0 });
            hosts.push(hooks.start(&cluster, n, never).await);
        }
        soon(hosts[2].wait_for_status(|it| it.version == Some(1))).await.expect("it runs");
        hosts[2].transfer("n3").await.expect("it keeps up");
        sleep(Duration::from_secs(10)).await;
        hosts[1].stop().await.expect("a graceful stop");
        disk::remove_dir_all(cluster.directory(2)).expect("it exists");
        hosts[1] = hooks.start(&cluster, 2, |it| never(it).bootstrap(false)).await;
        hosts[2].replace("n2").await.expect("it catches up");
        assert_eq!(sum(&hosts[1]).await, Ok(107), "n2 has not installed a snapshot of n3");

        // That n2 is a copy must outlast a restart. So must the dispute, even if the members that run agree.
        for running in [1..=3, 2..=3] {
            stop_all(&hosts).await;
            for n in running.clone() {
                hosts[n - 1] = hooks.start(&cluster, n, rarely).await;
            }
            sleep(Duration::from_secs(10)).await;
            for n in running {
                is_disputed(&hosts[n - 1]).await;
            }
        }
        hosts[0] = hooks.start(&cluster, 1, rarely).await;
        hosts[0].remove("n3").await.expect("a quorum");
        hosts[0].remove("n2").await.expect("a quorum");
        assert_eq!(eventually(async || sum(&hosts[0]).await).await, 7);
        stop_all(&hosts).await;
    });
}

#[test]
fn a_copy_is_a_witness_once_it_is_confirmed() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hooks = Hooks::default();
        let mut hosts = three(&cluster, &hooks, rarely).await;
        for _ in 0..20 {
            hosts[0].execute(&0).await.expect("a quorum");
            sleep(Duration::from_secs(1)).await;
        }
        hosts[1].stop().await.expect("a graceful stop");
        disk::remove_dir_all(cluster.directory(2).join("store/database-1")).expect("it exists");
        hosts[1] = hooks.start(&cluster, 2, rarely).await;
        sleep(Duration::from_secs(10)).await;
        hosts[2].stop().await.expect("a graceful stop");
        hooks.damage(1);
        let damaged: Member = hooks.start(&cluster, 3, rarely).await;
        soon(damaged.stopped()).await.expect_err("it has diverged");
        assert_eq!(eventually(async || sum(&hosts[1]).await).await, 7);
        stop_all(&hosts[..2]).await;
    });
}

/// A few dozen entries make its members compact their logs.
fn with_tiny_segments() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.ports.iter_mut().for_each(|port| port.segment_bytes = 64 << 10);
    cluster
}

/// n1 has the sum 7, and n2 has 107. Both know of their dispute, and n3 is stopped.
async fn disputing(cluster: &Cluster, hooks: &Hooks) -> Vec<Member> {
    let mut hosts = three(cluster, hooks, rarely).await;
    sleep(Duration::from_secs(10)).await;
    stop_all(&hosts[1..]).await;
    hooks.damage(100);
    hosts[1] = hooks.start(cluster, 2, rarely).await;
    is_disputed(&hosts[0]).await;
    is_disputed(&hosts[1]).await;
    hosts
}

/// Commits entries without a client, until a member that is down needs a snapshot.
async fn outrun_absent_member(hosts: &[Member]) {
    for turn in 0..ENTRIES_TO_OUTRUN {
        let host = &hosts[turn % hosts.len()];
        eventually(async || host.transfer(host.name()).await).await;
    }
    sleep(Duration::from_secs(10)).await;
}

#[test]
fn a_party_that_has_fallen_behind_the_log_keeps_its_state() {
    Testbed::run(async {
        let cluster = with_tiny_segments();
        let hooks = Hooks::default();
        let mut hosts = disputing(&cluster, &hooks).await;
        hosts[0].stop().await.expect("a graceful stop");
        hooks.damage(200);
        hosts[2] = hooks.start(&cluster, 3, rarely).await;
        is_disputed(&hosts[2]).await;
        // Only members that ignore the dispute compact their logs.
        stop_all(&hosts[1..]).await;
        for n in 2..=3 {
            hosts[n - 1] = hooks.start(&cluster, n, never).await;
        }
        outrun_absent_member(&hosts[1..]).await;
        hosts[0] = hooks.start(&cluster, 1, rarely).await;
        sleep(Duration::from_secs(30)).await;
        let applied = Vec::from_iter(hosts.iter().map(|host| host.status().applied_index));
        assert!(applied[0] < applied[1], "n1 has caught up: {applied:?}");
        stop_all(&hosts).await;

        let builder = cluster.builder(1).store_settings(hooks.clone());
        builder.recover::<OnDisk<Hooked<0>>>().await.expect("the directory is intact");
        let recovered: Member = hooks.start(&cluster, 1, rarely).await;
        assert_eq!(eventually(async || sum(&recovered).await).await, 7);
        recovered.stop().await.expect("a graceful stop");
    });
}

#[test]
fn a_party_that_has_missed_the_verdict_installs_a_snapshot() {
    Testbed::run(async {
        let cluster = with_tiny_segments();
        let hooks = Hooks::default();
        let mut hosts = disputing(&cluster, &hooks).await;
        hosts[1].stop().await.expect("a graceful stop");
        hosts[2] = hooks.start(&cluster, 3, rarely).await;
        assert_eq!(eventually(async || sum(&hosts[0]).await).await, 7);
        outrun_absent_member(&[hosts[0].clone(), hosts[2].clone()]).await;
        hosts[1] = hooks.start(&cluster, 2, rarely).await;
        assert_eq!(eventually(async || sum(&hosts[1]).await).await, 7);
        stop_all(&hosts).await;
    });
}

#[test]
fn the_log_is_kept_for_a_party_that_is_down() {
    Testbed::run(async {
        let cluster = with_tiny_segments();
        let hooks = Hooks::default();
        let mut hosts = disputing(&cluster, &hooks).await;
        hosts[0].stop().await.expect("a graceful stop");
        hooks.damage(200);
        hosts[2] = hooks.start(&cluster, 3, rarely).await;
        is_disputed(&hosts[2]).await;
        outrun_absent_member(&hosts[1..]).await;
        hosts[0] = hooks.start(&cluster, 1, rarely).await;
        for name in ["n3", "n2"] {
            eventually(async || hosts[0].remove(name).await).await;
        }
        assert_eq!(eventually(async || sum(&hosts[0]).await).await, 7);
        stop_all(&hosts).await;
    });
}
