//! Scripted runs in which checkpoints release the log and snapshots are written only for peers, as on a real node.

use crate::world::script::Script;

impl Script {
    /// Processes that start from now on manage their disk space, and write snapshots on demand.
    pub fn allow_snapshots_on_demand(&mut self) {
        self.world.subject.has_store_reserves = true;
        self.world.has_snapshots_on_demand = true;
    }
}
