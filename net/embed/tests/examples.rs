//! The examples are as short as the book says.

#[test]
fn the_server_has_fewer_than_80_lines() {
    let lines = include_str!("../examples/kv.rs").lines();
    assert!(lines.take_while(|line| !line.contains("ANCHOR_END")).count() < 80);
}

#[test]
fn the_queue_has_fewer_than_200_lines() {
    assert!(include_str!("../examples/queue.rs").lines().count() < 200);
}
