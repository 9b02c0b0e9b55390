//! Snapshot files: written, verified by reading back, published by rename, two kept.
//!
//! ```text
//! header  magic 8, version u32, label length u32, label (bincode), CRC u32
//! chunk   length u32 (never 0), CRC u32 over offset, length and content, offset u64, content
//! footer  0 u32, CRC u32 over the rest of the footer, total u64, chunks u64, CRC of all content u32
//! ```
//!
//! The label contains the last entry, the log time, the configuration and its index, the group, the
//! cluster id, the epoch, the digest and the newest entry type.

mod space;

use crate::disk::{Disk, DiskFile, Mode};
use crate::fault::{is_full, poison};
use bytes::Bytes;
use holdfast_consensus::SnapshotMeta;
use holdfast_consensus::codec;
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::traits::{SNAPSHOT_CHUNK_MAX, SnapshotSink, SnapshotSource, SnapshotStore};
use holdfast_disk::tree;
use space::{InUse, Space};
use std::fmt::Display;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const DIR: &str = "snap";
const MAGIC: [u8; 8] = *b"HFSNAPSH";
/// Version of the snapshot files that this build reads and writes.
const FORMAT: u32 = 1;
/// The maximum size of the label (the encoded [`SnapshotMeta`]), in bytes.
const LABEL_MAX: usize = 1 << 20;
const CHUNK_HEAD: usize = 16;
const FOOTER: usize = 28;
/// The file is synced whenever this many bytes are unsynced. The log shares the disk, and waits for each such sync.
const UNSYNCED_MAX: u64 = 1 << 20;
/// Published snapshots that are kept.
const KEPT: usize = 2;

/// The snapshot files of a replica, in the directory `snap`.
#[derive(Debug)]
pub struct SnapshotFiles<D: Disk> {
    disk: D,
    /// Published, oldest first. The newest was verified in this process.
    published: Arc<Mutex<Vec<SnapshotMeta>>>,
    /// Held while files are opened, renamed or removed.
    space: Arc<Mutex<Space>>,
}

impl<D: Disk> Clone for SnapshotFiles<D> {
    fn clone(&self) -> Self {
        Self {
            disk: self.disk.clone(),
            published: Arc::clone(&self.published),
            space: Arc::clone(&self.space),
        }
    }
}

fn snapshot_fault(why: impl Display) -> StoreFault {
    StoreFault::Snapshot(why.to_string())
}

fn write_fault(path: &str, error: &io::Error) -> StoreFault {
    let detail = format!("write {path}: {error}");
    if is_full(error) { StoreFault::Full { detail } } else { StoreFault::Poisoned { detail } }
}

/// Returns the metadata as stored in the header. The content length is stored in the footer.
fn label(meta: &SnapshotMeta) -> SnapshotMeta {
    SnapshotMeta { bytes: 0, ..meta.clone() }
}

fn published_path(meta: &SnapshotMeta) -> String {
    format!("{DIR}/{:020}-{:020}.snap", meta.last.index.0, meta.last.term.0)
}

fn partial_path(meta: &SnapshotMeta) -> String {
    // The digest keeps two snapshots of one position apart, should they ever differ.
    format!("{DIR}/{:020}-{:020}-{:032x}.partial", meta.last.index.0, meta.last.term.0, meta.digest)
}

/// The last index of the snapshot whose file has this name.
fn index_in(name: &str) -> Option<u64> {
    name.get(..20)?.parse().ok()
}

/// Lists the directory, and creates it if it is missing. With snapshots on demand it is usually empty, so a cleanup job may
/// remove it while the member runs.
fn list_or_create(disk: &impl Disk) -> io::Result<Vec<String>> {
    match disk.list(DIR) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            disk.make_dir(DIR).and_then(|()| disk.sync_dir("")).map(|()| Vec::new())
        }
        names => names,
    }
}

