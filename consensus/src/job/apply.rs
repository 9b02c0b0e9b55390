//! Jobs of the apply lane, which alone writes the state machine.

use crate::entries::Entries;
use crate::fault::StoreFault;
use crate::traits::{Applied, LogReader, LogStore, StateMachine};
use crate::types::{Body, Entry, Index, LogId, SnapshotMeta};
use crate::verdict::Standing;
use bytes::Bytes;

/// Work on the state machine.
pub enum ApplyJob<L: LogStore, M: StateMachine> {
    /// Apply entries from `from` up to at most `to` in one transaction. This covers the cached
    /// entries if the first one is cached, and otherwise one read from the log.
    Entries {
        /// First index.
        from: Index,
        /// Last index.
        to: Index,
        /// A suffix of `from..=to`; entries that may not be durable yet are always in it.
        cached: Entries,
        /// Reads the entries that are not cached.
        reader: L::Reader,
        /// Report the commands that were handed to the machine ([`ApplyDone::commands`]).
        report: bool,
    },
    /// Start a checkpoint of the store up to the log's durable position, or poll the one in
    /// progress.
    Checkpoint,
    /// Pin an image for a snapshot.
    Pin,
    /// Create a staging store next to the live one, to restore this snapshot into.
    Restore {
        /// Its metadata.
        meta: SnapshotMeta,
    },
    /// Swap in a restored store.
    Adopt(M::Restore),
    /// Store what the comparisons of digests have established.
    Standing(Standing),
    /// Open the store again after a fault.
    Reopen,
    /// Try to reserve space while the state machine is low on it.
    MakeRoom,
    /// Release the state machine's reserved space, because a snapshot needs it.
    GiveRoom,
}

/// The maximum weight that one apply job reads from the log.
const APPLY_READ_BYTES: usize = 4 << 20;

impl<L: LogStore, M: StateMachine> ApplyJob<L, M> {
    /// A stable lower-case name.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Entries { .. } => "apply",
            Self::Checkpoint => "checkpoint",
            Self::Pin => "pin",
            Self::Restore { .. } => "restore",
            Self::Adopt(_) => "adopt",
            Self::Reopen => "reopen-store",
            Self::MakeRoom => "make-room",
            Self::GiveRoom => "give-room",
            Self::Standing(_) => "standing",
        }
    }

    /// Runs the job.
    ///
    /// # Errors
    /// Any error from the state machine or the log reader.
    pub fn run(self, machine: &mut M) -> Result<ApplyDone<M>, StoreFault> {
        let mut replies = Vec::new();
        let mut commands = Vec::new();
        let mut pinned = None;
        let mut restore = None;
        let applied = match self {
            Self::Entries { from, to, cached, reader, report } => {
                // Apply one batch per job, so that a fault in a later batch cannot lose these
                // replies. The driver starts another job for the rest.
                let cached_from = cached.first().map_or(to.next(), |id| id.index);
                let batch = if from >= cached_from {
                    cached.starting_at(from)
                } else {
                    reader.read(from, to.min(cached_from.prev()), APPLY_READ_BYTES)?
                };
                let applied = machine.apply(&batch, &mut replies)?;
                if report {
                    let done =
                        batch.iter().take_while(|entry| entry.id.index <= applied.last.index);
                    commands.extend(done.filter_map(command_of));
                }
                applied
            }
            Self::Checkpoint => machine.begin_checkpoint()?,
            Self::Pin => {
                pinned = Some(machine.pin()?);
                machine.applied()
            }
            Self::Restore { meta } => {
                restore = Some(machine.restore(&meta)?);
                machine.applied()
            }
            Self::Adopt(restored) => {
                // Invariant: a state from a snapshot is never taken for a witness, whatever crashes.
                machine.store_standing(Standing { is_copy: true, ..machine.standing() })?;
                machine.adopt(restored)?
            }
            Self::Standing(standing) => {
                machine.store_standing(standing)?;
                machine.applied()
            }
            Self::Reopen => machine.reopen()?,
            Self::MakeRoom => {
                machine.make_room();
                machine.check_open()?;
                machine.applied()
            }
            Self::GiveRoom => {
                machine.give_room();
                machine.applied()
            }
        };
        let (low, lacks) = (machine.low(), machine.lacks());
        Ok(ApplyDone { applied, replies, commands, pinned, restore, low, lacks })
    }
}

fn command_of(entry: &Entry) -> Option<(LogId, Bytes)> {
    match &entry.body {
        Body::Command(bytes) => Some((entry.id, bytes.clone())),
        Body::Blank | Body::Membership(_) => None,
    }
}

/// The result of an apply job.
pub struct ApplyDone<M: StateMachine> {
    /// The state machine's progress.
    pub applied: Applied,
    /// Responses to newly applied commands.
    pub replies: Vec<(Index, Bytes)>,
    /// The commands passed to the state machine, if the job asked for them.
    pub commands: Vec<(LogId, Bytes)>,
    /// A pinned image with its metadata.
    pub pinned: Option<(SnapshotMeta, M::Image)>,
    /// A staging store to fill.
    pub restore: Option<M::Restore>,
    /// True while the state machine is low on disk space.
    pub low: bool,
    /// The system's error from the last time it ran out of space.
    pub lacks: Option<String>,
}
