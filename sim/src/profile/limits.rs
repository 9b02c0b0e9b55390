//! The limits of a run's replicas.

use crate::choices::Choices;
use holdfast_consensus::Micros;

/// Replica limits. They are far below the product's defaults, so that short runs reach them.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of durable entries kept in memory.
    pub cache_bytes: usize,
    /// Bytes of entries in one append.
    pub append_bytes: usize,
    /// Bytes in flight to one peer.
    pub window_bytes: usize,
    /// Appends in flight to one peer.
    pub window_messages: usize,
    /// Bytes of uncommitted entries on a leader.
    pub uncommitted_bytes: usize,
    /// Bytes of pending calls.
    pub waiting_bytes: usize,
    /// Reads that wait for a quorum.
    pub reads: usize,
    /// The longest that a leader's write may take.
    pub write_stall: Micros,
}

impl Limits {
    /// The limits of a run that does not vary them.
    pub const USUAL: Self = Self {
        cache_bytes: 8 << 10,
        append_bytes: 16 << 10,
        window_bytes: 48 << 10,
        window_messages: 12,
        uncommitted_bytes: 256 << 10,
        waiting_bytes: 256 << 10,
        reads: 65_536,
        write_stall: 2_000_000,
    };

    /// Raises the limits that would reject a command of this size even on an idle cluster.
    pub(crate) fn admit(&mut self, command_bytes: usize) {
        let one = command_bytes + 1024;
        self.uncommitted_bytes = self.uncommitted_bytes.max(one);
        self.waiting_bytes = self.waiting_bytes.max(4 * one);
    }

    /// Draws the limits. They always admit a compare-and-set with two values of `value_bytes`.
    pub(super) fn draw(choices: &mut Choices, value_bytes: u64) -> Self {
        let vary = choices.plays_everything();
        let mut draw = |name, usual: u64, [low, other]: [u64; 2]| {
            let options = [usual, usual, low, other];
            choices.choose(name, (low, 1 << 30), &options[..if vary { 4 } else { 1 }])
        };
        let (usual, one) = (Self::USUAL, 2 * value_bytes + 1024);
        let write_stall = draw("write-stall", usual.write_stall, [400_000, 800_000]);
        let mut size = |name, usual: usize, others| {
            usize::try_from(draw(name, usual as u64, others)).unwrap_or(usual)
        };
        Self {
            cache_bytes: size("cache-bytes", usual.cache_bytes, [0, 1 << 20]),
            append_bytes: size("append-bytes", usual.append_bytes, [1, 512]),
            window_bytes: size("window-bytes", usual.window_bytes, [1 << 10, 1 << 20]),
            window_messages: size("window-messages", usual.window_messages, [1, 3]),
            uncommitted_bytes: size("uncommitted-bytes", usual.uncommitted_bytes, [one, 4 * one]),
            waiting_bytes: size("waiting-bytes", usual.waiting_bytes, [one + 4096, 16 * one]),
            reads: size("reads", usual.reads, [1, 3]),
            write_stall,
        }
    }
}
