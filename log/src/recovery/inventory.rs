//! Step 1: the files of the log's directory, each segment with its header.

use crate::disk::{Disk, DiskFile, Mode};
use crate::fault::{damaged, unread};
use crate::format::position::{BLOCK, LOG_DIR, Name};
use crate::format::record::shared_entry;
use crate::format::segment::{BadHeader, FORMAT, HEADER_COPY, HEADER_LEN, SegmentHeader};
use crate::recovery::rules::Head;
use crate::state::EntryAt;
use crate::write::newest_segment;
use bytes::Bytes;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::{Entry, Index};
use std::collections::BTreeMap;
use std::io;

/// The files of the log's directory.
#[derive(Debug)]
pub(crate) struct Inventory<F> {
    /// Segments by unique id.
    pub(crate) segments: BTreeMap<u64, Loaded<F>>,
    /// Numbers of complete spares, with their length.
    pub(crate) spares: Vec<(u64, u64)>,
    /// Paths of unfinished spares.
    pub(crate) unfinished: Vec<String>,
    /// Highest number in any name: no unique id is ever used twice.
    pub(crate) highest: u64,
    /// The newest segment as it was noted beside the segments; zero if nothing was.
    pub(crate) newest: u64,
    /// How many threads may read segments at once.
    pub(crate) lanes: usize,
}

/// A segment file with its header.
#[derive(Debug)]
pub(crate) struct Loaded<F> {
    pub(crate) path: String,
    pub(crate) file: F,
    pub(crate) bytes: u64,
    pub(crate) header: Result<SegmentHeader, BadHeader>,
    /// What became of the two copies of the header.
    pub(crate) head: Head,
}

/// Lists the directory and reads the headers. `mode` is how the files are opened.
pub(crate) fn inventory<D: Disk>(disk: &D, mode: Mode) -> Result<Inventory<D::File>, LogFault> {
    let mut found = Inventory {
        segments: BTreeMap::new(),
        spares: Vec::new(),
        unfinished: Vec::new(),
        highest: 0,
        newest: 0,
        lanes: disk.lanes(),
    };
    let names = match disk.list(LOG_DIR) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(found),
        names => names.map_err(|e| unread("open the log", &e))?,
    };
    found.newest = newest_segment::read(disk)
        .map_err(|e| unread("read the note of the newest segment", &e))?;
    found.highest = found.newest;
    for name in names.iter().filter_map(|name| Name::parse(name)) {
        found.highest = found.highest.max(name.number());
        let path = name.path();
        match name {
            // It is removed by a start, which must not begin before it is known that it can be.
            Name::Unfinished { .. } if disk.is_dir(&path).unwrap_or(false) => {
                return Err(unread("open a spare", &no_file(&path)));
            }
            Name::Unfinished { .. } => found.unfinished.push(path),
            Name::Spare { number } => {
                let bytes = disk.open(&path, Mode::Read).and_then(|file| file.len());
                found.spares.push((number, bytes.map_err(|e| unread("open a spare", &e))?));
            }
            Name::Segment { first, unique } => {
                let loaded = load(disk, path, mode, first, unique)?;
                if let Some(other) = found.segments.insert(unique, loaded) {
                    let why = format!("two segments carry the unique id {unique}");
                    return Err(damaged(&other.path, 0, Index(first), Index(first), &why));
                }
            }
        }
    }
    Ok(found)
}

fn no_file(path: &str) -> io::Error {
    let kind = io::ErrorKind::IsADirectory;
    io::Error::new(kind, format!("{path}: {}", io::Error::from(kind)))
}

fn load<D: Disk>(
    disk: &D,
    path: String,
    mode: Mode,
    first: u64,
    unique: u64,
) -> Result<Loaded<D::File>, LogFault> {
    let read = || -> io::Result<(D::File, u64, [[u8; HEADER_LEN]; 2])> {
        let file = disk.open(&path, mode)?;
        let (bytes, mut heads) = (file.len()?, [[0; HEADER_LEN]; 2]);
        for (head, offset) in heads.iter_mut().zip([0, HEADER_COPY]) {
            if bytes >= offset + BLOCK {
                file.read_at(offset, head)?;
            }
        }
        Ok((file, bytes, heads))
    };
    let (file, bytes, heads) = read().map_err(|e| unread("read a segment header", &e))?;
    let decode = |bytes: &[u8; HEADER_LEN]| match SegmentHeader::decode(bytes) {
        Ok(header) if header.unique != unique || header.first.0 != first => {
            Err(BadHeader::Damaged("the header belongs to another name"))
        }
        header => header,
    };
    let (header, head) = match heads.each_ref().map(decode) {
        [Ok(header), Ok(_)] => (Ok(header), Head::Both),
        [Ok(header), Err(_)] | [Err(_), Ok(header)] => (Ok(header), Head::One),
        [Err(BadHeader::Zero), Err(BadHeader::Zero)] => (Err(BadHeader::Zero), Head::Zero),
        [Err(BadHeader::Newer(theirs)), Err(_)] | [Err(_), Err(BadHeader::Newer(theirs))] => {
            (Err(BadHeader::Newer(theirs)), Head::Newer)
        }
        [Err(BadHeader::Zero), Err(bad)] | [Err(bad), Err(_)] => (Err(bad), Head::Bad),
    };
    if let Err(BadHeader::Newer(theirs) | BadHeader::Older(theirs)) = header {
        let remedy = if theirs > FORMAT {
            "install the newer build"
        } else {
            "it predates the first release; use the build that wrote it"
        };
        return Err(LogFault::Refused(format!(
            "{path} has log format {theirs}, this build reads {FORMAT}: nothing was changed; {remedy}"
        )));
    }
    Ok(Loaded { path, file, bytes, header, head })
}

/// Reads an entry from where it lies.
pub(crate) fn entry_at<F: DiskFile>(
    found: &Inventory<F>,
    index: Index,
    at: &EntryAt,
) -> Result<Entry, LogFault> {
    let Some(source) = found.segments.get(&at.segment).filter(|_| !at.is_hole()) else {
        return Err(damaged("log", at.offset, index, index, "a corrupt entry cannot be copied"));
    };
    let mut record = vec![0; usize::try_from(at.size).unwrap_or(usize::MAX)];
    source.file.read_at(at.offset, &mut record).map_err(|e| unread("read the log", &e))?;
    shared_entry(&Bytes::from(record))
        .map_err(|why| damaged(&source.path, at.offset, index, index, &why))
}
