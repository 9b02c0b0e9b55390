//! One open store: its file, and the overlay of changes that are not in the file yet.

pub(crate) mod cache;
mod file;
pub(crate) mod flush;
pub(crate) mod index;
mod records;

pub(crate) use file::{NoteRows, Transaction};

use crate::backend::{Gate, StoreFile};
use crate::header::{HEADER_KEY, Header, HeaderFault};
use crate::memory::{MemoryShares, UNIT_MAX};
use crate::overlay::{Gaps, Limits};
use crate::reader::Reader;
use crate::reserve::{GrowableFile, SpareSpace};
use crate::rows::{Changes, Rows};
use cache::RowCache;
use file::File;
use flush::Flush;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{ClusterId, LogId};
use holdfast_log::disk::{Disk, DiskFile, Mode, is_full};
use index::KeyIndex;
use redb::{TableDefinition, Value};
use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use thiserror::Error;

/// Directory of the store, below the root of the disk.
pub const STORE_DIR: &str = "store";
/// The live store. It is always complete, because a new or restored store is built in another file
/// and then renamed.
pub const STORE_FILE: &str = "store/meta.redb";
/// A store under construction.
pub(crate) const NEW_FILE: &str = "store/new.redb";

/// A store up to this length has the checksum of every page verified before it is used. That
/// includes redb's internal pages, whose corruption can abort the process instead of returning a
/// fault. A larger store that crashes this way is marked, and is set aside at the next start.
const VERIFY_AT_OPEN_BYTES: u64 = 16 << 20;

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
    /// Preallocate blocks for the file's next growth. A full disk is then detected before pages are
    /// written, and reads do not wait while the file grows.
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
    /// The disk failed.
    #[error(transparent)]
    Disk(StoreFault),
}

impl From<OpenError> for StoreFault {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Disk(fault) => fault,
            other => Self::Untrusted(other.to_string()),
        }
    }
}

impl From<StoreFault> for OpenError {
    fn from(fault: StoreFault) -> Self {
        match fault {
            StoreFault::Untrusted(why) => Self::Untrusted(why),
            other => Self::Disk(other),
        }
    }
}

/// Turns an error of the disk into a fault.
pub(crate) fn disk_fault(what: &str, error: &io::Error) -> StoreFault {
    let detail = format!("{what}: {error}");
    if is_full(error) { StoreFault::Full { detail } } else { StoreFault::Poisoned { detail } }
}

/// One open store.
#[derive(Debug)]
pub(crate) struct Store {
    /// The newest state. The lock is never held during I/O.
    state: RwLock<Arc<Reader>>,
    gaps: Mutex<Gaps>,
    flush: Flush,
    /// Held while a range is being indexed.
    indexing: Mutex<()>,
    limits: Mutex<Limits>,
    file: File,
    /// Size of the first complete image that was read from it.
    image_bytes: OnceLock<u64>,
}

/// The size of the overlay.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Backlog {
    /// Bytes of changes since the newest checkpoint began.
    pub(crate) active: usize,
    /// The removals among those changes.
    pub(crate) removals: usize,
    /// Bytes that the checkpoint in progress has yet to write.
    pub(crate) frozen: usize,
    /// Rows in both layers.
    pub(crate) rows: usize,
}

impl Backlog {
    pub(crate) const fn bytes(self) -> usize {
        self.active + self.frozen
    }
}

