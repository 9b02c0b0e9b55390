//! The state that the parts of one running command share.

use holdfast_client::tls::{Files, Tls};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, RwLock};

#[derive(Default)]
pub(super) struct Context {
    /// The credentials by endpoint. The entry with an empty key is the default.
    pub(super) credentials: RwLock<BTreeMap<String, String>>,
    /// The cluster that issued the credentials of each endpoint, where that is known.
    pub(super) issuers: RwLock<BTreeMap<String, String>>,
    /// The user has been told that a saved token was not sent.
    pub(super) has_warned: AtomicBool,
    /// The comma-separated endpoints of the last login.
    pub(super) last_login: OnceLock<String>,
    /// The endpoint of the node whose data directory the command uses.
    pub(super) local_endpoint: OnceLock<String>,
    /// The order in which endpoints are tried, lowest rank first. An endpoint moves to the back when it is contacted,
    /// and to the front when it has served a request. So later and concurrent requests avoid a node that has not
    /// responded. Untried endpoints have rank zero.
    pub(super) ranks: Mutex<BTreeMap<String, i64>>,
    /// The trusted CAs and the client certificate.
    pub(super) trust: OnceLock<Tls>,
    /// The files to read at the first TLS connection, instead of those that the environment names.
    pub(super) default_tls_files: OnceLock<Files>,
    /// The command has written to standard output.
    pub(super) has_printed: AtomicBool,
}

/// The context of the command that this process runs.
pub(super) fn context() -> Arc<Context> {
    holdfast_env::process::global()
}
