//! The conditions that need an operator. The log, the status, the metrics and etcd's alarm list all show these.

use std::fmt;

/// What an alarm is about. The more urgent kinds come first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// Another cluster runs under this one's names.
    Rival,
    /// The node cannot reserve disk space.
    DiskFull,
    /// The node has corrupt entries, or the replicas disagree about the state.
    Corrupt,
    /// The node's disk will fill up before the cluster reaches its quota.
    LowSpace,
    /// The live data has reached the quota.
    Quota,
    /// Two running members cannot exchange messages.
    MissingLink,
    /// Partitions are on a disk that no connected voter has.
    Stranded,
    /// The directories of partitions have disappeared.
    Missing,
    /// The node keeps partition directories that the metadata does not account for.
    Quarantined,
    /// The node's disk or links are too slow for the election timeouts.
    ShortTimers,
    /// The node has found corrupt data since it started, even if it has repaired that.
    UnreliableDisk,
    /// A kind that only another build knows, or a check that has failed.
    Other,
}

impl AlarmKind {
    /// Every kind with its stable name.
    pub const ALL: [(Self, &str); 12] = [
        (Self::Rival, "rival"),
        (Self::DiskFull, "disk_full"),
        (Self::Corrupt, "corrupt"),
        (Self::LowSpace, "low_space"),
        (Self::Quota, "quota"),
        (Self::MissingLink, "missing_link"),
        (Self::Stranded, "stranded"),
        (Self::Missing, "missing"),
        (Self::Quarantined, "quarantined"),
        (Self::ShortTimers, "short_timers"),
        (Self::UnreliableDisk, "unreliable_disk"),
        (Self::Other, "other"),
    ];

    /// The stable name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    /// The kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self::ALL.iter().find(|(_, known)| *known == name).map_or(Self::Other, |(kind, _)| *kind)
    }

    /// The severity of its alert. The metric carries it, so that alert rules need not know every kind.
    #[must_use]
    pub const fn severity(self) -> &'static str {
        match self {
            Self::Rival
            | Self::DiskFull
            | Self::Corrupt
            | Self::LowSpace
            | Self::Quota
            | Self::Stranded
            | Self::Missing => "critical",
            Self::MissingLink
            | Self::Quarantined
            | Self::ShortTimers
            | Self::UnreliableDisk
            | Self::Other => "warning",
        }
    }

    /// True if the [plan of a repair](crate::repair) decides what to do about it.
    #[must_use]
    pub const fn is_about_partitions(self) -> bool {
        matches!(self, Self::Stranded | Self::Missing | Self::Quarantined)
    }
}

/// One condition of one node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// What it is about.
    pub kind: AlarmKind,
    /// The name of the node.
    pub node: String,
    /// The cause and the remedy.
    pub text: String,
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.node, self.text)
    }
}
