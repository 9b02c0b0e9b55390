//! Stores responses by idempotency key, so that a client can retry a request without a session.
//!
//! The rows share the session table. Session ids are log indexes, which never reach the highest
//! bit. The two highest bits of a row's number therefore select its kind:
//!
//! | bits | rest of the number | row | its `sequence` field |
//! |---|---|---|---|
//! | `0x` | session id | a session | the last sequence number |
//! | `10` | digest of the key | a stored response | the digest of the request |
//! | `11` | position | an entry of the eviction queue, in log order | the digest of the key |

use crate::answer::{Answer, Current};
use crate::apply::ApplyContext;
use crate::notice::Notice;
use crate::records::{self, Session, TableId};
use crate::rows::Rows;
use bytes::Bytes;
use holdfast_command::{Once, OnceAnswer, Ticket};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entry, Micros};

/// The maximum time a response is retained, in microseconds of log time (24 hours).
pub const KEPT_AT_MOST: Micros = 24 * 3_600_000_000;
/// The minimum time a response is retained, however many there are, in microseconds of log time
/// (one minute).
pub const KEPT_AT_LEAST: Micros = 60_000_000;
/// The maximum number of retained responses. A new one evicts the oldest.
pub const ANSWERS_MAX: u64 = 1 << 17;
/// The largest value that a stored response includes, in bytes.
const STORED_VALUE_MAX: usize = 256;
/// The maximum number of expired responses that one request removes, and that one session sweep
/// removes.
const REMOVALS_MAX: (usize, usize) = (2, 4096);

/// The first row number that is not a session id.
const RESPONSES_START: u64 = 1 << 63;
const QUEUE_START: u64 = 3 << 62;

/// True if a session may have this number.
pub(crate) const fn is_session(number: u64) -> bool {
    number < RESPONSES_START
}

/// The first full key after all sessions.
pub(crate) fn first_key() -> Vec<u8> {
    records::number_key(TableId::Sessions, RESPONSES_START)
}

/// The full key of a stored response.
pub(crate) fn response_key(ticket: Ticket) -> Vec<u8> {
    records::number_key(TableId::Sessions, RESPONSES_START | (ticket.key & !QUEUE_START))
}

/// The eviction queue: its length, its front row with its key, and the next free row number.
struct Queue {
    length: u64,
    front: Option<(Vec<u8>, Session)>,
    next: u64,
}

impl Queue {
    fn read(rows: &Rows<'_>) -> Result<Self, StoreFault> {
        let start = records::number_key(TableId::Sessions, QUEUE_START);
        let Some(ends) = rows.ends::<Session>(&start)? else {
            return Ok(Self { length: 0, front: None, next: QUEUE_START });
        };
        let (first, last) = (number(&ends.first.0), ends.last.as_ref().map(|last| number(&last.0)));
        let last = last.unwrap_or(first);
        Ok(Self { length: last - first + 1, front: Some(ends.first), next: last + 1 })
    }
}

fn number(key: &[u8]) -> u64 {
    let digits = key.last_chunk().expect("keys of this table end with a number");
    u64::from_be_bytes(*digits)
}

fn is_expired(stored: &Session, now: Micros) -> bool {
    now.saturating_sub(stored.used) > KEPT_AT_MOST
}

/// The number of rows in the session table that are not sessions.
pub(crate) fn row_count(rows: &Rows<'_>) -> Result<u64, StoreFault> {
    // This may overestimate. A reused key is queued twice until its first entry reaches the front.
    Ok((2 * Queue::read(rows)?.length).min(rows.count(TableId::Sessions)))
}

/// Returns the response to a retry, given the row stored under its key. `None` means that the
/// request must be executed.
pub(crate) fn stored_response(
    stored: Option<Session>,
    ticket: Ticket,
    now: Micros,
) -> Option<OnceAnswer> {
    let stored = stored.filter(|stored| !is_expired(stored, now))?;
    Some(match stored.sequence == ticket.request {
        true => OnceAnswer::Before { index: stored.index, answer: stored.answer },
        false => OnceAnswer::OtherRequest { index: stored.index },
    })
}

