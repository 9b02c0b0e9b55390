//! The four data losses of a real broker, on real processes: with the guard off, and with it on.
//!
//! Each time n1 is killed and comes back with an old store, as that broker came back with its last snapshot. Its log
//! is whole, and it knows a leader long before it has applied all of it.

use crate::cluster::Cluster;
use hyper::Method;
use serde_json::{Value, json};
use std::fs;

const LOSSES: [&str; 4] = ["orphan-sweep", "stale-cursor", "discarded-records", "fresh-leader"];
/// Records that are acknowledged in each.
const ACKNOWLEDGED: [usize; 4] = [20, 60, 20, 60];
/// Entries that keep the store busy after a start: more of them, if it was too quick.
const BACKLOGS: [usize; 4] = [600, 1800, 5400, 16_200];
const STORE: &str = "store/meta.redb";

struct Play {
    cluster: Cluster,
    guard: bool,
    /// The store of n1 from before all that matters.
    old_store: Vec<u8>,
    /// What n1 has done and has kept while it was behind.
    said: Vec<String>,
}

impl Play {
    fn open(guard: bool, backlog: usize) -> Self {
        let mut cluster = Cluster::new(if guard { "on" } else { "off" });
        for (child, parent) in [("retries", "orders"), ("audit", "payments")] {
            cluster.create(parent, 1);
            cluster.create(child, 2);
            let path = format!("/v1/links/{child}");
            cluster.call(1, &Method::PUT, &path, &json!({ "parent": parent }));
        }
        cluster.stop(1);
        let old_store = fs::read(cluster.data(1).join(STORE)).expect("a store");
        cluster.start(1);
        let put = |key| json!({ "put": { "key": format!("k{key}"), "value": "" } });
        let busy = json!({ "then": (0..128).map(put).collect::<Vec<_>>() });
        std::thread::scope(|scope| {
            for _ in 0..8 {
                let write = |_| drop(cluster.call(2, &Method::POST, "/v1/txn", &busy));
                scope.spawn(move || (0..backlog / 8).for_each(write));
            }
        });
        Self { cluster, guard, old_store, said: Vec::new() }
    }

    /// Ends a link and makes it anew; returns once records flow by the new one.
    fn attach_again(&self, child: &str, parent: &str) {
        let (cluster, path) = (&self.cluster, format!("/v1/links/{child}"));
        cluster.call(1, &Method::DELETE, &path, &Value::Null);
        cluster.call(1, &Method::PUT, &path, &json!({ "parent": parent }));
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

    /// Starts n1; `None` if it had applied this entry before it could do any harm, or ask the guard about these.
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

    /// Acknowledged records that a topic lacks for good: one more has come the same way, behind them.
    fn lost(&self, request: &str, (owner, topic): (u8, &str), loss: usize) -> usize {
        self.cluster.granted(1, &format!("{request} last"));
        let there = self.cluster.read_through(owner, topic, "last");
        (0..ACKNOWLEDGED[loss]).filter(|n| !there.contains(&format!("record {n}"))).count()
    }

    /// n1 has the only copy of one new topic, accepts records of another for n2, which is away, and owes n2 those of a
    /// link that was made anew. It comes back as a follower.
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
        let ends = [(1, "invoices"), (2, "retries"), (2, "refunds")];
        Some([0, 1, 2].map(|loss| self.lost(ways[loss], ends[loss], loss)))
    }

    /// As with the link before, but n1 comes back to n3 alone, which has missed an entry: so n1 leads.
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

/// Records lost in each of the four.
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
fn with_the_guard_on_it_loses_none() {
    assert_eq!(play(true), [0; 4]);
}
