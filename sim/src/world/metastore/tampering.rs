//! Modifies a row of a store from outside. The store stays internally consistent, so only a
//! comparison with other replicas detects the change. Only scripts do this. In any other run,
//! diverged replicas are a violation.

use crate::check::{Verdict, Violation};
use crate::trace::What;
use crate::world::World;
use crate::world::script::Script;
use holdfast_consensus::fault::StopReason;
use holdfast_fsm::{Command, StoreOptions, altered_store, contradicted};
use std::collections::BTreeMap;

const STORE: &str = "store/meta.redb";

fn script_error(why: impl std::fmt::Display) -> Violation {
    Violation::new("plot", why.to_string())
}

impl World {
    /// Handles the stop of a replica whose store was modified. Its next startup rebuilds the store.
    pub(in crate::world) fn contradicted(&mut self, node: usize, why: &StopReason) -> Verdict {
        let n = &mut self.nodes[node];
        let why = why.to_string();
        contradicted(&n.disk, &why).map_err(script_error)?;
        n.altered = false;
        self.note(Some(node), || {
            What::life("contradicted", format!("stops: {why}. Its next start rebuilds its store"))
        });
        self.crash(node, false);
        Ok(())
    }
}

impl Script {
    /// Modifies a row in a stopped node's store. The store is built from the log of the running
    /// node `like`, with a different command in place of the latest write.
    ///
    /// # Errors
    /// The store cannot be modified.
    pub fn alter_store(&mut self, node: usize, like: usize, command: &Command) -> Verdict {
        let entries = self.entries(like)?;
        let world = &mut self.world;
        let process =
            world.nodes[like].process().ok_or_else(|| script_error("the node is not running"))?;
        let options = StoreOptions::small(process.cluster.0, process.cluster.1);
        let disk = &world.nodes[node].disk;
        let stored = holdfast_fsm::Metastore::inspect(disk, &options).map_err(script_error)?;
        let last = stored.ok_or_else(|| script_error("it has no store"))?.last.index;
        let stored: Vec<_> = entries.into_iter().filter(|entry| entry.id.index <= last).collect();
        let command = command.encode(None).map_err(script_error)?;
        let file = altered_store(&stored, last, &command, options).map_err(script_error)?;
        let mut files: BTreeMap<_, _> = disk.files();
        files.insert(STORE.to_owned(), file);
        let n = &mut world.nodes[node];
        n.disk = n.disk.with_files(files);
        n.altered = true;
        world.is_altered = true;
        world.note(Some(node), || What::fault("altered", "a row of its store is modified"));
        Ok(())
    }
}
