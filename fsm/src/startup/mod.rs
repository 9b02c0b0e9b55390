//! The one way to start a member on its data directory. The node, the simulator and
//! `holdfast explain-restart` all go through [`Directory`]; none of them decides anything itself.
//!
//! 1. **Look.** [`Directory::open`] takes the directory's lock and asks everything that can be known
//!    without writing: can every file be used; whose are identity, log, store and partitions; do log,
//!    snapshots and store fit together; can anybody give back what is damaged ([`preflight`]).
//! 2. **Decide.** What log, snapshots and store prove leads to one plan ([`decision`]).
//! 3. **Form.** A directory that belongs to nobody yet founds or joins a cluster
//!    ([`Directory::found`], [`Directory::adopt`]), after what lies beside the log was looked at again
//!    with the cluster's name in hand.
//! 4. **Open.** [`Directory::start`] opens the store as planned, then the replica on log and store.
//!
//! Invariant: whoever refuses in steps 1 and 2 has changed no byte but the lock file's. So a start
//! that fails can be repeated, and the evidence is still there when somebody looks at it.

pub mod decision;
pub mod explain;
pub mod open;
pub mod preflight;

use crate::metastore::Metastore;
use crate::plane::{Plane, PlaneError};
use crate::records::VolumeId;
use crate::store::StoreOptions;
use decision::{Plan, StoreFacts};
use explain::Stage;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::{ClusterId, Membership, Micros};
use holdfast_log::disk::Disk;
use holdfast_log::{Home, HomeError, HomeOptions, Identity, Log, promise};
use open::{StartError, Started};
use thiserror::Error;

/// The settings of the store, for the cluster and recovery epoch that the directory belongs to.
pub type StoreSettings = fn(ClusterId, u64) -> StoreOptions;

/// Who keeps the partitions of this node.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Partitions {
    /// They lie in the data directory, and must belong to this node.
    #[default]
    Here,
    /// A broker keeps them by its own rules: they are not looked at.
    Elsewhere,
}

/// Why a member does not start.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The directory cannot be used as it is.
    #[error("{why}")]
    Directory {
        /// Which part of it says so.
        by: Stage,
        /// Why, with the remedy.
        why: HomeError,
    },
    /// The store was not opened.
    #[error(transparent)]
    Store(#[from] StartError),
    /// Log and state machine do not make a replica.
    #[error("{0}")]
    Replica(StopReason),
}

impl Refusal {
    /// Which part of the start refuses.
    #[must_use]
    pub const fn by(&self) -> Stage {
        match self {
            Self::Directory { by, .. } => *by,
            Self::Store(_) => Stage::Store,
            Self::Replica(_) => Stage::Replica,
        }
    }
}

/// A data directory that was looked at and is locked, with its log open.
pub struct Directory<D: Disk> {
    disk: D,
    group: u64,
    home: Home<D>,
    settings: StoreSettings,
    partitions: Partitions,
    /// The store as it was found under the lock.
    store: StoreFacts,
    /// It has just written the first entry of a cluster that another member founded.
    follows_founder: bool,
}

impl<D: Disk> Directory<D> {
    /// Locks a data directory, looks at all of it, and opens its log.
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

    /// As [`Directory::open`], of another group than 0: `disk` is its own directory
    /// ([`holdfast_log::home::group_dir`]).
    ///
    /// # Errors
    /// As [`Directory::open`]; a log or store of another group is refused.
    pub fn open_group(
        disk: D,
        group: u64,
        options: &HomeOptions,
        settings: StoreSettings,
        partitions: Partitions,
    ) -> Result<Self, Refusal> {
        let opened = preflight::admitted(disk.clone(), group, options, settings, partitions);
        let (home, store) = opened.map_err(|(by, why)| Refusal::Directory { by, why })?;
        Ok(Self { disk, group, home, settings, partitions, store, follows_founder: false })
    }

    /// Who the directory belongs to.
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

