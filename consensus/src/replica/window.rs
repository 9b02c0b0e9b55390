//! Decides which part of a snapshot to send next. After a loss, it goes back to the first missing chunk.
//!
//! An acknowledgement has only an offset. The receiver repeats it after a loss, but also for each offer that
//! was queued on a slow link. So a repetition counts as a loss only if no progress follows in the usual time.

use crate::traits::SNAPSHOT_CHUNK_MAX;
use crate::types::Micros;
use std::ops::Range;

/// The most bytes in flight, apart from one chunk. The receiver buffers as many.
pub(super) const WINDOW_BYTES: u64 = 8 << 20;
/// The shortest wait for progress after a repeated acknowledgement.
const PATIENCE_MIN: Micros = 200_000;
/// Losses alone raise the expected interval up to this.
const BACKOFF_MAX: Micros = 4_000_000;

/// The sender's position in one transfer.
#[derive(Debug)]
pub(super) struct Window {
    size: u64,
    /// The highest offset that the receiver has asked for.
    acknowledged: Option<u64>,
    sent: u64,
    /// False until a chunk has arrived. The first offset may be too low, while a partial file is being opened.
    is_flowing: bool,
    /// The bytes that may still be sent in vain. It limits the window, so a lossy link ends at one chunk at a time.
    spare: u64,
    pub(super) advanced_at: Micros,
    /// A decaying maximum of the time between two advances.
    interval: Micros,
    /// True if chunks were sent again since the last advance, whose time then says nothing about the link.
    has_rewound: bool,
    /// When to go back to `resume_from`, unless the offset advances first.
    rewind_at: Option<Micros>,
    resume_from: u64,
}

impl Window {
    pub(super) const fn new(size: u64, now: Micros) -> Self {
        Self {
            size,
            acknowledged: None,
            sent: 0,
            is_flowing: false,
            spare: size / 8,
            advanced_at: now,
            interval: 0,
            has_rewound: false,
            rewind_at: None,
            resume_from: 0,
        }
    }

    pub(super) const fn has_started(&self) -> bool {
        self.acknowledged.is_some()
    }

    /// The offset of the next chunk, if it may be sent now.
    pub(super) fn next(&self) -> Option<u64> {
        let limit = if self.is_flowing { self.spare.min(WINDOW_BYTES) } else { 0 };
        (self.sent < self.size && self.sent - self.acknowledged? <= limit).then_some(self.sent)
    }

    /// Records a chunk that was read. Returns false if another one is needed by now.
    pub(super) const fn send(&mut self, chunk: Range<u64>) -> bool {
        let is_next = chunk.start == self.sent;
        if is_next {
            self.sent = chunk.end;
        }
        is_next
    }

    /// Records the receiver's offset. If that may show a loss, returns when to call [`Self::rewind_if_due`].
    pub(super) fn acknowledge(&mut self, next: u64, now: Micros) -> Option<Micros> {
        if Some(next) > self.acknowledged {
            if !std::mem::take(&mut self.has_rewound) {
                self.interval =
                    now.saturating_sub(self.advanced_at).max(self.interval - self.interval / 8);
            }
            self.is_flowing = self.acknowledged.is_some();
            (self.acknowledged, self.sent) = (Some(next), self.sent.max(next));
            (self.advanced_at, self.rewind_at) = (now, None);
        } else if next < self.sent {
            self.rewind_at = Some(now + PATIENCE_MIN.max(2 * self.interval));
            // A receiver that has restarted may have less than it had.
            self.resume_from = next;
        }
        self.rewind_at
    }

    /// Returns true if the chunks in flight now count as lost.
    pub(super) fn rewind_if_due(&mut self, now: Micros) -> bool {
        if self.rewind_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        let lost = self.sent - self.acknowledged.unwrap_or(0);
        self.spare = self.spare.saturating_sub(lost);
        // A single chunk may only be slower than expected, and its repetition yields no sample.
        if lost <= SNAPSHOT_CHUNK_MAX as u64 {
            self.interval = self.interval.max((2 * self.interval).clamp(PATIENCE_MIN, BACKOFF_MAX));
        }
        (self.acknowledged, self.sent) = (Some(self.resume_from), self.resume_from);
        self.has_rewound = true;
        true
    }
}
