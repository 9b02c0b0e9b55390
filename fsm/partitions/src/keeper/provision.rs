//! Finds or creates the directory of each copy that the metadata places on this volume.
//!
//! Invariant: an owner gets an empty directory only for a placement that never had one. Otherwise it would acknowledge
//! the offsets of the missing records again.

use super::{Event, Host, PassError, Reconciler};
use crate::guard::Keep;
use crate::metadata::Metadata;
use crate::plane::{Place, PlaneError};
use crate::stamp::CopyStamp;
use holdfast_consensus::ClusterId;
use holdfast_disk::Disk;
use std::collections::BTreeMap;

/// A copy that this node should have.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// Its stamp.
    pub copy: CopyStamp,
    /// The number of records that it had when this node took over. `None` for the target of a move.
    pub length: Option<u64>,
}

/// The copies that have no directory after a pass.
#[derive(Debug, Default)]
pub struct Shortfall {
    /// Their records are missing, so an operator must decide.
    pub lost: Vec<CopyStamp>,
    /// The number that are left for a later pass.
    pub pending: u64,
    /// The first error.
    pub failed: Option<PlaneError>,
}

/// The copies on the disk, including the trash, by topic incarnation and partition. Each has a flag that is true if it is
/// in the trash for another reason than a move.
type Stock = BTreeMap<(u64, u32), Vec<(CopyStamp, bool)>>;

enum Source {
    Present,
    Adopt(Place),
    Empty,
    Lost,
}

/// The most directories that are created before the inventory is stored. If a crash loses the record of a directory,
/// a later loss of that directory goes unnoticed, so this window must not grow with the pass.
const UNRECORDED_MAX: usize = 256;

impl<D: Disk, M: Metadata, H: Host> Reconciler<D, M, H> {
    /// Adopts the directories that exist for these copies, and creates at most `creates` others. `wanted` must have
    /// every copy of this node that is not newer than its newest.
    ///
    /// For the copy of a revived topic, `origin_of` returns its stamp with the earlier topic,
    /// whose directories it continues. If a repair has chosen a copy, that stamp has the incarnation of its placement.
    /// A new placement continues only from the copies of the clusters that `is_ours` approves.
    #[doc(hidden)]
    pub fn provide(
        &self,
        mut wanted: Vec<Wanted>,
        mut creates: usize,
        origin_of: &dyn Fn(&CopyStamp) -> CopyStamp,
        is_ours: &dyn Fn(ClusterId) -> bool,
    ) -> Result<Shortfall, PassError> {
        let (epoch, stored) = (self.current_epoch()?, self.storage.inventory()?);
        let live =
            BTreeMap::from_iter(self.storage.list()?.into_iter().map(|it| (it.place, it.stamp)));
        let stock = self.stock(live.values().flatten())?;
        let (mut inventory, mut result) = (stored.clone(), Shortfall::default());
        let mut unrecorded = 0;
        wanted.sort_by_key(|it| it.copy.age());
        for wanted @ Wanted { copy, length } in &wanted {
            let (place, is_inherited) = (Place::of(copy), copy.placed.epoch != epoch);
            let origin = origin_of(copy);
            let source = match live.get(&place) {
                Some(Ok(found)) if found == copy => Source::Present,
                Some(_) => Source::Adopt(place.clone()),
                None => {
                    let may_have_existed = stored.covers(&copy.placed, epoch);
                    self.source(&stock, wanted, &origin, may_have_existed, is_ours)
                }
            };
            let is_usable = match source {
                Source::Present => Ok(true),
                Source::Lost => Ok(false),
                _ if result.failed.is_some() || self.status().shutting_down => Err(None),
                Source::Adopt(from) => self.adopt(&from, &origin, copy),
                Source::Empty if creates == 0 => Err(None),
                Source::Empty => {
                    creates -= 1;
                    unrecorded += 1;
                    self.make(copy).map(|()| true).map_err(Some)
                }
            };
            match is_usable {
                Err(why) => {
                    (result.pending, result.failed) = (result.pending + 1, result.failed.or(why))
                }
                Ok(false) if length.is_some() => result.lost.push(copy.clone()),
                Ok(_) => {}
            }
            // The placements of an earlier epoch may come in several passes, so no record is started for them.
            if result.pending == 0
                && (!is_inherited || stored.created.contains_key(&copy.placed.epoch))
            {
                let through = inventory.created.entry(copy.placed.epoch).or_default();
                *through = copy.placed.incarnation.max(*through);
            }
            if unrecorded == UNRECORDED_MAX {
                unrecorded = 0;
                result.failed = result.failed.or(self.storage.store_inventory(&inventory).err());
            }
        }
        if inventory != stored {
            result.failed = result.failed.or(self.storage.store_inventory(&inventory).err());
        }
        Ok(result)
    }

    fn stock<'a>(&self, live: impl Iterator<Item = &'a CopyStamp>) -> Result<Stock, PlaneError> {
        let trashed = self.storage.trashed()?.into_iter();
        let trashed = trashed
            .filter_map(|it| Some((it.copy?.ok()?, it.reason.is_ok_and(|why| !why.has_moved()))));
        let mut stock = Stock::new();
        for (copy, is_deleted) in live.map(|it| (it.clone(), false)).chain(trashed) {
            stock
                .entry((copy.topic.incarnation, copy.partition))
                .or_default()
                .push((copy, is_deleted));
        }
        Ok(stock)
    }

    /// Decides where the directory of a copy comes from, if there is none in its place.
    fn source(
        &self,
        stock: &Stock,
        Wanted { copy, length }: &Wanted,
        origin: &CopyStamp,
        may_have_existed: bool,
        is_ours: &dyn Fn(ClusterId) -> bool,
    ) -> Source {
        let related = [copy, origin].into_iter().flat_map(|of| {
            let found = stock.get(&(of.topic.incarnation, of.partition)).into_iter().flatten();
            found.filter(move |(found, _)| found.has_partition_of(of))
        });
        match (related.clone().find(|(it, _)| it.age() == copy.age()), length) {
            // A restore has undone its deletion. After a move, another node has the later records instead.
            (Some((_, true)), _) => Source::Adopt(Place::of(copy)),
            (_, None) => Source::Empty,
            // The placement starts without the previous owner's records, so it continues from any that are here.
            (None, Some(0)) if !may_have_existed => {
                let is_chosen = |it: &CopyStamp| it.placed.incarnation == origin.placed.incarnation;
                related
                    .map(|(it, _)| it)
                    .filter(|it| it.age() < copy.age() && is_ours(it.cluster()))
                    .filter(|it| is_chosen(it) || !self.storage.is_unused(&Place::of(it)))
                    .max_by_key(|it| (is_chosen(it), it.age()))
                    .map_or(Source::Empty, |it| Source::Adopt(Place::of(it)))
            }
            _ => Source::Lost,
        }
    }

    /// Returns false if the directory is not a copy of this partition. Fails without an error while it has a writer.
    fn adopt(
        &self,
        from: &Place,
        origin: &CopyStamp,
        copy: &CopyStamp,
    ) -> Result<bool, Option<PlaneError>> {
        match self.storage.adopt(from, [origin, copy]) {
            Ok(()) => self.host.done(Event::PutBack(&Place::of(copy))),
            Err(Keep::InUse) => return Err(None),
            Err(Keep::Disk(why)) => return Err(Some(PlaneError::Disk(why))),
            // The sweep reports the directory.
            Err(_) if *from == Place::of(copy) => return Ok(false),
            Err(why) => return Err(Some(PlaneError::Disk(format!("cannot adopt {from}: {why}")))),
        }
        Ok(true)
    }
}
