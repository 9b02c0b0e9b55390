//! Bootstraps a single-member cluster from an existing state.

use super::restamp::Restamper;
use super::{BackupError, Checker};
use crate::header::Header;
use crate::snapshot::{FRAME_HEAD, Parser, Part, frame_length};
use bytes::Bytes;
use holdfast_consensus::traits::{LogStore, SnapshotStore};
use holdfast_consensus::{ClusterId, LogId, MemberId, Membership};
use holdfast_log::disk::Disk;
use holdfast_log::restore::restored_index;
use holdfast_log::{DataDir, HomeOptions};
use std::io::Read;

/// The identity that a restored state gets.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct RestoredIdentity {
    /// The cluster: a new one, or the old one if its other members are permanently lost.
    pub cluster: ClusterId,
    /// Recovery epoch, random and never used before: members of an older epoch are rejected.
    pub epoch: u64,
    /// Lower bound of the new state epoch, which always exceeds the old one so that older tombstones permit no
    /// deletion. Use the time in milliseconds: it keeps two restores of one image apart. The index at which the log
    /// continues is derived from it too.
    pub state_epoch: u64,
}

/// Reads one frame, or `None` at the end of the input.
pub(super) fn next_frame(image: &mut impl Read) -> Result<Option<Bytes>, BackupError> {
    let truncated = || BackupError::Image("it is truncated, or has extra bytes".to_owned());
    let mut frame = Vec::new();
    if image.by_ref().take(FRAME_HEAD as u64).read_to_end(&mut frame)? == 0 {
        return Ok(None);
    }
    let length = frame_length(frame.first_chunk().ok_or_else(truncated)?);
    let length = length.map_err(BackupError::Image)?;
    frame.reserve_exact(length);
    if image.by_ref().take(length as u64).read_to_end(&mut frame)? < length {
        return Err(truncated());
    }
    Ok(Some(frame.into()))
}

/// Bootstraps a group of one member from a state, in an empty data directory. Other nodes can then join it. `first` is
/// the header frame, and `rest` returns the frames that follow it. After an error, discard what it wrote.
pub(super) fn bootstrap<D: Disk>(
    disk: D,
    group: u64,
    options: &HomeOptions,
    identity: RestoredIdentity,
    first: Bytes,
    mut rest: impl FnMut() -> Result<Option<Bytes>, BackupError>,
) -> Result<Header, BackupError> {
    let mut home = DataDir::open_group(disk, group, options)?;
    let old = parse_header(&first)?;
    let header = restored_header(&old, identity, home.identity().member, &options.name);
    let files = home.log().snapshots();
    let mut restamper = Restamper::new(files.create(&header.label())?, &old, header)?;
    let mut checker = Checker::default();
    let mut next = Some(first);
    while let Some(chunk) = next {
        let mut written = Ok(());
        checker.scan(&chunk, |table, key, value| {
            if written.is_ok() {
                written = restamper.add(table, key, value);
            }
        })?;
        written?;
        next = rest()?;
    }
    // Never bootstrap a member from an incomplete state.
    checker.finish()?;
    let (file, header) = restamper.finish()?;
    let snapshot = files.publish(file)?;
    home.bootstrap_from_snapshot(identity.cluster, identity.epoch, &snapshot)?;
    Ok(header)
}

fn parse_header(frame: &[u8]) -> Result<Header, BackupError> {
    let mut parser = Parser::default();
    parser.feed(frame);
    match parser.next_part().map_err(BackupError::Image)? {
        Some(Part::Header(header)) => Ok(*header),
        _ => Err(BackupError::Image("it has no header".to_owned())),
    }
}

/// Returns the header with the restored identity and the new single-member configuration.
fn restored_header(
    header: &Header,
    identity: RestoredIdentity,
    member: MemberId,
    name: &str,
) -> Header {
    let RestoredIdentity { cluster, epoch, state_epoch } = identity;
    let index = restored_index(header.last.index, state_epoch);
    Header {
        cluster,
        epoch,
        state_epoch: state_epoch.max(header.state_epoch.saturating_add(1)),
        last: LogId { index, ..header.last },
        membership: Membership::of_voters([(member, name.to_owned())]),
        membership_index: index,
        ..*header
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Metastore, StoreOptions};
    use holdfast_consensus::traits::{SnapshotSource, StateMachine};
    use holdfast_log::{LogOptions, MemDisk};

    fn bootstrap_from(mut image: &[u8]) -> Result<Header, BackupError> {
        let fresh_member = MemberId(7);
        let options = HomeOptions { name: "n1".into(), fresh_member, log: LogOptions::default() };
        let identity = RestoredIdentity { cluster: ClusterId(2), epoch: 3, state_epoch: 4 };
        let first = next_frame(&mut image)?.unwrap_or_default();
        bootstrap(MemDisk::new(), 0, &options, identity, first, || next_frame(&mut image))
    }

    #[test]
    fn bootstrap_rejects_truncated_image() {
        let options = StoreOptions::small(ClusterId(1), 1);
        let mut store = Metastore::open(MemDisk::new(), options).expect("a store");
        let (_, mut state) = store.pin().expect("a state");
        let (mut image, mut last) = (Vec::new(), 0);
        while let Some(part) = state.next_chunk().expect("a part") {
            last = image.len();
            image.extend_from_slice(&part);
        }
        assert_eq!(bootstrap_from(&image).expect("it is intact").cluster, ClusterId(2));
        for length in [last, last + 4, image.len() - 1] {
            assert!(bootstrap_from(&image[..length]).is_err(), "{length} of {}", image.len());
        }
    }
}
