//! Idempotency keys: the first response is stored, and every retry receives it.

use super::{Model, keys};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_fsm::{Answer, Command, Current, Once, OnceAnswer, Ticket};
use std::collections::{BTreeMap, VecDeque};

/// How long a response is stored at most, and at least.
pub const RESPONSE_TTL: Micros = 24 * 60 * 60 * 1_000_000;
const RESPONSE_MIN_AGE: Micros = 60 * 1_000_000;
const RESPONSES_MAX: usize = 131_072;
/// The most bytes of values that a stored response contains.
pub(super) const STORED_BYTES_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(super) request: u64,
    pub(super) index: u64,
    pub(crate) time: Micros,
    pub(super) response: Bytes,
}

/// The responses that have not expired.
#[derive(Clone, Debug, Default)]
pub(crate) struct Responses {
    pub(crate) by_key: BTreeMap<u64, Stored>,
    /// Their keys, oldest first.
    order: VecDeque<u64>,
    /// The number of responses ever stored.
    pub(super) total: u64,
    /// The log time of the last hourly sweep, which frees the space of expired responses.
    pub(super) swept: Micros,
}

/// The two highest bits of an idempotency key are ignored.
pub(super) const fn significant(key: u64) -> u64 {
    key % (1 << 62)
}

impl Responses {
    fn oldest_age(&self, now: Micros) -> Option<Micros> {
        Some(now.saturating_sub(self.by_key.get(self.order.front()?)?.time))
    }

    fn evict_oldest(&mut self) {
        if let Some(key) = self.order.pop_front() {
            self.by_key.remove(&key);
        }
    }

    pub(super) fn expire(&mut self, now: Micros) {
        while self.oldest_age(now) > Some(RESPONSE_TTL) {
            self.evict_oldest();
        }
    }

    /// The response to a request whose key is in use.
    pub(super) fn replay(&self, ticket: Ticket) -> Option<OnceAnswer> {
        let Stored { request, index, response, .. } = self.by_key.get(&significant(ticket.key))?;
        Some(match *request == ticket.request {
            true => OnceAnswer::Before { index: *index, answer: response.clone() },
            false => OnceAnswer::OtherRequest { index: *index },
        })
    }
}

impl Model {
    /// Calls `run` unless the ticket's key is in use. `run` returns the response, and the response
    /// for retries if one is to be stored.
    pub(super) fn idempotent(
        &mut self,
        ticket: Option<Ticket>,
        run: impl FnOnce(&mut Self) -> (Bytes, Option<Bytes>),
    ) -> Bytes {
        if let Some(ticket) = ticket {
            if let Some(response) = self.responses.replay(ticket) {
                return response.encode();
            }
            if self.responses.by_key.len() == RESPONSES_MAX {
                if self.responses.oldest_age(self.time) < Some(RESPONSE_MIN_AGE) {
                    return OnceAnswer::Full.encode();
                }
                self.responses.evict_oldest();
            }
        }
        let (first, for_retries) = run(self);
        if let (Some(Ticket { key, request }), Some(response)) = (ticket, for_retries) {
            let stored = Stored { request, index: self.index, time: self.time, response };
            self.responses.by_key.insert(significant(key), stored);
            self.responses.order.push_back(significant(key));
            self.responses.total += 1;
        }
        OnceAnswer::Done(first).encode()
    }

    /// Executes a plain command under an idempotency key. The first response is the stored one.
    pub(super) fn execute_once(&mut self, once: &Once, command: Command) -> Bytes {
        self.idempotent(Some(once.ticket), |model| {
            let mut answer = model.execute(command);
            let mut is_stored = true;
            if let Answer::CasMissed { current } = &mut answer {
                is_stored = once.keeps_misses;
                if let Current::Value(value) = current {
                    *current = keys::reported(value.clone(), STORED_BYTES_MAX);
                }
            }
            (answer.encode(), is_stored.then(|| answer.encode()))
        })
    }
}
