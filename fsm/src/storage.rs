//! Ordered rows in one redb file, with their checkpoints and disk space. Nothing here imports the data model.
//!
//! | modules | purpose |
//! |---|---|
//! | `draft`, `overlay`, `cache`, `reader`, `file_access`, `scanned` | changes in memory, and reads on top of the file |
//! | `queue` | the rows of the revision history, in chunks |
//! | `flush`, `pace` | checkpoints, and how far writes may run ahead of them |
//! | `file`, `records`, `notes`, `backend`, `panic_guard` | redb and its file |
//! | `budget`, `space`, `ballast`, `compaction` | dividing, holding and returning disk space |
//! | `summary` | opening the file without a scan |
//! | `corruption_marker` | remembering that the file is corrupt |

pub(crate) mod backend;
pub(crate) mod ballast;
pub(crate) mod budget;
mod cache;
pub(crate) mod compaction;
pub(crate) mod corruption_marker;
pub(crate) mod draft;
pub(crate) mod file;
pub(crate) mod file_access;
mod flush;
pub(crate) mod notes;
pub(crate) mod overlay;
pub(crate) mod pace;
pub(crate) mod panic_guard;
pub(crate) mod queue;
pub(crate) mod reader;
mod records;
pub(crate) mod scanned;
pub(crate) mod space;
pub(crate) mod summary;

use backend::Gate;
use cache::RowCache;
use draft::Draft;
use file::{File, NoteRows};
use flush::Flush;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;
use holdfast_log::disk::is_full;
use overlay::{Gaps, Layer, Limits, Row};
use pace::Pacer;
use queue::table::Stored;
use reader::{Base, State};
use redb::{TableDefinition, TableStats, Value};
use std::io;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use summary::{Summary, SummaryFile, Totals};

/// Directory of the store, below the root of the disk.
pub const STORE_DIR: &str = "store";
/// The names of the stores that were set aside start with this.
pub(crate) const STALE_PREFIX: &str = "stale-";
/// The key of the header row. It sorts before every other key.
pub(crate) const HEADER_KEY: [u8; 1] = [0];
/// The size of a row is that of its key and value, plus this many bytes. A snapshot stores their lengths in them.
pub(crate) const ROW_BYTES: u64 = 16;

/// Turns an error of the disk into a fault.
pub(crate) fn disk_fault(what: &str, error: &io::Error) -> StoreFault {
    let detail = format!("{what}: {error}");
    if is_full(error) { StoreFault::Full { detail } } else { StoreFault::Poisoned { detail } }
}

/// What the owner of the rows keeps with each state.
pub(crate) trait Meta: Clone {
    /// The row under [`HEADER_KEY`] that each checkpoint writes. It also says whether the file has a [`queue`].
    fn header_row(&self, has_queue: bool) -> Row;
    /// The sum of the [hashes](crate::digest) of all other rows.
    fn digest(&self) -> u128;
    /// The sizes of those rows.
    fn totals(&self) -> Totals;
}

/// The size of a file's rows at one time, and of the pages that held them.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Density {
    pub(crate) bytes: u64,
    pub(crate) pages: u64,
}

impl Density {
    fn of(stats: &TableStats) -> Self {
        let pages = stats.stored_bytes() + stats.metadata_bytes() + stats.fragmented_bytes();
        Self { bytes: stats.stored_bytes(), pages }
    }
}

/// One open file, and the overlay of changes that are not in it yet.
#[derive(Debug)]
pub(crate) struct Engine<M> {
    /// The newest state. The lock is never held during I/O.
    state: RwLock<Arc<State<M>>>,
    pub(crate) gaps: Mutex<Gaps>,
    flush: Flush,
    pub(crate) pacer: Pacer,
    limits: Mutex<Limits>,
    density: Mutex<Density>,
    /// Present if each checkpoint stores a summary.
    summary_file: Mutex<Option<SummaryFile>>,
    file: File,
}

/// The size of the overlay.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Backlog {
    /// Bytes of changes since the newest checkpoint began.
    pub(crate) active: usize,
    /// The removals among those changes.
    pub(crate) removals: usize,
    /// Bytes of the queue that the next checkpoint has to delete.
    pub(crate) trimmed: u64,
    /// Bytes that the checkpoint in progress has yet to write.
    pub(crate) frozen: usize,
    /// Rows in both layers.
    pub(crate) rows: usize,
    /// The [cost](Layer::cost) of both layers.
    pub(crate) cost: u64,
}

impl Backlog {
    pub(crate) const fn bytes(self) -> usize {
        self.active + self.frozen
    }
}

impl<M: Meta> Engine<M> {
    /// The state in `file` includes the entries before `next`.
    pub(crate) fn new(
        file: File,
        meta: M,
        next: Index,
        limits: Limits,
    ) -> Result<Self, StoreFault> {
        let base = Arc::new(file.read()?);
        let notes_from = (!base.has_idle_table()?).then_some(next);
        let (active, frozen, cache, number, gaps, flush, pacer, density) = Default::default();
        let queue = base.extent()?;
        let state =
            State { meta, active, frozen, queue, trimmed: 0, base, cache, number, notes_from };
        let (state, limits) = (RwLock::new(Arc::new(state)), Mutex::new(limits));
        Ok(Self {
            state,
            gaps,
            flush,
            pacer,
            limits,
            density,
            summary_file: Mutex::default(),
            file,
        })
    }

