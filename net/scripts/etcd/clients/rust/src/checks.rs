//! Each check takes two clients that are connected to different members.

use etcd_client::{Client, EventType, LockOptions, PutOptions, WatchOptions};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(crate) type Result = std::result::Result<(), Box<dyn std::error::Error>>;

pub(crate) async fn lock(one: &mut Client, two: &mut Client, name: &str) -> Result {
    let options = |lease| Some(LockOptions::new().with_lease(lease));
    let (first, second) = (one.lease_grant(60, None).await?, two.lease_grant(60, None).await?);
    let held = one.lock(name, options(first.id())).await?;
    let mut waiter = std::pin::pin!(two.lock(name, options(second.id())));
    let early = timeout(Duration::from_secs(1), &mut waiter).await;
    assert!(early.is_err(), "the second client did not wait: {early:?}");
    one.unlock(held.key()).await?;
    one.unlock(waiter.await?.key()).await?;
    println!("ok: a lock excludes a second client until it is released");
    Ok(())
}

pub(crate) async fn watch(one: &mut Client, two: &mut Client, key: &str) -> Result {
    let mut stream = two.watch(key, Some(WatchOptions::new().with_prev_key())).await?;
    assert!(stream.message().await?.ok_or("the watch ended")?.created());
    one.put(key, "1", None).await?;
    one.put(key, "2", None).await?;
    one.delete(key, None).await?;
    let mut events = Vec::new();
    while events.len() < 3 {
        events.extend_from_slice(stream.message().await?.ok_or("the watch ended")?.events());
    }
    let mut found = Vec::new();
    for event in &events {
        let value = event.kv().ok_or("an event has no key")?.value_str()?;
        let previous = event.prev_kv().map(|it| it.value_str()).transpose()?;
        found.push((event.event_type(), value, previous));
    }
    let (put, delete) = (EventType::Put, EventType::Delete);
    assert_eq!(found, [(put, "1", None), (put, "2", Some("1")), (delete, "", Some("2"))]);
    println!("ok: a watch delivers each change with its previous value");
    Ok(())
}

pub(crate) async fn lease(one: &mut Client, two: &mut Client, key: &str) -> Result {
    let id = one.lease_grant(3, None).await?.id();
    one.put(key, "x", Some(PutOptions::new().with_lease(id))).await?;
    let (mut keeper, mut responses) = one.lease_keep_alive(id).await?;
    for _ in 0..10 {
        sleep(Duration::from_millis(500)).await;
        keeper.keep_alive().await?;
        assert_eq!(responses.message().await?.ok_or("the renewals ended")?.ttl(), 3);
    }
    assert_eq!(two.get(key, None).await?.count(), 1);
    while two.get(key, None).await?.count() > 0 {
        sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(two.lease_time_to_live(id, None).await?.ttl(), -1);
    println!("ok: a lease keeps its key while it is renewed, and then expires");
    Ok(())
}
