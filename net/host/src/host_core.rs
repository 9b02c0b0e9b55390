//! What all Raft groups of one host share.

use crate::clock;
use crate::config::Timing;
use crate::copies::CopiedGroups;
use crate::error::HostError;
use crate::grace::UpgradeGrace;
use crate::groups::Groups;
use crate::handle::Handle;
use crate::handle::inbox::Input;
use crate::metrics::Metrics;
use crate::peer::auth::Token;
use crate::peer::{PeerAddress, Peers};
use crate::question::Questions;
use crate::registry::Registry;
use crate::tls::Security;
use crate::wording::FrontEnd;
use holdfast_consensus::duty::membership::PendingRequests;
use holdfast_consensus::fault::HasRemedy;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::quorum::reached;
use holdfast_consensus::replica::{Lag, ReplicaConfig, SnapshotPolicy};
use holdfast_consensus::{MemberId, Membership};
use holdfast_env as env;
use holdfast_log::{HomeOptions, LogOptions};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// Something that runs Raft groups: a [`Host`](crate::Host), or a node of `holdfast-net`.
pub trait AsHost: Sync {
    #[doc(hidden)]
    fn core(&self) -> &Arc<HostCore>;
}

impl<T: AsHost + Send> AsHost for Arc<T> {
    fn core(&self) -> &Arc<HostCore> {
        T::core(self)
    }
}

impl<T: AsHost> AsHost for &T {
    fn core(&self) -> &Arc<HostCore> {
        T::core(self)
    }
}

/// The validated settings of a host.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name of this member.
    pub name: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The initial members.
    pub members: Vec<PeerAddress>,
    /// The names that bootstrap a cluster. Empty if an empty directory waits to join one.
    pub bootstrap: Vec<String>,
    /// The address of the peer listener.
    pub peer_addr: String,
    /// The address of the client API, which is advertised to peers.
    pub api: String,
    /// The shared peer token.
    pub token: Option<Token>,
    /// The certificates.
    pub security: Option<Arc<Security>>,
    /// Whether SIGHUP reloads the certificates. This changes the signal handling of the process.
    pub reload_on_sighup: bool,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// Entries between snapshots.
    pub snapshot_entries: u64,
    /// Entries that stay in the log after a snapshot.
    pub kept_entries: u64,
    /// How the size of the log combines with those two counts, in every group.
    pub snapshot_policy: SnapshotPolicy,
    /// The size of a log segment.
    pub segment_bytes: u64,
    /// The rate of the log scrubber; zero turns it off.
    pub scrub_mib_per_s: u64,
    /// The timeout of the host's own reads and writes.
    pub write_timeout: Duration,
    /// The newest entry type that this member announces.
    pub newest_type: u16,
    /// How far group 0 may lag and still be ready.
    pub lag: Lag,
    /// Its backups have no cluster id, so any older rival may be the source of a restored cluster.
    pub is_lineage_unknown: bool,
    /// Words the remedies in messages.
    pub front_end: FrontEnd,
}

impl Settings {
    /// The replica settings for a member of any group.
    #[must_use]
    pub fn replica(&self, member: MemberId) -> ReplicaConfig {
        let mut replica = ReplicaConfig::new(member);
        replica.core.heartbeat = self.timing.heartbeat_ms * 1000;
        replica.core.election_min = self.timing.election_min_ms * 1000;
        replica.core.election_max = self.timing.election_max_ms * 1000;
        replica.snapshot_entries = self.snapshot_entries;
        replica.kept_entries = self.kept_entries;
        if let Some(simulation) = env::simulation() {
            simulation.scale(&mut replica);
        }
        replica
    }

    /// The longest configured one.
    pub(crate) const fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.timing.election_max_ms)
    }

    /// The options to open the directory of any group, with a random member id in case it is new.
    pub fn home(&self) -> io::Result<HomeOptions> {
        home_options(&self.name, self.segment_bytes)
    }
}

pub(crate) fn home_options(name: &str, segment_bytes: u64) -> io::Result<HomeOptions> {
    // Zero means "no member".
    let fresh_member = MemberId(clock::random_u64()?.max(1));
    Ok(HomeOptions { name: name.to_owned(), fresh_member, log: LogOptions { segment_bytes } })
}

/// The build and the newest entry type of each member.
pub(crate) type Builds = BTreeMap<MemberId, (String, u16)>;

/// Completes the reason for fencing a member that was rolled back.
pub(crate) fn rollback_reason(evidence: &str) -> String {
    format!(
        "{evidence}. The directory is an older copy, or its disk lost synced writes. Stop this node and start it on \
         the latest state of its directory. If that is not available, replace this member"
    )
}