impl Store {
    /// Creates a store at `path` with this header. The file is synced, but its directory entry is
    /// not. Nothing is written if the preallocation of `bytes` fails.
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
            && let Err(e) = file.reserve(bytes)
        {
            // A leftover that cannot be removed now is removed before the next attempt.
            disk.unlink(path).ok();
            return Err(disk_fault(&format!("reserve {bytes} bytes for {path}"), &e));
        }
        Self::initialize(File::open(file, options, None, false)?.0, options, header)
    }

    fn initialize(file: File, options: &StoreOptions, header: &Header) -> Result<Self, StoreFault> {
        file.write(true, |txn| {
            txn.write_header(header)?;
            txn.create_idle_table(header.last.index.next())
        })?;
        Ok(Self::from_file(file, options)?)
    }

    /// Checks the store at `path` for consistency and against the options, and opens it for
    /// writing. redb repairs an unclean shutdown. A rejected store is not modified.
    ///
    /// `spare` is released if the file must grow on a full disk. `must_recreate` is set if the sync
    /// of the repair failed, after which the file must not be used again.
    pub(crate) fn open<D: Disk>(
        disk: &D,
        path: &str,
        options: &StoreOptions,
        spare: Option<Arc<dyn SpareSpace>>,
        must_recreate: &mut bool,
    ) -> Result<(Self, Header), OpenError> {
        let (file, buffered) = Self::open_buffered(disk, path, options, spare, Mode::Write)?;
        let (store, header) = Self::checked(file, options)?;
        if let Err(e) = buffered.flush_buffered() {
            *must_recreate |= store.gate().sync_failed();
            return Err(disk_fault("open the store", &e).into());
        }
        Ok((store, header))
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
        let (mut file, _) = Self::open_buffered(disk, path, options, None, Mode::Read)?;
        if file.gate.len() <= VERIFY_AT_OPEN_BYTES && !file.has_valid_pages()? {
            return Err(OpenError::Untrusted("its page checksums do not match".to_owned()));
        }
        Self::checked(file, options)
    }

    /// An empty store without a file.
    pub(crate) fn in_memory(options: &StoreOptions) -> Result<(Self, Header), StoreFault> {
        let header = Header {
            cluster: options.cluster,
            epoch: options.epoch,
            group: options.group,
            ..Header::default()
        };
        Ok((Self::initialize(File::in_memory(options)?, options, &header)?, header))
    }

    /// Opens the store's file with all writes buffered in memory.
    #[expect(clippy::type_complexity, reason = "this return type is used only once")]
    fn open_buffered<D: Disk>(
        disk: &D,
        path: &str,
        options: &StoreOptions,
        spare: Option<Arc<dyn SpareSpace>>,
        mode: Mode,
    ) -> Result<(File, Arc<StoreFile<D::File>>), OpenError> {
        let file = disk.open(path, mode).map_err(|e| disk_fault(&format!("open {path}"), &e))?;
        let empty = file.is_empty().map_err(|e| disk_fault(&format!("length of {path}"), &e))?;
        if empty {
            // redb would initialize an empty file as a new database.
            return Err(OpenError::Untrusted("it has no content".to_owned()));
        }
        Ok(File::open(file, options, spare, true)?)
    }

    fn from_file(file: File, options: &StoreOptions) -> Result<Self, OpenError> {
        let base = file.read()?;
        let header = base.get(&HEADER_KEY, Header::decode)?;
        let header =
            header.ok_or_else(|| OpenError::Untrusted("it has no header".to_owned()))??;
        let notes_from = (!base.has_idle_table()?).then(|| header.last.index.next());
        let (active, frozen, index, cache, number, gaps, flush, indexing, image_bytes) =
            Default::default();
        let state = Reader {
            header,
            active,
            frozen,
            base: Arc::new(base),
            index,
            cache,
            number,
            notes_from,
        };
        let limits = Mutex::new(Limits::of(MemoryShares::beside_cache(options.cache_bytes), 0));
        let state = RwLock::new(Arc::new(state));
        Ok(Self { state, gaps, flush, indexing, limits, file, image_bytes })
    }

    fn checked(file: File, options: &StoreOptions) -> Result<(Self, Header), OpenError> {
        let store = Self::from_file(file, options)?;
        let reader = store.read();
        reader.header.check(options)?;
        reader.quick_check()?;
        Ok((store, reader.header.clone()))
    }

    pub(crate) fn limits(&self) -> Limits {
        *self.limits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_limits(&self, limits: Limits) {
        *self.limits.lock().unwrap_or_else(PoisonError::into_inner) = limits;
    }

    pub(crate) fn gate(&self) -> &Arc<Gate> {
        &self.file.gate
    }

    /// The file's interface for reserving space. `None` for a store in memory.
    pub(crate) fn growable(&self) -> Option<&dyn GrowableFile> {
        self.file.growable.as_deref()
    }

    /// Bytes of the file's free pages. It scans the whole map.
    pub(crate) fn free_bytes(&self) -> Result<u64, StoreFault> {
        self.file.free_bytes()
    }

    /// The newest state. It does not change while the caller holds it.
    pub(crate) fn read(&self) -> Arc<Reader> {
        Arc::clone(&self.state.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn backlog(&self) -> Backlog {
        let Reader { active, frozen, .. } =
            &**self.state.read().unwrap_or_else(PoisonError::into_inner);
        Backlog {
            active: active.bytes(),
            removals: active.removals(),
            frozen: frozen.bytes(),
            rows: active.rows() + frozen.rows(),
        }
    }

    /// Changes the newest state atomically. Only the parts that a reader holds are copied.
    fn update<T>(&self, change: impl FnOnce(&mut Reader) -> T) -> T {
        change(Arc::make_mut(&mut self.state.write().unwrap_or_else(PoisonError::into_inner)))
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
    pub(crate) fn publish(&self, (Changes { layer, gaps }, header): (Changes, Header)) -> Header {
        *self.gaps.lock().unwrap_or_else(PoisonError::into_inner) = gaps;
        let limits = self.limits();
        let (mut cache, number) = {
            let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
            (Arc::clone(&state.cache), state.number + 1)
        };
        if cache.max_bytes() != limits.cached {
            cache = Arc::new(RowCache::new(limits.cached));
        }
        cache.apply(&layer, number);
        self.update(|state| {
            // A replaced cache may be large, so it is dropped after the lock is released.
            std::mem::swap(&mut state.cache, &mut cache);
            state.number = number;
            KeyIndex::apply(&mut state.index, &layer, limits.index);
            Arc::make_mut(&mut state.active).absorb(layer);
            state.header.clone_from(&header);
        });
        header
    }

    /// All rows of a table of per-entry notes, including those that were in the overlay.
    pub(crate) fn notes<V: Value + 'static>(
        &self,
        table: TableDefinition<'static, u64, V>,
    ) -> Result<NoteRows, StoreFault> {
        self.drain()?;
        self.file.notes(table)
    }

    /// Size of the first complete image that was read from this file since it was opened.
    pub(crate) fn image_bytes(&self) -> Option<u64> {
        self.image_bytes.get().copied()
    }

    pub(crate) fn record_image_bytes(&self, bytes: u64) {
        self.image_bytes.get_or_init(|| bytes);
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
