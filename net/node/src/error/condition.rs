//! Decides what a client is told, from the condition of the member and from the effect of the request.
//!
//! Protocols only translate the result. The matches have no wildcard, so a new phase or condition needs a decision.
//!
//! Invariant: only the [`Effect`] decides whether an error says that the request can be sent again.

use super::Error;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_host::{Phase, Published};

/// How far a request got.
#[derive(Copy, Clone)]
pub(crate) enum Effect<'a> {
    /// It was not passed to the replica.
    NotStarted,
    /// It had no effect and never will.
    None { refusal: &'a Refusal, write: bool },
    /// It is a write that may still commit.
    Unknown(&'a Refusal),
}

/// The condition of a member. The texts are reasons.
#[derive(Copy, Clone)]
pub(crate) enum Condition<'a> {
    Starting,
    /// It is empty, or its directory is a copy.
    Waiting(&'a str),
    Fenced(&'a str),
    /// A rival cluster takes precedence.
    Displaced(&'a str),
    /// The replicas differ, and no state is known to be right.
    Disputed(&'a str),
    Stopping,
    Removed,
    Stopped(&'a str),
    /// It knows no leader.
    CutOff,
    /// It is out of disk space.
    Full(&'a Published),
    /// It is catching up or repairing its files.
    Behind(&'a str),
    /// It knows a leader, but its disk hangs or it passes no barrier.
    Stalled,
    Leading(&'a ReplicaStatus),
    /// As a voter or a learner.
    Following(&'a ReplicaStatus),
}

impl<'a> Condition<'a> {
    /// The condition as far as the status of a replica shows it.
    pub(crate) fn of(published: &'a Published) -> Self {
        let replica = match (&published.phase, &published.replica) {
            (Phase::Starting, _) | (Phase::Running, None) => return Self::Starting,
            (Phase::Waiting(why), _) => return Self::Waiting(why),
            (Phase::Stopping, _) => return Self::Stopping,
            (Phase::Stopped(why), _) => return Self::Stopped(why),
            (Phase::Running, Some(replica)) => replica,
        };
        match replica {
            ReplicaStatus { fenced: Some(why), .. } => Self::Fenced(why),
            ReplicaStatus { no_space: Some(_), .. } => Self::Full(published),
            ReplicaStatus { leader: None, .. } => Self::CutOff,
            ReplicaStatus { role: RoleKind::Leader, .. } => Self::Leading(replica),
            ReplicaStatus { not_ready: Some(why), .. } => Self::Behind(why),
            ReplicaStatus { not_ready: None, .. } => Self::Following(replica),
        }
    }

    /// What the client is told about a request that this member has not completed.
    pub(crate) fn error(self, effect: Effect<'_>) -> Error {
        let elsewhere = |why: &str| format!("{why}; ask another node");
        let why = match self {
            Self::Starting => elsewhere("this node is opening its files"),
            Self::Waiting(why) => {
                elsewhere(&format!("this node takes no part in a cluster yet ({why})"))
            }
            Self::Fenced(why) => elsewhere(&format!("this member is fenced: {why}")),
            Self::Displaced(why) | Self::Disputed(why) => why.to_owned(),
            Self::Stopping => elsewhere("the node is stopping"),
            Self::Removed => elsewhere("this member was removed from the cluster"),
            Self::Stopped(why) => elsewhere(&format!("the replica stopped: {why}")),
            Self::CutOff => "this node knows no leader with a quorum; try again".to_owned(),
            Self::Full(published) => {
                let verb = if published.led_term().is_some() { "lead" } else { "follow" };
                format!("this node cannot {verb}: {}", published.disk_full().unwrap_or_default())
            }
            Self::Behind(why) => elsewhere(&format!("this node is not ready ({why})")),
            Self::Stalled => elsewhere("this node has lost contact with its cluster"),
            Self::Leading(replica) => late("this node", replica),
            Self::Following(replica) => {
                late(&replica.membership.name_of(replica.leader.unwrap_or_default()), replica)
            }
        };
        match effect {
            Effect::NotStarted => Error::not_ready(why),
            Effect::None { refusal, write } => {
                let nothing = if write { "nothing was written; " } else { "" };
                Error::unavailable(format!("{refusal}; {nothing}{why}"))
            }
            Effect::Unknown(refusal) => {
                // The other reasons advise a retry.
                let full = matches!(self, Self::Full(_)).then(|| format!("; meanwhile {why}"));
                Error::unavailable(format!(
                    "{refusal}; the write may still commit later, even after a read: repeat it only if it is \
                     idempotent, and expect a retried create to return topic_exists{}",
                    full.unwrap_or_default()
                ))
                .in_doubt()
            }
        }
    }
}

/// Describes a timeout on a member that knows its leader. The status does not show what the request has waited for: a
/// quorum, a leadership transfer, or the entries before it.
fn late(leader: &str, replica: &ReplicaStatus) -> String {
    let backlog = match replica.commit.0.saturating_sub(replica.applied.last.index.0) {
        0 => String::new(),
        entries => format!(" (committed entries that this node has yet to apply: {entries})"),
    };
    format!("{leader} is the leader, but the request did not complete in time{backlog}; try again")
}
