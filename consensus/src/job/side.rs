//! Jobs of the side lanes: reads, snapshot files and spare segments, one bounded step at a time.

use super::{SnapReader, SnapWriter};
use crate::damage::CorruptEntry;
use crate::entries::Entries;
use crate::fault::{LogFault, StoreFault};
use crate::traits::{
    LogReader, LogStore, SnapshotSink, SnapshotSource, SnapshotStore, SpareWork, StateMachine,
};
use crate::types::{Entry, FetchId, Index, SnapshotMeta};
use bytes::Bytes;

/// A job that owns all of its resources.
pub enum SideJob<L: LogStore, M: StateMachine> {
    /// Read older entries.
    Fetch {
        /// The request id.
        fetch: FetchId,
        /// Where to read.
        reader: L::Reader,
        /// First index.
        from: Index,
        /// Last index.
        to: Index,
        /// Weight to stop after.
        max_bytes: usize,
    },
    /// Run the next step of preparing a spare segment.
    Spare(L::Spare),
    /// Start a snapshot file.
    BuildBegin {
        /// Its metadata.
        meta: SnapshotMeta,
        /// The content.
        image: M::Image,
        /// The snapshot store.
        snapshots: L::Snapshots,
    },
    /// Write the next chunk of a snapshot file, or publish it.
    Build {
        /// The content.
        image: M::Image,
        /// The offset of the image's next chunk. In a resumed file it is below the writer's offset.
        at: u64,
        /// The file.
        writer: SnapWriter<L>,
        /// The snapshot store.
        snapshots: L::Snapshots,
    },
    /// Open a snapshot for shipping.
    ShipBegin {
        /// Its metadata.
        meta: SnapshotMeta,
        /// The offset to start at.
        offset: u64,
        /// The snapshot store.
        snapshots: L::Snapshots,
    },
    /// Read the next chunk for shipping.
    Ship {
        /// The file.
        reader: SnapReader<L>,
        /// Offset of the next chunk.
        offset: u64,
    },
    /// Open the file that a snapshot is received into.
    ReceiveBegin {
        /// Its metadata.
        meta: SnapshotMeta,
        /// The snapshot store.
        snapshots: L::Snapshots,
    },
    /// Write a received chunk.
    Receive {
        /// The file.
        writer: SnapWriter<L>,
        /// Offset of the chunk.
        offset: u64,
        /// The chunk.
        chunk: Bytes,
    },
    /// Verify and publish a received snapshot.
    Publish {
        /// The file.
        writer: SnapWriter<L>,
        /// The snapshot store.
        snapshots: L::Snapshots,
    },
    /// Open a published snapshot for restoring.
    RestoreBegin {
        /// Its metadata.
        meta: SnapshotMeta,
        /// The snapshot store.
        snapshots: L::Snapshots,
        /// The store to fill.
        sink: M::Restore,
    },
    /// Copy the next chunk into the staging store.
    Restore {
        /// The file.
        reader: SnapReader<L>,
        /// The store to fill.
        sink: M::Restore,
    },
    /// Read entries to repair another member's log.
    Repair {
        /// Where to read.
        reader: L::Reader,
        /// The requested entries. A request without an identity matches any entry at its index.
        wants: Vec<CorruptEntry>,
        /// Stop after this weight (but return at least one entry, if any).
        max_bytes: usize,
    },
    /// Answer queries about the state. Leadership has been confirmed for each of them.
    Answer {
        /// Where to read.
        view: M::View,
        /// The queries, each with the id of its pending call.
        questions: Vec<(u64, Bytes)>,
    },
}

/// The result of one step of a side job, including any work that remains.
pub enum SideDone<L: LogStore, M: StateMachine> {
    /// Entries were read.
    Fetched {
        /// The request id.
        fetch: FetchId,
        /// The entries.
        entries: Result<Entries, LogFault>,
    },
    /// The spare: `true` if complete.
    Spare(L::Spare, bool),
    /// The job has another step to run.
    More(SideJob<L, M>),
    /// A snapshot was published.
    Published(SnapshotMeta),
    /// A chunk for shipping (`None` at the end), with the reader and the next offset.
    Chunk(SnapReader<L>, u64, Option<Bytes>),
    /// The receiving file is ready for the chunk at its offset.
    Receiving(SnapWriter<L>),
    /// The staging store is complete.
    Restored(M::Restore),
    /// The requested entries that were found for another member's repair.
    Repair {
        /// Entries of the wanted identities, ascending.
        entries: Vec<Entry>,
        /// Entries that turned out to be corrupt here too.
        damaged: Vec<CorruptEntry>,
    },
    /// The responses to queries, each with the index at which it was read, or `None` for "unknown".
    Answered(Vec<(u64, Option<(Index, Bytes)>)>),
    /// The step failed.
    Failed(StoreFault),
}

