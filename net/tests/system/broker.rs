//! Three brokers beside three nodes: no acknowledged record is lost or doubled while partitions move.

use crate::common::{Dev, eventually};
use example::{Broker, ask};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;

#[path = "../../examples/broker.rs"]
#[expect(dead_code, reason = "the example's `main` is for people")]
mod example;

const PARTITIONS: u64 = 6;
const PAUSE: Duration = Duration::from_millis(2);

/// Appends numbered records round-robin until it is stopped. Returns the acknowledged ones.
async fn write(brokers: BTreeMap<String, String>, stop: Arc<AtomicBool>) -> Vec<Vec<String>> {
    let mut acknowledged = vec![Vec::new(); usize::try_from(PARTITIONS).expect("few")];
    for number in 0_u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let (partition, text) = (number % PARTITIONS, format!("record {number}"));
        // A broker that rejects a record has not written it.
        'tries: loop {
            for at in brokers.values() {
                let line = format!("append orders/{partition} {text}");
                if ask(at, &line).await.expect("the broker is there").is_some() {
                    break 'tries;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        acknowledged[usize::try_from(partition).expect("few")].push(text);
        // Each request opens a connection, so pause to avoid running out of ports.
        tokio::time::sleep(PAUSE).await;
    }
    acknowledged
}

#[test]
fn no_acknowledged_record_is_lost_or_doubled_while_a_node_is_drained() {
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "6", "--json"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let names = ["n1", "n2", "n3"];
    let listeners =
        names.map(|_| runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port"));
    let at = |listener: &TcpListener| listener.local_addr().expect("bound").to_string();
    let brokers: BTreeMap<_, _> =
        names.iter().zip(&listeners).map(|(name, l)| ((*name).to_owned(), at(l))).collect();
    for (number, listener) in (0..).zip(listeners) {
        let data = dir.path().join(names[usize::from(number)]);
        runtime.spawn(Broker::new(&dev.url(number), &data, &brokers).run(listener));
    }
    let stop = Arc::new(AtomicBool::new(false));
    let writer = runtime.spawn(write(brokers.clone(), Arc::clone(&stop)));
    let records = |at: &String, partition: u64| {
        let line = format!("read orders/{partition} 0");
        runtime.block_on(ask(at, &line)).ok().flatten().map(|(_, records)| records)
    };
    let length = |partition| {
        let lengths = brokers.values().filter_map(|at| Some(records(at, partition)?.len()));
        lengths.max()
    };
    let written = |least| (0..PARTITIONS).all(|p| length(p).is_some_and(|length| length >= least));
    eventually("records everywhere", || written(5).then_some(()));
    for args in [
        &["node", "drain", "n2", "--yes", "--timeout", "50"][..],
        &["node", "resume", "n2"],
        &["node", "rebalance", "--yes", "--timeout", "50"],
        &["node", "drain", "n3", "--yes", "--timeout", "50"],
    ] {
        dev.must(args);
    }
    stop.store(true, Ordering::Relaxed);
    let acknowledged = runtime.block_on(writer).expect("it writes");
    let shown = dev.json(&["partition", "list", "orders", "--json", "--linearizable"]);
    for (row, acknowledged) in
        shown["partitions"].as_array().expect("rows").iter().zip(acknowledged)
    {
        let owner = row["node"].as_str().expect("an owner");
        assert_ne!(owner, "n3");
        let partition = row["partition"].as_u64().expect("a number");
        let read = eventually("the new owner opens it", || records(&brokers[owner], partition));
        assert_eq!(read, acknowledged, "{row}");
        assert!(acknowledged.len() > 5);
    }
    eventually("the old copies are let go", || {
        let copies = std::fs::read_dir(dir.path().join("n3/data/topics")).ok()?;
        (copies.count() == 0).then_some(())
    });
    drop(runtime);
    dev.stop();
}

#[tokio::test]
async fn half_a_record_from_a_broker_that_dies_is_not_copied() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let at = listener.local_addr().expect("bound").to_string();
    let dies = async {
        let (mut stream, _) = listener.accept().await?;
        stream.read_exact(&mut [0; 5]).await?;
        stream.write_all(b"ok 2\nwhole\nha").await
    };
    let (got, died) = tokio::join!(ask(&at, "read"), dies);
    died.expect("it has written");
    assert_eq!(got.expect("an answer"), Some((2, vec!["whole".to_owned()])));
}
