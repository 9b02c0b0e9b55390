//! Instances of the user's machine outside the cluster, which no random fault strikes.

use super::erased::{AnyHarness, Machine, Value};
use crate::check::Violation;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::{Body, Entries, Entry, Index};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::{CrashPoint, KeepAll, LoseAll};
use std::fmt;
use std::rc::Rc;

pub(super) const SNAPSHOT: &str = "snapshot-round-trip";
pub(super) const CHECKPOINT: &str = "durable-checkpoint";
pub(super) const RECOVERY: &str = "crash-recovery";
pub(super) const NOT_ATOMIC: &str = "the machine cannot open what a crash has left behind. A crash can tear \
    or lose any write that was not synced, so write a new file, sync it, rename it and sync the directory";
/// The property that a machine keeps the contract of [`StateMachine`] on a healthy disk.
pub(super) const CONTRACT: &str = "state-machine-contract";

/// What an instance shows after an entry.
pub(super) struct Observation {
    pub(super) state: Box<dyn Value>,
    pub(super) reply: Option<Box<dyn Value>>,
    /// The encoded reply.
    pub(super) result: Option<Bytes>,
    pub(super) digest: u128,
    /// The last capture at which it has hashed its state, and that hash.
    pub(super) hash: Option<(Index, u64)>,
}

impl Observation {
    pub(super) fn equals(&self, other: &Self) -> bool {
        let replies = self.reply.as_deref().zip(other.reply.as_deref());
        self.state.equals(&*other.state)
            && self.digest == other.digest
            && self.hashes_alike(other)
            && replies.is_none_or(|(a, b)| a.equals(b))
    }

    /// False if both have hashed their states at the same entry, with different results.
    pub(super) fn hashes_alike(&self, other: &Self) -> bool {
        let hashes = self.hash.zip(other.hash);
        hashes.is_none_or(|((at, hash), (other_at, other))| at != other_at || hash == other)
    }
}

impl fmt::Debug for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reply.iter().try_for_each(|reply| write!(f, "reply {reply:?}, "))?;
        write!(f, "state {:?}", self.state)
    }
}

/// A machine on a disk of its own.
pub(super) struct Instance {
    harness: Rc<dyn AnyHarness>,
    pub(super) machine: Machine,
    disk: MemDisk,
}

fn failed(property: &'static str, method: &'static str) -> impl Fn(StoreFault) -> Violation {
    move |fault| Violation::new(property, format!("`{method}` fails on a healthy disk: {fault}"))
}

impl Instance {
    pub(super) fn new(harness: &Rc<dyn AnyHarness>) -> Result<Self, Violation> {
        Self::open(harness, MemDisk::new()).map_err(failed(CONTRACT, "open"))
    }

    fn open(harness: &Rc<dyn AnyHarness>, disk: MemDisk) -> Result<Self, StoreFault> {
        Ok(Self { harness: Rc::clone(harness), machine: harness.open(disk.clone())?, disk })
    }

    pub(super) fn applied(&self) -> Index {
        self.machine.applied().last.index
    }

    pub(super) fn durable(&self) -> Index {
        self.machine.applied().durable.index
    }

    pub(super) fn observe(&self) -> Result<Observation, Violation> {
        let view = self.machine.view();
        let state = self.harness.state(&view).map_err(failed(CONTRACT, "state"))?;
        let digest = self.machine.applied().digest;
        let hash = self.harness.examiner(&view).and_then(|it| it.last_hash());
        Ok(Observation { state, reply: None, result: None, digest, hash })
    }

    pub(super) fn apply(&mut self, entry: &Entry) -> Result<Observation, Violation> {
        let entries = Entries::new(vec![entry.clone()]).expect("one entry is in order");
        let mut replies = Vec::new();
        let applied =
            self.machine.apply(&entries, &mut replies).map_err(failed(CONTRACT, "apply"))?;
        let commands = usize::from(matches!(entry.body, Body::Command(_)));
        if applied.last != entry.id || replies.len() != commands {
            let what = format!(
                "after entry {}, `apply` reports {} and {} replies. It must advance over every \
                 entry, and reply once to each command and to nothing else",
                entry.id,
                applied.last,
                replies.len()
            );
            return Err(Violation::new(CONTRACT, what));
        }
        let is_command = matches!(&entry.body, Body::Command(it) if self.harness.is_command(it));
        let result = replies.pop().map(|(_, result)| result);
        let result = result.filter(|result| is_command && self.harness.is_reply(result));
        let reply = result.as_ref().map(|result| self.harness.decode(result));
        Ok(Observation { reply, result, ..self.observe()? })
    }

