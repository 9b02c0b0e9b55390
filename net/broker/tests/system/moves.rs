//! Broker behaviour without lagging replicas: partition moves, deletion and rejected records.

use crate::cluster::{Cluster, NODES};
use crate::wire::{CLIENTS_MAX, ask};
use serde_json::{Value, json};
use std::fs;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

fn entries(cluster: &Cluster, node: u8, folder: &str) -> usize {
    fs::read_dir(cluster.data(node).join("data").join(folder)).expect("a folder").count()
}

/// Ends the writer however the test ends.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn moves_under_load_keep_each_acknowledged_record_once() {
    let cluster = Cluster::new("on");
    cluster.create("orders", 1);
    let stop = AtomicBool::new(false);
    let write = |text: &String| {
        let request = format!("append orders/0 {text}");
        let takes = |node| ask(&cluster.broker(node), &request).expect("an answer").is_ok();
        cluster.eventually("somebody takes it", || NODES.into_iter().any(takes).then_some(()));
    };
    let acknowledged: Vec<String> = std::thread::scope(|scope| {
        let texts = (0_u64..).map(|number| format!("record {number}"));
        let texts = texts.take_while(|_| !stop.load(Ordering::Relaxed));
        let (writer, stop) = (scope.spawn(|| texts.inspect(write).collect()), Stop(&stop));
        for owner in [1, 2, 3, 1, 3] {
            // A copy is retained permanently if its partition returns before the copy is released.
            let copies = || NODES.map(|node| entries(&cluster, node, "topics"));
            cluster.move_to("orders", owner);
            let count = || cluster.granted(owner, "read orders/0 999999999").0;
            let before = count();
            cluster.eventually("records at the new owner", || (count() > before).then_some(()));
            let left = NODES.map(|node| usize::from(node == owner));
            cluster.eventually("the old copy is let go", || (copies() == left).then_some(()));
        }
        drop(stop);
        writer.join().expect("it writes")
    });
    let last = acknowledged.last().expect("some");
    assert_eq!(cluster.read_through(3, "orders", last), acknowledged);
}

/// Appends records at whichever broker takes them, until `stop`. Returns those that were acknowledged.
fn produce(
    brokers: &[String; 3],
    topic: &str,
    stop: &AtomicBool,
    count: &AtomicUsize,
) -> Vec<String> {
    let texts = (0_u64..).map(|number| format!("record {number}")).zip(brokers.iter().cycle());
    let is_taken = |(text, broker): &(String, &String)| {
        let is_taken = ask(broker, &format!("append {topic}/0 {text}")).is_ok_and(|it| it.is_ok());
        count.fetch_add(usize::from(is_taken), Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(2));
        is_taken
    };
    texts.take_while(|_| !stop.load(Ordering::Relaxed)).filter(is_taken).map(|it| it.0).collect()
}

#[test]
fn acknowledged_records_survive_a_killed_owner_and_a_recreated_topic() {
    let mut cluster = Cluster::new("on");
    cluster.create("orders", 1);
    cluster.create("scratch", 3);
    cluster.granted(3, "append scratch/0 old");
    let (brokers, stop, count) =
        (NODES.map(|it| cluster.broker(it)), AtomicBool::new(false), AtomicUsize::new(0));
    let more_records = |cluster: &Cluster| {
        let wanted = count.load(Ordering::Relaxed) + 50;
        cluster
            .eventually("more records", || (count.load(Ordering::Relaxed) > wanted).then_some(()));
    };
    let acknowledged = std::thread::scope(|scope| {
        let (writer, stop) =
            (scope.spawn(|| produce(&brokers, "orders", &stop, &count)), Stop(&stop));
        more_records(&cluster);
        // Idle clients occupy every thread of the target, which keeps the move in progress.
        let idle =
            [(); CLIENTS_MAX].map(|()| TcpStream::connect(&brokers[1]).expect("a connection"));
        cluster.start_move(3, "orders", 2);
        cluster.kill(1);
        drop(idle);
        cluster.start(1);
        cluster.move_to("orders", 2);
        more_records(&cluster);

        cluster.kill(3);
        cluster.call(1, "DELETE", "/v1/topics/scratch", &Value::Null);
        cluster.create("scratch", 1);
        cluster.granted(1, "append scratch/0 new");
        cluster.start(3);
        cluster.await_ready(3);
        ["scratch", "orders"].into_iter().for_each(|topic| cluster.move_to(topic, 3));
        more_records(&cluster);
        drop(stop);
        writer.join().expect("it writes")
    });
    let mut found = cluster.read_through(3, "orders", acknowledged.last().expect("some"));
    println!("{} records were acknowledged, and {} read back", acknowledged.len(), found.len());
    // A record whose response was lost may be there too.
    found.retain(|text| acknowledged.contains(text));
    assert_eq!(found, acknowledged);
    assert_eq!(cluster.read_through(3, "scratch", "new"), ["new"]);
    let copies = || NODES.map(|node| entries(&cluster, node, "topics"));
    cluster.eventually("the old copies are removed", || (copies() == [0, 0, 2]).then_some(()));
}

