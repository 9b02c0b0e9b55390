use holdfast_consensus::message::Outcome;
use holdfast_fsm::Command;
use holdfast_net::config::{ClusterState, MemberEntry, Settings};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let me: MemberEntry = format!("n1={}", listener.local_addr()?).parse()?;
    let settings = Settings {
        name: Some(me.name.clone()),
        data_dir: Some(dir.path().join("n1")),
        peer_addr: Some(me.peer.clone()),
        initial_members: Some(vec![me]),
        cluster_state: Some(ClusterState::New),
        ..Settings::default()
    };
    let running = holdfast_net::node::Node::builder(settings.validate()?).start(listener)?;
    let node = &running.node;
    let ready = async {
        while node.published().not_ready().is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), ready).await?;

    let put = Command::KvPut { key: "color".into(), value: "green".into() };
    let command = put.encode_unique(None, node.request_id())?;
    let outcome = node.propose(command, Duration::from_secs(30)).await;
    assert!(matches!(outcome, Outcome::Committed { .. }), "{outcome:?}");

    let read = node.view().ok_or("the store is not open")?.kv_get(b"color")?;
    assert_eq!(read.value.ok_or("key not found")?.value, "green");

    node.stop();
    Ok(running.join().await?)
}
