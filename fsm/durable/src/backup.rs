//! Backups. Their content is the same as that of a checkpoint file.

use crate::advice::Advised;
use crate::application::Application;
use crate::format::{LoadError, MAGIC};
use crate::state::State;
use holdfast_consensus::types::{Index, LogId, Membership, SnapshotMeta};
use std::io;

/// Why a state with additional groups is neither backed up, restored nor recovered.
pub const HAS_GROUPS: &str = "belongs to a cluster with additional Raft groups, whose state would be lost; \
    copy the data of every group through the application instead";

type Snapshot = io::Result<(SnapshotMeta, Vec<u8>)>;

/// A verified backup.
pub struct Backup {
    /// The last entry of its state.
    pub last: LogId,
    /// Distinguishes it from backups of other states.
    pub label: String,
    into_snapshot: Box<dyn FnOnce(Index, Membership) -> Snapshot + Send>,
}

impl Backup {
    /// Decodes a backup. An error continues a sentence that starts with the name of the file.
    pub fn load<A: Application>(bytes: &[u8]) -> Result<Self, Advised<String>> {
        if !bytes.starts_with(&MAGIC) {
            let why = "is not a backup of an application; use a file that `Host::backup` wrote";
            return Err(why.to_owned().into());
        }
        let describe = |error: &LoadError| match error {
            LoadError::Corrupt(_) => {
                format!("{error}; it may be incomplete, so copy it again or use another backup")
            }
            _ => error.to_string(),
        };
        let mut state = State::<A>::load(bytes).map_err(|error| error.advised(describe))?;
        if !state.metadata.groups.is_empty() {
            return Err(HAS_GROUPS.to_owned().into());
        }
        let last = state.metadata.applied;
        let label = format!("{last}-{:032x}", state.metadata.digest);
        let into_snapshot = Box::new(move |index, membership| {
            let metadata = &mut state.metadata;
            (metadata.applied.index, metadata.membership_index) = (index, index);
            metadata.membership = membership;
            Ok((state.metadata.snapshot_meta(), state.serialize()?))
        });
        Ok(Self { last, label, into_snapshot })
    }

    /// Returns the snapshot with which a cluster of these members starts at `index`. Log time and request ids are kept.
    pub fn into_snapshot(self, index: Index, membership: Membership) -> Snapshot {
        (self.into_snapshot)(index, membership)
    }
}
