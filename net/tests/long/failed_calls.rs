//! Each disk call of a start and of a stop fails in turn. Afterwards the member is no less careful than before, and the
//! cluster serves the acknowledged value.

use crate::common::{
    Cluster, InFlight, Testbed, binary, disk, eventually, kill, listens, sleep, wait_not_ready,
};
use crate::disputed_pair::disputed;
use holdfast_log::mem_disk::Call;
use holdfast_sim_node::testbed::crashes::Image;
use holdfast_sim_node::testbed::failed_calls::{Attempt, fail_each_call};
use rustix::process::Signal;
use std::path::Path;
use std::time::Duration;

/// Longer than a start without peers takes, including the first write of the file `peers`.
const ALONE: Duration = Duration::from_secs(6);

/// The part of a run whose calls fail.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Phase {
    Start,
    Stop,
}

/// A stopped cluster whose first member is examined.
struct Case {
    trio: Cluster,
    /// What that member must report when it starts alone.
    caution: Option<&'static str>,
    /// The node that must serve in the end.
    server: u16,
    /// How often the first member may have to be restarted for that.
    restarts: usize,
}

/// A local read. Nothing but the acknowledged value is ever returned.
fn is_served(trio: &Cluster, node: u16, story: &str) -> bool {
    let port = trio.port + node;
    let send = || InFlight::send(port, "GET", "/v1/kv/account?level=local", &[], b"");
    // A verdict may stop the node at any moment.
    let read = listens(port).then(send).and_then(|request| request.try_response().ok());
    let value = read.filter(|(status, _)| *status != 503);
    assert!(value.as_ref().is_none_or(|it| *it == (200, "right".into())), "{story}: {value:?}");
    value.is_some()
}

impl Case {
    fn search(mut self) {
        let images = [0, 1, 2].map(|node| Image::of(&self.trio.data(node), "stopped"));
        for phase in [Phase::Start, Phase::Stop] {
            let dir = self.trio.data(0);
            let has_verdict = self.restarts > 0;
            let procedure = |attempt: &Attempt<'_>| {
                (0..).zip(&images).for_each(|(node, image)| image.mount(&self.trio.data(node)));
                self.start_and_stop(attempt, phase);
                self.check(&format!("{attempt} of the {phase:?}"));
            };
            // Each run with a verdict is slow, and the dispute is not about the streams or the partitions.
            let is_new = |call: &Call| {
                !has_verdict || !["/groups", "/data"].iter().any(|it| call.path.contains(it))
            };
            let faults = fail_each_call(&dir, is_new, procedure);
            // A copy that still waits writes nothing when it stops.
            assert!(faults > 0 || phase == Phase::Stop && self.caution.is_some());
            println!("{phase:?}: {faults} faults");
        }
    }

    fn start_and_stop(&mut self, attempt: &Attempt<'_>, phase: Phase) {
        if phase == Phase::Start {
            attempt.begin();
        }
        let process = self.trio.start(0, binary(), &[]);
        sleep(ALONE);
        if phase == Phase::Stop {
            attempt.begin();
        }
        if !process.has_ended() {
            kill(process.pid(), Signal::TERM);
        }
        eventually(&format!("a stop with {attempt}"), || process.has_ended().then_some(()));
    }

    fn check(&mut self, story: &str) {
        let trio = &mut self.trio;
        trio.start(0, binary(), &[]);
        if let Some(caution) = self.caution {
            eventually(&format!("{story}: {caution}"), || {
                trio.local_status(0)?.to_string().contains(caution).then_some(())
            });
        }
        (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
        let mut restarts = 0;
        eventually(&format!("{story}: a read"), || {
            if trio.node(0).has_ended() {
                assert!(restarts < self.restarts, "{story}: {}", trio.node(0).text());
                restarts += 1;
                trio.start(0, binary(), &[]);
            }
            is_served(trio, self.server, story).then_some(())
        });
        (0..3).for_each(|node| trio.kill(node));
    }
}

fn written(dir: &Path, value: &str) -> Cluster {
    let trio = Cluster::of_three(dir, &[]);
    trio.must(&["kv", "put", "account", value]);
    trio.must(&["health", "--wait"]);
    trio
}

#[test]
fn of_a_healthy_member() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = written(dir.path(), "right");
    trio.stop_all();
    Case { trio, caution: None, server: 0, restarts: 0 }.search();
}

#[test]
fn of_a_copy() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = written(dir.path(), "old");
    trio.stop(1);
    let older = Image::of(&trio.data(0), "older");
    trio.must(&["kv", "put", "account", "right"]);
    trio.stop(0);
    trio.stop(2);
    older.mount(&trio.data(0));
    let peers = trio.data(0).join("peers");
    let text = disk::read_to_string(&peers).expect("it was written");
    disk::write(&peers, text.replace("inode=", "inode=1000")).expect("the disk works");
    Case { trio, caution: Some("is a copy"), server: 1, restarts: 0 }.search();
}

/// The first member has the wrong state, and knows of the dispute.
fn in_dispute(dir: &Path) -> Cluster {
    let trio = disputed(dir);
    wait_not_ready(trio.port, &["different states"]);
    let marker = trio.data(0).join("store/disputed");
    eventually("the dispute is stored", || disk::exists(&marker).then_some(()));
    trio
}

#[test]
fn of_a_party_to_a_dispute() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = in_dispute(dir.path());
    (0..2).for_each(|node| trio.stop(node));
    Case { trio, caution: Some("different states"), server: 0, restarts: 1 }.search();
}

#[test]
fn of_a_member_that_rebuilds_its_store() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = in_dispute(dir.path());
    trio.start(2, binary(), &[]);
    eventually("the verdict", || trio.node(0).has_ended().then_some(()));
    (1..3).for_each(|node| trio.stop(node));
    Case { trio, caution: None, server: 0, restarts: 0 }.search();
}