    /// The disk space that the file uses.
    pub(crate) fn allocated(&self) -> Result<u64, StoreFault> {
        self.file.io.allocated().map_err(|e| disk_fault("measure the store", &e))
    }

    /// The summary of a file whose rows have these sizes.
    pub(crate) fn summary(&self, totals: Totals) -> Summary {
        Summary { checksums: self.file.io.checksums.clone(), totals, density: self.density() }
    }

    /// Stores a summary now and after each checkpoint. The overlay must be empty.
    pub(crate) fn keep_summary(&self, file: SummaryFile) {
        *self.summary_file.lock().unwrap_or_else(PoisonError::into_inner) = Some(file);
        let totals = self.read().totals();
        self.flush.stage_totals(totals);
        self.store_summary(totals);
    }

    /// A failure leaves a summary that does not verify. The next checkpoint replaces it, or else the next start scans the
    /// file. A commit that waits for space is repeated, and gets its summary then.
    fn store_summary(&self, totals: Totals) {
        let mut file = self.summary_file.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = file.as_mut().filter(|_| !self.is_blocked()) {
            file.write(&self.summary(totals), self.gate().len()).ok();
        }
    }

    /// The last measurement.
    pub(crate) fn density(&self) -> Density {
        *self.density.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_density(&self, density: Density) {
        *self.density.lock().unwrap_or_else(PoisonError::into_inner) = density;
    }

    /// Reads every page of a state of the file. Returns the size of the rows in its map.
    pub(crate) fn measure_density(&self, base: &Base) -> Result<u64, StoreFault> {
        let map = base.map_density()?;
        let queue = base.chunks.as_ref().map_or(Ok(Density::default()), Stored::density)?;
        self.set_density(Density {
            bytes: map.bytes + queue.bytes,
            pages: map.pages + queue.pages,
        });
        Ok(map.bytes)
    }

    pub(crate) fn limits(&self) -> Limits {
        *self.limits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_limits(&self, limits: Limits) {
        *self.limits.lock().unwrap_or_else(PoisonError::into_inner) = limits;
    }

    /// Verifies a part of the file on the device. Returns the offset after it, or `None` at the end of the file.
    pub(crate) fn scrub(&self, offset: u64, bytes: u64) -> Result<Option<u64>, StoreFault> {
        self.file.io.scrub(offset, bytes).map_err(|e| backend::file_fault("scrub the store", &e))
    }

    /// Makes a durable commit sync only at its end. The caller commits often enough.
    pub(crate) fn sync_only_at_commits(&self) {
        self.file.io.paces_syncs.store(false, std::sync::atomic::Ordering::Relaxed);
    }

    pub(crate) fn gate(&self) -> &Arc<Gate> {
        &self.file.gate
    }

    /// The newest state. It does not change while the caller holds it.
    pub(crate) fn read(&self) -> Arc<State<M>> {
        Arc::clone(&self.state.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn backlog(&self) -> Backlog {
        let State { active, frozen, trimmed, .. } =
            &**self.state.read().unwrap_or_else(PoisonError::into_inner);
        Backlog {
            active: active.bytes(),
            removals: active.removals(),
            trimmed: *trimmed,
            frozen: frozen.bytes(),
            rows: active.rows() + frozen.rows(),
            cost: active.cost() + frozen.cost(),
        }
    }

    /// Changes the newest state atomically. Only the parts that a reader holds are copied.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut State<M>) -> T) -> T {
        change(Arc::make_mut(&mut self.state.write().unwrap_or_else(PoisonError::into_inner)))
    }

    /// All rows of a table of per-entry notes, including those that were in the overlay.
    fn notes<V: Value + 'static>(
        &self,
        table: TableDefinition<'static, u64, V>,
    ) -> Result<NoteRows, StoreFault> {
        self.drain()?;
        self.file.notes(table)
    }

    /// Makes these changes visible, together with the effect of `then`. There must be only one writer.
    pub(crate) fn write_layer(&self, draft: Draft, then: impl FnOnce(&mut M, &Layer)) {
        let trimmed = draft.trimmed();
        let (layer, queue) = draft.finish();
        let limits = self.limits();
        let (mut cache, number) = {
            let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
            (Arc::clone(&state.cache), state.number + 1)
        };
        if cache.max_bytes() != limits.cached {
            cache = Arc::new(RowCache::new(limits.cached));
        }
        cache.apply(&layer, number);
        let churn = self.update(|state| {
            // A replaced cache may be large, so it is dropped after the lock is released.
            std::mem::swap(&mut state.cache, &mut cache);
            state.number = number;
            state.queue = queue;
            state.trimmed += trimmed;
            then(&mut state.meta, &layer);
            let (before, bytes) = (state.active.cost(), layer.bytes() as u64);
            Arc::make_mut(&mut state.active).absorb(layer);
            // A row that changes again needs no further page, but it does take log.
            state.active.cost().saturating_sub(before).max(bytes)
        });
        self.pacer.add(churn);
    }
}
