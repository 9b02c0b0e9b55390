async fn example(host: &Host<Counter>, directory: &Path) -> Result<(), Box<dyn Error>> {
    host.stop().await?;
    let builder = Builder::new("n1", directory.join("n1"));
    assert!(builder.set_aside().await?.is_some());
    Ok(())
}
