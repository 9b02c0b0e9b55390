//! Where a restored log continues, and the rows that record the restore.
//!
//! Revisions, ETags, fencing tokens, sessions and incarnations are all log indexes. The history that was lost may have
//! issued any number of them after the image was taken, and so may an earlier restore of the same image. Only the
//! clock orders those histories, so the log continues at an index that grows with the time.

use super::BackupError;
use crate::command::kind;
use crate::header::Header;
use crate::mvcc::layout::{self, Section, Version};
use crate::mvcc::{Gaps, Head};
use crate::records::TableId;
use crate::rules::KV_RESERVED;
use holdfast_consensus::fault::StoreFault;
use std::collections::BTreeMap;

/// Rows of the `kv` table that replace or join those of an image, by full key.
pub(super) type Edits = BTreeMap<Vec<u8>, Vec<u8>>;

/// Collects the rows that the edits depend on while an image is read.
#[derive(Default)]
pub(super) struct EditPlanner {
    head: Option<Vec<u8>>,
    gaps: Option<Vec<u8>>,
}

impl EditPlanner {
    /// Inspects a verified row.
    pub(super) fn observe(&mut self, table: TableId, key: &[u8], value: &[u8]) {
        if table != TableId::Kv || !key.starts_with(KV_RESERVED) {
            return;
        }
        if *key == Section::Head.prefix()[1..] {
            self.head = Some(value.to_vec());
        } else if *key == Section::Gaps.prefix()[1..] {
            self.gaps = Some(value.to_vec());
        }
    }

    /// The rows that turn the state with the header `old` into that with the header `new`.
    pub(super) fn edits(self, old: &Header, new: &Header) -> Result<Edits, BackupError> {
        let (mut edits, index) = (Edits::new(), new.last.index.0);
        // While history is off, a client may have written a key with the name of the head.
        let is_head = |row: &Vec<u8>| Version::decode(row).is_ok_and(|it| it.id.revision == 0);
        if let Some(head) = self.head.filter(|row| old.newest_type >= kind::MVCC && is_head(row)) {
            let invalid = |e: StoreFault| BackupError::Image(e.to_string());
            let mut head: Head = layout::decode(&head).map_err(invalid)?;
            let gaps = self.gaps.as_deref().map(layout::decode::<Gaps>);
            let rows = head.rows.checked_add(gaps.is_none().into());
            head.rows = rows.ok_or_else(|| BackupError::Image("its row count overflows".into()))?;
            head.revision = index;
            let mut gaps = gaps.transpose().map_err(invalid)?.unwrap_or_default();
            gaps.0.push(old.last.index.0.saturating_add(1)..index);
            edits.insert(Section::Head.prefix(), layout::encode(&head));
            edits.insert(Section::Gaps.prefix(), layout::encode(&gaps));
        }
        Ok(edits)
    }
}
