//! Opens the store's file, and runs transactions on its records.

pub(crate) mod index;

pub use crate::storage::STORE_DIR;
pub(crate) use crate::storage::disk_fault;

use crate::header::{HEADER_KEY, Header, HeaderFault};
use crate::memory::{MemoryShares, UNIT_MAX};
use crate::mvcc::layout::Section;
use crate::reader::Flow;
use crate::rows::{Changes, Rows, after_prefix, size};
use crate::storage::backend::{Checksums, file_fault};
use crate::storage::ballast::SpareSpace;
use crate::storage::file::File;
use crate::storage::overlay::{Layer, Limits, Row};
use crate::storage::summary::{Summary, Totals};
use crate::storage::{Engine, Meta, ROW_BYTES};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{ClusterId, LogId};
use holdfast_log::MemDisk;
use holdfast_log::disk::{Disk, DiskFile, Mode};
use index::KeyIndex;
use std::sync::{Arc, Mutex, PoisonError};
use thiserror::Error;

/// The live store. It is always complete, because a new or restored store is built in another file
/// and then renamed.
pub const STORE_FILE: &str = "store/meta.redb";
/// A store under construction.
pub(crate) const NEW_FILE: &str = "store/new.redb";

/// True for a name such as `stale-1.redb`. Any other name may belong to an operator's own copy.
pub(crate) fn is_numbered_store(name: &str, prefix: &str) -> bool {
    let number = name.strip_circumfix(prefix, ".redb");
    number.is_some_and(|number| number.parse::<u64>().is_ok())
}

/// An inspection verifies every page of a store up to this length. Opening a store for writing does
/// so at any length, unless it has a [`Summary`].
const INSPECTED_BYTES_MAX: u64 = 16 << 20;

/// How a store is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreOptions {
    /// The cluster that the store must belong to.
    pub cluster: ClusterId,
    /// Recovery epoch of the log that feeds it.
    pub epoch: u64,
    /// The Raft group.
    pub group: u64,
    /// Memory for cached pages, in bytes. Changes that wait for a checkpoint may take three quarters as much again.
    pub cache_bytes: usize,
    /// Hold the disk space for the next checkpoint and snapshot, and keep serving on a full disk.
    pub reserve: bool,
}

impl StoreOptions {
    /// The settings of a real node: 64 MiB of cache, blocks reserved.
    #[must_use]
    pub const fn new(cluster: ClusterId, epoch: u64) -> Self {
        Self { cluster, epoch, group: 0, cache_bytes: UNIT_MAX, reserve: true }
    }

    /// The settings of a small state on a simulated disk: 1 MiB of cache.
    #[must_use]
    pub const fn small(cluster: ClusterId, epoch: u64) -> Self {
        Self { cluster, epoch, group: 0, cache_bytes: 1 << 20, reserve: false }
    }
}

/// The reason a store was not opened. It was not modified.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OpenError {
    /// It belongs to another cluster.
    #[error(
        "the store {STORE_FILE} belongs to cluster {found}, not to {expected}. Nothing was changed. Move the file aside: the node rebuilds its store from its snapshot and log, and keeps its member id"
    )]
    OtherCluster {
        /// The cluster in the store.
        found: ClusterId,
        /// The expected cluster.
        expected: ClusterId,
    },
    /// It belongs to another recovery epoch or group.
    #[error(
        "the store {STORE_FILE} belongs to recovery epoch {epoch} and group {group}, not to {wanted_epoch} and {wanted_group}. Nothing was changed. Move the file aside: the node rebuilds its store from its snapshot and log, and keeps its member id"
    )]
    OtherEpoch {
        /// The epoch in the store.
        epoch: u64,
        /// The group in the store.
        group: u64,
        /// The expected epoch.
        wanted_epoch: u64,
        /// The expected group.
        wanted_group: u64,
    },
    /// A newer build wrote it, or one from before the first release.
    #[error("the store {STORE_FILE} {}", .0.predicate())]
    Newer(HeaderFault),
    /// It is internally inconsistent and must not be used.
    #[error("the store {STORE_FILE} cannot be trusted: {0}")]
    Untrusted(String),
    /// A read of its file failed.
    #[error("the store {STORE_FILE} cannot be read: {0}")]
    Unreadable(String),
    /// The disk failed.
    #[error(transparent)]
    Disk(StoreFault),
}

