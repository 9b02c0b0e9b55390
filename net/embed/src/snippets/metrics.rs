async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    assert!(host.metrics().lines().any(|line| line == "holdfast_is_leader 1"));
    Ok(())
}
