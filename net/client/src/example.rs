use holdfast_client::{Client, Error, Level, Operation, Transaction};
use std::time::Duration;

// `holdfast dev` serves http://127.0.0.1:7600, :7601 and :7602.
async fn example(endpoints: &[String]) -> Result<(), Error> {
    let client = Client::new(endpoints)?;
    client.put("greeting", "hello").await?;
    let value = client.get("greeting", Level::Linearizable).await?;
    assert_eq!(value.expect("it was just written").bytes, "hello");

    // The cluster deletes this key after 30 seconds.
    client.put_with_ttl("workers/1", "alive", Duration::from_secs(30)).await?;

    // This transaction takes effect only while the lock is held.
    let lock = client.lock("cleanup", Duration::from_secs(10)).await?;
    let cleanup = Transaction {
        compare: vec![lock.guard()],
        then: vec![Operation::Delete { key: "greeting".into() }],
        otherwise: vec![],
    };
    assert!(client.transact(&cleanup).await?.succeeded);
    lock.release().await
}
