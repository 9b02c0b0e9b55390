//! The reasons for keeping data, each with a message for operators.

use super::Gap;
use crate::stamp::VolumeId;
use holdfast_consensus::{ClusterId, Index, Micros, Term};
use thiserror::Error;

/// Declares each reason with its fields, code and message.
macro_rules! reasons {
    ($(
        $reason:ident $( ($inner:ty) )? $( { $( $(#[$doc:meta])* $field:ident: $type:ty, )* } )?
            = $word:literal: $sentence:literal;
    )*) => {
        /// Why data is kept.
        #[derive(Clone, Debug, PartialEq, Eq, Error)]
        pub enum Keep {
            $(
                #[doc = $sentence]
                #[error($sentence)]
                $reason $( ($inner) )? $( { $( $(#[$doc])* $field: $type, )* } )?,
            )*
        }

        impl Keep {
            /// Every value of [`Keep::code`], so that metrics can start each counter at zero.
            pub const CODES: [&'static str; 39] = [$($word),*];

            /// A stable lower-case name, for metrics and the book's table.
            #[must_use]
            pub const fn code(&self) -> &'static str {
                match self {
                    $( Self::$reason { .. } => $word, )*
                }
            }
        }
    };
}

reasons! {
    Stopped = "stopped":
        "this replica has stopped applying entries; check `holdfast status` for the cause and fix it";
    ShuttingDown = "shutting-down":
        "this node is shutting down; it retries after the next start";
    Held = "held":
        "this member is fenced; replace or release it first (`holdfast status` shows the cause)";
    Dispute = "dispute":
        "replicas disagree about the state digest; find out which one is wrong first";
    NoIdentity = "no-identity":
        "this node has no member or volume id; let it join a cluster first";
    Unwalked = "unwalked":
        "the store has not been fully verified since it was opened; retrying after the scan passes";
    Rebuilt = "rebuilt":
        "the store was set aside and rebuilt in this start; restart the node once it is caught up";
    Unreadable(String) = "unreadable":
        "the state cannot be read ({0}); retrying when the store is open again";
    OtherCluster {
        /// The cluster in the stamp.
        found: ClusterId,
        /// This cluster.
        mine: ClusterId,
    } = "other-cluster":
        "it was created by cluster {found}, but this is cluster {mine}: quarantined; it may \
         be newer than the backup that this cluster was restored from, and the only copy of its records";
    OtherEpoch {
        /// The epoch in the stamp or tombstone.
        found: u64,
        /// The current epoch.
        mine: u64,
    } = "other-epoch":
        "it was created or deleted in state epoch {found}, but the cluster is in {mine} and \
         may have been restored from a backup that lacks it: quarantined; check it manually";
    OtherVolume {
        /// The volume in the stamp.
        found: VolumeId,
        /// This volume.
        mine: VolumeId,
    } = "other-volume":
        "it was created on volume {found}, but this is volume {mine}: quarantined; mount the \
         volume where it belongs";
    BadStamp(String) = "bad-stamp":
        "its stamp cannot be used ({0}): quarantined; inspect the directory manually";
    Live {
        /// The live incarnation.
        incarnation: u64,
    } = "live":
        "it is live (incarnation {incarnation})";
    Unknown {
        /// The claimed incarnation.
        incarnation: u64,
        /// This replica's applied index.
        applied: Index,
    } = "unknown":
        "this replica has no proof that incarnation {incarnation} was deleted (applied up to \
         {applied}); the leader must confirm it";
    AskLeader = "ask-leader":
        "the leader must confirm this";
    NotCompared = "not-compared":
        "its topic is live, so it must first be compared with the copy of the partition's owner";
    NoOwner(String) = "no-owner":
        "the partition's owner has not confirmed that it has these bytes ({0}), so this may be their last copy";
    Uncovered {
        /// The node that owns the partition.
        owner: String,
        /// The first thing that its copy lacks.
        gap: Gap,
    } = "uncovered":
        "the owner {owner} {gap}, so this copy is quarantined. It may have records that exist nowhere else. \
         If only indexes or retention differ, declare them in holdfast-ignore in the owner's directory, which \
         `holdfast partition list` shows. Otherwise recover the records, and archive this copy";
    Behind {
        /// The attachment in the file.
        file: u64,
        /// The claimed attachment.
        mine: u64,
    } = "behind":
        "the file belongs to attachment {file}, newer than {mine}: this node is behind";
    NotAttached {
        /// The claimed attachment.
        incarnation: u64,
    } = "not-attached":
        "attachment {incarnation} is not the current one on this replica";
    NoLeader = "no-leader":
        "no leader is known; retrying when there is one";
    FreshLeader {
        /// Its term.
        term: Term,
    } = "fresh-leader":
        "the leader of {term} has not yet committed an entry in its term";
    OldContact {
        /// The time since the last contact.
        age: Micros,
    } = "old-contact":
        "the last contact with the leader was {age} microseconds ago, more than 5 seconds";
    NotCaughtUp {
        /// This replica's applied index.
        applied: Index,
        /// The leader's commit index.
        commit: Index,
    } = "not-caught-up":
        "this replica has applied {applied}, and the leader has committed {commit}";
    NoAnswer(String) = "no-answer":
        "the leader did not respond ({0}); retrying on the next pass";
    StrangeReply = "strange-reply":
        "the reply does not match the question; retrying on the next pass";
    LeaderUnknown = "leader-unknown":
        "the leader has no record of this incarnation";
    LeaderLive {
        /// The live incarnation.
        incarnation: u64,
    } = "leader-live":
        "the leader says that it is live (incarnation {incarnation})";
    LeaderChanged = "leader-changed":
        "the leader changed after it responded; retrying on the next pass";
    BehindAnswer {
        /// This replica's applied index.
        applied: Index,
        /// The index of the leader's response.
        index: Index,
    } = "behind-answer":
        "the answer is from {index}, and this replica has applied {applied}";
    StoreReplaced {
        /// The generation when the check started.
        was: u64,
        /// The current generation.
        is: u64,
    } = "store-replaced":
        "the store was replaced or reopened meanwhile (generation {was}, now {is})";
    Disagreement = "disagreement":
        "the leader's response and the local state differ; compare the replicas' digests";
    WrongPermit = "wrong-permit":
        "the permit is for something else";
    StampChanged = "stamp-changed":
        "the stamp on disk no longer matches the permit";
    InUse = "in-use":
        "a writer may still be using it; it is removed on a pass after the write has ended";
    Changed = "changed":
        "the file changed since it was read; read it again";
    TooYoung {
        /// The time since this process first saw it in the trash.
        age: Micros,
        /// The required time in the trash.
        delay: Micros,
    } = "too-young":
        "it has been in the trash for {age} microseconds, and stays for {delay}";
    Occupied = "occupied":
        "something else occupies its destination";
    Disk(String) = "disk":
        "a file operation failed ({0}); retrying on the next pass";
}

impl Keep {
    /// True if leader confirmation may help.
    #[must_use]
    pub const fn needs_leader(&self) -> bool {
        matches!(self, Self::AskLeader | Self::Unknown { .. })
    }

    /// True if the reason usually ends within a round trip or an election, without any change to the metadata.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::NoLeader
                | Self::NotCompared
                | Self::FreshLeader { .. }
                | Self::OldContact { .. }
                | Self::NotCaughtUp { .. }
                | Self::NoAnswer(_)
                | Self::LeaderChanged
                | Self::BehindAnswer { .. }
                | Self::StoreReplaced { .. }
        )
    }

    /// True if waiting does not help, so an operator must inspect the data. The node then raises an alarm.
    #[must_use]
    pub const fn is_quarantine(&self) -> bool {
        matches!(
            self,
            Self::OtherCluster { .. }
                | Self::OtherEpoch { .. }
                | Self::OtherVolume { .. }
                | Self::BadStamp(_)
                | Self::Uncovered { .. }
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_code_is_listed_once() {
        assert_eq!(Keep::CODES.iter().collect::<BTreeSet<_>>().len(), Keep::CODES.len());
        assert!(Keep::CODES.contains(&Keep::InUse.code()));
    }
}