impl<D: Disk> SnapshotFiles<D> {
    /// Opens or creates the directory. `found` is the result of an earlier [`SnapshotFiles::find`],
    /// if any.
    pub(crate) fn open(disk: D, found: Option<Vec<SnapshotMeta>>) -> Result<Self, LogFault> {
        list_or_create(&disk).map_err(|e| crate::fault::create_fault("open the snapshots", &e))?;
        // Make the listed names durable, because the log may be compacted up to these snapshots.
        disk.sync_dir(DIR).map_err(|e| poison("open the snapshots", e))?;
        let published = found.map_or_else(|| Self::find(&disk), Ok)?;
        let keep = published.clone();
        let store =
            Self { disk, published: Arc::new(Mutex::new(published)), space: Arc::default() };
        // Remove abandoned partial files. If that fails, the next snapshot removes them.
        store.prune(&keep, false).and_then(|()| store.prune_unfinished()).ok();
        Ok(store)
    }

    /// Opens the directory of a stopped member, without its log. The caller must hold the directory's lock.
    #[doc(hidden)]
    pub fn of_stopped_member(disk: D) -> Result<Self, LogFault> {
        Self::open(disk, None)
    }

    /// Opens the directory of a fenced member without modifying it.
    pub(crate) fn open_read_only(disk: D) -> Result<Self, LogFault> {
        let published = Arc::new(Mutex::new(Self::find(&disk)?));
        Ok(Self { disk, published, space: Arc::default() })
    }

    /// Removes all partial files but the newest, whose transfer may resume. Each crash during a
    /// snapshot leaves such a file.
    fn prune_unfinished(&self) -> io::Result<()> {
        let mut names = list_or_create(&self.disk)?;
        names.retain(|name| name.ends_with(".partial") && index_in(name).is_some());
        names.pop();
        names.iter().try_for_each(|name| self.disk.unlink(&format!("{DIR}/{name}")))
    }

    /// Returns the newest published snapshots, oldest first, without writing. Invalid files are
    /// skipped. Only the last result is verified in full. To keep startup fast, an older one is
    /// verified when it is read.
    pub(crate) fn find(disk: &D) -> Result<Vec<SnapshotMeta>, LogFault> {
        let mut names = tree::names(disk, DIR)
            .map_err(|e| crate::fault::read_fault("open the snapshots", &e))?;
        names.retain(|name| name.ends_with(".snap"));
        let mut published = Vec::new();
        for name in names.iter().rev() {
            let path = format!("{DIR}/{name}");
            let check =
                if published.is_empty() { ChunkReader::verify } else { ChunkReader::read_footer };
            match ChunkReader::open(disk, &path, Mode::Read).and_then(check) {
                Ok(meta) if published_path(&meta) == path => published.insert(0, meta),
                Ok(_) => {}
                Err(StoreFault::Snapshot(_)) => {}
                Err(fault) => return Err(poison("open the snapshots", fault)),
            }
            if published.len() == KEPT {
                break;
            }
        }
        Ok(published)
    }

    /// Stops using the published snapshots, because their state may be wrong. In case no other can arrive, their files stay
    /// until one is published or needs their space.
    #[doc(hidden)]
    pub fn disregard(&self) {
        let published = std::mem::take(&mut *self.published());
        self.space().disregarded.extend(published.iter().map(published_path));
    }

    /// Durably removes the snapshots that are [not used](Self::disregard).
    #[doc(hidden)]
    pub fn remove_disregarded(&self) -> io::Result<()> {
        let paths = std::mem::take(&mut self.space().disregarded);
        paths.iter().try_for_each(|path| tree::remove_file(&self.disk, path))?;
        self.disk.sync_dir(DIR)
    }

    /// The names of the snapshots that were skipped as corrupt when the log was opened. Call it before writing one.
    #[doc(hidden)]
    pub fn skipped(&self) -> io::Result<Vec<String>> {
        let newest = self.published().last().map(|meta| meta.last.index.0);
        let mut names = list_or_create(&self.disk)?;
        names.retain(|name| name.ends_with(".snap") && index_in(name) > newest);
        names.retain(|name| !self.space().disregarded.contains(&format!("{DIR}/{name}")));
        Ok(names)
    }

