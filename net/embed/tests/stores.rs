//! What differs when the state is in a store. The node simulator crosses stores with the other features.

use crate::cluster::{Cluster, Counter, PATIENCE, eventually, soon, stop_all};
use holdfast::{App, Context, ErrorKind, Host, OnDisk, Remedy};
use holdfast_sim::lab::Journaled;
use holdfast_sim_node::testbed::{Testbed, disk};
use serde::{Deserialize, Serialize};
use std::time::Duration;

type Stored<A> = OnDisk<Journaled<A>>;

async fn sum(host: &Host<Stored<Counter>>) -> u64 {
    host.read(|store| store.state().0).await.expect("a quorum")
}

#[test]
fn a_full_disk_makes_one_member_unready_and_loses_nothing() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hosts = cluster.start_all::<Stored<Counter>>().await;
        hosts[2].execute_once("first", &1).await.expect("a quorum");
        hosts[0].transfer("n3").await.expect("n3 runs");
        disk::set_full(cluster.directory(3), true);
        assert_eq!(eventually(async || hosts[0].execute_once("second", &2).await).await, 3);
        let why = eventually(async || hosts[2].status().not_ready.ok_or("it is ready")).await;
        assert!(why.contains("waits for space"), "{why}");
        let hasty = hosts[2].with_timeout(Duration::from_secs(1));
        let error = hasty.read_stale(|_| ()).await.expect_err("its store is closed");
        assert!(error.kind() == ErrorKind::Unavailable && error.is_safe_to_retry(), "{error}");
        holdfast_env::sleep(PATIENCE).await;
        assert_eq!(hosts[1].execute(&4).await, Ok(7));
        disk::set_full(cluster.directory(3), false);
        assert_eq!(sum(&hosts[2]).await, 7);
        assert_eq!(hosts[2].execute_once("second", &2).await, Ok(3));
        stop_all(&hosts).await;
    });
}

#[test]
fn a_sole_member_rebuilds_its_database_after_a_failed_sync() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let builder = cluster.builder(1).snapshot_entries(4);
        let host: Host<Stored<Counter>> = cluster.start_with(1, builder).await.expect("it starts");
        let database = cluster.directory(1).join("store/database-1");
        for id in 1..=40_u64 {
            if id == 20 {
                disk::fail_next_sync(database.join("journal"));
            }
            let add = async || host.execute_once(u128::from(id), &1).await;
            assert_eq!(eventually(add).await, id);
            holdfast_env::sleep(Duration::from_secs(1)).await;
        }
        assert!(!disk::exists(database));
        assert_eq!(host.execute_once(3, &1).await, Ok(3));
        assert_eq!(sum(&host).await, 40);
        host.stop().await.expect("a graceful stop");
    });
}

#[test]
fn a_database_that_is_moved_away_is_rebuilt_with_its_requests() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let start = async || cluster.start_with(1, cluster.builder(1).snapshot_entries(4)).await;
        let host: Host<Stored<Counter>> = start().await.expect("it starts");
        for id in 1..=20_u128 {
            host.execute_once(id, &1).await.expect("a quorum");
        }
        host.stop().await.expect("a graceful stop");
        let database = cluster.directory(1).join("store/database-1");
        disk::write(database.join("journal"), "corrupt").expect("it exists");
        let error = start().await.expect_err("it has no notes");
        assert!(error.to_string().contains("move that folder out"), "{error}");
        disk::remove_dir_all(database).expect("it exists");
        let host = start().await.expect("it starts");
        assert_eq!(host.execute_once(3, &1).await, Ok(3));
        assert_eq!(sum(&host).await, 20);
        host.stop().await.expect("a graceful stop");
    });
}

/// The counter of another build, with the name that [`Journaled`] gives to [`Counter`].
#[derive(Clone, Default, Serialize, Deserialize)]
struct Named<const VERSION: u16>(u64);

impl<const VERSION: u16> App for Named<VERSION> {
    type Command = u64;
    type Reply = u64;
    const NAME: &str = "journaled";
    const VERSION: u16 = VERSION;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }

    fn migrate(&mut self, _: &Context) {
        if self.0 % 2 == 1 {
            // The testbed fails at any panic that runs its hook.
            std::panic::resume_unwind(Box::new("the sum is odd"));
        }
        self.0 /= 2;
    }
}

#[test]
fn an_app_and_a_store_reject_the_directory_of_the_other() {
    Testbed::run(async {
        let [in_memory, on_disk] = [Cluster::new(1), Cluster::new(1)];
        let app = in_memory.start::<Named<0>>(1).await;
        let store = on_disk.start::<Stored<Counter>>(1).await;
        assert_eq!((app.execute(&1).await, store.execute(&1).await), (Ok(1), Ok(1)));
        assert_eq!((app.stop().await, store.stop().await), (Ok(()), Ok(())));
        let errors = [
            in_memory.start_with::<Stored<Counter>>(1, in_memory.builder(1)).await.err(),
            on_disk.start_with::<Named<0>>(1, on_disk.builder(1)).await.err(),
        ];
        for error in errors.map(|error| error.expect("it is rejected")) {
            assert_eq!(error.remedy(), Some(Remedy::RunCompatibleBuild), "{error}");
        }
        let app = in_memory.start::<Named<0>>(1).await;
        assert_eq!(app.read(|counter| counter.0).await, Ok(1));
        app.stop().await.expect("a graceful stop");
    });
}

#[test]
fn a_migration_that_fails_changes_nothing_and_keeps_the_version() {
    Testbed::run(async {
        let cluster = Cluster::new(2);
        let old = cluster.start_all::<Stored<Counter>>().await;
        old[0].execute(&4).await.expect("a quorum");
        old[0].stop().await.expect("a graceful stop");
        let first = cluster.start::<Stored<Named<1>>>(1).await;
        old[1].stop().await.expect("a graceful stop");
        let second = cluster.start::<Stored<Counter>>(2).await;
        assert_eq!(soon(second.execute(&1)).await, Ok(5));
        second.stop().await.expect("a graceful stop");
        let rejected = cluster.start_with::<Stored<Named<1>>>(2, cluster.builder(2)).await;
        let error = rejected.expect_err("its trial fails");
        assert!(error.to_string().contains("the sum is odd"), "{error}");
        let second = cluster.start::<Stored<Counter>>(2).await;
        assert_eq!((second.execute(&1).await, first.status().version), (Ok(6), Some(0)));
        second.stop().await.expect("a graceful stop");
        let second = cluster.start::<Stored<Named<1>>>(2).await;
        assert_eq!(second.read(|store| store.state().0).await, Ok(3));
        stop_all(&[first, second]).await;
    });
}
