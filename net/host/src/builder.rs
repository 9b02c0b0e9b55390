//! Validates the settings of a host and starts it.

use crate::app::{AppMachine, AppRegistry};
use crate::config::{ConfigError, Timing, TlsTable, at_least, check_name, wrong};
use crate::error::HostError;
use crate::host::Host;
use crate::host_core::{Settings, home_options};
use crate::maintenance::maintain;
use crate::peer::auth::Token;
use crate::peer::{Listener, PeerAddress, is_loopback};
use crate::plain;
use crate::plaintext::LoopbackOnly;
use crate::restore::{BackupFile, OpenOptions};
use crate::tls::Security;
use crate::wording::FrontEnd;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::replica::{Lag, SnapshotPolicy};
use holdfast_consensus::traits::StateMachine;
use holdfast_durable::application::App;
use holdfast_durable::internal::{Backup, StoreSettings, announced, mark_diverged};
use holdfast_durable::replicated::Replicated;
use holdfast_log::RealDisk;
use holdfast_socket::address::HostPort;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

const MEMBERS: &str = "initial_members";
const LOOPBACK_ONLY: LoopbackOnly = LoopbackOnly {
    remedy: "call `Builder::tls`, which needs the Cargo feature `tls`. To allow plaintext, as a cluster that already \
             runs without TLS requires, call `insecure_plaintext(true)`",
};

/// Configures and starts a [`Host`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    name: String,
    data_dir: PathBuf,
    members: Vec<PeerAddress>,
    bootstrap: bool,
    backup: Option<PathBuf>,
    token: Option<Token>,
    tls: TlsTable,
    insecure_peers: bool,
    insecure_plaintext: bool,
    timing: Option<Timing>,
    snapshot_entries: Option<u64>,
    compare_interval: Duration,
    front_end: FrontEnd,
    segment_bytes: u64,
    store_settings: StoreSettings,
}

