async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    let (reached, added) = tokio::join!(host.wait_for(|counter| counter.0 >= 5), host.execute(&7));
    assert_eq!((reached, added), (Ok(()), Ok(7)));
    Ok(())
}
