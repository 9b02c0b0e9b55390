//! A custom Raft group next to the metadata group: three nodes in one process, each running the
//! book's tally as group 1. This file is part of the book, an example
//! (`cargo run -p holdfast-net --example groups`) and a test.
#![forbid(unsafe_code)]

#[path = "../../consensus/examples/tally.rs"]
#[expect(dead_code, reason = "the tally brings a smaller world of its own")]
mod tally;

use holdfast_consensus::message::Outcome;
use holdfast_net::config::{ClusterState, MemberEntry, Settings};
use holdfast_net::group::{Group, GroupError};
use holdfast_net::node::{self, Node, Running};
use std::convert::Infallible;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
pub(crate) use tally::{Storage, Tally, command};
use tokio::net::TcpListener;

const WITHIN: Duration = Duration::from_secs(10);

// ANCHOR: open
/// Runs the tally as a group of this node. Call it on every node.
pub(crate) async fn open(node: &Arc<Node>, group: u64) -> Result<Group<Tally>, GroupError> {
    // This machine is fed again by its log. One with files puts them into the directory that it gets here.
    Group::open(node, group, |_directory| Ok::<_, Infallible>(Storage::default().open())).await
}

/// Adds to the tally through any node.
pub(crate) async fn add(tally: &Group<Tally>, amount: u64) -> Result<u64, Box<dyn Error>> {
    tally.ready().await;
    match tally.propose(command(1, amount), WITHIN).await {
        Outcome::Committed { result, .. } => Ok(String::from_utf8_lossy(&result).parse()?),
        other => Err(format!("{other:?}").into()),
    }
}
// ANCHOR_END: open

/// Starts three nodes of one cluster, on ports that are free.
pub(crate) async fn start(root: &Path) -> Result<Vec<Running>, Box<dyn Error>> {
    let (mut listeners, mut members) = (Vec::new(), Vec::<MemberEntry>::new());
    for number in 1..=3 {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        members.push(format!("n{number}={}", listener.local_addr()?).parse()?);
        listeners.push(listener);
    }
    let start = |(member, listener): (&MemberEntry, TcpListener)| -> Result<_, Box<dyn Error>> {
        let settings = Settings {
            name: Some(member.name.clone()),
            data_dir: Some(root.join(&member.name)),
            peer_addr: Some(member.peer.clone()),
            initial_members: Some(members.clone()),
            cluster_state: Some(ClusterState::New),
            // `add` fails if the leader changes, so a busy machine must not cause an election.
            election_min_ms: Some(1500),
            election_max_ms: Some(3000),
            ..Settings::default()
        };
        Ok(node::Node::builder(settings.validate()?).start(listener)?)
    };
    members.iter().zip(listeners).map(start).collect()
}

/// Opens a group on all nodes concurrently. It is bootstrapped once all of them take part.
pub(crate) async fn open_all(
    nodes: &[Running],
    group: u64,
) -> Result<Vec<Group<Tally>>, GroupError> {
    let (one, two, three) = tokio::join!(
        open(&nodes[0].node, group),
        open(&nodes[1].node, group),
        open(&nodes[2].node, group)
    );
    Ok(vec![one?, two?, three?])
}

/// Stops all nodes, and their groups with them.
pub(crate) async fn stop(nodes: Vec<Running>) -> Result<(), Box<dyn Error>> {
    nodes.iter().for_each(|running| running.node.stop());
    for running in nodes {
        running.join().await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let root = tempfile::tempdir()?;
    let nodes = start(root.path()).await?;
    let tallies = open_all(&nodes, 1).await?;
    println!("n1 adds 40: {}", add(&tallies[0], 40).await?);
    stop(nodes).await?;
    // Every log is opened again, and feeds its tally.
    let nodes = start(root.path()).await?;
    let tallies = open_all(&nodes, 1).await?;
    println!("n3 adds 2 after a restart: {}", add(&tallies[2], 2).await?);
    stop(nodes).await
}
