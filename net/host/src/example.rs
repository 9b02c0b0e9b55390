use holdfast_host::{App, Builder};
use std::time::Duration;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl App for Counter {
    type Command = u32;
    type Reply = u64;

    fn apply(&mut self, amount: u32) -> u64 {
        self.0 = self.0.saturating_add(amount.into());
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (dir, timeout) = (tempfile::tempdir()?, Duration::from_secs(30));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let host = Builder::new("n1", dir.path())
        .initial_members([("n1", listener.local_addr()?)])
        .bootstrap(true)
        .start_app::<Counter>(listener)
        .await?;
    host.ready().await?;
    assert_eq!(host.execute(&40, timeout).await?, 40);
    assert_eq!(host.read(|counter| counter.0, timeout).await?, 40);
    Ok(host.stop().await?)
}
