//! The replies to recent requests, so that a retry is not executed again (Raft dissertation 6.3).
//!
//! Invariant: a request is remembered for its whole retry window. A full table rejects new requests instead of
//! forgetting old ones. Every replica must decide alike, so the constants here are part of the format.

use crate::application::RequestId;
use bytes::Bytes;
use holdfast_consensus::types::Micros;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const CAPACITY_BYTES: usize = 256 << 20;
/// What a record is charged in addition to its result.
const RECORD_BYTES: usize = 128;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) expires: Micros,
    /// Detects an id that is reused for another command.
    pub(crate) command_hash: u64,
    pub(crate) result: Bytes,
}

#[derive(Clone, Default)]
struct Shard {
    records: BTreeMap<RequestId, Record>,
    by_expiry: BTreeSet<(Micros, RequestId)>,
}

/// The shards are copied on write, so that a clone for a checkpoint is cheap.
#[derive(Clone, Default, Deserialize)]
#[serde(from = "Vec<(RequestId, Record)>")]
pub(crate) struct Requests {
    shards: BTreeMap<u8, Arc<Shard>>,
    bytes: usize,
    /// No record expires before this time.
    next_expiry: Micros,
    /// The records that were added or removed since this was last emptied. Only a database keeps it.
    pub(crate) changed: Option<Vec<(Micros, RequestId)>>,
}

fn shard_of(id: RequestId) -> u8 {
    crc32c::crc32c(&id.0).to_le_bytes()[0]
}

impl Requests {
    pub(crate) fn get(&self, id: RequestId) -> Option<&Record> {
        self.shards.get(&shard_of(id))?.records.get(&id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RequestId, &Record)> {
        self.shards.values().flat_map(|shard| &shard.records)
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.bytes >= CAPACITY_BYTES
    }

    pub(crate) fn insert(&mut self, id: RequestId, record: Record) {
        self.bytes += RECORD_BYTES + record.result.len();
        self.next_expiry = self.next_expiry.min(record.expires);
        self.changed.iter_mut().for_each(|changed| changed.push((record.expires, id)));
        let shard = Arc::make_mut(self.shards.entry(shard_of(id)).or_default());
        shard.by_expiry.insert((record.expires, id));
        shard.records.insert(id, record);
    }

    pub(crate) fn map_results(&mut self, convert: impl Fn(&Bytes) -> Bytes) {
        for shard in std::mem::take(self).shards.into_values() {
            for (id, record) in &shard.records {
                self.insert(*id, Record { result: convert(&record.result), ..*record });
            }
        }
    }

    /// Removes the records that expired before `now`.
    pub(crate) fn expire(&mut self, now: Micros) {
        if now <= self.next_expiry {
            return;
        }
        self.next_expiry = Micros::MAX;
        for shard in self.shards.values_mut() {
            while let Some(&(expires, id)) = shard.by_expiry.first() {
                if now <= expires {
                    self.next_expiry = self.next_expiry.min(expires);
                    break;
                }
                let shard = Arc::make_mut(shard);
                shard.by_expiry.pop_first();
                self.changed.iter_mut().for_each(|changed| changed.push((expires, id)));
                let record = shard.records.remove(&id);
                self.bytes -= record.map_or(0, |record| RECORD_BYTES + record.result.len());
            }
        }
    }
}

impl From<Vec<(RequestId, Record)>> for Requests {
    fn from(records: Vec<(RequestId, Record)>) -> Self {
        let mut requests = Self::default();
        records.into_iter().for_each(|(id, record)| requests.insert(id, record));
        requests
    }
}

impl Serialize for Requests {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let count = self.shards.values().map(|shard| shard.records.len()).sum();
        let mut list = serializer.serialize_seq(Some(count))?;
        self.iter().try_for_each(|record| list.serialize_element(&record))?;
        list.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_keeps_its_records_until_they_expire() {
        let (mut requests, result) = (Requests::default(), Bytes::from(vec![0; 1 << 20]));
        for expires in 1..=256 {
            assert!(!requests.is_full());
            let record = Record { expires, command_hash: 0, result: result.clone() };
            requests.insert(RequestId::new(expires.into()), record);
        }
        requests.expire(1);
        let copy = requests.clone();
        requests.expire(2);
        assert!(copy.is_full() && copy.get(1.into()).is_some());
        assert!(!requests.is_full() && requests.get(1.into()).is_none());
        assert!(requests.get(2.into()).is_some());
    }
}
