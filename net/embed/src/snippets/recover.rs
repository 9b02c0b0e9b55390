async fn example(host: &Host<Counter>, directory: &Path) -> Result<(), Box<dyn Error>> {
    host.execute(&5).await?;
    host.stop().await?;

    let builder = Builder::new("n1", directory.join("n1"));
    println!("recovered through {}", builder.recover::<Counter>().await?);
    let peers = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let host = builder.start::<Counter>(peers).await?;
    host.ready().await?;
    assert_eq!(host.execute(&1).await?, 6);
    Ok(host.stop().await?)
}
