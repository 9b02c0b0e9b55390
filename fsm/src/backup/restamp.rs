//! Rewrites the rows of a restored state: applies its edits, and gives topics, placements and links to the new cluster.
//!
//! The guard quarantines a directory whose stamp names another cluster, and no node creates such a directory. So an
//! imported topic could never have partitions again if it kept its stamp. Only the cluster id changes. Each node makes
//! the same change to the directories that the restored state places on its volume.

use super::BackupError;
use super::continuation::Edits;
use crate::digest::record_hash;
use crate::header::Header;
use crate::records::{self, Assignment, Counts, Link, Record, Stamp, TableId, Topic};
use crate::snapshot::{Parser, Part, RecordFrame, footer_frame, header_frame, put_frame};
use bytes::Bytes;
use holdfast_consensus::traits::{SnapshotSource, SnapshotStore};
use holdfast_consensus::{ClusterId, SnapshotMeta};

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

/// Reads a snapshot, and visits the table, full key and value of each row of the new state, in key order.
fn each_row<S: SnapshotStore>(
    files: &S,
    snapshot: &SnapshotMeta,
    edits: &Edits,
    mut visit: impl FnMut(TableId, &[u8], &[u8]) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let (mut source, mut parser) = (files.open(snapshot, 0)?, Parser::default());
    let mut pending = edits.iter().peekable();
    while let Some(chunk) = source.next_chunk()? {
        parser.feed(&chunk);
        while let Some(part) = parser.next_part().map_err(BackupError::Image)? {
            let Part::Records(rows) = part else { continue };
            for (table, key, value) in rows {
                let key = records::key(table, &key);
                while let Some((edited, value)) = pending.next_if(|(edited, _)| **edited <= key) {
                    visit(TableId::Kv, edited, value)?;
                }
                if !edits.contains_key(&key) {
                    visit(table, &key, &restamped(table, value, snapshot.cluster)?)?;
                }
            }
        }
    }
    pending.try_for_each(|(key, value)| visit(TableId::Kv, key, value))
}

/// Replaces a verified snapshot by one that has the edits, and whose live stamps name its own cluster, unless that
/// changes nothing. The digest precedes the rows in a snapshot, so this takes two passes.
pub(super) fn restamp<S: SnapshotStore>(
    files: &S,
    snapshot: SnapshotMeta,
    header: &mut Header,
    edits: &Edits,
) -> Result<SnapshotMeta, BackupError> {
    if header.counts.of(TableId::Topics) == 0 && edits.is_empty() {
        return Ok(snapshot);
    }
    let (mut digest, mut counts) = (0u128, Counts::default());
    each_row(files, &snapshot, edits, |table, key, value| {
        digest = digest.wrapping_add(record_hash(table as u8, &key[1..], value));
        counts.0[table.position()] += 1;
        Ok(())
    })?;
    if digest == header.digest {
        return Ok(snapshot);
    }
    (header.digest, header.counts) = (digest, counts);
    let mut file = files.create(&header.label())?;
    let mut put = |frame: Option<Bytes>| frame.map_or(Ok(()), |it| put_frame(&mut file, &it));
    put(header_frame(header))?;
    let mut frame = RecordFrame::default();
    each_row(files, &snapshot, edits, |_, key, value| {
        if frame.push(key, value) {
            put(std::mem::take(&mut frame).finish())?;
        }
        Ok(())
    })?;
    put(frame.finish())?;
    put(Some(footer_frame(digest, &counts)))?;
    Ok(files.publish(file)?)
}
