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

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = SNAPSHOT_CHUNK_MAX as u64;

    /// Sends all chunks that the window allows, and returns their number.
    fn fill(window: &mut Window) -> usize {
        let next = || window.next().map(|offset| assert!(window.send(offset..offset + CHUNK)));
        std::iter::from_fn(next).count()
    }

    /// A transfer of this many chunks, whose first one has arrived after `took`.
    fn flowing(chunks: u64, took: Micros) -> Window {
        let mut window = Window::new(chunks * CHUNK, 0);
        assert_eq!((window.has_started(), fill(&mut window)), (false, 0));
        window.acknowledge(0, 0);
        assert_eq!((window.has_started(), fill(&mut window)), (true, 1));
        window.acknowledge(CHUNK, took);
        window
    }

    #[test]
    fn an_eighth_of_the_snapshot_is_in_flight_up_to_the_limit_and_less_after_a_loss() {
        for (chunks, in_flight, after_loss) in [(1, 0, 0), (7, 1, 1), (8, 2, 1), (400, 33, 18)] {
            let mut window = flowing(chunks, 0);
            assert_eq!(fill(&mut window), in_flight);
            window.acknowledge(CHUNK, 0);
            window.rewind_if_due(PATIENCE_MIN);
            assert!(!window.send(2 * CHUNK..3 * CHUNK), "a chunk that was read before the loss");
            assert_eq!(fill(&mut window), after_loss);
        }
    }

    #[test]
    fn a_repeated_offset_counts_as_a_loss_after_twice_the_usual_interval() {
        // Only the loss of a single chunk raises the interval.
        for (chunks, took_ms, patience_ms) in
            [(7, 0, [200, 400, 800]), (7, 1500, [3000, 6000, 8000]), (400, 150, [300, 300, 300])]
        {
            let mut now = took_ms * 1000;
            let mut window = flowing(chunks, now);
            for patience in patience_ms {
                fill(&mut window);
                assert_eq!(window.acknowledge(CHUNK, now), Some(now + patience * 1000));
                now += patience * 1000;
                assert!(!window.rewind_if_due(now - 1) && window.rewind_if_due(now));
            }
        }
    }

    #[test]
    fn progress_ends_the_suspicion_and_the_interval_decays_by_an_eighth() {
        let mut window = flowing(400, 800_000);
        fill(&mut window);
        assert_eq!(window.acknowledge(CHUNK, 800_000), Some(2_400_000));
        assert_eq!(window.acknowledge(2 * CHUNK, 900_000), None);
        assert_eq!(window.acknowledge(2 * CHUNK, 900_000), Some(2_300_000));
    }
}