impl<L: LogStore, M: StateMachine> SideJob<L, M> {
    /// A stable lower-case name.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Fetch { .. } => "fetch",
            Self::Spare(_) => "spare",
            Self::BuildBegin { .. } | Self::Build { .. } => "build",
            Self::ShipBegin { .. } | Self::Ship { .. } => "ship",
            Self::ReceiveBegin { .. } | Self::Receive { .. } => "receive",
            Self::Publish { .. } => "publish",
            Self::RestoreBegin { .. } | Self::Restore { .. } => "restore-copy",
            Self::Repair { .. } => "repair-read",
            Self::Answer { .. } => "answer",
        }
    }

    /// Runs one bounded step.
    pub fn run(self) -> SideDone<L, M> {
        self.step().unwrap_or_else(SideDone::Failed)
    }

    fn step(self) -> Result<SideDone<L, M>, StoreFault> {
        Ok(match self {
            Self::Fetch { fetch, reader, from, to, max_bytes } => {
                SideDone::Fetched { fetch, entries: reader.read(from, to, max_bytes) }
            }
            Self::Spare(mut spare) => {
                let complete = spare.step()?;
                SideDone::Spare(spare, complete)
            }
            Self::BuildBegin { meta, image, snapshots } => {
                let writer = snapshots.create(&meta)?;
                SideDone::More(Self::Build { image, at: 0, writer, snapshots })
            }
            Self::Build { mut image, at, mut writer, snapshots } => match image.next_chunk()? {
                Some(chunk) => {
                    // Equal metadata implies equal images, so skip what a resumed file already has.
                    let written = usize::try_from(writer.offset().saturating_sub(at));
                    let rest = chunk.get(written.unwrap_or(usize::MAX)..).unwrap_or_default();
                    if !rest.is_empty() {
                        writer.put_chunk(writer.offset(), rest)?;
                    }
                    let at = at + chunk.len() as u64;
                    SideDone::More(Self::Build { image, at, writer, snapshots })
                }
                None => {
                    // Publishing reads the whole file, and the store should not be pinned meanwhile.
                    drop(image);
                    SideDone::Published(snapshots.publish(writer)?)
                }
            },
            Self::ShipBegin { meta, offset, snapshots } => {
                let reader = snapshots.open(&meta, offset)?;
                SideDone::More(Self::Ship { reader, offset })
            }
            Self::Ship { mut reader, offset } => {
                let chunk = reader.next_chunk()?;
                let next = offset + chunk.as_ref().map_or(0, |c| c.len() as u64);
                SideDone::Chunk(reader, next, chunk)
            }
            Self::ReceiveBegin { meta, snapshots } => SideDone::Receiving(snapshots.create(&meta)?),
            Self::Receive { mut writer, offset, chunk } => {
                writer.put_chunk(offset, &chunk)?;
                SideDone::Receiving(writer)
            }
            Self::Publish { writer, snapshots } => SideDone::Published(snapshots.publish(writer)?),
            Self::RestoreBegin { meta, snapshots, sink } => {
                let reader = snapshots.open(&meta, 0)?;
                SideDone::More(Self::Restore { reader, sink })
            }
            Self::Restore { mut reader, mut sink } => match reader.next_chunk()? {
                Some(chunk) => {
                    sink.put_chunk(sink.offset(), &chunk)?;
                    SideDone::More(Self::Restore { reader, sink })
                }
                None => SideDone::Restored(sink),
            },
            Self::Repair { reader, wants, max_bytes } => {
                let (entries, damaged) = read_wanted(&reader, &wants, max_bytes);
                SideDone::Repair { entries, damaged }
            }
            Self::Answer { view, questions } => {
                let answer = |(id, question)| (id, M::confirm(&view, &question));
                SideDone::Answered(questions.into_iter().map(answer).collect())
            }
        })
    }
}

/// Reads the entries that a peer has requested. Also returns those that are corrupt here too.
fn read_wanted<R: LogReader>(
    reader: &R,
    wants: &[CorruptEntry],
    max_bytes: usize,
) -> (Vec<Entry>, Vec<CorruptEntry>) {
    let (mut entries, mut corrupt, mut weight) = (Vec::new(), Vec::new(), 0usize);
    for want in wants {
        let read = match reader.read(want.index, want.index, usize::MAX) {
            Ok(read) => read,
            Err(LogFault::Damaged { first, last, .. }) => {
                corrupt.extend(reader.corrupt(first, last));
                continue;
            }
            Err(_) => continue,
        };
        let Some(entry) = read.as_slice().first() else { continue };
        let is_mismatch = want.known.is_some_and(|known| entry.identity() != Ok(known));
        weight = weight.saturating_add(entry.weight());
        if is_mismatch || (weight > max_bytes && !entries.is_empty()) {
            continue;
        }
        entries.push(entry.clone());
    }
    (entries, corrupt)
}
