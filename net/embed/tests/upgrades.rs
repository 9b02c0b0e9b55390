//! Upgrades of the application, and replicas that diverge.

use crate::cluster::{Cluster, Counter, eventually, soon, stop_all};
use holdfast::{App, Context, ErrorKind};
use holdfast_sim_node::testbed::{Testbed, disk};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
enum Old {
    Free(u64),
}

impl Default for Old {
    fn default() -> Self {
        Self::Free(0)
    }
}

#[derive(Serialize, Deserialize)]
enum OldCommand {
    Deposit(u64),
}

impl App for Old {
    type Command = OldCommand;
    type Reply = u64;

    fn apply(&mut self, OldCommand::Deposit(amount): OldCommand, _: &Context) -> u64 {
        let Self::Free(balance) = self;
        *balance += amount;
        *balance
    }
}

/// The next release charges a fee, in new clusters from the start. Its author has set neither `VERSION` nor `needs`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum New {
    Free(u64),
    Charged(u64),
}

impl Default for New {
    fn default() -> Self {
        Self::Charged(0)
    }
}

#[derive(Serialize, Deserialize)]
enum NewCommand {
    Deposit(u64),
    Charge,
}

impl App for New {
    type Command = NewCommand;
    type Reply = u64;

    fn apply(&mut self, command: NewCommand, _: &Context) -> u64 {
        *self = match (&*self, command) {
            (Self::Free(balance), NewCommand::Deposit(amount)) => Self::Free(balance + amount),
            (Self::Charged(balance), NewCommand::Deposit(n)) => Self::Charged(balance + n - 1),
            (Self::Free(n) | Self::Charged(n), NewCommand::Charge) => Self::Charged(*n),
        };
        let (Self::Free(balance) | Self::Charged(balance)) = self;
        *balance
    }
}

#[test]
fn a_new_command_waits_for_every_member_and_a_new_default_changes_nothing() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let old = cluster.start_all::<Old>().await;
        for id in 0..10 {
            old[0].execute_once(id, &OldCommand::Deposit(100)).await.unwrap();
        }
        let mut new = Vec::new();
        for (n, host) in (1..).zip(&old) {
            host.stop().await.unwrap();
            // A member that is down could return with its old build.
            if let Some(upgraded) = new.first() {
                let error = holdfast::Host::<New>::execute(upgraded, &NewCommand::Charge).await;
                let error = error.unwrap_err();
                assert_eq!(
                    (error.kind(), error.is_safe_to_retry()),
                    (ErrorKind::OlderMember, true)
                );
                assert!(
                    error.to_string().contains("runs a build that lacks this command"),
                    "{error}"
                );
            }
            new.push(cluster.start::<New>(n).await);
            // The check needs some announcement of every member.
            eventually(async || {
                let status = new[0].status();
                let is_known = status.members.iter().all(|member| member.version.is_some());
                (status.is_ready() && is_known).ok_or(status)
            })
            .await;
        }
        for host in &new {
            let charged =
                eventually(async || host.execute_once("charge", &NewCommand::Charge).await);
            assert_eq!(charged.await, 1000);
        }
        let outdated = cluster.start::<Old>(5).await;
        assert_eq!(new[1].join("n5").await.unwrap_err().kind(), ErrorKind::OlderMember);
        outdated.stop().await.unwrap();
        new.push(cluster.start(4).await);
        new[1].join("n4").await.unwrap();
        for host in &new {
            assert_eq!(host.read(New::clone).await, Ok(New::Charged(1000)), "{}", host.name());
        }
        stop_all(&new).await;
    });
}

/// Adds a local setting to its state, and replies alike everywhere.
#[derive(Default, Serialize, Deserialize)]
struct Local<const SETTING: u64>(u64);

impl<const SETTING: u64> App for Local<SETTING> {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _: &Context) {
        self.0 += SETTING;
    }
}

