//! All that this broker destroys because of metadata, in two ways: [`Guarded`] is how to do it, and [`Trusting`] is
//! how a real broker lost data.

use super::Broker;
use super::outbox::Accepted;
use crate::Failed;
use crate::records;
use holdfast::broker::partitions::guard::{Claim, Permit};
use holdfast::broker::partitions::plane::Cursor;
use holdfast::broker::store::records::{CopyStamp, Link};
use std::path::PathBuf;

pub(crate) trait Caution: Send + Sync {
    /// Removes the directories of topics that are gone.
    fn sweep(&self, broker: &Broker) -> Result<(), Failed>;

    /// Gives up an accepted record whose topic the own replica does not hold. After an error it stays.
    fn discard(&self, broker: &Broker, record: &Accepted) -> Result<(), Failed>;

    /// The next record for a child, of the `end` that the copy holds. A cursor of another attachment is replaced.
    fn position(&self, _: &Broker, copy: &CopyStamp, link: &Link, end: u64) -> Result<u64, Failed>;

    /// The child has all records before `next`.
    fn advance(&self, _: &Broker, copy: &CopyStamp, link: &Link, next: u64) -> Result<(), Failed>;
}

/// Destroys nothing without a permit.
pub(crate) struct Guarded;

fn permit(broker: &Broker, what: &str, claim: Claim) -> Result<Permit, Failed> {
    let name = claim.subject().name.clone();
    let permit = broker.partitions.permit(claim);
    Ok(permit.map_err(|keep| format!("the guard keeps {what} of {name}: {keep}"))?)
}

fn cursor(link: &Link, next: u64) -> Cursor {
    Cursor { attachment: link.stamp.clone(), parent: link.parent.clone(), next }
}

impl Caution for Guarded {
    /// The node does it, by permits.
    fn sweep(&self, _: &Broker) -> Result<(), Failed> {
        Ok(())
    }

    // ANCHOR: discard
    fn discard(&self, broker: &Broker, record: &Accepted) -> Result<(), Failed> {
        let permit = permit(broker, "accepted records", Claim::Gone(record.topic.clone()))?;
        let (plane, text) = (broker.partitions.plane(), record.text.as_bytes());
        let discarded = plane.discard(permit, &broker.view, &record.topic, 1, text)?;
        tracing::info!("discarded a record of {}, which was deleted", discarded.topic());
        Ok(())
    }
    // ANCHOR_END: discard

    fn position(&self, b: &Broker, copy: &CopyStamp, link: &Link, _: u64) -> Result<u64, Failed> {
        let plane = b.partitions.plane();
        let seen = plane.cursor(copy, &link.child)?;
        if let Some(seen) = seen.as_ref().filter(|seen| seen.cursor.attachment == link.stamp) {
            return Ok(seen.cursor.next);
        }
        let file = seen.as_ref().map(|seen| seen.cursor.attachment.clone());
        let claim = Claim::Current { attachment: link.stamp.clone(), file };
        let (permit, to) =
            (permit(b, "the cursor", claim)?, cursor(link, link.tail(copy.partition)));
        plane.replace_cursor(permit, &b.view, copy, &link.child, seen.as_ref(), &to)?;
        Ok(to.next)
    }

    fn advance(&self, b: &Broker, copy: &CopyStamp, link: &Link, next: u64) -> Result<(), Failed> {
        Ok(b.partitions.plane().advance_cursor(copy, &link.child, &cursor(link, next))?)
    }
}

/// Takes what its own replica does not know for gone, and what it knows for the newest.
pub(crate) struct Trusting;

fn offset_file(broker: &Broker, copy: &CopyStamp, link: &Link) -> PathBuf {
    broker.partitions.directory(copy).join(format!("offset-{}", link.child.incarnation))
}

impl Caution for Trusting {
    fn sweep(&self, broker: &Broker) -> Result<(), Failed> {
        for copy in broker.partitions.plane().list()?.into_iter().filter_map(|f| f.stamp.ok()) {
            if broker.view.topic(&copy.topic.name)?.value.is_none_or(|t| t.stamp != copy.topic) {
                tracing::warn!("removes a partition of {}: no such topic is known", copy.topic);
                std::fs::remove_dir_all(broker.partitions.directory(&copy))?;
            }
        }
        Ok(())
    }

    fn discard(&self, _: &Broker, record: &Accepted) -> Result<(), Failed> {
        tracing::warn!("discards a record of {}: no such topic is known", record.topic);
        Ok(())
    }

    fn position(&self, b: &Broker, copy: &CopyStamp, link: &Link, end: u64) -> Result<u64, Failed> {
        match records::load::<(u64, u64)>(&offset_file(b, copy, link))? {
            Some((attachment, next)) if attachment == link.stamp.incarnation => Ok(next),
            _ => {
                tracing::warn!("anchors the cursor of {} at the tail, {end}", link.stamp);
                self.advance(b, copy, link, end).map(|()| end)
            }
        }
    }

    fn advance(&self, b: &Broker, copy: &CopyStamp, link: &Link, next: u64) -> Result<(), Failed> {
        Ok(records::store(&offset_file(b, copy, link), &(link.stamp.incarnation, next))?)
    }
}
