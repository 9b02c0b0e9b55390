//! One small record per additional Raft group, which the host keeps in the state machine of group
//! 0. Applications do not need this module.

use crate::{encoding, entry};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The payload of a registry entry.
#[derive(Serialize, Deserialize)]
pub(crate) struct Replace {
    pub(crate) group: u64,
    pub(crate) expected: Option<Bytes>,
    pub(crate) value: Bytes,
}

/// Returns an entry that sets a group's record to `value` if the record equals `expected`. `None`
/// expects that the group has no record.
#[must_use]
pub fn replace(group: u64, expected: Option<Bytes>, value: Bytes, request_id: u128) -> Bytes {
    let header = entry::header(entry::REGISTRY, request_id);
    encoding::append("record", header, &Replace { group, expected, value })
        .expect("integers and bytes can always be encoded")
        .into()
}

/// True if the result of a [`replace`] entry reports that the record was set.
#[must_use]
pub fn was_replaced(result: &[u8]) -> bool {
    entry::reply(&true) == result
}
