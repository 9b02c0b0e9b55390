//! A start that must be refused, by the code with which a real node starts.

use super::script::Script;
use crate::check::{Verdict, Violation};
use crate::choices::Actor;
use crate::node;
use holdfast_consensus::MemberId;
use holdfast_fsm::explain::Stage;
use holdfast_fsm::startup::Partitions;
use holdfast_log::MemDisk;
use std::collections::BTreeMap;

/// What lies in a data directory instead of what belongs there, and what the start must say to it.
pub struct Misfit {
    /// In words, for the story.
    pub what: &'static str,
    /// Every file of the directory.
    pub files: BTreeMap<String, Vec<u8>>,
    /// The part of the start that refuses.
    pub by: Stage,
    /// Words that the reason must hold.
    pub why: &'static str,
}

impl Script {
    /// Starts a node that is down on other files than its own. Its own are back afterwards.
    ///
    /// # Errors
    /// The property `refused-start` if it starts, refuses for another reason, or changes a byte.
    ///
    /// # Panics
    /// If the node runs.
    pub fn must_refuse(&mut self, node: usize, misfit: &Misfit) -> Verdict {
        if !self.acts(Actor::Node(node), "must-refuse") {
            return Ok(());
        }
        assert!(!self.is_running(node), "the files of a running node cannot be replaced");
        let world = &mut self.world;
        let (own, kept_by) = (world.nodes[node].disk.clone(), world.nodes[node].partitions);
        let disk = MemDisk::from_files(misfit.files.clone());
        let before = disk.files();
        (world.nodes[node].disk, world.nodes[node].partitions) = (disk.clone(), Partitions::Here);
        // An id that no member has: it must not be taken.
        let fresh = MemberId(u64::MAX);
        let n = &world.nodes[node];
        let opened = node::open(n, &world.setup, &world.names, fresh, 0, world.now);
        let mut after = disk.files();
        // The lock is all that a start may leave behind.
        after.retain(|path, _| path != "lock" || before.contains_key(path));
        (world.nodes[node].disk, world.nodes[node].partitions) = (own, kept_by);
        let wrong =
            |found: String| Violation::new("refused-start", format!("{}: {found}", misfit.what));
        let refusal = opened.err().ok_or_else(|| wrong("the member starts".to_owned()))?;
        let why = refusal.to_string();
        if refusal.by() != misfit.by || !why.contains(misfit.why) {
            return Err(wrong(format!("rejected by {:?}, because {why}", refusal.by())));
        }
        if after != before {
            return Err(wrong("the rejected startup modified the directory".to_owned()));
        }
        self.tell(Some(node), &format!("is started with {}, and refuses: {why}", misfit.what));
        Ok(())
    }
}
