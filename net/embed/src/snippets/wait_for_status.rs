async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    let status = host.wait_for_status(|status| status.leader.is_some()).await?;
    assert_eq!(status.leader.as_deref(), Some("n1"));
    Ok(())
}
