//! The keys of the configuration.

use super::file::File;
use super::{ClusterState, Config, ConfigError, LogFormat, MemberEntry, Note, Tables, duration};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Every key, each optional: the same struct is the file, the environment and the flags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Name of this node: 1 to 64 letters, digits, `.`, `-` and `_`. Required
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_NAME"))]
    pub name: Option<String>,
    /// Directory of this node's data, which is locked while the node runs. Required
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_DATA_DIR"))]
    pub data_dir: Option<PathBuf>,
    /// Listen address of all client protocols [default: 127.0.0.1:7600]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_HTTP_ADDR"))]
    pub http_addr: Option<String>,
    /// URL at which clients and peers reach the API, with a path if a proxy needs one [default: derived from
    /// http_addr]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_HTTP_ADVERTISE"))]
    pub http_advertise: Option<String>,
    /// Address of the peer listener [default: this node's entry in initial_members]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_PEER_ADDR"))]
    pub peer_addr: Option<String>,
    /// Members as NAME=HOST:PORT, comma separated. To bootstrap, give every node the same list in the same order. A
    /// node that joins later needs only peer_addr and one member
    #[cfg_attr(
        feature = "clap",
        arg(long, env = "HOLDFAST_INITIAL_MEMBERS", value_delimiter = ',')
    )]
    pub initial_members: Option<Vec<MemberEntry>>,
    /// `new` lets an empty node bootstrap a cluster at this start. Only the flag can set it, because a file or a
    /// variable outlives the first start; use `holdfast init` with those. `existing` makes the node wait for a cluster
    /// [default: existing]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_CLUSTER_STATE", ignore_case = true))]
    pub cluster_state: Option<ClusterState>,
    /// File with the token that all peers share, at least 32 characters. Required unless peers use loopback or TLS.
    /// During a rotation, a further line `accept TOKEN` admits peers that use that token
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_PEER_TOKEN_FILE"))]
    pub peer_token_file: Option<PathBuf>,
    /// Allow a peer listener off loopback without a token [default: false]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_INSECURE_PEERS", num_args = 0..=1, default_missing_value = "true", require_equals = true, value_parser = clap::builder::BoolishValueParser::new()))]
    pub insecure_peers: Option<bool>,
    /// Allow unencrypted traffic beyond loopback on both ports, for example inside a service mesh [default: false]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_INSECURE_PLAINTEXT", num_args = 0..=1, default_missing_value = "true", require_equals = true, value_parser = clap::builder::BoolishValueParser::new()))]
    pub insecure_plaintext: Option<bool>,
    /// Until the cluster has an administrator, give full access to every caller on this machine. That includes other
    /// accounts, and the clients of a local proxy [default: false]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_INSECURE_LOOPBACK", num_args = 0..=1, default_missing_value = "true", require_equals = true, value_parser = clap::builder::BoolishValueParser::new()))]
    pub insecure_loopback: Option<bool>,
    /// Heartbeat interval; a bare number is milliseconds [default: 50ms]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_HEARTBEAT_MS", value_name = "TIME", value_parser = duration::millis))]
    #[serde(default, deserialize_with = "duration::deserialize")]
    pub heartbeat_ms: Option<u64>,
    /// Shortest election timeout, which must exceed the heartbeat interval; a bare number is milliseconds [default:
    /// 150ms]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_ELECTION_MIN_MS", value_name = "TIME", value_parser = duration::millis))]
    #[serde(default, deserialize_with = "duration::deserialize")]
    pub election_min_ms: Option<u64>,
    /// Longest election timeout, up to 10m; a bare number is milliseconds [default: twice the shortest]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_ELECTION_MAX_MS", value_name = "TIME", value_parser = duration::millis))]
    #[serde(default, deserialize_with = "duration::deserialize")]
    pub election_max_ms: Option<u64>,
    /// Take a snapshot after this many entries, or earlier if the log grows large [default: with three or more
    /// voters only for a peer; otherwise 8192, or more for a large state]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_SNAPSHOT_ENTRIES"))]
    pub snapshot_entries: Option<u64>,
    /// Entries before the latest snapshot or checkpoint that the log keeps for lagging followers and watches
    /// [default: snapshot_entries, limited by their size]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_KEPT_ENTRIES"))]
    pub kept_entries: Option<u64>,
    /// Size of a log segment in bytes, a multiple of 4096 from 65536 to 1073741824 [default: 16777216]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_SEGMENT_BYTES"))]
    pub segment_bytes: Option<u64>,
    /// Rate of background verification of the log and the stores in MiB/s, up to 1024; 0 turns it off
    /// [default: 4]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_SCRUB_MIB_PER_S"))]
    pub scrub_mib_per_s: Option<u64>,
    /// Timeout of writes that do not specify one; a bare number is milliseconds [default: 10s]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_WRITE_TIMEOUT_MS", value_name = "TIME", value_parser = duration::millis))]
    #[serde(default, deserialize_with = "duration::deserialize")]
    pub write_timeout_ms: Option<u64>,
    /// Maximum concurrent client connections, at least 8. The open file limit may lower it [default: 12288]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_HTTP_CONNECTIONS"))]
    pub http_connections: Option<u64>,
    /// Log lines as text or json [default: text]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_LOG_FORMAT", ignore_case = true))]
    pub log_format: Option<LogFormat>,
    /// Log level (error, warn, info, debug, trace or off), or RUST_LOG directives such as
    /// `info,holdfast_host::peer=debug`. With only module directives, other modules log at warn [default: info]
    #[cfg_attr(feature = "clap", arg(long, env = "HOLDFAST_LOG"))]
    pub log: Option<String>,
}

macro_rules! keys {
    ($($key:ident)*) => {
        /// Every top-level key, as it is written in the file.
        #[doc(hidden)]
        pub const KEYS: &[&str] = &[$(stringify!($key)),*];

        impl Settings {
            /// These settings, overridden by those that `over` has.
            #[must_use]
            pub fn overlaid(self, over: Self) -> Self {
                Self { $($key: over.$key.or(self.$key)),* }
            }
        }
    };
}

keys!(name data_dir http_addr http_advertise peer_addr initial_members cluster_state peer_token_file
    insecure_peers insecure_plaintext insecure_loopback heartbeat_ms election_min_ms election_max_ms
    snapshot_entries kept_entries segment_bytes scrub_mib_per_s write_timeout_ms http_connections
    log_format log);

impl Settings {
    /// Discards `new` from a source that outlives the first start, and returns the warning.
    ///
    /// Such a source would bootstrap an empty cluster whenever the volume is missing. It is not rejected, so that a node
    /// with data still starts.
    pub(super) fn discard_bootstrap(&mut self, source: &str) -> Option<Note> {
        self.cluster_state.take_if(|state| *state == ClusterState::New)?;
        Some(Note::warning(format!(
            "{source}: ignoring the cluster state `new`; remove it. To bootstrap a new cluster, run `holdfast init` \
             once on every initial member"
        )))
    }

    /// Reads a file; its tables are left out, and so is the cluster state `new`.
    ///
    /// # Errors
    /// [`ConfigError`] naming the file, the line and the key.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let (file, notes) = File::read(path)?;
        for note in notes.iter().filter(|note| note.warning) {
            tracing::warn!("{}", note.text);
        }
        Ok(file.settings)
    }

    /// Checks all settings, and resolves the listeners' host names. Whether an address needs TLS is checked when the node
    /// starts, because its builder takes the certificates.
    ///
    /// # Errors
    /// The first [`ConfigError`].
    pub fn validate(self) -> Result<Config, ConfigError> {
        self.assemble(Tables::default())?.finished()?.look_up()
    }
}