/// Executes the inner command with `run`, unless a response is already stored.
pub(crate) fn apply(
    context: &mut ApplyContext<'_, '_>,
    once: &Once,
    run: impl FnOnce(&mut ApplyContext<'_, '_>) -> Result<Answer, StoreFault>,
) -> Result<OnceAnswer, StoreFault> {
    execute_once(context, once.ticket, |context| {
        let answer = without_large_values(run(context)?);
        let should_store = once.keeps_misses || !matches!(answer, Answer::CasMissed { .. });
        let answer = answer.encode();
        Ok((answer.clone(), should_store.then_some(answer)))
    })
}

/// Like [`execute_once`], but always calls `run` if there is no ticket. `run` returns the response
/// and whether to store it.
pub(crate) fn execute_with_ticket(
    context: &mut ApplyContext<'_, '_>,
    ticket: Option<Ticket>,
    run: impl FnOnce(&mut ApplyContext<'_, '_>) -> Result<(Bytes, bool), StoreFault>,
) -> Result<OnceAnswer, StoreFault> {
    let Some(ticket) = ticket else { return Ok(OnceAnswer::Done(run(context)?.0)) };
    execute_once(context, ticket, |context| {
        let (answer, should_store) = run(context)?;
        Ok((answer.clone(), should_store.then_some(answer)))
    })
}

/// Calls `run` unless a response is already stored. `run` returns the response, and the version of
/// it to store, if any.
///
/// Invariant: at most one command takes effect for a key while its response is stored.
pub(crate) fn execute_once(
    context: &mut ApplyContext<'_, '_>,
    ticket: Ticket,
    run: impl FnOnce(&mut ApplyContext<'_, '_>) -> Result<(Bytes, Option<Bytes>), StoreFault>,
) -> Result<OnceAnswer, StoreFault> {
    let ApplyContext { rows, entry, .. } = context;
    if let Some(answer) = admit(rows, ticket, entry.time, ANSWERS_MAX)? {
        rows.notice = matches!(answer, OnceAnswer::Before { .. }).then_some(Notice::Duplicate);
        return Ok(answer);
    }
    let (answer, stored) = run(context)?;
    if let Some(stored) = stored {
        store_response(context.rows, ticket, context.entry, stored)?;
    }
    Ok(OnceAnswer::Done(answer))
}

/// Returns the response if the request must not be executed. Otherwise makes room to store its
/// response.
fn admit(
    rows: &mut Rows<'_>,
    ticket: Ticket,
    now: Micros,
    limit: u64,
) -> Result<Option<OnceAnswer>, StoreFault> {
    if let Some(answer) = stored_response(rows.get(&response_key(ticket))?, ticket, now) {
        return Ok(Some(answer));
    }
    remove_expired(rows, now, REMOVALS_MAX.0)?;
    let queue = Queue::read(rows)?;
    let Some((key, oldest)) = queue.front.filter(|_| queue.length >= limit) else {
        return Ok(None);
    };
    if now.saturating_sub(oldest.used) < KEPT_AT_LEAST {
        return Ok(Some(OnceAnswer::Full));
    }
    pop_front(rows, &key, &oldest)?;
    Ok(None)
}

fn store_response(
    rows: &mut Rows<'_>,
    ticket: Ticket,
    entry: &Entry,
    answer: Bytes,
) -> Result<(), StoreFault> {
    let (index, used) = (entry.id.index.0, entry.time);
    let queue_key = records::number_key(TableId::Sessions, Queue::read(rows)?.next);
    rows.put(&queue_key, &Session { sequence: ticket.key, index, used, answer: Bytes::new() })?;
    rows.put(&response_key(ticket), &Session { sequence: ticket.request, index, used, answer })
}

/// Removes expired responses. It runs as part of the session sweep.
pub(crate) fn sweep(rows: &mut Rows<'_>, now: Micros) -> Result<(), StoreFault> {
    remove_expired(rows, now, REMOVALS_MAX.1)
}

