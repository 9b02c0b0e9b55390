//! The health of a Raft group that an embedder has registered.

use crate::common::status::labelled;
use crate::common::{eventually, http_with, parse_json};
use crate::groups::example;
use holdfast_net::http::Server;

#[test]
fn a_registered_group_that_does_not_run_on_a_node_is_reported() {
    let root = tempfile::tempdir().expect("a directory");
    crate::groups::run(async {
        let nodes = example::start(root.path()).await.expect("three nodes");
        let groups = example::open_all(&nodes, 7).await.expect("group 7");
        groups[0].stop().await;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("it is bound").port();
        let (stop, stopped) = tokio::sync::oneshot::channel();
        let server = tokio::spawn(Server::of(listener, &nodes[0].node, 8).run(stopped));
        let secret = nodes[0].node.auth().access_file().secret().to_owned();
        let owner = format!("authorization: Bearer {secret}");
        let check = tokio::task::spawn_blocking(move || {
            let labels = "group=\"7\",group_name=\"custom\"";
            assert_eq!(
                eventually("a series", || labelled(port, "holdfast_raft_running", labels)),
                0
            );
            let group = eventually("the status lists it", || {
                let (_, status) = http_with(port, "GET", "/v1/status?scope=local", &[&owner], b"");
                parse_json(&status)["groups"].get(0).cloned()
            });
            assert!(group["group"] == 7 && group["role"] == "stopped" && group["healthy"] == false);
        });
        check.await.expect("the checks pass");
        drop(stop);
        server.await.expect("it ends");
        example::stop(nodes).await.expect("an orderly stop");
    });
}
