//! The Holdfast node: the metadata store on a host from `holdfast-host`, with its HTTP API and the `holdfast` command
//! line.
//!
//! Most programs should depend on the crate `holdfast`, which replicates your own state machine. Its feature `broker` embeds
//! the metadata store. Use this crate if that store needs etcd's API or additional Raft groups.
//!
//! # Features
//!
//! All are on by default. Without one, a request or setting that needs it is rejected.
//!
//! - `etcd`: etcd's v3 API, over gRPC and JSON.
//! - `schemas`: JSON Schemas of topics.
//! - `traces`: OpenTelemetry traces.
//! - `dev-tls`: certificate generation for `holdfast dev --tls`. TLS with your own certificates needs no feature.
//!
//! # Example
//!
//! Embed a single-node cluster, write a key and read it back:
//!
//! ```
//! use holdfast_consensus::message::Outcome;
//! use holdfast_fsm::Command;
//! use holdfast_net::config::{ClusterState, MemberEntry, Settings};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let dir = tempfile::tempdir()?;
//!     let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
//!     let me: MemberEntry = format!("n1={}", listener.local_addr()?).parse()?;
//!     let settings = Settings {
//!         name: Some(me.name.clone()),
//!         data_dir: Some(dir.path().join("n1")),
//!         peer_addr: Some(me.peer.clone()),
//!         initial_members: Some(vec![me]),
//!         cluster_state: Some(ClusterState::New),
//!         ..Settings::default()
//!     };
//!     let running = holdfast_net::node::Node::builder(settings.validate()?).start(listener)?;
//!     let node = &running.node;
//!     let ready = async {
//!         while node.published().not_ready().is_some() {
//!             tokio::time::sleep(Duration::from_millis(10)).await;
//!         }
//!     };
//!     tokio::time::timeout(Duration::from_secs(60), ready).await?;
//!
//!     let put = Command::KvPut { key: "color".into(), value: "green".into() };
//!     let command = put.encode_unique(None, node.request_id())?;
//!     let outcome = node.propose(command, Duration::from_secs(30)).await;
//!     assert!(matches!(outcome, Outcome::Committed { .. }), "{outcome:?}");
//!
//!     let read = node.view().ok_or("the store is not open")?.kv_get(b"color")?;
//!     assert_eq!(read.value.ok_or("key not found")?.value, "green");
//!
//!     node.stop();
//!     Ok(running.join().await?)
//! }
//! ```
//!
//! `examples/groups.rs` runs three nodes with a custom state machine as an additional Raft group.
#![forbid(unsafe_code)]

pub mod cli;
mod supervisor;
pub mod tls;

pub use holdfast_host::{clock, exposition, metrics, peer};
pub use holdfast_node::{client, config, group, stderr};
pub use holdfast_service::schema_worker;

pub mod http {
    //! The HTTP API, and the server that also speaks the binary protocol.

    pub use holdfast_server::Server;
    pub use holdfast_server::http::{
        AGE, APPLIED, ApiError, ClusterStatus, LocalStatus, MODIFIED, MemberStatus, PeerView, TTL,
        router,
    };
}

pub mod node {
    //! A running node: the metadata store on a host, and the handle that the client protocols use.

    #[doc(hidden)]
    #[deprecated(note = "renamed to `MembershipBlocker`")]
    pub use holdfast_host::MembershipBlocker as Hindrance;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `MembershipOutcome`")]
    pub use holdfast_host::MembershipOutcome as Fulfilment;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `MembershipRequest`")]
    pub use holdfast_host::MembershipRequest as Wish;
    pub use holdfast_host::{
        MembershipBlocker, MembershipOutcome, MembershipRequest, Phase, Published, Unfulfilled,
    };
    pub use holdfast_node::node::{Node, NodeError, Partitions};
    pub use holdfast_node::startup::{NodeBuilder, Running};
    #[expect(deprecated, reason = "the former functions stay public")]
    pub use holdfast_node::startup::{start, start_as, start_with, start_within};
}
