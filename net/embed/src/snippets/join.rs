async fn example(
    host: &Host<Counter>,
    directory: &Path,
    address: SocketAddr,
) -> Result<(), Box<dyn Error>> {
    let peers = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let second = Builder::new("n2", directory.join("n2"))
        .initial_members([("n1", address)])
        .start::<Counter>(peers)
        .await?;
    host.join("n2").await?;
    second.transfer("n2").await?;
    second.remove("n1").await?;
    assert_eq!(second.status().members.len(), 1);
    second.stop().await?;
    Ok(())
}
