async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    let leadership = host.leadership().await?;
    let task = async {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        host.execute(&1).await
    };
    assert_eq!(leadership.run_until_lost(task).await, Some(Ok(1)));
    Ok(())
}