    fn published(&self) -> MutexGuard<'_, Vec<SnapshotMeta>> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes obsolete partial files. With `older`, also removes older published snapshots that
    /// are not in `keep`.
    fn prune(&self, keep: &[SnapshotMeta], older: bool) -> io::Result<()> {
        let kept: Vec<_> = keep.iter().map(published_path).collect();
        let newest = keep.last().map_or(0, |m| m.last.index.0);
        let mut removed = false;
        for name in list_or_create(&self.disk)? {
            let path = format!("{DIR}/{name}");
            let old = index_in(&name).is_some_and(|index| index <= newest);
            let published = older && name.ends_with(".snap") && !kept.contains(&path);
            if old && (published || name.ends_with(".partial")) {
                self.disk.unlink(&path)?;
                removed = true;
            }
        }
        if removed { self.disk.sync_dir(DIR) } else { Ok(()) }
    }

    /// Completes the file, and verifies it.
    fn finish(&self, writer: &SnapshotWriter<D>) -> Result<SnapshotMeta, StoreFault> {
        if writer.announced != 0 && writer.announced != writer.offset {
            return Err(snapshot_fault(format!(
                "{} holds {} bytes where {} were announced",
                writer.path, writer.offset, writer.announced
            )));
        }
        let (footer, len) = (writer.footer(), writer.end + FOOTER as u64);
        (writer.file.write_at(writer.end, &footer))
            .and_then(|()| writer.file.len())
            // Setting the same length would release the preallocated blocks.
            .and_then(|found| if found == len { Ok(()) } else { writer.file.set_len(len) })
            .and_then(|()| writer.file.sync())
            .map_err(|e| write_fault(&writer.path, &e))?;
        let meta = ChunkReader::open(&self.disk, &writer.path, Mode::Read)?.verify()?;
        if meta != (SnapshotMeta { bytes: writer.offset, ..writer.label.clone() }) {
            return Err(snapshot_fault(format!("{} reads back differently", writer.path)));
        }
        Ok(meta)
    }
}

impl<D: Disk> SnapshotStore for SnapshotFiles<D> {
    type Writer = SnapshotWriter<D>;
    type Reader = SnapshotReader<D>;

    fn create(&self, meta: &SnapshotMeta) -> Result<Self::Writer, StoreFault> {
        let (label, path) = (label(meta), partial_path(meta));
        let resumed = self.space().use_file(&path);
        if let Ok(content) = ChunkReader::open(&self.disk, &path, Mode::Write)
            && content.meta == label
            && let Ok(writer) =
                content.resume(&self.disk, path.clone(), meta.bytes, InUse::clone(&resumed))
        {
            return Ok(writer);
        }
        let (head, mut space) = (encode_label(&label)?, self.space());
        let begin = || -> io::Result<D::File> {
            list_or_create(&self.disk)?;
            tree::remove_file(&self.disk, &path)?;
            let file = self.disk.open(&path, Mode::CreateNew)?;
            // Reserve the space first. A snapshot that does not fit is retried repeatedly, and must
            // not fill the disk each time.
            let total = meta.bytes.saturating_add(head.len() as u64);
            let room = if meta.bytes == 0 { 0 } else { total };
            if let Err(e) = file.reserve(room).and_then(|_| file.write_at(0, &head)) {
                self.disk.unlink(&path).ok();
                return Err(e);
            }
            Ok(file)
        };
        let reuse = |spare: String| {
            let file = self.disk.open(&spare, Mode::Write)?;
            file.write_at(0, &head).map(|()| (file, spare))
        };
        let (file, path) = (self.make_way(&space, meta.bytes))
            .and_then(|spare| spare.map_or_else(|| Ok((begin()?, path.clone())), reuse))
            .map_err(|e| write_fault(&path, &e))?;
        let (end, _in_use) = (head.len() as u64, space.use_file(&path));
        let (disk, announced) = (self.disk.clone(), meta.bytes);
        let (synced, offset, chunks, crc) = (0, 0, 0, 0);
        Ok(SnapshotWriter {
            disk,
            file,
            path,
            label,
            announced,
            end,
            synced,
            offset,
            chunks,
            crc,
            _in_use,
        })
    }