impl Builder {
    /// A member with this name, which keeps its log and state in `data_dir`.
    pub fn new(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            data_dir: data_dir.into(),
            members: Vec::new(),
            bootstrap: false,
            backup: None,
            token: None,
            tls: TlsTable::default(),
            insecure_peers: false,
            insecure_plaintext: false,
            timing: None,
            snapshot_entries: None,
            compare_interval: Duration::from_secs(10),
            front_end: FrontEnd::Host,
            segment_bytes: 16 << 20,
            store_settings: StoreSettings::default(),
        }
    }

    /// The names and `HOST:PORT` peer addresses of the members. To bootstrap, give every member the same list. To join,
    /// list at least one existing member. After that the configuration in the log takes precedence, and this list only
    /// supplies addresses.
    pub fn initial_members(
        mut self,
        members: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) -> Self {
        let members = members.into_iter().map(|(name, address)| PeerAddress {
            name: name.to_string().trim().to_owned(),
            address: address.to_string().trim().to_owned(),
        });
        self.members = members.collect();
        self
    }

    /// Whether an empty directory creates a cluster with the other initial members. By default it waits until a leader
    /// adds it. This has no effect on a directory that already belongs to a cluster.
    pub fn bootstrap(self, bootstrap: bool) -> Self {
        Self { bootstrap, ..self }
    }

    /// Makes an initial member of [`Builder::start_app`] bootstrap from this backup.
    #[doc(hidden)]
    pub fn restore_from(self, path: PathBuf) -> Self {
        Self { backup: Some(path), ..self }
    }

    /// The value that a store gets when it opens.
    #[doc(hidden)]
    pub fn store_settings(self, store_settings: StoreSettings) -> Self {
        Self { store_settings, ..self }
    }

    /// What [`Builder::store_settings`] has set.
    #[doc(hidden)]
    #[must_use]
    pub const fn given_store_settings(&self) -> &StoreSettings {
        &self.store_settings
    }

    /// The existing data directory, for offline work.
    #[doc(hidden)]
    pub fn directory(&self, accept_loss: bool) -> Result<(RealDisk, OpenOptions), HostError> {
        let dir = self.data_dir.display().to_string();
        let disk = holdfast_env::open_disk(&self.data_dir)
            .map_err(|error| HostError::Disk { dir, error })?;
        let home = home_options(&self.name, self.segment_bytes).map_err(HostError::Random)?;
        Ok((disk, OpenOptions { home, store: self.store_settings.clone(), accept_loss }))
    }

    /// A secret that peers must prove to know. It does not encrypt their traffic.
    pub fn peer_token(self, token: Token) -> Self {
        Self { token: Some(token), ..self }
    }

    /// Mutual TLS between the members, from PEM files. The files are reloaded when they change. The certificate must be
    /// valid for the host in this member's address.
    pub fn tls(
        self,
        ca: impl Into<PathBuf>,
        cert: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        let (ca, cert, key) = (Some(ca.into()), Some(cert.into()), Some(key.into()));
        Self { tls: TlsTable { ca, cert, key, ..TlsTable::default() }, ..self }
    }

    /// Allows unencrypted traffic beyond loopback, for example inside a service mesh that encrypts it. By default such
    /// an address needs TLS.
    pub fn insecure_plaintext(self, insecure_plaintext: bool) -> Self {
        Self { insecure_plaintext, ..self }
    }

    /// Allows a plaintext listener beyond loopback without a token. Any host that reaches it can then
    /// act as a member.
    pub fn insecure_peers(self, insecure_peers: bool) -> Self {
        Self { insecure_peers, ..self }
    }

    /// The heartbeat interval and the election timeout. [`Timing::new`] has the defaults.
    pub fn timing(self, timing: Timing) -> Self {
        Self { timing: Some(timing), ..self }
    }

    /// The number of entries between two snapshots. The log keeps up to as many before the last snapshot. The default
    /// is 8192, or more while those entries are smaller than the state. In either case a snapshot comes earlier if the
    /// log outgrows both the state and 32 MiB, or if the disk is filling up.
    pub fn snapshot_entries(self, entries: u64) -> Self {
        Self { snapshot_entries: Some(entries), ..self }
    }

    /// Adapts the remedies in messages to a crate that wraps this one.
    #[doc(hidden)]
    pub fn front_end(self, front_end: FrontEnd) -> Self {
        Self { front_end, ..self }
    }

    /// The size of a file of the log.
    #[doc(hidden)]
    pub fn segment_bytes(self, segment_bytes: u64) -> Self {
        Self { segment_bytes, ..self }
    }

    /// The time between two comparisons of the states of an [`App`] in group 0. The default is 10 seconds, and
    /// [`Duration::MAX`] turns them off.
    pub fn compare_states(self, interval: Duration) -> Self {
        Self { compare_interval: interval, ..self }
    }

    /// Starts a host that replicates a plain in-memory type. See [`Builder::start`].
    ///
    /// # Errors
    /// As [`Builder::start`].
    pub async fn start_app<A: App>(
        self,
        listener: TcpListener,
    ) -> Result<Host<AppMachine<A>>, HostError> {
        self.start_app_on::<A>(address_of(&listener)?, listener.into()).await
    }

    /// Like [`Builder::start_app`], with a listener that may be simulated.
    #[doc(hidden)]
    pub async fn start_app_on<A: Replicated>(
        self,
        address: SocketAddr,
        listener: Listener,
    ) -> Result<Host<A::Machine>, HostError> {
        let store_settings = self.store_settings.clone();
        let open = move |disk: &RealDisk| {
            let opened = A::open_machine(disk, &store_settings);
            opened.map_err(|fault| Problem::of(&fault))
        };
        let backup = self.backup.clone().filter(|_| self.bootstraps());
        let backup = backup.map(|path| BackupFile { path, load: Backup::load::<A> });
        let compare_interval = self.compare_interval;
        let settings = self.validate(address)?;
        let settings = Settings { newest_type: announced::<A>(), ..settings };
        let options = plain::Options {
            backup,
            // A database fails in its own ways, so no error is known to be permanent.
            outlasts_faults: A::IS_DATABASE,
            // The state is kept, because the majority can be wrong.
            on_divergence: Some(|disk, why| StopReason::NeedsOperator(mark_diverged(disk, why))),
        };
        let host = plain::start(settings, options, listener, open, AppRegistry::install).await?;
        maintain::<A>(Arc::clone(&host.core), host.view().clone(), compare_interval);
        Ok(host)
    }

    /// Starts a host whose peers connect to `listener`. It returns once the directory and the state machine are open;
    /// [`Host::ready`] waits for the cluster.
    ///
    /// `open` gets the locked data directory, and should keep its files under `store/` there. It should modify
    /// nothing, because the member may turn out to be fenced, and its directory is then evidence for the operator.
    ///
    /// # Errors
    /// [`HostError`] if a setting is invalid, or the directory or the state machine cannot be opened.
    pub async fn start<M: StateMachine, E: Display>(
        self,
        listener: TcpListener,
        open: impl FnOnce(&RealDisk) -> Result<M, E> + Send + 'static,
    ) -> Result<Host<M>, HostError> {
        let settings = self.validate(address_of(&listener)?)?;
        let open = |disk: &RealDisk| open(disk).map_err(|error| error.to_string().into());
        let options = plain::Options::default();
        plain::start(settings, options, listener.into(), open, |_, _, _, _| Ok(())).await
    }

    fn validate(self, address: SocketAddr) -> Result<Settings, ConfigError> {
        check_name("name", &self.name)?;
        if self.data_dir.is_empty() {
            return Err(wrong("data_dir", "is empty; give this member's data directory"));
        }
        self.check_members()?;
        let security = Security::of(&self.tls)?.map(Arc::new);
        if security.is_none() && !self.insecure_plaintext {
            LOOPBACK_ONLY.check("listener", &address.to_string())?;
            LOOPBACK_ONLY.check_peers(&self.name, &self.members)?;
        }
        self.check_access(address, security.is_some())?;
        let given = |get: fn(Timing) -> u64| self.timing.map(get);
        let (min, max) = (given(|it| it.election_min_ms), given(|it| it.election_max_ms));
        let timing = Timing::new(given(|it| it.heartbeat_ms), min, max)?;
        let snapshot_entries = at_least("snapshot_entries", self.snapshot_entries, 8192, 1)?;
        let mut snapshot_policy = SnapshotPolicy::default();
        snapshot_policy.fixed_snapshot_entries = self.snapshot_entries.is_some();
        let bootstrap = self.members.iter().filter(|_| self.bootstraps()).map(|at| at.name.clone());
        Ok(Settings {
            bootstrap: bootstrap.collect(),
            name: self.name,
            data_dir: self.data_dir,
            members: self.members,
            peer_addr: address.to_string(),
            api: String::new(),
            token: self.token,
            security,
            reload_on_sighup: false,
            timing,
            snapshot_entries,
            kept_entries: snapshot_entries,
            snapshot_policy,
            segment_bytes: self.segment_bytes,
            scrub_mib_per_s: 4,
            write_timeout: Duration::from_secs(10),
            newest_type: 0,
            lag: Lag::default(),
            is_lineage_unknown: true,
            front_end: self.front_end,
        })
    }

    /// A backup implies a bootstrap, except for a member that lists only others, and therefore joins them.
    fn bootstraps(&self) -> bool {
        let joins = !self.members.is_empty() && self.members.iter().all(|at| at.name != self.name);
        self.bootstrap || self.backup.is_some() && !joins
    }

    fn check_members(&self) -> Result<(), ConfigError> {
        for (position, PeerAddress { name, address }) in self.members.iter().enumerate() {
            check_name(MEMBERS, name)?;
            HostPort::parse(address).map_err(|why| wrong(MEMBERS, format!("{name}: {why}")))?;
            let same = |other: &&PeerAddress| other.name == *name || other.address == *address;
            if let Some(other) = self.members[..position].iter().find(same) {
                let problem = format!(
                    "{} and {name} have the same name or address; list each member once",
                    other.name
                );
                return Err(wrong(MEMBERS, problem));
            }
        }
        if self.bootstraps() && self.members.iter().all(|member| member.name != self.name) {
            let problem = format!(
                "does not list {}; add it, or turn bootstrap off to join a cluster",
                self.name
            );
            return Err(wrong(MEMBERS, problem));
        }
        Ok(())
    }

    /// Access control fails closed.
    fn check_access(&self, address: SocketAddr, has_tls: bool) -> Result<(), ConfigError> {
        if is_loopback(&address) || has_tls || self.token.is_some() || self.insecure_peers {
            return Ok(());
        }
        let problem = format!(
            "is missing, and {address} is not a loopback address, so any host that reaches it could vote; set \
             `peer_token`, `tls` or `insecure_peers`"
        );
        Err(wrong("peer_token", problem))
    }
}

