//! Runs in which checkpoints release the log and snapshots are written only for peers, as on a real node.

use crate::choices::{Actor, Stream};
use crate::world::World;
use crate::world::script::Script;

/// The place of this decision on a tape.
const PLACE: u64 = 9;

impl World {
    /// A tiny store has no reserve, and so no disk budget that could decide on its snapshots.
    pub(super) fn draw_snapshots_on_demand(&mut self) {
        let is_possible = self.choices.plays_everything() && !self.subject.has_tiny_stores;
        self.choices.enter_at(Stream::Setup, Actor::World, PLACE);
        let is_drawn = self.choices.chance("on-demand", if is_possible { 400 } else { 0 });
        self.choices.leave();
        if is_drawn {
            self.allow_snapshots_on_demand();
        }
    }

    const fn allow_snapshots_on_demand(&mut self) {
        self.subject.has_store_reserves = true;
        self.has_snapshots_on_demand = true;
    }
}

impl Script {
    /// Processes that start from now on manage their disk space, and write snapshots on demand.
    pub const fn allow_snapshots_on_demand(&mut self) {
        self.world.allow_snapshots_on_demand();
    }
}