impl From<OpenError> for StoreFault {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Disk(fault) => fault,
            OpenError::Unreadable(detail) => Self::Unreadable { detail },
            other => Self::Untrusted(other.to_string()),
        }
    }
}

impl From<StoreFault> for OpenError {
    fn from(fault: StoreFault) -> Self {
        match fault {
            StoreFault::Untrusted(why) => Self::Untrusted(why),
            StoreFault::Unreadable { detail } => Self::Unreadable(detail),
            other => Self::Disk(other),
        }
    }
}

/// One open store.
pub(crate) type Store = Engine<Model>;

/// What a state has beside its rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) header: Header,
    pub(crate) index: Arc<KeyIndex>,
    /// Held while a range is being indexed.
    indexing: Arc<Mutex<()>>,
    /// The bytes of all keys and values. It is not measured in a store that is opened read-only.
    pub(crate) bytes: u64,
    /// The part of it that is deletion markers.
    pub(crate) marker_bytes: u64,
    /// The rows of the [resident sections](Section::RESIDENT), or their removals.
    pub(crate) resident: Arc<Layer>,
}

impl Model {
    /// The size of the state, which is about that of its snapshot.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.bytes + ROW_BYTES * self.header.counts.total()
    }
}

impl Meta for Model {
    fn header_row(&self, has_queue: bool) -> Row {
        Row::new(&HEADER_KEY, Some(&self.header.encode_for_store(has_queue)))
    }

    fn digest(&self) -> u128 {
        self.header.digest
    }

    fn totals(&self) -> Totals {
        Totals { bytes: self.bytes, marker_bytes: self.marker_bytes }
    }
}

impl Store {
    /// Creates a store at `path` with this header. The file is synced, but its directory entry is
    /// not. Nothing is written unless `bytes` of disk space are free.
    pub(crate) fn create<D: Disk>(
        disk: &D,
        path: &str,
        options: &StoreOptions,
        header: &Header,
        bytes: u64,
    ) -> Result<Self, StoreFault> {
        let file = disk
            .open(path, Mode::CreateNew)
            .map_err(|e| disk_fault(&format!("create {path}"), &e))?;
        if options.reserve
            && bytes > 0
            && let Err(e) = file.reserve(bytes).and_then(|_| file.set_len(0))
        {
            // A leftover that cannot be removed now is removed before the next attempt.
            disk.unlink(path).ok();
            return Err(disk_fault(&format!("reserve {bytes} bytes for {path}"), &e));
        }
        let file =
            File::open(Box::new(file), options.cache_bytes, None, Some(Checksums::default()))?;
        file.io.flush_buffered().map_err(|e| disk_fault(&format!("create {path}"), &e))?;
        file.write(true, |txn| {
            txn.write_rows(&[Row::new(&HEADER_KEY, Some(&header.encode()))])?;
            txn.create_idle_table(header.last.index.next())
        })?;
        Ok(Self::from_file(file, options)?)
    }

    /// Closes a store whose state is durable.
    pub(crate) fn into_summary(self) -> Summary {
        self.summary(self.read().totals())
    }

