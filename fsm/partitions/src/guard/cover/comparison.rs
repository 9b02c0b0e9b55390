//! The side of a comparison that has the old copy.

use super::Gap;
use super::protocol::{self, BYTES_MAX, EXTENTS_MAX, Extent, Finding, Report, Subject};
use crate::guard::local::{Superseded, superseded};
use crate::guard::{Keep, Permit, Proof, RuntimeStatus};
use crate::metadata::Metadata;
use crate::plane::{Area, BrokerFile, ListError, PartitionStorage, Place, ReadFrom};
use crate::stamp::{CopyStamp, Owner};
use bytes::Bytes;
use holdfast_disk::Disk;
use std::collections::{BTreeSet, VecDeque};

/// A spot check compares the tails of this many files. Those with the last names are the likeliest to be written.
const TAILS: usize = 4;

/// How much a comparison reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Every byte, from the owner's device. Only this yields a permit.
    Full,
    /// The lengths, some tails, and the place of an earlier gap. It finds most losses at little cost.
    Spot(Option<Gap>),
}

/// What a comparison has seen of the old copy. Its permit is valid only while this is still true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Coverage {
    pub(crate) area: Area,
    pub(crate) files: Vec<BrokerFile>,
    /// [`PartitionStorage::returns`] at its start.
    pub(crate) returns: u64,
}

/// Work that is left.
#[derive(Debug)]
enum Task {
    /// Check the lengths of the files from this one on.
    Lengths { file: usize },
    /// Compare the bytes from this position on.
    Bytes { file: usize, offset: u64 },
    /// Compare exactly these extents.
    Extents(Vec<Extent>),
}

/// A comparison of an old copy with the copy of the partition's owner.
///
/// Send each [`Comparison::question`] to the [owner](Comparison::owner), and pass its response to
/// [`Comparison::receive`]. A question makes both nodes read at most 8 MiB, so pause between questions to limit the load.
#[derive(Debug)]
#[must_use = "its questions must be asked, and it must be concluded"]
pub struct Comparison {
    copy: CopyStamp,
    basis: Superseded,
    depth: Depth,
    coverage: Coverage,
    nonce: [u64; 2],
    tasks: VecDeque<Task>,
    /// The question that has no response yet, and its extents.
    open: Option<(Bytes, Vec<Extent>)>,
    /// The files that the owner's declaration exempts.
    exempt: BTreeSet<String>,
    /// False if the owner's offsets may name other records than this copy's.
    trusts_retention: bool,
    /// A failed comparison stays failed.
    failure: Option<Keep>,
    compared: u64,
}

impl Comparison {
    pub(crate) fn start<D: Disk>(
        copy: &CopyStamp,
        storage: &PartitionStorage<D>,
        basis: Superseded,
        depth: Depth,
        nonce: u64,
    ) -> Result<Self, Keep> {
        let returns = storage.returns();
        let area = storage.area_of(copy)?;
        let files = storage.broker_files(&area.dir(&Place::of(copy))).map_err(|why| match why {
            ListError::Io(why) => Keep::Disk(why.to_string()),
            why => uncovered(&basis, Gap::Incomparable(why.to_string())),
        })?;
        let history = storage.history(copy).map_err(|why| Keep::Disk(why.to_string()))?;
        let last_used_in = history.map_or(copy.placed.epoch, |history| history.epoch);
        // After a forced move or a restore, the owner may have started again without this copy's records. A copy in the
        // trash was already shown to be an ancestor of an owner's.
        let trusts_retention =
            area == Area::Trash || !basis.is_forced && last_used_in == basis.state.state_epoch;
        let mut comparison = Self {
            copy: copy.clone(),
            basis,
            tasks: tasks(&files, &depth),
            depth,
            coverage: Coverage { area, files, returns },
            nonce: [nonce, 0],
            open: None,
            exempt: BTreeSet::new(),
            trusts_retention,
            failure: None,
            compared: 0,
        };
        comparison.prepare()?;
        Ok(comparison)
    }

    /// The node that must respond. It is this one if the partition has moved back.
    #[must_use]
    pub const fn owner(&self) -> &Owner {
        &self.basis.owner
    }

    /// The next question, or `None` if the comparison has ended. It stays the same until it has a response.
    #[must_use]
    pub fn question(&self) -> Option<Bytes> {
        self.open.as_ref().map(|(question, _)| question.clone())
    }

