//! Membership changes, transfers, status and metrics.

use crate::cluster::{Cluster, Counter, eventually, soon, stop_all};
use holdfast::{App, Context, Error, ErrorKind, Host, Role};
use holdfast_sim_node::testbed::{Testbed, disk};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Three members that n1 leads, with the value 7.
async fn three<A: App<Command = u64>>() -> (Cluster, Vec<Host<A>>) {
    let cluster = Cluster::new(3);
    let hosts = cluster.start_all::<A>().await;
    hosts[1].execute_once("first", &7).await.expect("a quorum");
    hosts[1].transfer("n1").await.expect("n1 runs");
    (cluster, hosts)
}

fn voters<A: App>(host: &Host<A>) -> Vec<String> {
    let members = host.status().members.into_iter();
    members.filter(|it| it.role != Role::Learner).map(|it| it.name).collect()
}

#[track_caller]
fn assert_fails(result: Result<(), Error>, kind: ErrorKind, is_safe_to_retry: bool, part: &str) {
    let error = result.expect_err(part);
    assert_eq!((error.kind(), error.is_safe_to_retry()), (kind, is_safe_to_retry), "{error}");
    let text = error.to_string();
    assert!(text.contains(part) && !text.contains("`holdfast "), "{text}");
}

async fn wipe<A: App>(cluster: &Cluster, hosts: &[Host<A>], n: usize) {
    hosts[n - 1].stop().await.expect("a graceful stop");
    disk::remove_dir_all(cluster.directory(n)).expect("it exists");
}

#[test]
fn followers_and_learners_add_promote_and_transfer() {
    Testbed::run(async {
        let (cluster, mut hosts) = three::<Counter>().await;
        hosts.push(cluster.start(4).await);
        hosts[1].join_as_learner("n4").await.expect("a quorum");
        assert_eq!(hosts[1].status().members[3].role, Role::Learner);
        assert_fails(hosts[2].transfer("n4").await, ErrorKind::Invalid, false, "n4 is not a voter");
        for host in [&hosts[3], &hosts[1]] {
            host.join("n4").await.expect("a quorum");
            assert_eq!(voters(host), ["n1", "n2", "n3", "n4"]);
        }
        hosts[2].transfer("n4").await.expect("a quorum");
        assert_eq!(hosts[2].status().leader.as_deref(), Some("n4"));
        assert_eq!(hosts[3].read(|it| it.0).await, Ok(7));
        stop_all(&hosts).await;
    });
}

#[test]
fn a_follower_replaces_a_wiped_member() {
    Testbed::run(async {
        let (cluster, mut hosts) = three::<Counter>().await;
        wipe(&cluster, &hosts, 3).await;
        hosts[2] = cluster.start(3).await;
        let why = eventually(async || match hosts[2].status().not_ready {
            Some(why) if why.contains("another member id") => Ok(why),
            other => Err(other),
        })
        .await;
        assert!(why.contains("call `Host::replace`") && !why.contains("`holdfast "), "{why}");
        let remedy = "call `Host::replace(\"n3\")`";
        // The join is fulfilled by the old n3 until the leader has met the new one.
        let rejected = eventually(async || hosts[1].join("n3").await.err().ok_or("no error")).await;
        assert_fails(Err(rejected), ErrorKind::Invalid, false, remedy);
        hosts[1].replace("n3").await.expect("a quorum");
        assert_eq!(voters(&hosts[1]), ["n1", "n2", "n3"]);
        hosts[0].stop().await.expect("a graceful stop");
        assert_eq!(hosts[2].execute_once("second", &1).await, Ok(8), "the new n3 votes");
        stop_all(&hosts).await;
    });
}