    fn publish(&self, writer: Self::Writer) -> Result<SnapshotMeta, StoreFault> {
        // Never resume a file that failed. After a failed sync, its bytes may be readable but not
        // durable.
        let meta = self.finish(&writer).inspect_err(|_| writer.discard())?;
        let mut space = self.space();
        let path = published_path(&meta);
        // A disregarded snapshot may be newer, and the next start would then prefer it.
        let mut obsolete = space.disregarded.iter().filter(|it| **it != path);
        (self.disk.rename(&writer.path, &path))
            .and_then(|()| obsolete.try_for_each(|it| tree::remove_file(&self.disk, it)))
            .and_then(|()| self.disk.sync_dir(DIR))
            .map_err(|e| write_fault(&writer.path, &e))
            .inspect_err(|_| writer.discard())?;
        space.disregarded.clear();
        let mut published = self.published();
        published.retain(|m| m.last != meta.last);
        published.push(meta.clone());
        published.sort_by_key(|m| m.last);
        let excess = published.len().saturating_sub(KEPT);
        published.drain(..excess);
        let keep = published.clone();
        drop(published);
        // Publishing has succeeded even if pruning fails. The next snapshot prunes again.
        self.prune(&keep, true).ok();
        Ok(meta)
    }

    fn newest(&self) -> Option<SnapshotMeta> {
        self.published().last().cloned()
    }

    fn open(&self, meta: &SnapshotMeta, offset: u64) -> Result<Self::Reader, StoreFault> {
        let _in_use = self.space().use_file(&published_path(meta));
        let known = self.published().iter().find(|m| label(m) == label(meta)).cloned();
        let Some(known) = known else {
            return Err(snapshot_fault(format!("there is no snapshot at {}", meta.last)));
        };
        let mut content = ChunkReader::open(&self.disk, &published_path(&known), Mode::Read)?;
        if content.meta != label(&known) {
            return Err(snapshot_fault(format!(
                "{} has different snapshot metadata",
                content.path
            )));
        }
        while content.offset < offset {
            if content.skip()?.is_none() {
                break;
            }
        }
        if content.offset != offset {
            let path = content.path;
            return Err(snapshot_fault(format!("{path}: no chunk begins at offset {offset}")));
        }
        Ok(SnapshotReader { content, failed: false, _in_use })
    }
}

fn encode_label(label: &SnapshotMeta) -> Result<Vec<u8>, StoreFault> {
    let bytes = codec::encode("snapshot label", label).map_err(snapshot_fault)?;
    if bytes.len() > LABEL_MAX {
        return Err(snapshot_fault("the label is too long"));
    }
    let mut head = MAGIC.to_vec();
    head.extend_from_slice(&FORMAT.to_le_bytes());
    head.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
    head.extend_from_slice(&bytes);
    let crc = crc32c::crc32c(&head);
    head.extend_from_slice(&crc.to_le_bytes());
    Ok(head)
}

fn chunk_crc(offset: u64, content: &[u8]) -> u32 {
    let mut head = [0; 16];
    head[..8].copy_from_slice(&offset.to_le_bytes());
    head[8..].copy_from_slice(&(content.len() as u64).to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&head), content)
}

fn encode_chunk(offset: u64, chunk: &[u8]) -> Vec<u8> {
    let mut record = Vec::with_capacity(CHUNK_HEAD + chunk.len());
    record.extend_from_slice(&u32::try_from(chunk.len()).unwrap_or(u32::MAX).to_le_bytes());
    record.extend_from_slice(&chunk_crc(offset, chunk).to_le_bytes());
    record.extend_from_slice(&offset.to_le_bytes());
    record.extend_from_slice(chunk);
    record
}

/// A sequential reader of a snapshot file.
#[derive(Debug)]
struct ChunkReader<F> {
    file: F,
    path: String,
    meta: SnapshotMeta,
    bytes: u64,
    /// The file offset of the next chunk.
    at: u64,
    /// Offset of the next chunk in the content.
    offset: u64,
    chunks: u64,
    crc: u32,
}

