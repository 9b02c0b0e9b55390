//! Records *idle* entries, whose command could have changed a key or a topic but did not. A failed
//! compare-and-set is an example. With these notes, a watch can reconstruct changes from the log
//! long after they were applied.
//!
//! The notes are stored in a separate table. It is local to this replica, and is not part of the
//! digest or of snapshots. Most entries take effect and need no note.

use crate::command::kind;
use holdfast_consensus::{Body, Entry};

/// True if the type of this entry changes keys or topics when it has an effect.
pub(crate) fn may_change(entry: &Entry) -> bool {
    const KINDS: [u16; 14] = [
        kind::KV_PUT,
        kind::KV_CAS,
        kind::KV_DELETE,
        kind::ONCE,
        kind::TRANSACTION,
        kind::EXPIRE,
        kind::CREATE_TOPIC,
        kind::DELETE_TOPIC,
        kind::ALTER_TOPIC,
        kind::ADD_SCHEMA,
        kind::CREATE_WHOLE_TOPIC,
        kind::CREATE_CHILD,
        kind::MVCC,
        kind::CHECKED_TOPIC,
    ];
    let Body::Command(bytes) = &entry.body else { return false };
    bytes.first_chunk().is_some_and(|kind| KINDS.contains(&u16::from_le_bytes(*kind)))
}
