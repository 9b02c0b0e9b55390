//! The newest replies of the local state machine. A follower that learns the entry of a forwarded
//! write only after applying it finds the result here (`inquiry.rs`).

use crate::types::Index;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The most weight to keep. A write whose reply is gone waits for the leader's response.
const WEIGHT_MAX: usize = 1 << 20;
/// The weight of a reply in addition to its bytes.
const REPLY_WEIGHT: usize = 64;

#[derive(Debug, Default)]
pub(super) struct OwnReplies {
    replies: BTreeMap<Index, Bytes>,
    /// Invariant: the sum of the weights of `replies`.
    weight: usize,
}

fn weight(reply: &Bytes) -> usize {
    REPLY_WEIGHT + reply.len()
}

impl OwnReplies {
    /// Keeps these replies, and forgets the oldest ones beyond the limit.
    pub(super) fn extend(&mut self, replies: &[(Index, Bytes)]) {
        for (index, reply) in replies {
            self.weight += weight(reply);
            // A reopened store repeats entries.
            self.weight -= self.replies.insert(*index, reply.clone()).as_ref().map_or(0, weight);
        }
        while self.weight > WEIGHT_MAX
            && let Some((_, oldest)) = self.replies.pop_first()
        {
            self.weight -= weight(&oldest);
        }
    }

    pub(super) fn get(&self, index: Index) -> Option<Bytes> {
        self.replies.get(&index).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_replies_are_kept() {
        let reply = Bytes::from(vec![0; WEIGHT_MAX / 3]);
        let mut own = OwnReplies::default();
        own.extend(&[1, 2, 3, 3].map(|index| (Index(index), reply.clone())));
        assert_eq!([1, 2, 3].map(|index| own.get(Index(index)).is_some()), [false, true, true]);
    }
}