    /// Others have proved that the log lacks what this member had promised: it is held from here on, and in later
    /// starts.
    ///
    /// # Errors
    /// [`Refusal::Directory`] if that cannot be written down.
    pub fn hold(&mut self, why: &str) -> Result<(), Refusal> {
        self.home.hold(why).map_err(of_directory)
    }

    /// Founds a cluster, with this first configuration.
    ///
    /// # Errors
    /// [`Refusal::Directory`]. Nothing was founded if something in the directory belongs to another
    /// cluster.
    pub fn found(
        &mut self,
        cluster: ClusterId,
        epoch: u64,
        membership: Membership,
    ) -> Result<(), Refusal> {
        self.may_join(cluster)?;
        self.home.found(cluster, epoch, membership).map_err(of_directory)
    }

    /// Joins the cluster of a founder whose configuration lists this member.
    ///
    /// # Errors
    /// As [`Directory::found`].
    pub fn adopt(&mut self, cluster: ClusterId, epoch: u64) -> Result<(), Refusal> {
        self.may_join(cluster)?;
        self.home.adopt(cluster, epoch).map_err(of_directory)
    }

    /// As [`Directory::adopt`]. With the `first` configuration of that cluster
    /// ([`holdfast_consensus::bootstrap::Forming::first_configuration`]) this member can lead it if the founder is lost.
    ///
    /// # Errors
    /// As [`Directory::found`].
    pub fn join(
        &mut self,
        cluster: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), Refusal> {
        let Some(first) = first else { return self.adopt(cluster, epoch) };
        self.follows_founder = true;
        self.found(cluster, epoch, first.clone())
    }

    /// The partitions that lie here must be this node's in that very cluster. Store and snapshots were
    /// asked for at the open: a directory without a cluster has none.
    fn may_join(&self, cluster: ClusterId) -> Result<(), Refusal> {
        if self.partitions == Partitions::Elsewhere {
            return Ok(());
        }
        Plane::check(&self.disk, cluster, &self.identity().name).map(drop).map_err(|why| {
            let why = HomeError::Refused(why.to_string());
            Refusal::Directory { by: Stage::Plane, why }
        })
    }

    /// Opens the store as decided, without a replica.
    pub(crate) fn open_store(self) -> Result<Started<D>, StartError> {
        let Identity { cluster, epoch, .. } = *self.home.identity();
        let settings = StoreOptions { group: self.group, ..(self.settings)(cluster, epoch) };
        open::open_store(self.home, self.disk, settings, &self.store)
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
        let (disk, follows_founder) = (self.disk.clone(), self.follows_founder);
        let started = self.open_store()?;
        let Started { lock, identity, mut log, mut store, plan } = started;
        let mut replica = Replica::open(config(&identity), seed, &mut log, &mut store, now)
            .map_err(Refusal::Replica)?;
        replica.has_promised(promise::longest(&disk));
        if follows_founder {
            replica.wait_for_founder();
        }
        Ok(Member { lock, identity, plan, log, store, replica, disk })
    }
}

fn of_directory(why: HomeError) -> Refusal {
    Refusal::Directory { by: Stage::Home, why }
}

/// A member that is ready to run.
pub struct Member<D: Disk> {
    /// The lock of the directory: keep it for the life of the process.
    pub lock: Box<dyn Send + Sync>,
    /// Who the directory belongs to.
    pub identity: Identity,
    /// What was done with the store: for the log of events. A snapshot is restored by the replica.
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
    /// Opens the directories of the node's partitions, on the volume `fresh` if there are none yet.
    /// Last, so that they are made only for a member that runs.
    ///
    /// # Errors
    /// As [`Plane::open`]; whose they are was asked before the log was opened.
    pub fn open_partitions(&self, fresh: VolumeId) -> Result<Plane<D>, PlaneError> {
        Plane::open(self.disk.clone(), self.identity.cluster, &self.identity.name, fresh)
    }
}
