//! The Holdfast node: the host that runs a replica on real sockets, threads, files and clocks. The
//! crate also contains the HTTP API and the `holdfast` command line.
//!
//! The node performs the effects of the replica driver from `holdfast-consensus`, which the
//! simulator also runs. Some safety decisions are made in this crate, including the startup
//! rollback check, clone detection, persisting the lease duration, and access control.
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
//!     let running = holdfast_net::node::start(settings.validate()?, listener)?;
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

pub(crate) mod auth;
pub mod cli;
pub mod client;
pub mod clock;
pub mod config;
mod error;
pub mod exposition;
pub mod group;
mod health;
mod hex;
pub mod http;
pub mod metrics;
pub mod node;
pub mod peer;
mod plane;
mod remotes;
mod said;
mod schema;
mod service;
pub mod stderr;
mod store;
mod streams;
mod supervisor;

pub mod tls;
mod traces;
mod vital;

pub(crate) use holdfast_client::address;
pub use schema::schema_worker;

/// Threads for sockets, those of clients and of peers; the core loop and the lanes have their own.
const IO_THREADS: usize = 4;
