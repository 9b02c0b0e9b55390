//! What reads of the history and of leases must return.

use super::History;
use crate::model::Model;
use crate::model::limits::require;
use holdfast_consensus::Micros;
use holdfast_fsm::mvcc::{EventPage, Head, Lease, LeaseId, LeaseStatus, Rejection};
use std::collections::BTreeSet;

impl History {
    /// The number of rows in each directory. The head is in none.
    pub(in crate::model) fn rows(&self) -> [(&'static str, usize); 6] {
        let keys = &self.latest().keys;
        let changed = BTreeSet::from_iter(self.stored.iter().map(|it| &it.event.key));
        [
            ("", 1 + usize::from(self.skips > 0)),
            ("change", self.stored.len()),
            ("deleted", changed.into_iter().filter(|key| !keys.contains_key(*key)).count()),
            ("due", self.leases.len()),
            ("lease", self.leases.len()),
            ("leased", keys.values().filter(|it| it.lease != 0).count()),
        ]
    }

    /// The leases in the order in which they expire.
    pub(in crate::model) fn expiring(&self) -> Vec<(Micros, LeaseId)> {
        let mut due = Vec::from_iter(self.leases.iter().map(|(id, it)| (it.expires, *id)));
        due.sort_by_key(|(expires, id)| (*expires, id.cast_unsigned()));
        due
    }

    pub(in crate::model) fn page(&self, from: u64, to: u64) -> Result<EventPage, Rejection> {
        require(from > self.trimmed, Rejection::Compacted)?;
        let through = to.min(self.latest().number);
        Ok(EventPage { from, through, events: self.events(from, through).cloned().collect() })
    }

    pub(in crate::model) fn lease_status(&self, id: LeaseId, now: Micros) -> LeaseStatus {
        let (latest, keys) = (self.latest(), if id == 0 { Vec::new() } else { self.keys_of(id) });
        let lease = self.leases.get(&id).map(|it| Lease {
            ttl: it.ttl,
            expires_at: it.expires,
            attached: it.grown,
            keys: keys.len() as u64,
            bytes: keys.iter().map(|key| (key.len() + latest.keys[key].value.len()) as u64).sum(),
        });
        LeaseStatus { revision: latest.number, now, lease, keys }
    }
}

impl Model {
    /// The extent of the history, or `None` while it is off.
    #[must_use]
    pub fn head(&self) -> Option<Head> {
        self.history.as_ref().map(|it| Head {
            revision: it.latest().number,
            floor: it.floor,
            trimmed: it.trimmed,
            bytes: it.bytes_from(0),
            leases: it.leases.len() as u64,
            rows: it.rows().iter().map(|(_, rows)| *rows as u64).sum(),
        })
    }
}
