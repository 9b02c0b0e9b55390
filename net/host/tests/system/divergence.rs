//! A host compares the members' states without being asked to.

use crate::cluster::{Cluster, INITIAL, TIMEOUT, TIMING, accepted, finish};
use holdfast_host::{App, Builder};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::net::TcpListener;

/// Only the first member that applies a command sets this.
#[derive(Default, Serialize, Deserialize)]
struct WasFirst(bool);

impl App for WasFirst {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): ()) {
        static IS_FIRST: AtomicBool = AtomicBool::new(true);
        self.0 |= IS_FIRST.swap(false, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_another_state_stops_by_default() {
    let cluster = Cluster::new();
    let mut hosts = Vec::new();
    for name in INITIAL {
        let builder = Builder::new(name, cluster.dir(name))
            .initial_members(INITIAL.map(|name| (name, cluster.addresses[name])))
            .bootstrap(true)
            .timing(TIMING);
        let listener = TcpListener::bind(cluster.addresses[name]).await.expect("the port is free");
        hosts.push(builder.start_app::<WasFirst>(listener).await.expect("the host starts"));
    }
    finish("the cluster", hosts[0].ready()).await.expect("it becomes ready");
    accepted(async || hosts[0].execute(&(), TIMEOUT).await).await;

    let first_to_stop = async {
        tokio::select! {
            end = hosts[0].stopped() => (0, end),
            end = hosts[1].stopped() => (1, end),
            end = hosts[2].stopped() => (2, end),
        }
    };
    let (position, end) = finish("a comparison", first_to_stop).await;
    let reason = end.expect_err("it has a reason").to_string();
    assert!(reason.contains("Check that `apply` uses no clock"), "{reason}");
    hosts.remove(position);
    for host in hosts {
        assert!(!accepted(async || host.read(|state| state.0, TIMEOUT).await).await);
    }
}
