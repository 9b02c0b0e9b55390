//! Corrupts the files of one replica, and states what the manual promises for each kind of corruption.

use crate::check::finish::members;
use crate::check::quorum::GROUPS;
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{World, world};
use holdfast_consensus::{Body, ClusterId};
use holdfast_fsm::backup::{IMPORT, RECOVERY};
use holdfast_fsm::store::STORE_FILE;
use holdfast_fsm::{Command, StoreOptions, altered_store};
use holdfast_log::{Identity, MemDisk, disk::atomic_file, inspect};
use holdfast_sim::damage::{Change, Step};
use holdfast_sim::world::durable_lengths;
use std::error::Error;

/// The key that only a forged store has.
pub(super) const FORGED_KEY: &str = "~forged";

pub(super) const KINDS: &[(&str, u64)] = &[
    ("none", 0),
    ("entry", 2),
    ("sealed-entry", 2),
    ("segment", 4),
    ("last-segment", 1),
    ("snapshot", 2),
    ("store", 3),
    ("store-and-snapshot", 2),
    ("hint", 2),
    ("identity", 2),
    ("foreign-file", 3),
    ("foreign-store", 2),
    ("diverged-store", 3),
];

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Promise {
    /// The replica needs no operator.
    Heals,
    /// It may also be fenced or refuse to start, and can be replaced then.
    HealsOrStops,
    /// It changes nothing and does not start, until this file is as it was.
    Refuses(&'static str),
}

pub(crate) type Failure = Box<dyn Error>;

pub(super) struct Victim<'a> {
    pub(super) machine: &'a Machine,
    pub(super) group: usize,
    pub(super) slot: Slot,
}