#[test]
fn the_member_that_differs_stops_until_it_is_replaced() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let mut hosts = vec![cluster.start::<Local<1>>(1).await, cluster.start(2).await];
        let odd = cluster.start::<Local<2>>(3).await;
        hosts[0].execute_once("only", &()).await.unwrap();
        let stopped = soon(odd.stopped()).await.unwrap_err();
        let restart = cluster.start_with::<Local<1>>(3, cluster.builder(3)).await.unwrap_err();
        for text in [stopped.to_string(), restart.to_string()] {
            assert!(text.contains("Check that `apply` uses no clock"), "{text}");
            assert!(text.contains("empty directory") && !text.contains("`holdfast "), "{text}");
        }
        assert!(odd.read_stale(|_| ()).await.is_err());

        disk::remove_dir_all(cluster.directory(3)).unwrap();
        hosts.push(cluster.start(3).await);
        hosts[0].replace("n3").await.unwrap();
        for host in &hosts {
            assert_eq!(host.read(|local| local.0).await, Ok(1));
        }
        stop_all(&hosts).await;
    });
}

#[test]
fn without_a_majority_no_state_is_served_until_one_member_is_recovered() {
    Testbed::run(async {
        let cluster = Cluster::new(2);
        let (first, second) =
            (cluster.start::<Local<1>>(1).await, cluster.start::<Local<2>>(2).await);
        first.execute_once("only", &()).await.unwrap();
        let first = first.with_timeout(Duration::from_secs(1));
        let error = eventually(async || {
            let error = first.read(|_| ()).await.err();
            error.filter(|error| error.kind() != ErrorKind::Unavailable).ok_or("no dispute yet")
        })
        .await;
        assert_eq!((error.kind(), error.is_safe_to_retry()), (ErrorKind::Diverged, false));
        assert!(error.to_string().contains("`apply` depends on a clock"), "{error}");
        assert_eq!(first.execute(&()).await.unwrap_err().kind(), ErrorKind::Diverged);
        assert!(!first.status().is_ready() && first.metrics().contains("\nholdfast_ready 0\n"));
        assert_eq!(second.read_stale(|local| local.0).await, Ok(2));

        soon(first.stop()).await.unwrap();
        soon(second.stop()).await.unwrap();
        cluster.builder(2).recover::<Local<2>>().await.unwrap();
        let survivor = cluster.start::<Local<2>>(2).await;
        assert_eq!(survivor.read(|local| local.0).await, Ok(2));
        survivor.stop().await.unwrap();
    });
}

#[test]
fn a_call_waits_for_the_member_that_settles_a_dispute() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let (first, odd) = (cluster.start::<Local<1>>(1).await, cluster.start::<Local<2>>(2).await);
        let third = cluster.start::<Local<1>>(3).await;
        third.read(|_| ()).await.unwrap();
        third.stop().await.unwrap();
        first.execute_once("only", &()).await.unwrap();
        eventually(async || {
            first.status().not_ready.filter(|why| why.contains("`apply`")).ok_or(())
        })
        .await;
        let (read, third) = tokio::join!(first.read(|local| local.0), cluster.start(3));
        assert_eq!(read, Ok(1));
        assert!(soon(odd.stopped()).await.is_err());
        stop_all(&[first, third]).await;
    });
}

#[test]
fn another_application_neither_opens_the_data_nor_joins() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let (host, other) = (cluster.start::<Counter>(1).await, cluster.start::<Local<1>>(2).await);
        host.execute_once("only", &7).await.unwrap();
        assert!(host.join("n2").await.unwrap_err().to_string().contains("another application"));
        assert_eq!((host.stop().await, other.stop().await), (Ok(()), Ok(())));
        // Without the checkpoint, as after a crash, the log shows it.
        for source in ["store/checkpoint", "cannot apply entry"] {
            let error = cluster.start_with::<Local<1>>(1, cluster.builder(1)).await.unwrap_err();
            assert_eq!(error.remedy(), Some(holdfast::Remedy::RunCompatibleBuild));
            let error = error.to_string();
            assert!(
                error.contains(source) && error.contains(r#"belongs to the application "Counter""#),
                "{error}"
            );
            disk::remove_file(cluster.directory(1).join("store/checkpoint")).ok();
        }

        let cluster = Cluster::new(2);
        let (host, other) = (cluster.start::<Counter>(1).await, cluster.start::<Local<1>>(2).await);
        for error in [host.execute(&1).await.unwrap_err(), other.execute(&()).await.unwrap_err()] {
            assert!(error.to_string().contains("runs another application"), "{error}");
        }
        assert_eq!((host.stop().await, other.stop().await), (Ok(()), Ok(())));
    });
}
