//! Reads changes for watchers.

use super::layout::{Head, Version};
use super::source::Source;
use super::{Abort, Gaps, KeyValue, Rejection};
use crate::reader::Flow;
use bytes::Bytes;
use std::ops::RangeInclusive;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub revision: u64,
    pub key: Bytes,
    /// `None` if the key was deleted.
    pub current: Option<KeyValue>,
    pub previous: Option<KeyValue>,
}

/// All events of the revisions `from..=through`, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventPage {
    pub from: u64,
    pub through: u64,
    pub events: Vec<Arc<Event>>,
}

impl EventPage {
    /// Reads whole revisions, up to the one with which the page reaches `max_bytes`. A page ends before a gap.
    pub(crate) fn read(
        source: Source<'_>,
        head: Head,
        revisions: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Result<Self, Abort> {
        let (from, mut through) = (*revisions.start(), head.revision.min(*revisions.end()));
        if from <= head.trimmed {
            return Err(Rejection::Compacted.into());
        }
        through = through.min(Gaps::read(source)?.reach(from));
        let (mut events, mut total) = (Vec::new(), 0);
        source.changes(from, |id, change, (full_key, row)| {
            if id.revision > through {
                return Ok(Flow::Stop);
            }
            let key = Bytes::copy_from_slice(change.key);
            let record = |row| Version::decode(row).map(|it| it.to_record(key.clone()));
            let current = change.after.map(record).transpose()?;
            let previous = change.before.map(record).transpose()?;
            events.push(Arc::new(Event { revision: id.revision, key, current, previous }));
            total += full_key.len() + row.len();
            if total >= max_bytes {
                through = id.revision;
            }
            Ok(Flow::Continue)
        })?;
        Ok(Self { from, through, events })
    }

    /// The events from `revision` on.
    #[must_use]
    pub fn since(&self, revision: u64) -> &[Arc<Event>] {
        &self.events[self.events.partition_point(|event| event.revision < revision)..]
    }
}
