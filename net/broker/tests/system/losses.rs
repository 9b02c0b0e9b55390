//! Reproduces a real broker's four data losses on real processes, with the guard off and on.
//!
//! In each scenario n1 is killed and restarts with an old store, as that broker restarted from its
//! last snapshot. Its log is intact, and it finds a leader long before it has applied the whole
//! log.

use crate::cluster::Cluster;
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;

const LOSSES: [&str; 4] = ["orphan-sweep", "stale-cursor", "discarded-records", "fresh-leader"];
/// The number of acknowledged records in each scenario.
const ACKNOWLEDGED: [usize; 4] = [20, 60, 20, 60];
/// Backlog sizes that keep the store busy after a start. The next is tried if n1 catches up too
/// fast.
const BACKLOGS: [usize; 4] = [600, 1800, 5400, 16_200];
/// An election must end before n1 has applied its backlog.
const ELECTION: Duration = Duration::from_millis(150);
const STORE: &str = "store/meta.redb";

struct Play {
    cluster: Cluster,
    guard: bool,
    /// A copy of n1's store from before the scenario.
    old_store: Vec<u8>,
    /// What n1 logged about its actions while it was lagging.
    said: Vec<String>,
}

impl Play {
    fn open(guard: bool, backlog: usize) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut cluster = Cluster::over(dir, if guard { "on" } else { "off" }, ELECTION);
        for (child, parent) in [("retries", "orders"), ("audit", "payments")] {
            cluster.create(parent, 1);
            cluster.create(child, 2);
            let path = format!("/v1/links/{child}");
            cluster.call(1, "PUT", &path, &json!({ "parent": parent }));
        }
        cluster.stop(1);
        let old_store = fs::read(cluster.data(1).join(STORE)).expect("a store");
        cluster.start(1);
        let put = |key| json!({ "put": { "key": format!("k{key}"), "value": "" } });
        let busy = json!({ "then": (0..128).map(put).collect::<Vec<_>>() });
        std::thread::scope(|scope| {
            for _ in 0..8 {
                let write = |_| drop(cluster.call(2, "POST", "/v1/txn", &busy));
                scope.spawn(move || (0..backlog / 8).for_each(write));
            }
        });
        Self { cluster, guard, old_store, said: Vec::new() }
    }

    /// Detaches and reattaches a link, and waits until records flow through the new one.
    fn attach_again(&self, child: &str, parent: &str) {
        let (cluster, path) = (&self.cluster, format!("/v1/links/{child}"));
        cluster.call(1, "DELETE", &path, &Value::Null);
        cluster.call(1, "PUT", &path, &json!({ "parent": parent }));
        cluster.await_pass(1, cluster.committed(1));
        cluster.granted(1, &format!("append {parent}/0 first"));
        cluster.read_through(2, child, "first");
    }

    fn produce(&self, request: &str, loss: usize) {
        for number in 0..ACKNOWLEDGED[loss] {
            self.cluster.granted(1, &format!("{request} record {number}"));
        }
    }

    fn crash(&mut self) {
        self.cluster.kill(1);
        fs::write(self.cluster.data(1).join(STORE), &self.old_store).expect("the old store");
    }

    /// Starts n1. Returns `None` if it applied `news` before it could do harm or consult the guard
    /// about `asked`.
    fn come_back(&mut self, news: u64, asked: &[&str]) -> Option<()> {
        self.cluster.start(1);
        let first = self.cluster.await_pass(1, self.cluster.committed(1));
        let log = self.cluster.log(1);
        let deeds = ["removes a", "discards a", "anchors the", "the guard keeps"];
        let lines = log.lines().filter_map(|l| Some(&l[deeds.iter().find_map(|d| l.find(d))?..]));
        self.said.extend(lines.map(str::to_owned));
        self.said.dedup();
        let has_asked = asked.iter().all(|what| log.contains(&format!("the guard keeps {what}")));
        (if self.guard { has_asked } else { first < news }).then_some(())
    }

    /// Counts permanently lost records, after a later record has arrived by the same path.
    fn lost(&self, request: &str, (owner, topic): (u8, &str), loss: usize) -> usize {
        self.cluster.granted(1, &format!("{request} last"));
        let there = self.cluster.read_through(owner, topic, "last");
        (0..ACKNOWLEDGED[loss]).filter(|n| !there.contains(&format!("record {n}"))).count()
    }

    /// n1 has the only copy of one new topic. While n2 is down, n1 also queues records for it, from
    /// a second topic and from a recreated link. Then n1 restarts as a follower.
    fn as_a_follower(&mut self) -> Option<[usize; 3]> {
        let news = self.cluster.committed(1) + 1;
        self.cluster.create("invoices", 1);
        self.cluster.create("refunds", 2);
        self.attach_again("retries", "orders");
        self.cluster.kill(2);
        let ways = ["append invoices/0", "append orders/0", "send refunds/0"];
        (0..3).for_each(|loss| self.produce(ways[loss], loss));
        self.crash();
        self.cluster.start(2);
        self.cluster.committed(2);
        self.come_back(news, &["accepted records of refunds", "the cursor of retries"])?;
        if !self.guard {
            // The node reports the swept directory as missing, and recreates it only on request.
            let give_up = || {
                self.cluster.call(
                    1,
                    "POST",
                    "/v1/partitions/invoices/0/move?to=n1&lost=true",
                    &Value::Null,
                )
            };
            self.cluster.eventually("it is recreated", || give_up()["forced_at"].as_u64());
        }
        let ends = [(1, "invoices"), (2, "retries"), (2, "refunds")];
        Some([0, 1, 2].map(|loss| self.lost(ways[loss], ends[loss], loss)))
    }

    /// Repeats the link scenario with only n1 and n3 running. n3 has missed an entry, so n1 becomes
    /// leader.
    fn as_the_leader(&mut self) -> Option<usize> {
        self.cluster.kill(3);
        let news = self.cluster.committed(1) + 1;
        self.attach_again("audit", "payments");
        let append = format!("append {}", self.cluster.address("payments"));
        self.cluster.kill(2);
        self.produce(&append, 3);
        self.crash();
        self.cluster.start(3);
        self.come_back(news, &["the cursor of audit"])?;
        assert!(self.cluster.log(1).contains("this node is leader"), "{}", self.cluster.log(1));
        self.cluster.start(2);
        Some(self.lost(&append, (2, "audit"), 3))
    }
}

/// Returns the number of records lost in each scenario.
fn play(guard: bool) -> [usize; 4] {
    let played = BACKLOGS.into_iter().find_map(|backlog| {
        let mut play = Play::open(guard, backlog);
        let [swept, skipped, discarded] = play.as_a_follower()?;
        Some(([swept, skipped, discarded, play.as_the_leader()?], play.said.join("\n"), backlog))
    });
    let (lost, said, backlog) = played.expect("n1 was never behind, or has asked nobody");
    let row = |at: usize| {
        format!("{:<18} {} acknowledged, {} lost\n", LOSSES[at], ACKNOWLEDGED[at], lost[at])
    };
    let (guard, rows) = (if guard { "on" } else { "off" }, (0..4).map(row).collect::<String>());
    println!("guard {guard}; n1, with {backlog} entries to apply, says:\n{said}\n\n{rows}");
    lost
}

#[test]
fn with_the_guard_off_a_real_broker_loses_records_in_four_ways() {
    assert_eq!(play(false), ACKNOWLEDGED);
}

#[test]
fn with_the_guard_on_the_broker_loses_no_records() {
    assert_eq!(play(true), [0; 4]);
}
