//! Jobs of the apply lane, which alone writes the state machine.

use crate::entries::Entries;
use crate::fault::StoreFault;
use crate::traits::{Applied, LogReader, LogStore, StateMachine};
use crate::types::{Body, Entry, Index, LogId, SnapshotMeta};
use bytes::Bytes;

/// Work on the state machine.
pub enum ApplyJob<L: LogStore, M: StateMachine> {
    /// Apply from `from` on, up to `to`, in one transaction: as far as the log reader goes in one
    /// read, or, if the first entry is cached, what is cached.
    Entries {
        /// First index.
        from: Index,
        /// Last index.
        to: Index,
        /// A suffix of `from..=to`; entries that may not be durable yet are always in it.
        cached: Entries,
        /// For what is not cached.
        reader: L::Reader,
        /// Report the commands that were handed to the machine ([`ApplyDone::commands`]).
        report: bool,
    },
    /// Begin to make the store durable, as far as the log is; or see whether that has ended.
    Checkpoint,
    /// Pin an image for a snapshot.
    Pin,
    /// Begin a second store beside the live one, for this snapshot.
    Restore {
        /// Its label.
        meta: SnapshotMeta,
    },
    /// Swap in a restored store.
    Adopt(M::Restore),
    /// Open the store again after a fault.
    Reopen,
    /// Try to get space while the machine is low.
    MakeRoom,
    /// Give up the space that the machine keeps for later: a snapshot finds none.
    GiveRoom,
}

/// Most weight that one apply job reads from the log.
const APPLY_READ_BYTES: usize = 4 << 20;

impl<L: LogStore, M: StateMachine> ApplyJob<L, M> {
    /// A stable lower-case word.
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
        }
    }

    /// Carries it out.
    ///
    /// # Errors
    /// What the state machine or the log reader says.
    pub fn run(self, machine: &mut M) -> Result<ApplyDone<M>, StoreFault> {
        let mut replies = Vec::new();
        let mut commands = Vec::new();
        let mut pinned = None;
        let mut restore = None;
        let applied = match self {
            Self::Entries { from, to, cached, reader, report } => {
                // One piece, so one transaction: a fault later on loses no reply of an earlier
                // piece, and the driver hands out the next one.
                let cached_from = cached.first().map_or(to.next(), |id| id.index);
                let piece = if from >= cached_from {
                    cached.starting_at(from)
                } else {
                    reader.read(from, to.min(cached_from.prev()), APPLY_READ_BYTES)?
                };
                let applied = machine.apply(&piece, &mut replies)?;
                if report {
                    let done =
                        piece.iter().take_while(|entry| entry.id.index <= applied.last.index);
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
            Self::Adopt(restored) => machine.adopt(restored)?,
            Self::Reopen => machine.reopen()?,
            Self::MakeRoom => {
                machine.make_room();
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

/// What an apply job achieved.
pub struct ApplyDone<M: StateMachine> {
    /// How far the machine has come.
    pub applied: Applied,
    /// Answers of newly applied commands.
    pub replies: Vec<(Index, Bytes)>,
    /// The commands that were handed over, if the job was to report them.
    pub commands: Vec<(LogId, Bytes)>,
    /// A pinned image with its label.
    pub pinned: Option<(SnapshotMeta, M::Image)>,
    /// A second store to fill.
    pub restore: Option<M::Restore>,
    /// True while the machine may soon find no space.
    pub low: bool,
    /// What the system said when it last found none.
    pub lacks: Option<String>,
}
