//! Gives the topics, placements and links of an imported state to the new cluster.
//!
//! The guard quarantines a directory whose stamp names another cluster, and no node creates such a directory. So an
//! imported topic could never have partitions again if it kept its stamp. Only the cluster id changes. Directories of
//! the old cluster therefore still match no stamp, and stay quarantined.

use super::BackupError;
use crate::digest::record_hash;
use crate::header::Header;
use crate::records::{self, Assignment, Link, Record, Stamp, TableId, Topic};
use crate::snapshot::{Parser, Part, RecordFrame, footer_frame, header_frame, put_frame};
use bytes::Bytes;
use holdfast_consensus::traits::{SnapshotSource, SnapshotStore};
use holdfast_consensus::{ClusterId, SnapshotMeta};

type Rows = Vec<(TableId, Bytes, Bytes)>;

fn with_cluster<R: Record>(
    value: &[u8],
    cluster: ClusterId,
    stamps: impl Fn(&mut R) -> Vec<&mut Stamp>,
) -> Result<Bytes, BackupError> {
    let mut record = R::decode(value).map_err(|e| BackupError::Image(e.to_string()))?;
    stamps(&mut record).into_iter().for_each(|stamp| stamp.cluster = cluster);
    Ok(record.encode().into())
}

/// Tombstones keep their stamps: they are of an earlier state epoch, and prove nothing.
fn restamped(table: TableId, value: Bytes, cluster: ClusterId) -> Result<Bytes, BackupError> {
    match table {
        TableId::Topics => with_cluster::<Topic>(&value, cluster, |it| vec![&mut it.stamp]),
        TableId::Assignments => with_cluster::<Assignment>(&value, cluster, |it| {
            let target = it.target.as_mut().map(|target| &mut target.stamp);
            [&mut it.stamp, &mut it.topic].into_iter().chain(target).collect()
        }),
        TableId::Links => with_cluster::<Link>(&value, cluster, |it| {
            vec![&mut it.stamp, &mut it.child, &mut it.parent]
        }),
        TableId::Tombstones | TableId::Members | TableId::Sessions | TableId::Kv => Ok(value),
    }
}

/// Reads a snapshot, and visits the restamped rows of each frame.
fn each_frame<S: SnapshotStore>(
    files: &S,
    snapshot: &SnapshotMeta,
    mut visit: impl FnMut(Rows) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let (mut source, mut parser) = (files.open(snapshot, 0)?, Parser::default());
    while let Some(chunk) = source.next_chunk()? {
        parser.feed(&chunk);
        while let Some(part) = parser.next_part().map_err(BackupError::Image)? {
            let Part::Records(mut rows) = part else { continue };
            for (table, _, value) in &mut rows {
                *value = restamped(*table, std::mem::take(value), snapshot.cluster)?;
            }
            visit(rows)?;
        }
    }
    Ok(())
}

/// Replaces a verified snapshot by one whose live stamps name its own cluster, unless they all do. The digest precedes
/// the rows in a snapshot, so this takes two passes.
pub(super) fn restamp<S: SnapshotStore>(
    files: &S,
    snapshot: SnapshotMeta,
    header: &mut Header,
) -> Result<SnapshotMeta, BackupError> {
    if header.counts.of(TableId::Topics) == 0 {
        return Ok(snapshot);
    }
    let mut digest = 0u128;
    each_frame(files, &snapshot, |rows| {
        for (table, key, value) in rows {
            digest = digest.wrapping_add(record_hash(table as u8, &key, &value));
        }
        Ok(())
    })?;
    if digest == header.digest {
        return Ok(snapshot);
    }
    header.digest = digest;
    let mut file = files.create(&header.label())?;
    let mut put = |frame: Option<Bytes>| frame.map_or(Ok(()), |it| put_frame(&mut file, &it));
    put(header_frame(header))?;
    each_frame(files, &snapshot, |rows| {
        let mut frame = RecordFrame::default();
        for (table, key, value) in rows {
            frame.push(&records::key(table, &key), &value);
        }
        Ok(put(frame.finish())?)
    })?;
    put(Some(footer_frame(digest, &header.counts)))?;
    Ok(files.publish(file)?)
}
