//! The binary protocol under a load that keeps the real runtime busy.

use crate::common::clients::client;
use crate::common::{Dev, http};
use holdfast_client::{Error, Level};
use holdfast_env as env;
use std::assert_matches;
use tokio::task::JoinSet;

/// Heavy reads on a connection do not starve its writes.
#[tokio::test(flavor = "multi_thread")]
async fn reads_do_not_block_concurrent_writes() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let client = client(&dev);
    client.put("large", vec![b'x'; 60_000]).await.expect("stored");
    let mut readers = JoinSet::new();
    for _ in 0..200 {
        let client = client.clone();
        readers.spawn(async move {
            loop {
                client.get("large", Level::Local).await.expect("read");
            }
        });
    }
    for n in 0..50 {
        client.put("small", n.to_string()).await.expect("stored");
    }
    drop(readers);
}

/// Large responses are sent one at a time, while other clients are still served.
#[tokio::test(flavor = "multi_thread")]
async fn full_listings_are_sent_one_at_a_time() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let client = client(&dev);
    for n in 0..40 {
        client.put(format!("k{n:02}"), vec![b'x'; 60_000]).await.expect("stored");
    }
    let mut readers = Vec::new();
    for _ in 0..100 {
        let client = client.clone();
        readers.push(env::spawn(
            async move { client.keys("k", None, 1000, Level::Linearizable).await },
        ));
    }
    assert_eq!(http(dev.http, "GET", "/readyz", b"").0, 200);
    for found in env::join_all(readers).await {
        assert_eq!(found.expect("read").len(), 40);
    }
    assert_matches!(client.get(vec![b'k'; 17 << 20], Level::Local).await, Err(Error::Invalid(_)));
    dev.stop();
}
