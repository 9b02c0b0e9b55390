async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    host.execute(&5).await?;
    assert_eq!(host.read(|counter| counter.0).await?, 5);
    Ok(())
}