#[test]
fn records_must_fit_the_latest_schema() {
    let cluster = Cluster::new("on");
    cluster.create("orders", 1);
    for (kind, fits, misfits) in [("number", "1", "\"one\""), ("string", "\"one\"", "1")] {
        cluster.call(2, "POST", "/v1/topics/orders/schemas", &json!({ "type": kind }));
        cluster.await_pass(1, cluster.committed(2));
        cluster.granted(1, &format!("append orders/0 {fits}"));
        let why = cluster.ask(1, &format!("append orders/0 {misfits}")).expect_err(kind);
        assert!(why.contains(kind), "{why}");
    }
}

#[test]
fn a_broker_serves_its_partitions_without_a_quorum() {
    let mut cluster = Cluster::new("on");
    cluster.create("orders", 1);
    cluster.granted(1, "append orders/0 before");
    cluster.kill(2);
    cluster.kill(3);
    assert_eq!(cluster.ask(1, "append orders/0 appended"), Ok((1, Vec::new())));
    cluster.ask(1, "send orders/0 sent").expect("it is queued");
    assert_eq!(cluster.read_through(1, "orders", "sent"), ["before", "appended", "sent"]);
    // If this node was the leader, a request can time out before it steps down.
    cluster.eventually("a topic that it lacks is rejected, because there is no leader", || {
        let why = cluster.ask(1, "send payments/0 unsure").expect_err("it may have been created");
        why.contains("no leader").then_some(())
    });
}

#[test]
fn an_owner_that_does_not_respond_blocks_only_its_own_records() {
    let mut cluster = Cluster::new("on");
    cluster.create("blocked", 2);
    cluster.create("orders", 3);
    cluster.kill(2);
    let silent = TcpListener::bind(cluster.broker(2)).expect("the address is free");
    cluster.granted(1, "send blocked/0 first");
    cluster.granted(1, "send orders/0 second");
    assert_eq!(cluster.read_through(3, "orders", "second"), ["second"]);
    cluster.kill(1);
    drop(silent);
    cluster.start(1);
    cluster.start(2);
    assert_eq!(cluster.read_through(2, "blocked", "first"), ["first"]);
}

#[test]
fn records_for_a_deleted_topic_never_reach_its_next_incarnation() {
    let mut cluster = Cluster::new("on");
    cluster.create("orders", 2);
    cluster.kill(2);
    cluster.granted(1, "send orders/0 old");
    cluster.call(1, "DELETE", "/v1/topics/orders", &Value::Null);
    cluster.start(2);
    cluster.create("orders", 3);
    cluster.granted(1, "send orders/0 new");
    assert_eq!(cluster.read_through(3, "orders", "new"), ["new"]);
    assert!(cluster.log(1).contains("discarded a record of"), "{}", cluster.log(1));
    for wrong in ["", "append orders/0", "append orders/1 x", "append orders/0@1 x", "sing a b"] {
        assert!(ask(&cluster.broker(3), wrong).expect("an answer").is_err(), "{wrong}");
    }
}

#[test]
fn an_acknowledged_record_never_blocks_later_records() {
    let cluster = Cluster::new("on");
    for (topic, owner) in [("p", 2), ("child", 3), ("never", 3)] {
        cluster.create(topic, owner);
    }
    for (child, tail) in [("child", 0), ("never", u64::MAX)] {
        let link = json!({ "parent": "p", "tails": [tail] });
        cluster.call(1, "PUT", &format!("/v1/links/{child}"), &link);
    }
    // Each forwarding hop makes the request longer.
    let longest = (6..=16).rev().map(|bits| (1 << bits) - 10).map(|bytes| "x".repeat(bytes));
    cluster.granted(1, "send p/0 first");
    let mut taken = longest.filter(|text| cluster.ask(1, &format!("send p/0 {text}")).is_ok());
    let long = taken.next().expect("one is short enough");
    cluster.granted(1, "send p/0 last");
    assert!(cluster.read_through(3, "child", "last").contains(&long));
}

#[test]
fn a_truncated_response_is_not_accepted() {
    for cut in ["ok 2 2\n1 whole\n2 ha", "ok 2 2\n1 whole\n", "ok 2"] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let at = listener.local_addr().expect("bound").to_string();
        let dies = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            std::io::Read::read_exact(&mut stream, &mut [0; 5])?;
            stream.write_all(cut.as_bytes())
        });
        let why = ask(&at, "read").expect_err(cut).to_string();
        assert!(why.contains("cut short"), "{why}");
        dies.join().expect("it ends").expect("it has written");
    }
}
