//! Starts a member on its data directory. The node, the simulator and `holdfast explain-restart`
//! share this logic through [`Directory`].
//!
//! 1. **Check.** [`Directory::open`] locks the directory and runs the read-only checks in
//!    [`preflight`]. Every file must be accessible. The identity, log, store and partitions must
//!    belong to this member. The log, snapshots and store must be consistent. If entries are
//!    corrupt, there must be a peer to repair them from.
//! 2. **Decide.** The verified log, snapshots and store determine one plan ([`decision`]).
//! 3. **Bootstrap.** A new directory creates or joins a cluster ([`Directory::found`],
//!    [`Directory::adopt`]), after the files next to the log are checked again against the cluster
//!    id.
//! 4. **Open.** [`Directory::start`] opens the store as planned, then the replica.
//!
//! Invariant: a rejection in steps 1 and 2 modifies nothing but the lock file. A failed start can
//! therefore be repeated, and the evidence is preserved for inspection.

pub mod decision;
pub mod explain;
pub mod open;
pub mod preflight;

use crate::memory::MemoryShares;
use crate::metastore::Metastore;
use crate::records::VolumeId;
use crate::store::StoreOptions;
use decision::{Decide, Plan, StoreFacts, decide_online};
use explain::Stage;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::fault::{HasRemedy, Problem, Remedy};
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{ClusterId, Membership, Micros, Recovered};
use holdfast_log::disk::Disk;
use holdfast_log::startup::{self, open_replica};
use holdfast_log::{DataDir, HomeError, HomeOptions, Identity, Log};
use holdfast_partitions::plane::{PartitionStorage, PlaneError};
use open::{StartError, Started};
use preflight::Preflight;
use thiserror::Error;

/// The settings of the store, for the cluster and recovery epoch that the directory belongs to.
pub type StoreSettings = fn(ClusterId, u64) -> StoreOptions;

/// Where this node's partitions are managed.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Partitions {
    /// They are in the data directory and must belong to this node.
    #[default]
    Here,
    /// A broker manages them itself, and they are not checked.
    Elsewhere,
}

/// Why a member does not start.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The directory cannot be used as it is.
    #[error("{why}")]
    Directory {
        /// The stage that rejected it.
        by: Stage,
        /// Why, with the remedy.
        why: HomeError,
    },
    /// The store was not opened.
    #[error(transparent)]
    Store(#[from] StartError),
    /// The log and state machine are inconsistent.
    #[error("{0}")]
    Replica(StopReason),
}

impl Refusal {
    /// Returns the startup stage that failed.
    #[must_use]
    pub const fn by(&self) -> Stage {
        match self {
            Self::Directory { by, .. } => *by,
            Self::Store(_) => Stage::Store,
            Self::Replica(_) => Stage::Replica,
        }
    }
}

impl HasRemedy for Refusal {
    fn remedy(&self) -> Option<Remedy> {
        match self {
            Self::Directory { why, .. } => why.remedy(),
            Self::Store(why) => why.remedy(),
            Self::Replica(why) => why.remedy(),
        }
    }
}

impl From<Refusal> for HomeError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Directory { why, .. } => why,
            other => Self::Refused(Problem::of(&other)),
        }
    }
}

/// A data directory that is checked and locked, with its log open.
pub struct Directory<D: Disk> {
    disk: D,
    group: u64,
    home: DataDir<D>,
    settings: StoreSettings,
    partitions: Partitions,
    /// The store as it was found under the lock.
    store: StoreFacts,
    memory: Option<MemoryShares>,
}

impl<D: Disk> Directory<D> {
    /// Locks a data directory, checks all of it and opens its log.
    ///
    /// # Errors
    /// [`Refusal::Directory`]. Nothing was changed, unless the disk failed while the log was being
    /// opened.
    pub fn open(
        disk: D,
        options: &HomeOptions,
        settings: StoreSettings,
        partitions: Partitions,
    ) -> Result<Self, Refusal> {
        Self::open_group(disk, 0, options, settings, partitions)
    }