    /// Returns a new instance of `harness` that is restored from a snapshot of this one.
    pub(super) fn through_snapshot(
        &mut self,
        harness: &Rc<dyn AnyHarness>,
    ) -> Result<Self, Violation> {
        let (mut meta, mut image) = self.machine.pin().map_err(failed(SNAPSHOT, "pin"))?;
        let mut chunks = Vec::new();
        while let Some(chunk) = image.next_chunk().map_err(failed(SNAPSHOT, "next_chunk"))? {
            chunks.push(chunk);
        }
        meta.bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        let mut copy = Self::new(harness)?;
        let mut restore = copy.machine.restore(&meta).map_err(failed(SNAPSHOT, "restore"))?;
        for chunk in chunks {
            restore.put_chunk(restore.offset(), &chunk).map_err(failed(SNAPSHOT, "put_chunk"))?;
        }
        copy.machine.adopt(restore).map_err(failed(SNAPSHOT, "adopt"))?;
        Ok(copy)
    }

    /// Takes a checkpoint, cuts the power, and opens what is left. Also returns the moments before
    /// each disk operation of the checkpoint.
    pub(super) fn through_power_loss(mut self) -> Result<(Self, Vec<CrashPoint>), Violation> {
        self.disk.watch();
        let begun = self
            .machine
            .begin_background_checkpoint()
            .map_err(failed(CONTRACT, "begin_checkpoint"))?;
        let early = self.disk.point().whole(&mut LoseAll);
        let done = self.machine.checkpoint().map_err(failed(CONTRACT, "checkpoint"))?;
        let points = self.disk.take_points();
        let left = self.disk.crash(&mut LoseAll);
        let reopened = self.reopen(left, "checkpoint", done.durable.index)?;
        self.reopen(early, "begin_checkpoint", begun.durable.index)?;
        Ok((reopened, points))
    }

    /// Opens what a crash at this moment leaves, if it keeps all unsynced writes and if it loses all.
    /// `durable` is the index of the previous checkpoint.
    pub(super) fn after_crash(
        harness: &Rc<dyn AnyHarness>,
        point: &CrashPoint,
        durable: Index,
    ) -> Result<[Self; 2], Violation> {
        let next = point.next();
        let open = |disk| match Self::open(harness, disk) {
            Ok(crashed) if crashed.applied() >= durable => Ok(crashed),
            Ok(crashed) => {
                let what = format!(
                    "the machine gives up its last checkpoint before the next one is durable. After a crash \
                     before `{next}` it reopens at {}, although {durable} was durable. Rename the new file \
                     over the old one",
                    crashed.applied()
                );
                Err(Violation::new(CHECKPOINT, what))
            }
            Err(fault) => Err(Violation::new(
                RECOVERY,
                format!("{NOT_ATOMIC}. The crash came before `{next}`: {fault}"),
            )),
        };
        Ok([open(point.whole(&mut KeepAll))?, open(point.whole(&mut LoseAll))?])
    }

    fn reopen(&self, disk: MemDisk, method: &str, durable: Index) -> Result<Self, Violation> {
        let found = match Self::open(&self.harness, disk) {
            Ok(reopened) if reopened.applied() >= durable => return Ok(reopened),
            Ok(reopened) => format!("reopens at {}", reopened.applied()),
            Err(fault) => format!("cannot be opened ({fault})"),
        };
        let what = format!(
            "the machine acknowledges a checkpoint before the sync. `{method}` reported {durable} as \
             durable, but after a power loss the machine {found}. Sync the file, and the directory \
             after creating or renaming it, before you raise `durable`"
        );
        Err(Violation::new(CHECKPOINT, what))
    }
}
