//! The book's example of two clusters in one process, one of which starts from an existing database.

use crate::accounts::example::{Accounts, CacheBytes, Command};
use holdfast::store::Result;
use holdfast::{Builder, Host, OnDisk, Status, Store};
use std::path::Path;
use tokio::net::TcpListener;

// ANCHOR: start
/// Starts the only member of a cluster, with a directory, a listener and settings of its own.
async fn start(builder: Builder, cache_bytes: usize) -> Result<Host<OnDisk<Accounts>>> {
    let peers = TcpListener::bind("127.0.0.1:0").await?;
    let builder = builder.initial_members([("n1", peers.local_addr()?)]).bootstrap(true);
    let host = builder.store_settings(CacheBytes(cache_bytes)).start(peers).await?;
    host.wait_for_status(Status::is_ready).await?;
    Ok(host)
}

async fn two_clusters(root: &Path, existing: &Accounts) -> Result<[Host<OnDisk<Accounts>>; 2]> {
    let backup = root.join("existing.backup");
    let savings = Builder::new("n1", root.join("savings")).restore_from(&backup);
    savings.create_backup::<Accounts>(existing.reader()?, &backup).await?;
    let loans = Builder::new("n1", root.join("loans"));
    Ok([start(savings, 64 << 20).await?, start(loans, 1 << 20).await?])
}
// ANCHOR_END: start

#[tokio::test]
async fn two_clusters_in_one_process_keep_their_own_data() -> Result<()> {
    let root = tempfile::tempdir()?;
    let mut existing = Accounts(redb::Database::create(root.path().join("existing.redb"))?);
    existing.import(&mut &br#"["ada",40]"#[..])?;
    let [savings, loans] = two_clusters(root.path(), &existing).await?;
    let deposit = Command::Deposit { to: "ada".into(), amount: 2 };
    assert_eq!(savings.execute(&deposit).await?, Some(42));
    assert_eq!(loans.execute(&deposit).await?, Some(2));
    savings.stop().await?;
    Ok(loans.stop().await?)
}
