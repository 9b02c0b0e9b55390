async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    assert_eq!(host.execute(&5).await?, 5);
    assert_eq!(host.execute(&5).await?, 10);
    Ok(())
}
