//! What the repairs of a partition have decided.

use super::{Codec, stored};
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{ReadError, View};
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

impl Codec for Decision {}

impl Decision {
    /// The key of the record of a partition, such as `orders/0`.
    #[must_use]
    pub fn key(partition: &str) -> String {
        format!("{PREFIX}{partition}")
    }

    /// Reads the record of a partition.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(view: &View, partition: &str) -> Result<Self, ReadError> {
        let bytes = stored(view, &Self::key(partition))?;
        Ok(bytes.and_then(|bytes| Self::decode(&bytes).ok()).unwrap_or_default())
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
            for (key, row) in std::mem::replace(&mut rows, next) {
                let partition = String::from_utf8_lossy(&key[PREFIX.len()..]).into_owned();
                all.insert(partition, Self::decode(&row.value).unwrap_or_default());
            }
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