/// The address of a listener.
pub fn address_of(listener: &TcpListener) -> Result<SocketAddr, ConfigError> {
    listener.local_addr().map_err(|e| wrong("listener", e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_setting_is_rejected_by_name() {
        let address = SocketAddr::from(([127, 0, 0, 1], 7700));
        let new = || Builder::new("n1", "data");
        let timing = Timing { heartbeat_ms: 200, election_min_ms: 100, election_max_ms: 300 };
        for (builder, key) in [
            (Builder::new("n 1", "data"), "name"),
            (Builder::new("n1", ""), "data_dir"),
            (new().initial_members([("n1", "no-port")]), MEMBERS),
            (new().initial_members([("n1", "a:1"), ("n1", "a:2")]), MEMBERS),
            (new().initial_members([("n1", "a:1"), ("n2", "a:1")]), MEMBERS),
            (new().initial_members([("n2", "a:1")]).bootstrap(true), MEMBERS),
            (new().timing(timing), "election_min_ms"),
            (new().snapshot_entries(0), "snapshot_entries"),
            (new().tls("none.pem", "none.pem", "none.key"), "tls"),
        ] {
            assert_eq!(builder.validate(address).expect_err(key).key, key);
        }
        let padded = new().initial_members([(" n1", "a:1 ")]).bootstrap(true);
        assert_eq!(padded.validate(address).expect("valid").bootstrap, ["n1"]);
    }

    #[test]
    fn plaintext_beyond_loopback_must_be_allowed() {
        let token = Token::parse(&"x".repeat(32)).expect("long enough");
        let builder = Builder::new("n1", "data").peer_token(token).insecure_peers(true);
        for (listener, peer, key) in [
            ("0.0.0.0:7700", "127.0.0.1:7701", "listener"),
            ("127.0.0.1:7700", "10.0.0.2:7700", MEMBERS),
            ("127.0.0.1:7700", "n2.example:7700", MEMBERS),
        ] {
            let listener = listener.parse().expect("an address");
            let builder = builder.clone().initial_members([("n2", peer)]);
            let error = builder.clone().validate(listener).expect_err(key);
            assert_eq!(error.key, key);
            assert!(error.problem.contains("insecure_plaintext(true)"), "{error}");
            builder.insecure_plaintext(true).validate(listener).expect("allowed");
        }
    }

    #[test]
    fn a_listener_beyond_loopback_needs_authentication() {
        let (new, public) = (|| Builder::new("n1", "data"), SocketAddr::from(([0, 0, 0, 0], 7700)));
        assert!(new().check_access(public, false).is_err());
        let token = Token::parse(&"x".repeat(32)).expect("long enough");
        assert_eq!(new().peer_token(token).check_access(public, false), Ok(()));
        assert_eq!(new().insecure_peers(true).check_access(public, false), Ok(()));
        assert_eq!(new().check_access(public, true), Ok(()));
    }
}
