//! What a host knows and says about a data directory that is a copy.
//!
//! The `peers` file reveals a copy only until it is rewritten, which happens once group 0 has passed its rollback
//! check. An additional group may be opened much later, so the file lists the groups that have yet to pass theirs.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The additional groups whose folders were copied with the data directory, and have not been checked since.
pub(crate) struct CopiedGroups(Mutex<BTreeSet<u64>>);

impl CopiedGroups {
    pub(crate) const fn new(groups: BTreeSet<u64>) -> Self {
        Self(Mutex::new(groups))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
         original has run, that can lose acknowledged writes"
    )
}
