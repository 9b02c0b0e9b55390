//! Names and counts of injected faults.

use std::collections::BTreeMap;

/// A fault that was injected.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A node lost power.
    Crash,
    /// A process was killed.
    Kill,
    /// A node crashed between two effects of one step.
    EffectBoundary,
    /// A node crashed between two disk operations.
    Fuse,
    /// A node crashed during startup.
    BootCrash,
    /// All nodes lost power at the same time.
    Blackout,
    /// An unsynced sector was torn or contained garbage after a crash.
    Torn,
    /// An unsynced sector reverted to older contents after a crash.
    Lost,
    /// A creation, removal or rename was undone by a crash.
    DirUndone,
    /// A sync failed.
    SyncFailed,
    /// A write or sync of a store or snapshot failed.
    StoreFailed,
    /// A disk was full for a while.
    DiskFull,
    /// A disk was slow for a while.
    Stalled,
    /// A process was paused for a while.
    Paused,
    /// A message was lost.
    Dropped,
    /// A message arrived twice.
    Duplicated,
    /// A message was delayed and overtaken.
    Reordered,
    /// A message was lost to a network partition.
    Cut,
    /// Leadership was transferred on request.
    Transfer,
    /// A link dropped most messages in one direction for a while.
    LossyLink,
    /// A link had low bandwidth for a while.
    SlowLink,
    /// A link buffered all messages in one direction, and then delivered them together.
    Dammed,
    /// Two sets of nodes were connected only through one node.
    Bridge,
    /// An old message was delivered again.
    Replayed,
    /// One lane (worker queue) was slow for a while.
    LaneStalled,
    /// One job took very long.
    Hung,
    /// One lane was paused for a while.
    LanePaused,
    /// A process crashed repeatedly, soon after each startup.
    RestartLoop,
    /// A read of a store or snapshot was set to fail.
    ReadFailed,
    /// A clock changed its rate.
    ClockRate,
    /// A clock jumped forward.
    ClockJump,
    /// A leader was paused until another leader was elected.
    StaleLeader,
    /// A bit of synced data was flipped.
    Rotten,
    /// A node's large messages were dropped.
    NarrowLink,
    /// A node wrongly suspected that its leader was down.
    FalseReset,
    /// A membership change started.
    Changed,
    /// A node's disk was replaced by an empty one.
    Wiped,
    /// A member learned that it was removed, and stopped.
    Removed,
    /// The directory of a member was replaced by an older copy.
    RolledBack,
    /// An older copy of a directory was started alongside its member.
    CopyStarted,
    /// A member's files were moved to another disk.
    Moved,
    /// For many election timeouts, every member reached only one member, the hub.
    LastingStar,
    /// For many election timeouts, every member reached only its neighbours in a row.
    LastingChain,
    /// For many election timeouts, two sets of members were connected only through the hub.
    LastingBridge,
    /// The hub of such a partition lacked the end of the newest log.
    StaleHub,
    /// The hub of such a partition had entries that conflict with the newest log.
    DivergentHub,
}

impl Fault {
    /// Returns the fault's name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Kill => "kill",
            Self::EffectBoundary => "effect_boundary",
            Self::Fuse => "fuse",
            Self::BootCrash => "boot_crash",
            Self::Blackout => "blackout",
            Self::Torn => "torn",
            Self::Lost => "lost",
            Self::DirUndone => "dir_undone",
            Self::SyncFailed => "sync_failed",
            Self::StoreFailed => "store_failed",
            Self::DiskFull => "disk_full",
            Self::Stalled => "stalled",
            Self::Paused => "paused",
            Self::Dropped => "dropped",
            Self::Duplicated => "duplicated",
            Self::Reordered => "reordered",
            Self::Cut => "cut",
            Self::Transfer => "transfer",
            Self::LossyLink => "lossy_link",
            Self::SlowLink => "slow_link",
            Self::Dammed => "dammed",
            Self::Bridge => "bridge",
            Self::Replayed => "replayed",
            Self::LaneStalled => "lane_stalled",
            Self::Hung => "hung",
            Self::LanePaused => "lane_paused",
            Self::RestartLoop => "restart_loop",
            Self::ReadFailed => "read_failed",
            Self::ClockRate => "clock_rate",
            Self::ClockJump => "clock_jump",
            Self::StaleLeader => "stale_leader",
            Self::Rotten => "rotten",
            Self::NarrowLink => "narrow_link",
            Self::FalseReset => "false_reset",
            Self::Changed => "changed",
            Self::Wiped => "wiped",
            Self::Removed => "removed",
            Self::RolledBack => "rolled_back",
            Self::CopyStarted => "copy_started",
            Self::Moved => "moved",
            Self::LastingStar => "lasting_star",
            Self::LastingChain => "lasting_chain",
            Self::LastingBridge => "lasting_bridge",
            Self::StaleHub => "stale_hub",
            Self::DivergentHub => "divergent_hub",
        }
    }
}

/// Every fault, in the order of reports.
pub const ALL: [Fault; 46] = [
    Fault::Crash,
    Fault::Kill,
    Fault::EffectBoundary,
    Fault::Fuse,
    Fault::BootCrash,
    Fault::Blackout,
    Fault::Torn,
    Fault::Lost,
    Fault::DirUndone,
    Fault::SyncFailed,
    Fault::StoreFailed,
    Fault::DiskFull,
    Fault::Stalled,
    Fault::Paused,
    Fault::Dropped,
    Fault::Duplicated,
    Fault::Reordered,
    Fault::Cut,
    Fault::Transfer,
    Fault::LossyLink,
    Fault::SlowLink,
    Fault::Dammed,
    Fault::Bridge,
    Fault::Replayed,
    Fault::LaneStalled,
    Fault::Hung,
    Fault::LanePaused,
    Fault::RestartLoop,
    Fault::ReadFailed,
    Fault::ClockRate,
    Fault::ClockJump,
    Fault::StaleLeader,
    Fault::Rotten,
    Fault::NarrowLink,
    Fault::FalseReset,
    Fault::Changed,
    Fault::Wiped,
    Fault::Removed,
    Fault::RolledBack,
    Fault::CopyStarted,
    Fault::Moved,
    Fault::LastingStar,
    Fault::LastingChain,
    Fault::LastingBridge,
    Fault::StaleHub,
    Fault::DivergentHub,
];

/// How often each fault was injected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults(BTreeMap<Fault, u64>);

impl Faults {
    /// Counts one occurrence of a fault.
    pub fn count(&mut self, fault: Fault) {
        *self.0.entry(fault).or_default() += 1;
    }

    /// Counts one occurrence of a fault if the condition is true.
    pub fn count_if(&mut self, condition: bool, fault: Fault) {
        if condition {
            self.count(fault);
        }
    }

    /// Returns the count of a fault.
    #[must_use]
    pub fn of(&self, fault: Fault) -> u64 {
        self.0.get(&fault).copied().unwrap_or(0)
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (fault, count) in &other.0 {
            *self.0.entry(*fault).or_default() += count;
        }
    }
}
