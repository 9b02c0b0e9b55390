//! The changes of an open transaction, which no reader sees yet.

use super::overlay::{Layer, Row};
use super::queue::chunk::{self, Chunk, Packer};
use super::queue::{self, Extent, Id};
use holdfast_consensus::fault::StoreFault;

fn disorder() -> StoreFault {
    StoreFault::Untrusted("the changes of its revision history are out of order".to_owned())
}

#[derive(Debug)]
pub(crate) struct Draft {
    layer: Layer,
    /// The newest rows of the queue. They move into the layer when they have filled a chunk.
    open: Packer,
    /// The queue after these changes. Only [`Draft::EMPTY`] has none.
    extent: Option<Extent>,
    /// The size of the rows that were removed from the queue.
    trimmed: u64,
}

impl Draft {
    pub(crate) const EMPTY: &Self =
        &Self { layer: Layer::EMPTY, open: Packer::EMPTY, extent: None, trimmed: 0 };

    /// Starts a transaction on a state whose queue has this extent.
    pub(crate) const fn new(extent: Extent) -> Self {
        Self { layer: Layer::EMPTY, open: Packer::EMPTY, extent: Some(extent), trimmed: 0 }
    }

    pub(crate) const fn layer(&self) -> &Layer {
        &self.layer
    }

    pub(super) const fn extent(&self) -> Option<Extent> {
        self.extent
    }

    pub(super) fn open_chunk(&self) -> Chunk<'_> {
        self.open.chunk()
    }

    /// An estimate of the memory that the changes take.
    pub(crate) const fn bytes(&self) -> usize {
        self.layer.bytes() + self.open.bytes()
    }

    /// The size of the rows that were removed from the queue. They take no memory here, but they were read.
    pub(crate) const fn trimmed(&self) -> u64 {
        self.trimmed
    }

    /// See [`Layer::cost`].
    pub(crate) const fn cost(&self) -> u64 {
        self.layer.cost() + 2 * self.open.bytes() as u64
    }

    /// Changes a row of the map or a note, and returns this transaction's earlier row for the key.
    pub(crate) fn insert(&mut self, row: Row) -> Option<Row> {
        self.layer.insert(row)
    }

    /// Adds a row that does not exist yet, to the queue if it belongs there. It adds `hash` to the digest.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8], hash: u128) -> Result<(), StoreFault> {
        match queue::id_of_row(key, value) {
            Some(id) => drop(self.append(id, |out| out.extend_from_slice(value))?),
            // History starts only while no client has such a key. The extent would hide it.
            None if queue::id_of(key).is_some() && self.extent.is_some_and(|it| it.is_used()) => {
                return Err(disorder());
            }
            None => drop(self.insert(Row::record(key, value, hash))),
        }
        Ok(())
    }

    /// Adds a row to the queue, and returns its value. `encode` appends that value to its argument.
    pub(crate) fn append(
        &mut self,
        id: Id,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<&[u8], StoreFault> {
        if self.open.bytes() >= chunk::PAGE_BYTES {
            self.close_chunk();
        }
        let extent = self.extent.get_or_insert_default();
        if id < extent.end {
            return Err(disorder());
        }
        let value = self.open.push(id, encode);
        extent.push(id, value.len());
        Ok(value)
    }

    /// Removes a row whose key and value have this size. If the queue has it, it must be the first there.
    pub(crate) fn remove(&mut self, key: &[u8], bytes: u64) -> Result<(), StoreFault> {
        let extent = self.extent.get_or_insert_default();
        match queue::id_of(key).filter(|id| extent.contains(*id)) {
            Some(id) => {
                *extent = extent.without_first(id, bytes).ok_or_else(disorder)?;
                self.trimmed += bytes;
            }
            None => drop(self.insert(Row::new(key, None))),
        }
        Ok(())
    }

    fn close_chunk(&mut self) {
        self.open.finish(|last, chunk| {
            self.layer.insert(Row::new(&queue::chunk_key(last), Some(chunk)))
        });
    }

    pub(super) fn finish(mut self) -> (Layer, Extent) {
        self.close_chunk();
        (self.layer, self.extent.unwrap_or_default())
    }
}
