use holdfast::{App, Builder, Context};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl App for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 = self.0.saturating_add(amount);
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let peers = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let host = Builder::new("n1", directory.path())
        .initial_members([("n1", peers.local_addr()?)])
        .bootstrap(true)
        .start::<Counter>(peers)
        .await?;
    host.ready().await?;
    assert_eq!(host.execute(&40).await?, 40);
    assert_eq!(host.read(|counter| counter.0).await?, 40);
    Ok(host.stop().await?)
}
