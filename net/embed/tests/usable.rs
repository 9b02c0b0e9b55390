//! A join, an upgrade or a backup of a database succeeds only if its result can be used.

use crate::cluster::{Cluster, Counter, eventually, soon, stop_all};
use crate::hooked::{Hooked, Hooks, Member, sum};
use holdfast::{ErrorKind, Role, Status};
use holdfast_env::{clock, sleep};
use holdfast_sim_node::testbed::{Testbed, disk};
use std::time::Duration;

const HASTY: Duration = Duration::from_secs(15);

async fn withheld<const VERSION: u16>(host: &Member<VERSION>, cause: &str) -> Status {
    let names_it =
        |it: &Status| it.upgrade_withheld.as_ref().is_some_and(|why| why.contains(cause));
    soon(host.wait_for_status(names_it)).await.expect("it runs")
}

#[test]
fn a_learner_is_promoted_only_once_it_has_its_data() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let first: Member = Hooks::default().start(&cluster, 1, |it| it).await;
        assert_eq!(first.execute(&7).await, Ok(7));
        let hooks = Hooks::default();
        hooks.fail("apply");
        let second: Member = hooks.start(&cluster, 2, |it| it).await;
        let error = first.with_timeout(HASTY).join("n2").await.expect_err("it has no data");
        assert!(error.to_string().contains("has not applied"), "{error}");
        assert_eq!(first.status().members[1].role, Role::Learner);
        hooks.clear();
        assert_eq!(first.join("n2").await, Ok(()));
        assert_eq!(sum(&second).await, Ok(7));
        stop_all(&[first, second]).await;
    });
}

#[test]
fn a_lost_learner_is_replaced_although_it_has_no_data() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let hooks = Hooks::default();
        let first: Member = hooks.start(&cluster, 1, |it| it).await;
        let lost: Member = hooks.start(&cluster, 2, |it| it).await;
        assert_eq!(first.execute(&7).await, Ok(7));
        first.join_as_learner("n2").await.expect("it joins");
        lost.stop().await.expect("a graceful stop");
        disk::remove_dir_all(cluster.directory(2)).expect("it exists");
        let second: Member = hooks.start(&cluster, 2, |it| it).await;
        sleep(HASTY).await;
        assert_eq!(first.replace("n2").await, Ok(()));
        assert_eq!(sum(&second).await, Ok(7));
        stop_all(&[first, second]).await;
    });
}

#[test]
fn a_migration_that_fails_at_its_commit_is_withheld_while_the_cluster_serves() {
    Testbed::run(async {
        let cluster = Cluster::new(2);
        let hooks = Hooks::default();
        let old: [Member; 2] =
            [hooks.start(&cluster, 1, |it| it).await, hooks.start(&cluster, 2, |it| it).await];
        assert_eq!(soon(old[0].execute(&7)).await, Ok(7));
        stop_all(&old).await;
        let new: [Member<1>; 2] =
            [hooks.start(&cluster, 1, |it| it).await, hooks.start(&cluster, 2, |it| it).await];
        hooks.fail("commit an upgrade");
        for host in &new {
            assert_eq!(withheld(host, "does not commit").await.version, Some(0));
        }
        for amount in 8..40 {
            let started = clock::instant();
            assert_eq!(new[0].execute(&1).await, Ok(amount));
            assert!(clock::since(started) < Duration::from_millis(200));
            sleep(Duration::from_secs(1)).await;
        }
        hooks.clear();
        let status = soon(new[1].wait_for_status(|it| it.version == Some(1))).await;
        assert_eq!(status.expect("it runs").upgrade_withheld, None);
        stop_all(&new).await;
    });
}

#[test]
fn a_stopped_learner_is_named_while_it_holds_an_upgrade_back() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let hooks = Hooks::default();
        let old: [Member; 2] =
            [hooks.start(&cluster, 1, |it| it).await, hooks.start(&cluster, 2, |it| it).await];
        assert_eq!(old[0].execute(&7).await, Ok(7));
        old[0].join_as_learner("n2").await.expect("it joins");
        stop_all(&old).await;
        let new: Member<1> = hooks.start(&cluster, 1, |it| it).await;
        withheld(&new, "n2 is not connected").await;
        new.remove("n2").await.expect("a quorum");
        soon(new.wait_for_status(|it| it.version == Some(1))).await.expect("it runs");
        new.stop().await.expect("a graceful stop");
        let stopped = new.wait_for_status(Status::is_ready).await;
        assert_eq!(stopped.map_err(|error| error.kind()), Err(ErrorKind::Stopped));
    });
}

#[test]
fn a_backup_that_cannot_be_imported_replaces_no_earlier_one() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let hooks = Hooks::default();
        let host: Member = hooks.start(&cluster, 1, |it| it).await;
        let path = cluster.directory(1).join("backup");
        host.backup(&path).await.expect("it is imported");
        let earlier = disk::read(&path).expect("it exists");
        host.execute(&1).await.expect("a quorum");
        hooks.fail("import");
        let error = host.backup(&path).await.expect_err("its import fails");
        assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
        assert_eq!(disk::read(&path).expect("it exists"), earlier);
        let store = cluster.directory(1).join("store");
        assert_eq!(disk::list(&store).expect("it exists"), [store.join("database-1")]);
        host.stop().await.expect("a graceful stop");
    });
}

#[test]
fn a_cluster_starts_from_an_existing_database() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hooks = Hooks::default();
        let folder = cluster.root.path().join("backups");
        let path = folder.join("existing");
        disk::create_dir(&folder).expect("a simulated disk");
        let builder = cluster.builder(1).store_settings(hooks.clone());
        let create =
            async || builder.create_backup::<Hooked<2>>((Counter(41), hooks.clone()), &path).await;
        hooks.fail("import");
        assert_eq!(create().await.map_err(|error| error.kind()), Err(ErrorKind::Invalid));
        hooks.clear();
        assert_eq!(create().await, Ok(()));
        assert_eq!(disk::list(&folder).expect("it exists"), std::slice::from_ref(&path));
        // The testbed reads a backup from the real disk.
        std::fs::create_dir(&folder).expect("a directory");
        std::fs::write(&path, disk::read(&path).expect("it exists")).expect("a file");
        let mut hosts: Vec<Member<2>> = Vec::new();
        for n in 1..=3 {
            hosts.push(hooks.start(&cluster, n, |it| it.restore_from(&path)).await);
        }
        assert_eq!(eventually(async || hosts[1].execute_once("first", &1).await).await, 42);
        for host in &hosts {
            assert_eq!((sum(host).await, host.status().version), (Ok(42), Some(2)));
        }
        stop_all(&hosts).await;
    });
}
