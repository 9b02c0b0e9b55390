//! Runs the book's tutorial with real processes.

#[path = "../../examples/kv.rs"]
mod kv;

use crate::processes::with_servers;

#[test]
fn the_server_survives_a_killed_leader_and_adds_a_member() {
    with_servers("KV", kv::main, async |mut servers| {
        servers.bootstrap(&[]);
        servers.ask(1, "set color blue").await;
        assert_eq!(servers.ask(2, "get color").await, r#"Some("blue")"#);

        let killed = servers.leader(1, "ready, leader n").await;
        servers.kill(killed).await;
        let survivor = killed % 3 + 1;
        servers.ask(survivor, "set shape round").await;

        servers.start(4, &[]);
        servers.ask(survivor, "join n4").await;
        servers.ask(4, "set size large").await;

        servers.start(killed, &[]);
        for n in 1..=4 {
            for (key, value) in [("color", "blue"), ("shape", "round"), ("size", "large")] {
                let found = servers.ask(n, &format!("get {key}")).await;
                assert_eq!(found, format!("{:?}", Some(value)), "{key} on n{n}");
            }
        }
        assert!(servers.send(1, "sett a b").await.unwrap_err().contains("error: use: set"));
    });
}