impl<F: DiskFile> ChunkReader<F> {
    fn open<D: Disk<File = F>>(disk: &D, path: &str, mode: Mode) -> Result<Self, StoreFault> {
        let reading = |e: io::Error| match e.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound => snapshot_fault(e),
            _ => StoreFault::Poisoned { detail: format!("read {path}: {e}") },
        };
        let file = disk.open(path, mode).map_err(reading)?;
        let bytes = file.len().map_err(reading)?;
        let mut head = vec![0; 16];
        file.read_at(0, &mut head).map_err(reading)?;
        if head[..8] != MAGIC {
            return Err(snapshot_fault(format!("{path} is not a snapshot")));
        }
        let version = crate::format::record::u32_at(&head, 8);
        if version != FORMAT {
            return Err(snapshot_fault(format!(
                "{path} has snapshot format {version}, this build reads {FORMAT}"
            )));
        }
        let len = crate::format::record::u32_at(&head, 12) as usize;
        if len > LABEL_MAX || 20 + len as u64 > bytes {
            return Err(snapshot_fault(format!("{path}: impossible length of the label")));
        }
        head.resize(20 + len, 0);
        file.read_at(16, &mut head[16..]).map_err(reading)?;
        if crc32c::crc32c(&head[..16 + len]) != crate::format::record::u32_at(&head, 16 + len) {
            return Err(snapshot_fault(format!("{path}: the label does not verify")));
        }
        let meta = codec::decode("snapshot label", &head[16..16 + len]).map_err(snapshot_fault)?;
        let (at, path) = (head.len() as u64, path.to_owned());
        Ok(Self { file, path, meta, bytes, at, offset: 0, chunks: 0, crc: 0 })
    }

    fn read(&self, at: u64, into: &mut [u8]) -> Result<(), StoreFault> {
        self.file.read_at(at, into).map_err(|e| match e.kind() {
            io::ErrorKind::UnexpectedEof => snapshot_fault(e),
            _ => StoreFault::Poisoned { detail: e.to_string() },
        })
    }

    fn bad(&self, why: &str) -> StoreFault {
        snapshot_fault(format!("{} at offset {}: {why}", self.path, self.at))
    }

    /// Length and CRC of the chunk that comes next; zero for the footer.
    fn head(&self) -> Result<(usize, u32), StoreFault> {
        let mut head = [0; CHUNK_HEAD];
        self.read(self.at, &mut head)?;
        let len = crate::format::record::u32_at(&head, 0) as usize;
        if len > SNAPSHOT_CHUNK_MAX {
            return Err(self.bad("a chunk longer than chunks may be"));
        }
        if len > 0 && crate::format::record::u64_at(&head, 8) != self.offset {
            return Err(self.bad("a chunk that does not belong here"));
        }
        Ok((len, crate::format::record::u32_at(&head, 4)))
    }

    /// The next chunk, verified; `None` at a footer that verifies.
    fn next(&mut self) -> Result<Option<Bytes>, StoreFault> {
        let mut chunk = Vec::new();
        Ok(self.next_into(&mut chunk)?.then(|| chunk.into()))
    }

    /// Like [`Self::next`], but reuses a buffer. Returns false at the footer.
    fn next_into(&mut self, chunk: &mut Vec<u8>) -> Result<bool, StoreFault> {
        let (len, crc) = self.head()?;
        if len == 0 {
            let mut footer = [0; FOOTER];
            self.read(self.at, &mut footer)?;
            let expected = encode_footer(self.offset, self.chunks, self.crc);
            let complete = footer == expected && self.at + FOOTER as u64 == self.bytes;
            return if complete { Ok(false) } else { Err(self.bad("the footer does not verify")) };
        }
        chunk.resize(len, 0);
        self.read(self.at + CHUNK_HEAD as u64, chunk)?;
        if chunk_crc(self.offset, chunk) != crc {
            return Err(self.bad("a chunk does not verify"));
        }
        self.crc = crc32c::crc32c_append(self.crc, chunk);
        self.advance(len);
        Ok(true)
    }

    /// Steps over the next chunk; `None` at the footer. The running CRC is not kept.
    fn skip(&mut self) -> Result<Option<()>, StoreFault> {
        let (len, _) = self.head()?;
        if len == 0 {
            return Ok(None);
        }
        self.advance(len);
        Ok(Some(()))
    }

    fn advance(&mut self, len: usize) {
        self.at += (CHUNK_HEAD + len) as u64;
        self.offset += len as u64;
        self.chunks += 1;
    }

    /// Verifies the entire file, and returns its metadata with the content length.
    fn verify(mut self) -> Result<SnapshotMeta, StoreFault> {
        let mut chunk = Vec::new();
        while self.next_into(&mut chunk)? {}
        Ok(SnapshotMeta { bytes: self.offset, ..self.meta })
    }

    /// Returns the metadata with the content length from the footer, without reading any chunk.
    fn read_footer(self) -> Result<SnapshotMeta, StoreFault> {
        use crate::format::record::{u32_at, u64_at};
        let mut footer = [0; FOOTER];
        self.read(self.bytes.saturating_sub(FOOTER as u64), &mut footer)?;
        let bytes = u64_at(&footer, 8);
        if footer != encode_footer(bytes, u64_at(&footer, 16), u32_at(&footer, 24)) {
            return Err(self.bad("the footer does not verify"));
        }
        Ok(SnapshotMeta { bytes, ..self.meta })
    }

    /// Returns a writer that continues after the last valid chunk.
    fn resume<D: Disk<File = F>>(
        mut self,
        disk: &D,
        path: String,
        announced: u64,
        _in_use: InUse,
    ) -> Result<SnapshotWriter<D>, StoreFault> {
        loop {
            match self.next() {
                Ok(Some(_)) => {}
                // Discard the footer or invalid chunk, and everything after it.
                Ok(None) | Err(StoreFault::Snapshot(_)) => break,
                Err(fault) => return Err(fault),
            }
        }
        let Self { file, meta: label, at: end, offset, chunks, crc, .. } = self;
        file.set_len(end).map_err(|e| write_fault(&path, &e))?;
        let (disk, synced) = (disk.clone(), end);
        Ok(SnapshotWriter {
            disk,
            file,
            path,
            label,
            announced,
            end,
            synced,
            offset,
            chunks,
            crc,
            _in_use,
        })
    }
}