    /// Like [`Directory::open`], for an additional Raft group. `disk` is the group's directory
    /// ([`holdfast_log::home::group_dir`]).
    ///
    /// # Errors
    /// As [`Directory::open`]; a log or store of another group is rejected.
    pub fn open_group(
        disk: D,
        group: u64,
        options: &HomeOptions,
        settings: StoreSettings,
        partitions: Partitions,
    ) -> Result<Self, Refusal> {
        let mut checks = Preflight::new(group, settings, partitions);
        let opened = Self::open_after(&mut checks, disk, options);
        opened.map_err(|why| Refusal::Directory { by: checks.rejected_by, why })
    }

    /// Opens the directory if it passes the checks, which then describe a rejection.
    pub(crate) fn open_after(
        checks: &mut Preflight,
        disk: D,
        options: &HomeOptions,
    ) -> Result<Self, HomeError> {
        let home = checks.open(disk.clone(), options)?;
        let Preflight { group, store: settings, partitions, .. } = *checks;
        let store = checks.facts.clone();
        Ok(Self { disk, group, home, settings, partitions, store, memory: None })
    }

    /// Sizes the store by these shares instead of the cache in its settings.
    pub const fn share_memory(&mut self, shares: MemoryShares) {
        self.memory = Some(shares);
    }

    /// Returns the directory's identity.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        self.home.identity()
    }

    /// True once the member belongs to a cluster.
    #[must_use]
    pub fn is_formed(&self) -> bool {
        self.home.is_formed()
    }

    /// The log.
    pub fn log(&mut self) -> &mut Log<D> {
        self.home.log()
    }

    /// What is known of the store.
    #[must_use]
    pub const fn store(&self) -> &StoreFacts {
        &self.store
    }

    /// Fences the member now and on later starts, because peers have shown that its log lost votes
    /// or acknowledged entries.
    ///
    /// # Errors
    /// [`Refusal::Directory`] if that cannot be persisted.
    pub fn hold(&mut self, why: &str) -> Result<(), Refusal> {
        self.home.fence(why).map_err(directory_error)
    }

    /// Bootstraps a cluster with this first configuration.
    ///
    /// # Errors
    /// [`Refusal::Directory`]. No cluster is created if anything in the directory belongs to
    /// another cluster.
    pub fn found(
        &mut self,
        cluster: ClusterId,
        epoch: u64,
        membership: Membership,
    ) -> Result<(), Refusal> {
        self.check_partitions(cluster, false)?;
        self.home.bootstrap(cluster, epoch, membership).map_err(directory_error)
    }

    /// Joins a cluster that another node bootstrapped and whose configuration lists this member.
    ///
    /// # Errors
    /// As [`Directory::found`].
    pub fn adopt(&mut self, cluster: ClusterId, epoch: u64) -> Result<(), Refusal> {
        self.check_partitions(cluster, false)?;
        self.home.adopt(cluster, epoch).map_err(directory_error)
    }

    /// Like [`Directory::adopt`]. Given the cluster's `first` configuration
    /// ([`holdfast_consensus::bootstrap::Bootstrap::first_configuration`]), this member can become
    /// leader even if the bootstrap node is lost.
    ///
    /// # Errors
    /// As [`Directory::found`].
    pub fn join(
        &mut self,
        cluster: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), Refusal> {
        // A cluster that has its first configuration was not restored.
        self.check_partitions(cluster, first.is_none())?;
        startup::Directory::join(&mut self.home, cluster, epoch, first).map_err(directory_error)
    }

    /// Checks that any partitions in the directory belong to this cluster, unless it may have been restored. The
    /// preflight has already checked that a directory without a cluster has no store or snapshots.
    fn check_partitions(&self, cluster: ClusterId, may_be_restored: bool) -> Result<(), Refusal> {
        if self.partitions == Partitions::Elsewhere {
            return Ok(());
        }
        PartitionStorage::check_heir(&self.disk, cluster, &self.identity().name, |owner| {
            may_be_restored || owner.cluster == cluster
        })
        .map_err(storage_error)
    }

    /// Opens the store as decided, without a replica. `cache_bytes` replaces the size in its settings.
    pub(crate) fn open_store(
        self,
        decide: Decide,
        cache_bytes: Option<usize>,
    ) -> Result<Started<D>, StartError> {
        let Identity { cluster, epoch, .. } = *self.home.identity();
        let usual = (self.settings)(cluster, epoch);
        let cache_bytes = cache_bytes.unwrap_or(usual.cache_bytes);
        let settings = StoreOptions { group: self.group, cache_bytes, ..usual };
        open::open_store(self.home, self.disk, settings, &self.store, decide)
    }

    /// Opens the store of an additional group, whose host opens the replica.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn into_store(self, cache_bytes: usize) -> Result<Started<D>, StartError> {
        self.open_store(decide_online, Some(cache_bytes))
    }

    /// Opens the store as decided, and the replica on log and store.
    ///
    /// # Errors
    /// [`Refusal::Store`] or [`Refusal::Replica`].
    pub fn start(
        self,
        config: impl FnOnce(&Identity) -> ReplicaConfig,
        seed: u64,
        now: Micros,
    ) -> Result<Member<D>, Refusal> {
        let disk = self.disk.clone();
        // This precedes the store, whose absence shows that the member is new.
        if self.partitions == Partitions::Here && self.is_formed() {
            let Identity { cluster, name, .. } = self.identity();
            PartitionStorage::inherit(disk.clone(), *cluster, name).map_err(storage_error)?;
        }
        let memory = self.memory;
        let started = self.open_store(decide_online, memory.map(|shares| shares.pages))?;
        let Started { lock, identity, mut log, mut store, plan } = started;
        memory.into_iter().for_each(|shares| store.share_memory(shares));
        let replica = open_replica(config(&identity), seed, &mut log, &mut store, now)
            .map_err(Refusal::Replica)?;
        Ok(Member { lock, identity, plan, log, store, replica, disk })
    }
}

