async fn example(host: &Host<Counter>) -> Result<(), Box<dyn Error>> {
    let (start, mut commands) = host.subscribe(|counter| counter.0).await?;
    host.execute(&5).await?;
    let applied = commands.next().await?;
    assert_eq!(applied.reply, start + applied.command);
    Ok(())
}
