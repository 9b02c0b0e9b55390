//! Backups. Their content is the same as that of a snapshot.

use crate::cursor::Input;
use crate::format::LoadError;
use crate::replicated::Replicated;
use crate::state::State;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::types::{Index, LogId, Membership, SnapshotMeta};
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Why a state with additional groups is neither backed up, restored nor recovered.
pub const HAS_GROUPS: &str = "belongs to a cluster with additional Raft groups, whose state would be lost; \
    copy the data of every group through the application instead";

/// Writes the data of a backup with the metadata of this state.
pub(crate) type Content<A> = Box<dyn FnOnce(State<A>, &mut dyn Write) -> io::Result<()> + Send>;
pub(crate) type Loaded<A> = (State<A>, Content<A>);

/// The metadata of a snapshot, and a function that writes its content.
type Snapshot = (SnapshotMeta, Box<dyn FnOnce(&mut dyn Write) -> io::Result<()>>);

/// One request for a backup.
#[derive(Clone, Debug, Default)]
pub struct BackupCall {
    /// A random number that keeps the temporary files of concurrent calls apart.
    pub nonce: u64,
    /// Set once nobody waits for the result. The export of a database then fails at its next write.
    pub is_abandoned: Arc<AtomicBool>,
}

/// A verified backup.
pub struct Backup {
    /// The last entry of its state.
    pub last: LogId,
    /// Distinguishes it from backups of other states.
    pub label: String,
    into_snapshot: Box<dyn FnOnce(Index, Membership) -> Snapshot + Send>,
}

impl Backup {
    /// Verifies a backup. An error continues a sentence that starts with the name of the file.
    pub fn load<A: Replicated>(file: Box<dyn Input>) -> Result<Self, Problem> {
        let describe = |error: &LoadError| {
            match error {
            LoadError::Foreign => {
                "is not a backup of an application; use a file that `Host::backup` or `Builder::create_backup` wrote".to_owned()
            }
            LoadError::Corrupt(_) => {
                format!("{error}; it may be incomplete, so copy it again or use another backup")
            }
            _ => error.to_string(),
        }
        };
        let (mut state, content) = A::load_backup(file).map_err(|error| error.problem(describe))?;
        if !state.metadata.groups.is_empty() {
            return Err(HAS_GROUPS.into());
        }
        let last = state.metadata.applied;
        let label = format!("{last}-{:032x}", state.metadata.digest);
        let into_snapshot = Box::new(move |index, membership| -> Snapshot {
            let metadata = &mut state.metadata;
            metadata.applied.index = index;
            metadata.membership_index = index;
            metadata.membership = membership;
            (metadata.snapshot_meta(), Box::new(move |output| content(state, output)))
        });
        Ok(Self { last, label, into_snapshot })
    }

    /// Returns the snapshot with which a cluster of these members starts at `index`. Log time and request ids are kept.
    pub fn into_snapshot(self, index: Index, membership: Membership) -> Snapshot {
        (self.into_snapshot)(index, membership)
    }
}
