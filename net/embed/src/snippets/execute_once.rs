async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    assert_eq!(host.execute_once("order-17", &5).await?, 5);
    assert_eq!(host.execute_once("order-17", &5).await?, 5);
    Ok(())
}
