async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    host.transfer("n1").await?;
    assert!(host.transfer("n9").await.is_err());
    Ok(())
}