fn encode_footer(total: u64, chunks: u64, crc: u32) -> [u8; FOOTER] {
    let mut footer = [0; FOOTER];
    footer[8..16].copy_from_slice(&total.to_le_bytes());
    footer[16..24].copy_from_slice(&chunks.to_le_bytes());
    footer[24..28].copy_from_slice(&crc.to_le_bytes());
    let own = crc32c::crc32c(&footer[8..]);
    footer[4..8].copy_from_slice(&own.to_le_bytes());
    footer
}

/// Writes one snapshot file. Dropped unpublished, it leaves a partial file that can be resumed.
#[derive(Debug)]
pub struct SnapshotWriter<D: Disk> {
    disk: D,
    file: D::File,
    path: String,
    label: SnapshotMeta,
    /// Length of the content as its sender announced it; zero if it is not known yet.
    announced: u64,
    /// Length of the file.
    end: u64,
    /// How much of it was synced.
    synced: u64,
    /// Length of the content.
    offset: u64,
    chunks: u64,
    crc: u32,
    _in_use: InUse,
}

impl<D: Disk> SnapshotWriter<D> {
    fn footer(&self) -> [u8; FOOTER] {
        encode_footer(self.offset, self.chunks, self.crc)
    }

    /// Replaces the label and the first chunk, for content whose digest is known only at its end.
    ///
    /// # Errors
    /// Either has another length than before, or the file cannot be read or written.
    #[doc(hidden)]
    pub fn relabel(&mut self, meta: &SnapshotMeta, first: &[u8]) -> Result<(), StoreFault> {
        let mut reader = ChunkReader::open(&self.disk, &self.path, Mode::Read)?;
        let mut start = encode_label(&label(meta))?;
        let label_fits = start.len() as u64 == reader.at;
        let Some(old) = reader.next()?.filter(|old| label_fits && old.len() == first.len()) else {
            return Err(snapshot_fault(format!("the new start of {} does not fit", self.path)));
        };
        start.extend(encode_chunk(0, first));
        self.file.write_at(0, &start).map_err(|e| write_fault(&self.path, &e))?;
        // A CRC is linear, so that of all content changes by the difference, shifted past the later chunks.
        let difference = crc32c::crc32c(&old) ^ crc32c::crc32c(first);
        let later = usize::try_from(self.offset - reader.offset).map_err(snapshot_fault)?;
        self.crc ^= crc32c::crc32c_combine(difference, 0, later);
        self.label = label(meta);
        Ok(())
    }

