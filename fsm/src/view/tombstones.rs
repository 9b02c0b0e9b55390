//! Which tombstones may go.

use super::{At, ReadError, View, list};
use crate::records::{Stamp, Tombstone, tombstone_key};
use crate::tombstones::Horizon;
use holdfast_command::reap::{REAPED_MAX, Reap};
use holdfast_consensus::Micros;

/// What a look at some tombstones found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reapable {
    /// The entry that removes those that may go; it may name none.
    pub reap: Reap,
    /// The last one that was looked at; `None` if there was none left.
    pub last: Option<Stamp>,
}

impl View {
    /// Looks at the next tombstones behind `after`, as many as an entry can name. They go once they are `keep_ms`
    /// old at the log time `now`, or at that of the last entry if it is later.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn reapable(
        &self,
        keep_ms: u64,
        now: Micros,
        after: Option<&Stamp>,
    ) -> Result<At<Reapable>, ReadError> {
        self.read(|reader, _| {
            let ages = (keep_ms, now.max(reader.header.time));
            let horizon = Horizon::read(&reader.header, ages, |key| reader.get(key))?;
            let after = after.map(tombstone_key);
            let within = after.as_ref().map(|key| &key[1..]);
            let rows = list::<Tombstone>(reader, &[], within, REAPED_MAX)?;
            let last = rows.last().map(|(_, row)| row.stamp.clone());
            let going = rows.into_iter().filter(|(_, row)| horizon.lets_go(row));
            let stamps = going.map(|(_, row)| row.stamp).collect();
            Ok(Reapable { reap: Reap { keep_ms, stamps }, last })
        })
    }
}
