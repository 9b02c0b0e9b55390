//! Configuration of a node: a TOML file, then `HOLDFAST_*` variables, then flags. Everything is
//! checked at startup, and an error names the key and the remedy.
//!
//! The checks use no network. Host names are resolved when the listeners are opened, because a
//! node's name may appear in the DNS only after the node has started.

mod advertise;
mod check;
mod disk;
#[doc(hidden)]
pub mod duration;
pub(crate) mod encryption;
#[doc(hidden)]
pub mod environment;
mod file;
mod level;
pub(crate) mod limits;
pub(crate) mod memory;
mod settings;
#[doc(hidden)]
pub mod size;
#[doc(hidden)]
pub mod tables;

#[doc(hidden)]
pub use check::Checked;
pub use disk::DiskTable;
#[doc(hidden)]
pub use file::File;
pub use holdfast_host::config::{ClientCerts, ConfigError, Plaintext, Ports, Timing, TlsTable};
#[doc(hidden)]
pub use holdfast_host::config::{check_name, path, wrong};
pub use memory::MemoryTable;
#[doc(hidden)]
pub use settings::KEYS;
pub use settings::Settings;
pub use tables::{ReadyTable, RemotesTable, Tables, TracesTable, UpgradeTable};

use holdfast_host::peer::PeerAddress;
use holdfast_host::peer::auth::Token;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

/// The default of `http_connections`.
#[doc(hidden)]
pub const HTTP_CONNECTIONS: u64 = 12_288;

/// A message about a configuration that is valid enough to start with.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Note {
    /// True if something will not work as configured.
    #[doc(hidden)]
    pub warning: bool,
    /// The message, with the key and any remedy.
    #[doc(hidden)]
    pub text: String,
}

impl Note {
    fn warning(text: impl Into<String>) -> Self {
        Self { warning: true, text: text.into() }
    }

    fn info(text: impl Into<String>) -> Self {
        Self { warning: false, text: text.into() }
    }
}

/// One of `initial_members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberEntry {
    /// Node name.
    pub name: String,
    /// Host and port of the peer listener.
    pub peer: String,
    /// Base URL of the HTTP API, for status while the member is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
}

impl FromStr for MemberEntry {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, peer) = text.split_once('=').ok_or("write NAME=HOST:PORT")?;
        Ok(Self { name: name.trim().to_owned(), peer: peer.trim().to_owned(), http: None })
    }
}

/// Whether an empty node may take part in forming a cluster.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum ClusterState {
    /// An empty node takes part in forming one.
    New,
    /// An empty node waits for a cluster that lists it.
    #[default]
    Existing,
}

/// How log lines look.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One JSON object a line.
    #[serde(alias = "JSON", alias = "Json")]
    Json,
}

/// A checked configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of this node.
    pub name: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// Where the HTTP API listens.
    pub http_addr: SocketAddr,
    /// Base URL under which others reach it.
    pub http_advertise: String,
    /// Where the peer listener listens.
    pub peer_addr: SocketAddr,
    /// `initial_members`, in order; may be empty on a node that only waits.
    pub members: Vec<MemberEntry>,
    /// Whether an empty node forms a cluster or waits for one.
    pub cluster_state: ClusterState,
    /// The peers' token.
    pub token: Option<Token>,
    /// Whether traffic beyond loopback may be unencrypted.
    pub insecure_plaintext: bool,
    /// Whether callers on this machine have full access until the cluster has an administrator.
    pub insecure_loopback: bool,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// Entries between snapshots.
    pub snapshot_entries: u64,
    /// Entries that stay in the log after a snapshot.
    pub kept_entries: u64,
    /// Size of a log segment.
    pub segment_bytes: u64,
    /// The rate of the log scrubber in MiB/s, at most 1024. Zero turns it off.
    pub scrub_mib_per_s: u64,
    /// Default deadline of a write.
    pub write_timeout: Duration,
    /// The maximum number of concurrent HTTP connections.
    pub http_connections: usize,
    /// The format of log lines.
    pub log_format: LogFormat,
    /// The log filter.
    pub log: String,
}

impl Config {
    /// Addresses of all members.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerAddress> {
        let at = |m: &MemberEntry| PeerAddress { name: m.name.clone(), address: m.peer.clone() };
        self.members.iter().map(at).collect()
    }

    /// Names of the members that form a cluster; empty unless this node was started with `new`.
    #[must_use]
    pub fn forming(&self) -> Vec<String> {
        match self.cluster_state {
            ClusterState::New => self.members.iter().map(|m| m.name.clone()).collect(),
            ClusterState::Existing => Vec::new(),
        }
    }
}