    /// Empties and removes the file. Emptying it prevents a resume even if the removal fails, which
    /// matters because its bytes may not be durable. A spare is never resumed, and keeps its space.
    fn discard(&self) {
        if !self.path.ends_with(space::SPARE) {
            self.file.set_len(0).ok();
            self.disk.unlink(&self.path).ok();
        }
    }
}

impl<D: Disk> SnapshotSink for SnapshotWriter<D> {
    fn offset(&self) -> u64 {
        self.offset
    }

    fn put_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreFault> {
        if offset != self.offset {
            return Err(snapshot_fault(format!(
                "chunk at {offset} where {} is wanted",
                self.offset
            )));
        }
        if chunk.is_empty() {
            return Ok(());
        }
        if chunk.len() > SNAPSHOT_CHUNK_MAX {
            return Err(snapshot_fault(format!("chunk of {} bytes is too long", chunk.len())));
        }
        let record = encode_chunk(offset, chunk);
        if let Err(e) = self.file.write_at(self.end, &record) {
            if is_full(&e) {
                // Free the space for other writes. The transfer restarts later.
                self.discard();
            }
            return Err(write_fault(&self.path, &e));
        }
        self.end += record.len() as u64;
        self.offset += chunk.len() as u64;
        self.chunks += 1;
        self.crc = crc32c::crc32c_append(self.crc, chunk);
        if self.end - self.synced >= UNSYNCED_MAX {
            if let Err(e) = self.file.sync() {
                // After a failed sync, readable bytes may not be durable.
                self.discard();
                return Err(write_fault(&self.path, &e));
            }
            self.synced = self.end;
        }
        Ok(())
    }
}

/// Reads the content of a published snapshot.
#[derive(Debug)]
pub struct SnapshotReader<D: Disk> {
    content: ChunkReader<D::File>,
    failed: bool,
    _in_use: InUse,
}

impl<D: Disk> SnapshotSource for SnapshotReader<D> {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault> {
        if self.failed {
            return Err(snapshot_fault(format!("{} did not verify", self.content.path)));
        }
        let chunk = self.content.next_or_end();
        self.failed = chunk.is_err();
        chunk
    }
}

impl<F: DiskFile> ChunkReader<F> {
    /// Like [`Self::next`], without the overall CRC, because the reader may have started in the
    /// middle.
    fn next_or_end(&mut self) -> Result<Option<Bytes>, StoreFault> {
        match self.head()? {
            (0, _) if self.at + FOOTER as u64 == self.bytes => Ok(None),
            (0, _) => Err(self.bad("the content ends early")),
            _ => self.next(),
        }
    }
}

/// Verifies every published file, without changing anything.
pub(crate) fn verify_all<D: Disk>(
    disk: &D,
) -> io::Result<Vec<(String, Result<SnapshotMeta, String>)>> {
    let names = tree::names(disk, DIR)?;
    let published = names.into_iter().filter(|name| name.ends_with(".snap"));
    let verify = |name: String| {
        let path = format!("{DIR}/{name}");
        let result = ChunkReader::open(disk, &path, Mode::Read).and_then(ChunkReader::verify);
        (path, result.map_err(|e| e.to_string()))
    };
    Ok(published.map(verify).collect())
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
