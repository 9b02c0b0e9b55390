//! An exported image: the state of the streams group, if there is one, followed by that of the metadata group.
//!
//! Each state is a complete [snapshot stream](crate::snapshot) whose header names its group. The metadata group
//! comes last, so an image that is truncated between two states is invalid and not an image without streams.
//! An image without streams has the same bytes as in earlier releases.

use super::bootstrap::{bootstrap, next_frame};
use super::{BackupError, Checker, Footprint, RestoredIdentity, Row};
use crate::header::Header;
use crate::records::details::read;
use crate::records::streams::{group_key, stream_key};
use crate::records::{KvValue, Record, Stream, TableId};
use crate::rules::KV_RESERVED;
use crate::snapshot::{FRAME_HEAD, frame_length};
use bytes::{Bytes, BytesMut};
use holdfast_log::HomeOptions;
use holdfast_log::disk::Disk;
use serde::de::DeserializeOwned;
use std::io::Read;

/// What a verified image contains.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// The header of the metadata group's state.
    pub metadata: Header,
    /// The number of user keys. Reserved keys are not counted.
    pub keys: u64,
    /// The group that stored the cluster's streams, whether or not the image includes it.
    pub stream_group: Option<u64>,
    /// The streams, if the image includes them.
    pub streams: Option<StreamContents>,
}

/// The streams in an image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamContents {
    /// The header of the streams group's state.
    pub header: Header,
    /// The number of streams.
    pub streams: u64,
    /// The number of retained events in all streams.
    pub events: u64,
    /// The number of consumers of all streams.
    pub consumers: u64,
}

/// Counts the rows of one state.
#[derive(Debug, Default)]
struct Tally {
    keys: u64,
    stream_group: Option<u64>,
    streams: StreamContents,
}

impl Tally {
    fn count(&mut self, table: TableId, key: &[u8], value: &[u8]) {
        fn decoded<T: DeserializeOwned>(value: &[u8]) -> Option<T> {
            read(KvValue::decode(value).ok()).map(|(value, _)| value)
        }
        if table != TableId::Kv {
            return;
        }
        // The keys of a row lack the table number that full keys start with.
        if !key.starts_with(KV_RESERVED) {
            self.keys += 1;
        } else if *key == group_key()[1..] {
            self.stream_group = decoded(value);
        } else if key.starts_with(&stream_key("")[1..])
            && let Some(stream) = decoded::<Stream>(value)
        {
            let events = stream.version.saturating_sub(stream.trimmed);
            self.streams.streams += 1;
            self.streams.events = self.streams.events.saturating_add(events);
            self.streams.consumers += u64::from(stream.consumers);
        }
    }
}

/// Verifies an exported image incrementally, in bounded memory.
#[derive(Debug, Default)]
pub struct Verifier {
    /// The start of a frame whose end has not arrived yet.
    pending: BytesMut,
    /// The state that is being read.
    state: Checker,
    tally: Tally,
    streams: Option<StreamContents>,
    contents: Option<Contents>,
    footprint: Footprint,
    keeps: Option<fn(TableId, &[u8]) -> bool>,
    kept: Vec<Row>,
}

fn invalid(why: impl Into<String>) -> BackupError {
    BackupError::Image(why.into())
}

impl Verifier {
    /// A verifier that also keeps those rows of the metadata group whose table and key pass a test.
    #[must_use]
    pub fn keeping(keeps: fn(TableId, &[u8]) -> bool) -> Self {
        Self { keeps: Some(keeps), ..Self::default() }
    }

    /// Returns the rows that were [kept](Self::keeping). They are reliable only if [`Self::finish`] then succeeds.
    pub fn take_kept(&mut self) -> Vec<Row> {
        std::mem::take(&mut self.kept)
    }

    /// Verifies the next bytes of the image.
    ///
    /// # Errors
    /// [`BackupError::Image`] if the image is corrupt.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.pending.extend_from_slice(bytes);
        while !self.pending.is_empty() {
            if self.contents.is_some() {
                return Err(invalid("there are extra bytes after its end"));
            }
            let Some(head) = self.pending.first_chunk() else { break };
            let length = FRAME_HEAD + frame_length(head).map_err(invalid)?;
            if self.pending.len() < length {
                break;
            }
            let frame = self.pending.split_to(length);
            self.state.scan(&frame, |table, key, value| {
                self.tally.count(table, key, value);
                self.footprint.add(1 + key.len() + value.len());
                if self.keeps.is_some_and(|keeps| keeps(table, key)) {
                    let key = Bytes::copy_from_slice(key);
                    self.kept.push((table, key, Bytes::copy_from_slice(value)));
                }
            })?;
            if self.state.is_complete() {
                self.end_state()?;
            }
        }
        Ok(())
    }

    fn end_state(&mut self) -> Result<(), BackupError> {
        let header = std::mem::take(&mut self.state).finish()?;
        let Tally { keys, stream_group, streams } = std::mem::take(&mut self.tally);
        if header.group != 0 {
            self.kept.clear();
            return match self.streams.replace(StreamContents { header, ..streams }) {
                Some(_) => Err(invalid("it has more than one group before the metadata group")),
                None => Ok(()),
            };
        }
        let streams = self.streams.take();
        let is_foreign = |streams: &StreamContents| {
            (streams.header.cluster, Some(streams.header.group)) != (header.cluster, stream_group)
        };
        if streams.as_ref().is_some_and(is_foreign) {
            return Err(invalid("its streams do not belong to its metadata"));
        }
        self.contents = Some(Contents { metadata: header, keys, stream_group, streams });
        Ok(())
    }

    /// The disk space for the rows so far.
    #[must_use]
    pub const fn footprint(&self) -> Footprint {
        self.footprint
    }

    /// Returns what the image contains, after its last byte.
    ///
    /// # Errors
    /// [`BackupError::Image`] if the image is truncated.
    pub fn finish(self) -> Result<Contents, BackupError> {
        self.contents.ok_or_else(|| invalid("it is empty or truncated"))
    }
}

