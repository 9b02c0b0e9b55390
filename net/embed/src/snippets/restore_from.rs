async fn example(host: &Host<Counter>, directory: &Path) -> Result<(), Box<dyn Error>> {
    let file = directory.join("counter.backup");
    host.execute(&5).await?;
    host.backup(&file).await?;
    host.stop().await?;

    let peers = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let host = Builder::new("n1", directory.join("restored"))
        .initial_members([("n1", peers.local_addr()?)])
        .restore_from(&file)
        .start::<Counter>(peers)
        .await?;
    host.ready().await?;
    assert_eq!(host.execute(&1).await?, 6);
    Ok(host.stop().await?)
}
