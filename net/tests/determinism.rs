//! The tests of this target cannot depend on the speed of the machine.

use crate::common::etcd_client::Grpc;
use crate::common::{Dev, Testbed, block_on, kill, patient_options, sleep};
use holdfast_client::Client;
use rustix::process::Signal;
use std::time::Duration;

/// Writes through every protocol, with a failover in between.
fn trace_of(seed: u64) -> u64 {
    let testbed = Testbed::with_seed(seed);
    let (_dir, dev) = Dev::temporary(3, &[]);
    let client = Client::with([0, 1, 2].map(|node| dev.url(node)), patient_options());
    let client = client.expect("valid endpoints");
    let (_, pid, leader) = dev.leader();
    kill(pid, Signal::KILL);
    dev.must(&["kv", "put", "http", "1"]);
    block_on(async {
        client.put("binary", "2").await.expect("written");
        client.lock("lock", Duration::from_secs(10)).await.expect("it is free");
        Grpc::connect(dev.http + (leader + 1) % 3).await.put("grpc", "3").await;
    });
    testbed.trace_hash()
}

#[test]
fn a_seed_determines_every_poll_and_every_byte_on_the_network() {
    let first = trace_of(1);
    assert_eq!(trace_of(1), first);
    assert_ne!(trace_of(2), first);
}

#[test]
#[should_panic(expected = "a task has failed")]
fn a_panic_in_a_task_that_nobody_awaits_fails_the_test() {
    let _testbed = Testbed::start();
    holdfast_env::spawn(async { panic!("expected") });
    sleep(Duration::from_secs(1));
}