impl Victim<'_> {
    /// The replica's directory. Other disk faults end, so that they do not strike the caller.
    pub(super) fn directory(&self) -> Result<MemDisk, Failure> {
        let disk = self.machine.disk();
        self.machine.is_tampered.set(true);
        disk.set_fuse(None);
        world().setup.disks.limit_space(self.machine);
        disk.clear_failures();
        Ok(disk.within(&Machine::directory(self.group))?)
    }

    /// Replaces a file, even if the volume is full.
    pub(super) fn overwrite(&self, file: &str, bytes: &[u8]) -> Result<(), Failure> {
        let disk = self.directory()?;
        disk.set_budget(None);
        atomic_file::replace(&disk, file, bytes)?;
        world().setup.disks.mount(self.machine);
        Ok(())
    }

    pub(super) fn damage(&self, world: &World) -> Result<Promise, Failure> {
        let (slot, disk) = (&self.slot, self.directory()?);
        let (files, mut segments) = (disk.files(), durable_lengths(&disk));
        segments.retain(|(_, durable)| *durable > 0);
        let spoil = |file: &str, limit: u64, changes: usize| match files.get(file) {
            Some(bytes) => self.spoil(file, bytes, limit, changes),
            None => Ok(()),
        };
        match slot.kind {
            "entry" | "sealed-entry" => {
                segments.pop_if(|_| slot.kind == "sealed-entry");
                self.flip_entries(&segments)?;
            }
            "segment" if !segments.is_empty() => {
                let (file, durable) = slot.pick("file", &segments);
                spoil(&file, durable, 5)?;
                return Ok(Promise::HealsOrStops);
            }
            "last-segment" => {
                segments.pop().map_or(Ok(()), |(file, _)| self.apply(&file, Change::Lose))?;
                return Ok(Promise::HealsOrStops);
            }
            "store" | "snapshot" | "store-and-snapshot" => {
                if slot.kind != "snapshot" {
                    spoil(STORE_FILE, slot.pick("part", &[512, u64::MAX, u64::MAX]), 5)?;
                }
                let newest = files.keys().rfind(|it| it.ends_with(".snap"));
                if let Some(file) = newest.filter(|_| slot.kind != "store") {
                    spoil(file, u64::MAX, 5)?;
                }
            }
            // No bit is flipped, because `peers` has no checksum.
            "hint" => spoil(slot.pick("file", &["peers", "log/newest", "formed"]), u64::MAX, 3)?,
            "identity" => {
                spoil("identity", u64::MAX, 5)?;
                return Ok(Promise::Refuses("identity"));
            }
            "foreign-file" => {
                let file = slot.pick("file", &["identity", "data/volume", IMPORT, RECOVERY]);
                let file = if self.group == 0 { file } else { "identity" };
                let peer = members(world).find(|it| it.number != self.machine.number);
                let theirs = peer.ok_or("it has no peer")?.synced(self.group, &[file])?;
                self.overwrite(file, &theirs.files().remove(file).unwrap_or(vec![b'?']))?;
                return Ok(Promise::Refuses(file));
            }
            "foreign-store" => {
                self.forge_store(world)?;
                return Ok(Promise::Refuses(STORE_FILE));
            }
            "diverged-store" => self.forge_store(world)?,
            _ => {}
        }
        Ok(Promise::Heals)
    }

    /// Makes one of the first `changes` kinds of change, at a byte below `limit` that is in use.
    fn spoil(&self, file: &str, bytes: &[u8], limit: u64, changes: usize) -> Result<(), Failure> {
        let used = Vec::from_iter((0..limit).zip(bytes).filter(|it| *it.1 != 0).map(|it| it.0));
        if used.is_empty() {
            return self.apply(file, Change::Lose);
        }
        let (at, length) = (self.slot.pick("offset", &used), bytes.len() as u64);
        let block = self.slot.pick("block", &[512, 4096, 16_384]);
        let start = at - at % block;
        let zero = Change::Zero(start, block.min(length.min(limit) - start));
        let all =
            [Change::Lose, Change::Cut(at, length), zero, Change::Flip(at, 0), Change::Flip(at, 6)];
        self.apply(file, self.slot.pick(file, &all[..changes]))
    }

    pub(super) fn apply(&self, file: &str, change: Change) -> Result<(), Failure> {
        let step = Step { file: file.to_owned(), change, hits: None };
        tracing::info!("FAULT {} in group {}: {step}", self.machine.name, GROUPS[self.group]);
        self.machine
            .is_scarred
            .update(|it| it || file.starts_with("log/") || file.starts_with("snap/"));
        Ok(step.carry_out(&self.directory()?)?)
    }

    /// Corrupts consecutive entries within these lengths of segments.
    fn flip_entries(&self, segments: &[(String, u64)]) -> Result<(), Failure> {
        let mut records: Vec<_> =
            inspect::records(&self.directory()?)?.collect::<Result<_, _>>()?;
        records.retain(|it| {
            it.kind == "entry"
                && segments.iter().any(|(file, end)| *file == it.file && it.offset < *end)
        });
        let skipped = self.slot.draw("entry") % records.len().max(1);
        let mut chosen = records.iter().skip(skipped).take(self.slot.pick("entries", &[1, 2, 9]));
        chosen.try_for_each(|it| {
            self.apply(&it.file, Change::Flip(it.offset + self.machine.random() % it.len, 3))
        })
    }

    /// Writes a consistent store that has an extra key. A foreign one also has another owner.
    pub(super) fn forge_store(&self, world: &World) -> Result<(), Failure> {
        let (disk, ledger) = (self.directory()?, world.ledger.borrow());
        let Identity { cluster, epoch, .. } = inspect::identity(&disk)?.ok_or("it is empty")?;
        let mut options =
            StoreOptions { group: GROUPS[self.group], ..StoreOptions::small(cluster, epoch) };
        match self.slot.draw("owner") % 3 {
            _ if self.slot.kind == "diverged-store" => {}
            0 => options.cluster = ClusterId(!cluster.0),
            1 => options.epoch ^= 1,
            _ => options.group += 1,
        }
        let steps = (1..=inspect::proved(&disk)?.last.index.0)
            .filter_map(|it| ledger.log(self.group).step(it));
        let entries = Vec::from_iter(steps.map(|it| it.entry.clone()));
        // A client may have deleted all keys since an earlier one.
        let blank = entries.iter().rfind(|it| it.body == Body::Blank).map(|it| it.id.index);
        let extra = Command::KvPut { key: FORGED_KEY.into(), value: "1".into() }.encode(None)?;
        let file = altered_store(&entries, blank.unwrap_or_default(), &extra, options)?;
        self.overwrite(STORE_FILE, &file)
    }
}