#[test]
fn a_follower_removes_the_leader_and_then_itself() {
    Testbed::run(async {
        let (_cluster, hosts) = three::<Counter>().await;
        hosts[1].remove("n1").await.expect("a quorum");
        assert_eq!(voters(&hosts[1]), ["n2", "n3"]);
        hosts[1].transfer("n3").await.expect("a quorum");
        hosts[1].remove("n2").await.expect("a quorum");
        for removed in &hosts[..2] {
            soon(removed.stopped()).await.expect("a graceful stop");
            assert_fails(removed.remove("n3").await, ErrorKind::Stopped, false, "has stopped");
            assert!(!removed.status().is_ready() && removed.status().leader.is_none());
        }
        assert_fails(hosts[2].remove("n3").await, ErrorKind::Invalid, false, "only voter");
        assert_eq!(hosts[2].execute(&1).await, Ok(8));
        stop_all(&hosts).await;
    });
}

#[test]
fn the_leader_removes_itself() {
    Testbed::run(async {
        let (_cluster, hosts) = three::<Counter>().await;
        hosts[0].remove("n1").await.expect("a quorum");
        soon(hosts[0].stopped()).await.expect("a graceful stop");
        assert_eq!(hosts[1].execute_once("second", &1).await, Ok(8));
        assert_eq!(voters(&hosts[1]), ["n2", "n3"]);
        stop_all(&hosts).await;
    });
}

#[test]
fn a_request_outlives_the_leader() {
    Testbed::run(async {
        let (cluster, mut hosts) = three::<Counter>().await;
        let (joined, fourth) = tokio::join!(hosts[1].join("n4"), async {
            hosts[0].stop().await.expect("a graceful stop");
            cluster.start(4).await
        });
        hosts.push(fourth);
        joined.expect("a quorum");
        assert_eq!(voters(&hosts[1]), ["n1", "n2", "n3", "n4"]);
        stop_all(&hosts).await;
    });
}

#[test]
fn a_request_that_is_not_fulfilled_is_an_error() {
    Testbed::run(async {
        let (_cluster, hosts) = three::<Counter>().await;
        let (host, hasty) = (&hosts[1], hosts[1].with_timeout(Duration::from_secs(1)));
        for result in [host.remove("n9").await, host.replace("n9").await, host.transfer("n9").await]
        {
            assert_fails(
                result,
                ErrorKind::Invalid,
                false,
                "n9 is not a member; the members are n1, n2, n3",
            );
        }
        assert_fails(host.join(&"n".repeat(5000)).await, ErrorKind::Invalid, false, "name");
        assert_fails(hasty.join("n4").await, ErrorKind::Unknown, true, "add n4 timed out");
        hosts[2].stop().await.expect("a graceful stop");
        assert_fails(hasty.transfer("n3").await, ErrorKind::Unknown, true, "to n3 timed out");
        hosts[0].stop().await.expect("a graceful stop");
        assert_fails(hasty.remove("n3").await, ErrorKind::Unknown, true, "remove n3 timed out");
        stop_all(&hosts).await;
    });
}

/// A later version of [`Counter`], which all of its commands need.
#[derive(Default, Serialize, Deserialize)]
struct Newer(Counter);

impl App for Newer {
    type Command = u64;
    type Reply = u64;
    const VERSION: u16 = 2;

    fn needs(_: &u64) -> u16 {
        2
    }

    fn apply(&mut self, amount: u64, context: &Context) -> u64 {
        self.0.apply(amount, context)
    }
}

#[test]
fn a_node_that_is_older_than_the_log_is_rejected_by_name() {
    Testbed::run(async {
        let (cluster, mut hosts) = three::<Newer>().await;
        wipe(&cluster, &hosts, 3).await;
        let older = [cluster.start::<Counter>(3).await, cluster.start(4).await];
        assert_fails(hosts[1].join("n4").await, ErrorKind::OlderMember, true, "cannot add n4");
        assert_fails(
            hosts[1].join_as_learner("n4").await,
            ErrorKind::OlderMember,
            true,
            "version 2",
        );
        assert_fails(
            hosts[1].replace("n3").await,
            ErrorKind::OlderMember,
            true,
            "cannot replace n3",
        );
        stop_all(&older).await;
        hosts[2] = cluster.start(3).await;
        eventually(async || hosts[1].replace("n3").await).await;
        assert_eq!(hosts[2].read(|it| it.0.0).await, Ok(7));
        let versions: Vec<_> = hosts[1].status().members.iter().map(|it| it.version).collect();
        assert_eq!(versions, [Some(2); 3]);
        stop_all(&hosts).await;
    });
}