    /// Checks the store at `path` for consistency and against the options, and opens it for
    /// writing. redb repairs an unclean shutdown. A rejected store is not modified.
    ///
    /// `spare` is released if the file must grow on a full disk. `sync_failed` is set if the sync
    /// of the repair failed, after which the file must not be used as it is.
    pub(crate) fn open<D: Disk>(
        disk: &D,
        path: &str,
        options: &StoreOptions,
        spare: Option<Arc<dyn SpareSpace>>,
        summary: Option<Summary>,
        sync_failed: &mut bool,
    ) -> Result<(Self, Header), OpenError> {
        let checksums = summary.as_ref().map(|summary| summary.checksums.clone());
        let file = open_existing(disk, path, Mode::Write)?.0;
        let file = File::open(file, options.cache_bytes, spare, checksums)?;
        let io = Arc::clone(&file.io);
        let (store, header) = Self::checked(file, options)?;
        let totals = match summary {
            Some(summary) => {
                store.set_density(summary.density);
                summary.totals
            }
            None => store.measure()?,
        };
        store.update(|state| {
            state.meta.bytes = totals.bytes;
            state.meta.marker_bytes = totals.marker_bytes;
        });
        if let Err(e) = io.flush_buffered().and_then(|()| io.make_sparse()) {
            *sync_failed |= store.gate().sync_failed();
            return Err(file_fault("open the store", &e).into());
        }
        Ok((store, header))
    }

    /// Measures the density and the sizes of a store whose overlay is empty. It reads every page.
    fn measure(&self) -> Result<Totals, StoreFault> {
        let state = self.read();
        let map_bytes = self.measure_density(&state.base)?;
        let header_bytes = size(&HEADER_KEY, &state.header.encode()).cast_unsigned();
        let framing = ROW_BYTES * state.base.rows()?;
        let bytes = map_bytes.saturating_sub(framing + header_bytes) + state.queue.bytes;
        let markers = Section::Deleted.prefix();
        let mut marker_bytes = 0;
        state.scan_range((&markers, &after_prefix(&markers)), |key, value| {
            marker_bytes += size(key, value).cast_unsigned();
            Ok(Flow::Continue)
        })?;
        Ok(Totals { bytes, marker_bytes })
    }

    /// Checks the store at `path` for consistency and against the options, and returns its header.
    /// Nothing is written.
    pub(crate) fn inspect<D: Disk>(
        disk: &D,
        path: &str,
        options: &StoreOptions,
    ) -> Result<Header, OpenError> {
        Self::open_read_only(disk, path, options).map(|(_, header)| header)
    }

    /// Opens the store at `path` read-only. redb's own writes stay in memory.
    pub(crate) fn open_read_only<D: Disk>(
        disk: &D,
        path: &str,
        options: &StoreOptions,
    ) -> Result<(Self, Header), OpenError> {
        let (file, len) = open_existing(disk, path, Mode::Read)?;
        let stored = || Summary::read(disk, &*file).map(|summary| summary.checksums);
        let checksums = (len > INSPECTED_BYTES_MAX).then(|| stored().unwrap_or_default());
        Self::checked(File::open(file, options.cache_bytes, None, checksums)?, options)
    }

    /// An empty store without a file.
    pub(crate) fn in_memory(options: &StoreOptions) -> Result<(Self, Header), StoreFault> {
        let header = Header {
            cluster: options.cluster,
            epoch: options.epoch,
            group: options.group,
            ..Header::default()
        };
        Ok((Self::create(&MemDisk::new(), "empty.redb", options, &header, 0)?, header))
    }

    fn from_file(file: File, options: &StoreOptions) -> Result<Self, OpenError> {
        let header = file.read()?.get(&HEADER_KEY, Header::decode)?;
        let header =
            header.ok_or_else(|| OpenError::Untrusted("it has no header".to_owned()))??;
        let limits = Limits::of(MemoryShares::beside_cache(options.cache_bytes), 0);
        let next = header.last.index.next();
        let base = file.read()?;
        let mut resident = Layer::default();
        for key in Section::RESIDENT.map(Section::prefix) {
            let row = base.get(&key, |value| Row::new(&key, Some(value)))?;
            resident.insert(row.unwrap_or_else(|| Row::new(&key, None)));
        }
        drop(base);
        let model = Model { header, resident: Arc::new(resident), ..Model::default() };
        Ok(Self::new(file, model, next, limits)?)
    }

