async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    let status = host.status();
    assert!(status.is_ready());
    assert_eq!(status.leader.as_deref(), Some("n1"));
    Ok(())
}
