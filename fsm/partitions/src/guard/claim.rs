//! Claims that justify destroying data, and the verdicts on them.

use crate::stamp::{CopyStamp, Stamp};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A reason for destroying data. It is sent in inquiries, so the order of variants is frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claim {
    /// This incarnation was deleted: for accepted records of a topic, and for the cursor of an
    /// attachment.
    Gone(Stamp),
    /// This copy's topic was deleted, or the move that created the copy was aborted. In the second
    /// case, only a [comparison](super::Guard::compare) grants it.
    CopyGone(CopyStamp),
    /// The partition has moved away from this copy. Only a [comparison](super::Guard::compare)
    /// grants it.
    MovedAway {
        /// The copy.
        copy: CopyStamp,
        /// Unused. A comparison stores `u64::MAX`, so that release 0.2.0, which trusts this number,
        /// never removes the copy after a rollback.
        length: u64,
    },
    /// This attachment is in effect, so that its cursor may replace the file of an older one.
    Current {
        /// The attachment.
        attachment: Stamp,
        /// The attachment that the file names; `None` if there is no file.
        file: Option<Stamp>,
    },
}

impl Claim {
    /// True if the claim stays true once it is true, so that a permit for it cannot become stale.
    #[must_use]
    pub const fn is_monotone(&self) -> bool {
        matches!(self, Self::Gone(_) | Self::CopyGone(_))
    }

    /// Returns the stamp of the claim's subject.
    #[must_use]
    pub const fn subject(&self) -> &Stamp {
        match self {
            Self::Gone(stamp) => stamp,
            Self::CopyGone(copy) | Self::MovedAway { copy, .. } => &copy.topic,
            Self::Current { attachment, .. } => attachment,
        }
    }

    /// The copy that would be destroyed, if it is about one.
    #[must_use]
    pub const fn copy(&self) -> Option<&CopyStamp> {
        match self {
            Self::CopyGone(copy) | Self::MovedAway { copy, .. } => Some(copy),
            Self::Gone(_) | Self::Current { .. } => None,
        }
    }

    /// Returns every stamp whose status (live or deleted) the claim depends on.
    #[must_use]
    pub fn stamps(&self) -> Vec<&Stamp> {
        match self.copy() {
            Some(copy) => vec![&copy.topic, &copy.placed],
            None => vec![self.subject()],
        }
    }

    /// True if this verdict grants it.
    #[must_use]
    pub const fn is_granted_by(&self, verdict: &Verdict) -> bool {
        match self {
            Self::Gone(_) | Self::CopyGone(_) => matches!(verdict, Verdict::Gone { .. }),
            Self::MovedAway { .. } => false,
            Self::Current { .. } => matches!(verdict, Verdict::Live { .. }),
        }
    }
}

/// The result of evaluating a claim against a state. It is sent in replies, so the order of
/// variants is frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It was deleted.
    Gone {
        /// Index of the deleting entry.
        deleted_at: u64,
    },
    /// It still exists, or another incarnation has its name.
    Live {
        /// The live incarnation.
        incarnation: u64,
    },
    /// The partition has moved. Only release 0.2.0 gives this verdict, and it grants nothing.
    Moved {
        /// The current placement.
        incarnation: u64,
        /// Length of the owner's copy as it reported it.
        length: u64,
    },
    /// The state proves nothing.
    Unknown,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gone { deleted_at } => write!(f, "was deleted by entry i{deleted_at}"),
            Self::Live { incarnation } => write!(f, "still exists (incarnation {incarnation})"),
            Self::Moved { incarnation, length } => {
                write!(f, "moved on (placement {incarnation}, {length} records)")
            }
            Self::Unknown => f.write_str("is not known"),
        }
    }
}