impl<D: Disk> startup::Directory for Directory<D> {
    type Error = Refusal;

    fn identity(&self) -> &Identity {
        self.identity()
    }

    fn recovered(&mut self) -> Recovered {
        self.log().recovered()
    }

    fn fence(&mut self, why: &str) -> Result<(), Refusal> {
        self.hold(why)
    }

    fn create(&mut self, id: ClusterId, epoch: u64, first: Membership) -> Result<(), Refusal> {
        self.found(id, epoch, first)
    }

    fn join(
        &mut self,
        id: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), Refusal> {
        self.join(id, epoch, first)
    }
}

fn storage_error(why: PlaneError) -> Refusal {
    let why = match why {
        PlaneError::Disk(why) => HomeError::Disk(why),
        why => HomeError::Refused(Problem::of(&why)),
    };
    Refusal::Directory { by: Stage::Plane, why }
}

fn directory_error(why: HomeError) -> Refusal {
    Refusal::Directory { by: Stage::Home, why }
}

/// A member that is ready to run.
pub struct Member<D: Disk> {
    /// The lock of the directory: keep it for the life of the process.
    pub lock: Box<dyn Send + Sync>,
    /// The directory's identity.
    pub identity: Identity,
    /// What was done with the store, for logging. The replica restores any snapshot.
    pub plan: Plan,
    /// The log.
    pub log: Log<D>,
    /// The store.
    pub store: Metastore<D>,
    /// The replica, before its first input.
    pub replica: Replica<Log<D>, Metastore<D>>,
    disk: D,
}

impl<D: Disk> Member<D> {
    /// Opens the node's partition directories, creating them with the volume id `fresh` if there
    /// are none. Call this last, so that they are only created for a member that starts.
    ///
    /// # Errors
    /// As [`PartitionStorage::open`]. Their ownership was already checked before the log was opened.
    pub fn open_partitions(&self, fresh: VolumeId) -> Result<PartitionStorage<D>, PlaneError> {
        PartitionStorage::open(self.disk.clone(), self.identity.cluster, &self.identity.name, fresh)
    }
}
