//! What a host knows and says about a data directory that is a copy.
//!
//! A member counts as a copy until it has stored its [floor](VoteFloor). The `peers` file reveals a copy only until it is
//! rewritten, which happens once group 0 has done so. An additional group may be opened much later, so the file lists the
//! groups that still count as copies.

use holdfast_consensus::core::Core;
use holdfast_consensus::duty::rollback::VoteFloor;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// How far the check of a copy has come.
enum Stage {
    Unopened,
    /// It waits for these voters.
    Waiting(Vec<String>),
    Running(VoteFloor),
}

/// The groups whose members count as copies.
pub(crate) struct CopiedGroups(Mutex<BTreeMap<u64, Stage>>);

impl CopiedGroups {
    pub(crate) fn new(groups: BTreeSet<u64>) -> Self {
        Self(Mutex::new(groups.into_iter().map(|group| (group, Stage::Unopened)).collect()))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Stage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn contains(&self, group: u64) -> bool {
        self.lock().contains_key(&group)
    }

    /// All but group 0.
    pub(crate) fn additional(&self) -> BTreeSet<u64> {
        self.lock().keys().copied().filter(|group| *group > 0).collect()
    }

    /// Keeps only these groups.
    pub(crate) fn retain(&self, groups: &BTreeSet<u64>) {
        self.lock().retain(|group, _| groups.contains(group));
    }

    pub(crate) fn set_awaited(&self, group: u64, voters: Vec<String>) {
        self.lock().insert(group, Stage::Waiting(voters));
    }

    /// Why the group does not start, if it waits for voters.
    pub(crate) fn waiting_reason(&self, group: u64) -> Option<String> {
        match self.lock().get(&group)? {
            Stage::Waiting(voters) => Some(waiting_reason(voters)),
            Stage::Unopened | Stage::Running(_) => None,
        }
    }

    /// Records the result of a rollback check. A member without a floor is no copy.
    pub(crate) fn set_floor(&self, group: u64, floor: Option<VoteFloor>) {
        match floor {
            Some(floor) => self.lock().insert(group, Stage::Running(floor)),
            None => self.lock().remove(&group),
        };
    }

    pub(crate) fn floor(&self, group: u64) -> Option<VoteFloor> {
        match self.lock().get(&group)? {
            Stage::Running(floor) => Some(*floor),
            Stage::Unopened | Stage::Waiting(_) => None,
        }
    }

    /// Forgets a copy whose disk has reached its floor.
    pub(crate) fn on_progress(&self, group: u64, core: &Core) {
        if self.floor(group).is_some_and(|floor| core.has_stored(floor)) {
            self.set_floor(group, None);
        }
    }
}

/// Returns a message that names the voters for which a copy waits, and explains how to start without them.
pub(crate) fn waiting_reason(voters: &[String]) -> String {
    let awaited =
        if voters.is_empty() { "the other members".to_owned() } else { voters.join(", ") };
    format!(
        "this data directory is a copy, and waits for {awaited} to confirm that it has lost no vote and no \
         acknowledged write. Start them. If they cannot return, and you are sure that the original has not run since it \
         was copied, stop this node, remove the file `peers` from the directory, and start the node again. If the \
         original has run, that can lose acknowledged writes. A directory also counts as a copy if that file is damaged"
    )
}