    /// The number of bytes that were found equal so far.
    #[must_use]
    pub const fn compared(&self) -> u64 {
        self.compared
    }

    pub(crate) const fn area(&self) -> Area {
        self.coverage.area
    }

    /// Compares the owner's response with the old copy.
    ///
    /// # Errors
    /// [`Keep`], which ends the comparison. [`Keep::Uncovered`] names the first difference.
    pub fn receive<D: Disk>(
        &mut self,
        storage: &PartitionStorage<D>,
        response: &[u8],
    ) -> Result<(), Keep> {
        let result = self.check(storage, response).and_then(|()| self.prepare());
        if let Err(why) = &result {
            self.failure.get_or_insert_with(|| why.clone());
            self.tasks.clear();
        }
        result
    }

    /// Issues the permit for [`PartitionStorage::trash`], or for [`PartitionStorage::reap`] if the copy is in the trash.
    /// Use it immediately, because the owner can lose bytes at any time.
    ///
    /// # Errors
    /// [`Keep`] if a question is open or has failed, or if the copy is live again.
    pub fn conclude(self, view: &dyn Metadata, status: &RuntimeStatus) -> Result<Permit, Keep> {
        if let Some(why) = self.failure {
            return Err(why);
        }
        if self.open.is_some() || self.depth != Depth::Full {
            return Err(Keep::NotCompared);
        }
        superseded(&self.copy, view, status)?;
        let Superseded { claim, owner, successor, state, .. } = self.basis;
        let placement = successor.placed.incarnation;
        let proof = Proof::Covered { owner: owner.node, placement, bytes: self.compared };
        Ok(Permit::covered(claim, proof, state, self.coverage))
    }

    /// Opens the next question, if work is left.
    fn prepare(&mut self) -> Result<(), Keep> {
        while let Some(task) = self.tasks.pop_front() {
            let (extents, rest) = self.split(task);
            if let Some(rest) = rest {
                self.tasks.push_front(rest);
            }
            if extents.is_empty() {
                continue;
            }
            let from = if self.depth == Depth::Full { ReadFrom::Device } else { ReadFrom::Cache };
            let subject = Subject::Extents(extents.clone(), from);
            self.nonce[1] += 1;
            self.open = Some((protocol::ask(&self.basis.successor, self.nonce, subject)?, extents));
            break;
        }
        Ok(())
    }

    /// Divides a task into the extents of one question, and the rest.
    fn split(&self, task: Task) -> (Vec<Extent>, Option<Task>) {
        let files = &self.coverage.files;
        match task {
            Task::Extents(extents) => (extents, None),
            Task::Lengths { file } => {
                let end = files.len().min(file + EXTENTS_MAX);
                let rest = (end < files.len()).then_some(Task::Lengths { file: end });
                (files[file..end].iter().map(length_of).collect(), rest)
            }
            Task::Bytes { mut file, mut offset } => {
                let mut extents = Vec::new();
                let mut room = BYTES_MAX;
                while file < files.len() && extents.len() < EXTENTS_MAX && room > 0 {
                    let next = &files[file];
                    if self.exempt.contains(&next.path) {
                        offset = next.len;
                    } else {
                        let len = room.min(next.len - offset);
                        extents.push(Extent { file: next.clone(), bytes: offset..offset + len });
                        offset += len;
                        room -= len;
                    }
                    if offset == next.len {
                        file += 1;
                        offset = 0;
                    }
                }
                (extents, (file < files.len()).then_some(Task::Bytes { file, offset }))
            }
        }
    }

    /// A restored placement may be outdated, and name a node that has since given the partition away. A copy in the trash
    /// then waits there for the repair. Once it has left the trash, the owner's retention could never release it again.
    fn without_owners_copy(&self) -> Keep {
        let is_restored = self.basis.successor.placed.epoch != self.basis.state.state_epoch;
        if is_restored && self.coverage.area == Area::Trash {
            let owner = &self.basis.owner.node;
            return Keep::NoOwner(format!("the restored owner {owner} has no copy"));
        }
        uncovered(&self.basis, Gap::NoCopy)
    }