#[test]
fn metrics_agree_with_the_status() {
    Testbed::run(async {
        let (_cluster, hosts) = three::<Counter>().await;
        for host in &hosts {
            let text = eventually(async || {
                let (status, text) = (host.status(), host.metrics());
                let gauges = [
                    ("ready", 1),
                    ("leader_known", 1),
                    ("is_leader", u64::from(status.leader.as_deref() == Some(host.name()))),
                    ("term", status.term.max(1)),
                    ("commit_index", status.commit_index.max(1)),
                    ("last_applied_index", status.applied_index.max(1)),
                ];
                let missing = gauges
                    .into_iter()
                    .find(|(name, value)| !text.contains(&format!("\nholdfast_{name} {value}\n")));
                missing.map_or(Ok(text), Err)
            })
            .await;
            for foreign in ["logins", "http", "etcd", "metadata", "readyz", "partition director"] {
                assert!(!text.contains(foreign), "{foreign} in {text}");
            }
        }
        stop_all(&hosts).await;
        assert!(hosts[0].metrics().contains("\nholdfast_ready 0\n"));
    });
}

#[test]
fn a_wiped_founder_stops_serving_once_it_meets_its_cluster() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let mut hosts = cluster.start_all::<Counter>().await;
        hosts[0].execute_once("old", &100).await.unwrap();
        for n in [2, 3] {
            hosts.push(cluster.start(n).await);
            hosts[0].join(&format!("n{n}")).await.unwrap();
        }
        for host in &hosts {
            assert_eq!(host.read(|counter| counter.0).await, Ok(100));
        }
        stop_all(&hosts).await;
        disk::remove_dir_all(cluster.directory(1)).unwrap();
        let mut hosts = cluster.start_all::<Counter>().await;
        hosts.extend([cluster.start(2).await, cluster.start(3).await]);
        for (host, rivals) in hosts.iter().zip([&["n2", "n3"][..], &["n1"]]) {
            eventually(async || (host.status().rivals == rivals).ok_or(host.status())).await;
        }
        let error = hosts[0].with_timeout(Duration::ZERO).execute(&1).await.unwrap_err();
        assert!(
            error.to_string().contains("n2, n3 run another cluster")
                && !hosts[0].status().is_ready(),
            "{error}"
        );
        assert_eq!(hosts[1].read(|counter| counter.0).await, Ok(100));

        hosts[0].stop().await.unwrap();
        disk::move_dir(cluster.directory(1), cluster.directory(6)).unwrap();
        hosts[0] = cluster.start_with(1, cluster.builder(1).bootstrap(false)).await.unwrap();
        assert!(
            hosts[0].replace("n1").await.unwrap_err().to_string().contains("on another member")
        );
        hosts[1].replace("n1").await.unwrap();
        assert_eq!(hosts[0].read(|counter| counter.0).await, Ok(100));
        stop_all(&hosts).await;
    });
}

#[test]
fn the_status_shows_a_stopped_member_and_its_lag() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hosts = cluster.start_all::<Counter>().await;
        hosts[0].execute_once("first", &1).await.unwrap();
        hosts[2].stop().await.unwrap();
        hosts[0].execute_once("missed", &1).await.unwrap();
        eventually(async || {
            hosts[0].transfer("n1").await.unwrap();
            let members = hosts[0].status().members;
            let seen =
                Vec::from_iter(members.iter().map(|it| (it.is_connected, it.lag == Some(0))));
            (seen == [(true, true), (true, true), (false, false)]
                && members[1].last_contact.is_some())
            .ok_or(members)
        })
        .await;
        stop_all(&hosts).await;
    });
}
