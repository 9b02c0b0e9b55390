//! What a volume remembers about itself, and its transfer to another node or cluster.

use super::files::{self, Checksummed};
use super::layout::{DATA_DIR, INVENTORY_FILE, VOLUME_FILE};
use super::{PartitionStorage, PlaneError, Volume};
use crate::stamp::{Stamp, is_related};
use holdfast_consensus::ClusterId;
use holdfast_disk::Disk;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The content of the inventory file. Volumes of earlier releases have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inventory {
    /// For each state epoch, the incarnation up to which every placement on this volume has had its directory.
    pub(crate) created: BTreeMap<u64, u64>,
    /// Only release 0.2.0 and earlier use this. It is part of the format.
    inherited: BTreeSet<(u64, u64)>,
    /// Its earlier owners, oldest first. They may take it back.
    ///
    /// Release 0.1.6 has a set here. That has the same encoding, but is written in the order of the ids.
    owners: Vec<(ClusterId, String)>,
}

impl Checksummed for Inventory {
    const MAGIC: [u8; 8] = *b"HFINVENT";
    const WHAT: &'static str = "inventory";
}

impl Inventory {
    fn read(disk: &impl Disk) -> Result<Self, PlaneError> {
        let Some(bytes) = files::read(disk, INVENTORY_FILE)? else { return Ok(Self::default()) };
        Self::decode(&bytes).map_err(|why| {
            PlaneError::Disk(format!(
                "{INVENTORY_FILE} is corrupt ({why}); check that every partition with records has its directory, and \
                 then rename that file"
            ))
        })
    }

    /// True if this placement may have had a directory here. Without a record, any from before a restore may have.
    pub(crate) fn covers(&self, placed: &Stamp, state_epoch: u64) -> bool {
        let through = self.created.get(&placed.epoch);
        through.map_or(placed.epoch != state_epoch, |through| placed.incarnation <= *through)
    }
}

impl<D: Disk> PartitionStorage<D> {
    pub(crate) fn inventory(&self) -> Result<Inventory, PlaneError> {
        Inventory::read(&self.disk)
    }

    /// The other related clusters that have owned this volume, in the order in which they last gave it up.
    #[doc(hidden)]
    pub fn earlier_clusters(&self) -> Result<Vec<ClusterId>, PlaneError> {
        let own = self.volume().cluster;
        let mut clusters = Vec::new();
        for (cluster, _) in self.inventory()?.owners {
            if cluster != own && is_related(cluster, own) {
                move_to_end(&mut clusters, cluster);
            }
        }
        Ok(clusters)
    }

    pub(crate) fn store_inventory(&self, inventory: &Inventory) -> Result<(), PlaneError> {
        Ok(self.replace(DATA_DIR, INVENTORY_FILE, &inventory.encode()?)?)
    }

    /// Like [`PartitionStorage::check`], but also accepts a storage that this node has owned before, or whose owner
    /// `may_inherit` approves.
    #[doc(hidden)]
    pub fn check_heir(
        disk: &D,
        cluster: ClusterId,
        node: &str,
        may_inherit: impl FnOnce(&Volume) -> bool,
    ) -> Result<(), PlaneError> {
        let Err(rejection) = Self::check(disk, cluster, node) else { return Ok(()) };
        let Ok(Some(owner)) = recorded_owner(disk) else { return Err(rejection) };
        let was_owner = Inventory::read(disk)?.owners.contains(&(cluster, node.to_owned()));
        if was_owner || may_inherit(&owner) { Ok(()) } else { Err(rejection) }
    }

    /// Makes this node the owner of an existing storage, after [`PartitionStorage::check_heir`]. The volume keeps its id,
    /// and no copy changes.
    #[doc(hidden)]
    pub fn inherit(disk: D, cluster: ClusterId, node: &str) -> Result<(), PlaneError> {
        let other = recorded_owner(&disk)?.filter(|it| it.cluster != cluster || it.node != node);
        let Some(old) = other else { return Ok(()) };
        let storage = Self::open(disk, old.cluster, &old.node, old.volume)?;
        let mut inventory = storage.inventory()?;
        move_to_end(&mut inventory.owners, (old.cluster, old.node));
        storage.store_inventory(&inventory)?;
        let new = Volume { cluster, node: node.to_owned(), volume: old.volume };
        Ok(storage.replace(DATA_DIR, VOLUME_FILE, &new.encode()?)?)
    }
}

fn move_to_end<T: PartialEq>(list: &mut Vec<T>, item: T) {
    list.retain(|it| *it != item);
    list.push(item);
}

fn recorded_owner(disk: &impl Disk) -> Result<Option<Volume>, PlaneError> {
    let bytes = files::read(disk, VOLUME_FILE)?;
    bytes.map(|it| Volume::decode(&it).map_err(|why| PlaneError::Foreign(why.into()))).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stamp::VolumeId;
    use holdfast_disk::MemDisk;

    #[test]
    fn a_volume_lists_its_owners_in_order() {
        let disk = MemDisk::new();
        let open = |id| PartitionStorage::open(disk.clone(), ClusterId(id), "n1", VolumeId(1));
        open(3).unwrap();
        for id in [1, 2, 1, 4] {
            PartitionStorage::inherit(disk.clone(), ClusterId(id), "n1").unwrap();
        }
        assert_eq!(open(4).unwrap().earlier_clusters().unwrap(), [3, 2, 1].map(ClusterId));
    }

    /// The inventory of release 0.1.6.
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Released {
        created: BTreeMap<u64, u64>,
        inherited: BTreeSet<(u64, u64)>,
        owners: BTreeSet<(ClusterId, String)>,
    }

    impl Checksummed for Released {
        const MAGIC: [u8; 8] = Inventory::MAGIC;
        const WHAT: &'static str = Inventory::WHAT;
    }

    #[test]
    fn this_release_and_the_previous_one_read_the_same_file() {
        let owners = [2, 1].map(|id| (ClusterId(id), "n1".to_owned()));
        let current = Inventory { owners: owners.to_vec(), ..Inventory::default() };
        let released = Released::decode(&current.encode().unwrap()).unwrap();
        assert_eq!(released.owners, BTreeSet::from(owners));
        let upgraded = Inventory::decode(&released.encode().unwrap()).unwrap();
        assert_eq!(upgraded.owners, Vec::from_iter(released.owners));
    }
}