    fn check<D: Disk>(
        &mut self,
        storage: &PartitionStorage<D>,
        response: &[u8],
    ) -> Result<(), Keep> {
        let (question, extents) = self.open.take().ok_or(Keep::StrangeReply)?;
        let findings = match protocol::report(&question, response)? {
            Report::Extents(findings) if findings.len() == extents.len() => findings,
            Report::NoCopy => return Err(self.without_owners_copy()),
            Report::BadDeclaration(why) => {
                return Err(uncovered(&self.basis, protocol::bad_declaration(why)));
            }
            Report::Extents(_) | Report::Files(_) => return Err(Keep::StrangeReply),
        };
        let dir = self.coverage.area.dir(&Place::of(&self.copy));
        for (extent, finding) in extents.into_iter().zip(findings) {
            let file = extent.file.path.clone();
            let gap = match finding {
                Finding::Expired if !self.trusts_retention => Gap::Expired { file },
                Finding::Ignored | Finding::Expired => {
                    self.exempt.insert(file);
                    continue;
                }
                // The declaration was withdrawn after some bytes of this file were skipped.
                _ if self.exempt.contains(&file) => return Err(Keep::Changed),
                Finding::Present(None) if extent.bytes.is_empty() => continue,
                Finding::Present(theirs) => {
                    let own = storage.hash(&dir, &file, extent.bytes.clone(), ReadFrom::Cache);
                    if theirs == Some(own.map_err(|why| Keep::Disk(why.to_string()))?) {
                        self.compared += extent.len();
                        continue;
                    }
                    if extent.len() > 1 {
                        // Invariant: a mismatch fails the comparison, even if the search for its offset finds none.
                        self.failure = Some(Keep::Changed);
                        self.tasks = [Task::Extents(parts_of(&extent))].into();
                        return Ok(());
                    }
                    Gap::Differs { file, offset: extent.bytes.start }
                }
                Finding::Missing => Gap::Missing { file },
                Finding::Shorter(offset) => Gap::Shorter { file, offset },
                Finding::Unreadable(why) => Gap::Unusable { file, why },
            };
            self.failure = None;
            return Err(uncovered(&self.basis, gap));
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}

fn uncovered(basis: &Superseded, gap: Gap) -> Keep {
    Keep::Uncovered { owner: basis.owner.node.clone(), gap }
}

fn tasks(files: &[BrokerFile], depth: &Depth) -> VecDeque<Task> {
    let lengths = || Task::Lengths { file: 0 };
    let bytes = Task::Bytes { file: 0, offset: 0 };
    match depth {
        Depth::Full => {
            let total = files.iter().map(|file| file.len).fold(0, u64::saturating_add);
            if files.len() <= EXTENTS_MAX && total <= BYTES_MAX {
                return [bytes].into();
            }
            // The first check of the lengths saves reading a copy that is too short. The second notices a file that the
            // owner has lost while the others were compared.
            [lengths(), bytes, lengths()].into()
        }
        Depth::Spot(gap) => {
            let suspect = gap.as_ref().and_then(|gap| extent_at(gap, files));
            let tails = files.iter().rev().take(TAILS).rev().map(Extent::tail);
            let mut tasks = VecDeque::from([Task::Extents(suspect.into_iter().collect())]);
            tasks.extend((files.len() > TAILS).then(lengths));
            tasks.push_back(Task::Extents(tails.collect()));
            tasks
        }
    }
}

fn length_of(file: &BrokerFile) -> Extent {
    Extent { file: file.clone(), bytes: 0..0 }
}

/// The byte that differed in an earlier comparison.
fn extent_at(gap: &Gap, files: &[BrokerFile]) -> Option<Extent> {
    let Gap::Differs { file, offset } = gap else { return None };
    let file = files.iter().find(|it| it.path == *file && *offset < it.len)?;
    Some(Extent { file: file.clone(), bytes: *offset..offset + 1 })
}

/// Divides an extent that differs, to find the first offset at which it does.
fn parts_of(extent: &Extent) -> Vec<Extent> {
    let step = extent.len().div_ceil(16);
    let starts = (0..16).map(|part| extent.bytes.start + part * step);
    let part = |start: u64| Extent {
        file: extent.file.clone(),
        bytes: start..extent.bytes.end.min(start + step),
    };
    starts.take_while(|start| *start < extent.bytes.end).map(part).collect()
}