fn remove_expired(rows: &mut Rows<'_>, now: Micros, limit: usize) -> Result<(), StoreFault> {
    for _ in 0..limit {
        match Queue::read(rows)?.front {
            Some((key, oldest)) if is_expired(&oldest, now) => pop_front(rows, &key, &oldest)?,
            _ => break,
        }
    }
    Ok(())
}

/// Removes the front of the queue and its response, unless a newer response has the same key.
fn pop_front(rows: &mut Rows<'_>, queue_key: &[u8], oldest: &Session) -> Result<(), StoreFault> {
    rows.remove::<Session>(queue_key)?;
    let key = response_key(Ticket { key: oldest.sequence, request: 0 });
    let stored = rows.get::<Session>(&key)?;
    if stored.is_some_and(|stored| stored.index == oldest.index) {
        rows.remove::<Session>(&key)?;
    }
    Ok(())
}

/// Replaces a large value in a response by its length, because many responses are stored.
fn without_large_values(answer: Answer) -> Answer {
    match answer {
        Answer::CasMissed { current: Current::Value(value) } if value.len() > STORED_VALUE_MAX => {
            Answer::CasMissed { current: Current::Large { bytes: value.len() as u64 } }
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Store, StoreOptions};
    use holdfast_consensus::{Body, ClusterId, LogId};
    use std::assert_matches;

    fn ticket(key: u64, request: u64) -> Ticket {
        Ticket { key, request }
    }

    fn with_rows(test: impl FnOnce(&mut Rows<'_>)) {
        let options = StoreOptions::small(ClusterId(1), 1);
        let (store, _) = Store::in_memory(&options).expect("a store");
        test(&mut Rows::new(&store.read(), Default::default()));
    }

    fn admit_and_store(rows: &mut Rows<'_>, key: u64, index: u64, now: Micros, limit: u64) {
        assert_eq!(admit(rows, ticket(key, 1), now, limit).expect("read"), None, "key {key}");
        let entry = Entry { id: LogId::new(1, index), time: now, body: Body::Blank };
        store_response(rows, ticket(key, 1), &entry, Answer::KvStored.encode()).expect("kept");
    }

    #[test]
    fn full_table_evicts_oldest_response_after_a_minute() {
        with_rows(|rows| {
            (1..=3).for_each(|n| admit_and_store(rows, n, n, n, 3));
            let full = admit(rows, ticket(4, 1), KEPT_AT_LEAST, 3).expect("read");
            assert_eq!(full, Some(OnceAnswer::Full));
            admit_and_store(rows, 4, 4, KEPT_AT_LEAST + 1, 3);
            assert_eq!(row_count(rows).expect("read"), 6);
            let lookup = |key| {
                stored_response(
                    rows.get(&response_key(ticket(key, 1))).expect("read"),
                    ticket(key, 2),
                    5,
                )
            };
            assert_eq!((lookup(1), lookup(2)), (None, Some(OnceAnswer::OtherRequest { index: 2 })));
        });
    }

    #[test]
    fn expired_response_frees_its_key() {
        with_rows(|rows| {
            admit_and_store(rows, 1, 1, 0, 9);
            admit_and_store(rows, 2, 2, 0, 9);
            // Key 1 is reused. Its new response must survive the removal of its old queue entry.
            let later = KEPT_AT_MOST + 1;
            admit_and_store(rows, 1, 3, later, 9);
            sweep(rows, later).expect("swept");
            assert_eq!(row_count(rows).expect("read"), 2);
            let found = stored_response(
                rows.get(&response_key(ticket(1, 1))).expect("read"),
                ticket(1, 1),
                later,
            );
            assert_matches!(found, Some(OnceAnswer::Before { index: 3, .. }));
            sweep(rows, 2 * later).expect("swept");
            assert_eq!(rows.count(TableId::Sessions), 0);
        });
    }
}
