//! What the repairs of a partition have decided.

use super::{Codec, stored};
use holdfast_fsm::digest::record_hash;
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{Command, ReadError, View};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const PREFIX: &str = "_holdfast/repairs/";

/// The decisions about one partition. A placement is named by its incarnation. An invalid record counts as none, so
/// the operator is asked again.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Decision {
    /// The placement whose copy the last repair continues from. Its node may have several.
    pub from: Option<u64>,
    /// The other copies that a repair has listed. Their records are served, or the operator has given them up.
    pub settled: BTreeSet<u64>,
}

/// The stored form. A key is too short for every name of a partition, so the value has it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Stored {
    partition: String,
    #[serde(flatten)]
    decision: Decision,
}

impl Codec for Stored {}

fn key(partition: &str) -> String {
    format!("{PREFIX}{:032x}", record_hash(0, partition.as_bytes(), &[]))
}

impl Decision {
    /// The command that stores this record for a partition, such as `orders/0`.
    #[must_use]
    pub fn store(self, partition: &str) -> Command {
        let value = Stored { partition: partition.to_owned(), decision: self }.encode();
        Command::KvPut { key: key(partition).into(), value }
    }

    /// Reads the record of a partition.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(view: &View, partition: &str) -> Result<Self, ReadError> {
        let found = stored(view, &key(partition))?.and_then(|bytes| Stored::decode(&bytes).ok());
        Ok(found.filter(|it| it.partition == partition).unwrap_or_default().decision)
    }

    /// Reads all records, by the names of their partitions.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read_all(view: &View) -> Result<BTreeMap<String, Self>, ReadError> {
        let mut all = BTreeMap::new();
        let mut rows = view.kv_scan(PREFIX.as_bytes(), None, LIST_MAX)?.value;
        while let Some((last, _)) = rows.last() {
            let next = view.kv_scan(PREFIX.as_bytes(), Some(last), LIST_MAX)?.value;
            let page = std::mem::replace(&mut rows, next);
            let valid = page.iter().filter_map(|(_, row)| Stored::decode(&row.value).ok());
            all.extend(valid.map(|it| (it.partition, it.decision)));
        }
        Ok(all)
    }

    /// This record after a repair that lists some copies, and continues from one of them or from none.
    #[must_use]
    pub fn choosing(mut self, from: Option<u64>, listed: impl Iterator<Item = u64>) -> Self {
        self.settled.extend(listed);
        self.settled.retain(|number| Some(*number) != from);
        Self { from, ..self }
    }
}