/// The part of a host that does not depend on its state machines.
pub struct HostCore {
    /// The settings.
    pub settings: Settings,
    /// The counters of the transport and of group 0.
    pub metrics: Arc<Metrics>,
    /// The transport.
    pub peers: Peers,
    /// Group 0, whose members are the members of the cluster.
    pub primary: Handle,
    /// The additional groups.
    pub groups: Groups,
    registry: OnceLock<Arc<dyn Registry>>,
    pub(crate) pending: Mutex<PendingRequests>,
    /// Includes the builds that an earlier process stored.
    pub(crate) builds: Mutex<Builds>,
    pub(crate) copied_groups: CopiedGroups,
    pub(crate) questions: Questions,
    pub(crate) upgrade_grace: UpgradeGrace,
    /// True until the comparison that follows a start has ended, or has turned out to be needless.
    pub(crate) is_checking_state: AtomicBool,
    /// Random for each start, so that request ids are unique across members and restarts.
    request_prefix: u64,
    requests: AtomicU64,
}

impl HostCore {
    pub(crate) fn new(
        settings: Settings,
        peers: Peers,
        primary: Handle,
        builds: Builds,
        copied_groups: CopiedGroups,
    ) -> Result<Self, HostError> {
        peers.set_front_end(settings.front_end);
        Ok(Self {
            settings,
            metrics: Arc::clone(&primary.metrics),
            peers,
            primary,
            groups: Groups::default(),
            registry: OnceLock::new(),
            pending: Mutex::default(),
            builds: Mutex::new(builds),
            copied_groups,
            questions: Questions::default(),
            upgrade_grace: UpgradeGrace::default(),
            is_checking_state: AtomicBool::new(false),
            request_prefix: clock::random_u64().map_err(HostError::Random)?,
            requests: AtomicU64::new(0),
        })
    }

    /// Formats an error for this host's front end. See [`FrontEnd::explain`].
    pub fn explain(&self, error: &impl HasRemedy) -> String {
        self.settings.front_end.explain(error)
    }

    /// Why an application's state may not be the cluster's, so that it must not be served.
    #[must_use]
    pub fn doubt(&self) -> Option<String> {
        self.displacement().or_else(|| self.primary.state.get().dispute.clone())
    }

    /// True while an application's state awaits the comparison that follows a start.
    #[must_use]
    pub fn is_checking_state(&self) -> bool {
        self.is_checking_state.load(Ordering::Relaxed)
    }

    /// The id of this member, once its replica runs.
    pub(crate) fn member(&self) -> Option<MemberId> {
        Some(self.primary.state.get().replica.as_ref()?.member)
    }

    /// The latest configuration of group 0.
    pub(crate) fn membership(&self) -> Membership {
        self.primary
            .state
            .get()
            .replica
            .as_ref()
            .map(|it| it.membership.clone())
            .unwrap_or_default()
    }

    pub(crate) fn is_majority(&self, counts: impl Fn(MemberId) -> bool) -> bool {
        let published = self.primary.state.get();
        let weight = |member: MemberId| u64::from(counts(member));
        published.replica.as_ref().is_some_and(|replica| reached(&replica.membership, weight) == 1)
    }

    /// True for this member, and for a connected one that accepts questions.
    pub(crate) fn can_ask(&self, member: MemberId) -> bool {
        self.member() == Some(member) || self.peers.accepts_admin(member)
    }

    /// Why an additional group does not start, if its folder is a copy that waits for other voters.
    #[must_use]
    pub fn copy_waits(&self, group: u64) -> Option<String> {
        self.copied_groups.waiting_reason(group)
    }

    /// Sets the registry. Call it once, before the replica starts.
    pub fn set_registry(&self, registry: impl Registry) {
        assert!(self.registry.set(Arc::new(registry)).is_ok(), "a host has one registry");
    }

    pub(crate) fn registry(&self) -> Option<&Arc<dyn Registry>> {
        self.registry.get()
    }

    /// Reads the registry on a blocking thread. Without a registry the result is the default.
    pub(crate) async fn read_registry<T: Default + Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Registry) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let Some(registry) = self.registry().cloned() else { return Ok(T::default()) };
        env::blocking(move || read(&*registry)).await.map_err(|e| e.to_string())?
    }

    /// Returns a request id that is unique in the cluster.
    #[must_use]
    pub fn request_id(&self) -> u128 {
        let count = self.requests.fetch_add(1, Ordering::Relaxed);
        u128::from(self.request_prefix) << 64 | u128::from(count)
    }

    /// Returns a number that is unique to each query from this process.
    #[must_use]
    pub fn nonce(&self) -> u64 {
        self.request_prefix.wrapping_add(self.requests.fetch_add(1, Ordering::Relaxed))
    }

    /// Starts a graceful shutdown of all groups. A second call ends group 0 without waiting for its handover.
    pub fn stop(&self) {
        self.groups.stop();
        self.primary.send(Input::Stop);
    }

    /// Counts and logs a replica that stopped at an entry type which this build does not support.
    pub fn report_stop(&self, group: u64, reason: &StopReason) {
        let StopReason::UnknownEntryType { at, kind } = reason else { return };
        self.metrics.unsupported.fetch_add(1, Ordering::Relaxed);
        let me = self.peers.me();
        tracing::error!(
            group,
            index = at.0,
            entry_type = *kind,
            build = me.build.as_str(),
            newest_type = me.newest_type,
            cause = self.registry().and_then(|registry| registry.unsupported()),
            "cannot apply a committed entry: this build does not support its type"
        );
    }
}