    fn checked(file: File, options: &StoreOptions) -> Result<(Self, Header), OpenError> {
        let store = Self::from_file(file, options)?;
        let reader = store.read();
        reader.header.check(options)?;
        reader.quick_check()?;
        Ok((store, reader.header.clone()))
    }

    /// Runs a transaction on the overlay. Readers see all of its changes together with the new header, or none if it
    /// fails. There must be only one writer.
    pub(crate) fn change<T>(
        &self,
        change: impl FnOnce(&mut Rows<'_>, &mut Header) -> Result<T, StoreFault>,
    ) -> Result<(T, Header), StoreFault> {
        let (result, prepared) = self.prepare(change)?;
        Ok((result, self.publish(prepared)))
    }

    /// The first half of [`Self::change`]. The result may be dropped. No other transaction may be published before it.
    pub(crate) fn prepare<T>(
        &self,
        change: impl FnOnce(&mut Rows<'_>, &mut Header) -> Result<T, StoreFault>,
    ) -> Result<(T, (Changes, Header)), StoreFault> {
        let gaps = std::mem::take(&mut *self.gaps.lock().unwrap_or_else(PoisonError::into_inner));
        let state = self.read();
        let (mut rows, mut header) = (Rows::new(&state, gaps), state.header.clone());
        let result = change(&mut rows, &mut header)?;
        Ok((result, (rows.finish(&mut header), header)))
    }

    /// Makes a prepared transaction visible.
    pub(crate) fn publish(&self, (changes, header): (Changes, Header)) -> Header {
        *self.gaps.lock().unwrap_or_else(PoisonError::into_inner) = changes.gaps;
        let index_bytes = self.limits().index;
        self.write_layer(changes.draft, |model, layer| {
            KeyIndex::apply(&mut model.index, layer, index_bytes);
            model.header.clone_from(&header);
            for row in Section::RESIDENT.iter().filter_map(|section| layer.get(&section.prefix())) {
                Arc::make_mut(&mut model.resident).insert(row.clone());
            }
            model.bytes = model.bytes.saturating_add_signed(changes.growth);
            model.marker_bytes = model.marker_bytes.saturating_add_signed(changes.marker_growth);
        });
        header
    }
}

/// Opens the file of a store, and returns it with its length.
pub(crate) fn open_existing<D: Disk>(
    disk: &D,
    path: &str,
    mode: Mode,
) -> Result<(Box<dyn DiskFile>, u64), OpenError> {
    let file = disk.open(path, mode).map_err(|e| disk_fault(&format!("open {path}"), &e))?;
    match file.len().map_err(|e| disk_fault(&format!("length of {path}"), &e))? {
        // redb would initialize an empty file as a new database.
        0 => Err(OpenError::Untrusted("it has no content".to_owned())),
        len => Ok((Box::new(file), len)),
    }
}

impl Header {
    /// Checks that the state belongs to the expected cluster, epoch and group.
    fn check(&self, options: &StoreOptions) -> Result<(), OpenError> {
        if self.cluster != options.cluster {
            return Err(OpenError::OtherCluster { found: self.cluster, expected: options.cluster });
        }
        if (self.epoch, self.group) != (options.epoch, options.group) {
            return Err(OpenError::OtherEpoch {
                epoch: self.epoch,
                group: self.group,
                wanted_epoch: options.epoch,
                wanted_group: options.group,
            });
        }
        Ok(())
    }
}

impl From<HeaderFault> for OpenError {
    fn from(fault: HeaderFault) -> Self {
        match fault {
            HeaderFault::Damaged(why) => Self::Untrusted(why),
            newer => Self::Newer(newer),
        }
    }
}

impl Header {
    /// True if nothing was ever applied.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.last == LogId::default()
    }
}