/// The empty directory into which one group is restored, and the identity that its only member gets.
pub type Destination<D> = (D, HomeOptions, RestoredIdentity);

/// Restores every group of an exported image as a group of one member. The image is read once, so it may be a pipe.
/// `destination` is called with the header of each state. The metadata group is restored last.
///
/// # Errors
/// [`BackupError`]. The caller must then discard everything that was written.
pub fn restore<D: Disk>(
    image: impl Read,
    destination: impl FnMut(&Header) -> Result<Destination<D>, BackupError>,
) -> Result<Contents, BackupError> {
    let mut verifier = Verifier::default();
    restore_through(&mut verifier, image, destination)?;
    verifier.finish()
}

/// Like [`restore`], but the caller finishes the verifier. After a failed write, it can take the rest of the image.
pub fn restore_through<D: Disk>(
    verifier: &mut Verifier,
    mut image: impl Read,
    mut destination: impl FnMut(&Header) -> Result<Destination<D>, BackupError>,
) -> Result<(), BackupError> {
    while let Some(first) = next_frame(&mut image)? {
        verifier.take(&first)?;
        let header = verifier.state.header().ok_or_else(|| invalid("it has no header"))?;
        let (group, (disk, options, identity)) = (header.group, destination(header)?);
        let rest = || -> Result<Option<Bytes>, BackupError> {
            // The verifier drops the header at the end of a state.
            if verifier.state.header().is_none() {
                return Ok(None);
            }
            let frame = next_frame(&mut image)?;
            frame.iter().try_for_each(|frame| verifier.take(frame))?;
            Ok(frame)
        };
        bootstrap(disk, group, &options, identity, first, rest)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::streams::{Settings, StreamCommand};
    use crate::{Image, Metastore, StoreOptions};
    use holdfast_consensus::traits::{SnapshotSource, StateMachine};
    use holdfast_consensus::{Body, ClusterId, Entries, Entry, LogId, MemberId};
    use holdfast_log::{LogOptions, MemDisk};
    use std::assert_matches;

    fn state(group: u64, commands: Vec<Bytes>, edit: fn(Image) -> Image) -> Vec<u8> {
        let options = StoreOptions { group, ..StoreOptions::small(ClusterId(1), 1) };
        let mut store = Metastore::open(MemDisk::new(), options).expect("a store");
        let entry =
            |(i, bytes)| Entry { id: LogId::new(1, i), time: 0, body: Body::Command(bytes) };
        let entries = Entries::new((1..).zip(commands).map(entry).collect()).expect("in order");
        store.apply(&entries, &mut Vec::new()).expect("applied");
        let mut image = edit(store.pin().expect("a state").1);
        std::iter::from_fn(|| image.next_chunk().expect("a frame")).flatten().collect()
    }

    fn streams(group: u64) -> Vec<u8> {
        let create =
            StreamCommand::Create { name: "s".into(), settings: Settings::default(), at_ms: 1 };
        state(group, vec![create.encode(None, 1).expect("small")], |image| image)
    }

    fn metadata(edit: fn(Image) -> Image) -> Vec<u8> {
        let place = StreamCommand::Place { group: 1000, instead_of: None };
        let put = |key: &'static str| {
            Command::KvPut { key: key.into(), value: "v".into() }.encode(None).expect("small")
        };
        state(0, vec![place.encode(None, 1).expect("small"), put("a"), put("b")], edit)
    }

    fn verified(image: &[u8]) -> Result<Contents, BackupError> {
        let mut verifier = Verifier::default();
        image.chunks(7).try_for_each(|bytes| verifier.take(bytes))?;
        verifier.finish()
    }

    fn restored(image: &[u8]) -> Result<Contents, BackupError> {
        restore(image, |_| {
            let log = LogOptions { segment_bytes: 65_536 };
            let options = HomeOptions { name: "n1".into(), fresh_member: MemberId(7), log };
            let identity = RestoredIdentity { cluster: ClusterId(2), epoch: 3, state_epoch: 4 };
            Ok((MemDisk::new(), options, identity))
        })
    }

    #[test]
    fn image_must_be_complete_and_its_groups_must_match() {
        let (first, last) = (streams(1000), metadata(|image| image));
        let image = [&first[..], &last].concat();
        let contents = verified(&image).expect("it is intact");
        assert_eq!((contents.keys, contents.streams.as_ref().map(|it| it.streams)), (2, Some(1)));
        assert_eq!(restored(&image).expect("it is intact"), contents);
        assert_eq!(verified(&last).expect("an image of an earlier release").streams, None);
        for length in 0..image.len() {
            assert!(verified(&image[..length]).is_err(), "{length} bytes");
        }
        for bad in [
            first.clone(),
            image[..image.len() - 1].to_vec(),
            [&image[..], b"\n"].concat(),
            [&last[..], &first].concat(),
            [&first[..], &image].concat(),
            [&streams(1001)[..], &last].concat(),
        ] {
            assert_matches!(verified(&bad), Err(BackupError::Image(_)));
            assert_matches!(restored(&bad), Err(BackupError::Image(_)));
        }
    }

    #[test]
    fn image_with_omitted_key_verifies() {
        let image = metadata(|mut image| {
            for key in [&b"a"[..], b"a", b"absent"] {
                image.omit_key(key).expect("readable");
            }
            image
        });
        assert_eq!(verified(&image).expect("its digest is adjusted").keys, 1);
    }
}
