//! A view that stays at one state, for a listing that takes several reads.

use super::{ReadError, View};
use crate::reader::Reader;
use crate::store::Store;
use std::fmt;
use std::sync::Arc;

pub(super) struct Pin {
    reader: Arc<Reader>,
    /// Keeps the file open if a compaction replaces it.
    store: Arc<Store>,
    generation: u64,
    /// The store's churn when the state was pinned.
    churn: u64,
}

impl fmt::Debug for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "pinned at {}", self.reader.header.last)
    }
}

impl Pin {
    /// The pinned state, if its store is still that of the current `generation`.
    pub(super) fn reader(&self, generation: u64) -> Result<Arc<Reader>, ReadError> {
        if generation != self.generation {
            let why = "it was reopened or replaced during the read".to_owned();
            return Err(ReadError::Closed { generation: self.generation, why });
        }
        Ok(Arc::clone(&self.reader))
    }
}

impl View {
    /// A view whose reads of keys, topics, links, partitions and streams all see the current state. The store cannot
    /// reuse the pages of that state, so drop the view once it [is outgrown](Self::is_outgrown).
    ///
    /// # Errors
    /// [`ReadError::Closed`].
    pub fn pinned(&self) -> Result<Self, ReadError> {
        let (generation, _, store, _) = self.open_store()?;
        let pin = Pin { reader: store.read(), churn: store.pacer.churn(), store, generation };
        Ok(Self { slot: Arc::clone(&self.slot), pin: Some(Arc::new(pin)) })
    }

    /// True if this view is pinned, and later writes have used up the disk space that the store allows for a scan.
    #[must_use]
    pub fn is_outgrown(&self) -> bool {
        self.pin.as_ref().is_some_and(|pin| {
            let pacer = &pin.store.pacer;
            pacer.churn() - pin.churn > pacer.allowance()
        })
    }
}
