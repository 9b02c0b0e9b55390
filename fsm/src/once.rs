//! Answers that are kept by the key of their request, so that it can be sent again without a session.
//!
//! They are rows of the session table, whose numbers are log indexes and never reach the highest bit:
//! an answer stands under that bit and the digest of its key. Behind the answers lies a queue of them in
//! the order of the log, from whose front they go. An answer holds the digest of the request where a
//! session holds its last sequence number.

use crate::answer::{Answer, Current};
use crate::command::Envelope;
use crate::notice::Notice;
use crate::records::{self, Session, TableId};
use crate::rows::Rows;
use bytes::Bytes;
use holdfast_command::{Command, Once, OnceAnswer, Ticket};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entry, Micros};

/// The maximum time a response is retained, in microseconds of log time (24 hours).
pub const KEPT_AT_MOST: Micros = 24 * 3_600_000_000;
/// The minimum time a response is retained, however many there are, in microseconds of log time
/// (one minute).
pub const KEPT_AT_LEAST: Micros = 60_000_000;
/// The maximum number of retained responses. A new one evicts the oldest.
pub const ANSWERS_MAX: u64 = 1 << 17;
/// Largest value that a kept answer repeats, in bytes.
const REPEATED_MAX: usize = 256;
/// Most answers that one entry removes because they are too old, and the same when sessions are swept.
const REMOVED: (usize, usize) = (2, 4096);

/// The first number that is no session's.
const ANSWERS: u64 = 1 << 63;
const QUEUE: u64 = 3 << 62;

/// True if a session may have this number.
pub(crate) const fn is_session(number: u64) -> bool {
    number < ANSWERS
}

/// The full key behind all sessions.
pub(crate) fn first_key() -> Vec<u8> {
    records::number_key(TableId::Sessions, ANSWERS)
}

/// The full key of an answer.
pub(crate) fn answer_key(ticket: Ticket) -> Vec<u8> {
    records::number_key(TableId::Sessions, ANSWERS | (ticket.key & !QUEUE))
}

/// The queue of answers: how many stand in it, the front with its key, and the number behind the last.
struct Queue {
    length: u64,
    front: Option<(Vec<u8>, Session)>,
    next: u64,
}

impl Queue {
    fn read(rows: &Rows<'_>) -> Result<Self, StoreFault> {
        let begin = records::number_key(TableId::Sessions, QUEUE);
        let Some(ends) = rows.ends::<Session>(&begin)? else {
            return Ok(Self { length: 0, front: None, next: QUEUE });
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

fn is_over(kept: &Session, now: Micros) -> bool {
    now.saturating_sub(kept.used) > KEPT_AT_MOST
}

/// Rows of the session table that are no sessions.
pub(crate) fn rows_of(rows: &Rows<'_>) -> Result<u64, StoreFault> {
    // An answer that was replaced stands in the queue twice, until its first place is at the front.
    Ok((2 * Queue::read(rows)?.length).min(rows.count(TableId::Sessions)))
}

/// What a request is answered, given what is kept under its key; `None` if it is to be carried out.
pub(crate) fn judge(kept: Option<Session>, ticket: Ticket, now: Micros) -> Option<OnceAnswer> {
    let kept = kept.filter(|kept| !is_over(kept, now))?;
    Some(match kept.sequence == ticket.request {
        true => OnceAnswer::Before { index: kept.index, answer: kept.answer },
        false => OnceAnswer::OtherRequest { index: kept.index },
    })
}

/// Carries a command out by `run`, unless there is an answer already.
pub(crate) fn apply<'txn>(
    rows: &mut Rows<'txn>,
    entry: &Entry,
    envelope: &Envelope<'_>,
    run: impl FnOnce(&mut Rows<'txn>, Command) -> Result<Answer, StoreFault>,
) -> Result<OnceAnswer, StoreFault> {
    let Ok((once, command)) = Once::open(envelope) else {
        return Ok(OnceAnswer::Done(rows.undecodable(Answer::Undecodable).encode()));
    };
    carry_out(rows, once.ticket, entry, |rows| {
        let answer = shortened(run(rows, command)?);
        let keeps = once.keeps_misses || !matches!(answer, Answer::CasMissed { .. });
        let answer = answer.encode();
        Ok((answer.clone(), keeps.then_some(answer)))
    })
}

/// As [`carry_out`], but without a ticket in any case. `run` returns its answer, and whether that is kept.
pub(crate) fn answered<'txn>(
    rows: &mut Rows<'txn>,
    entry: &Entry,
    ticket: Option<Ticket>,
    run: impl FnOnce(&mut Rows<'txn>) -> Result<(Bytes, bool), StoreFault>,
) -> Result<OnceAnswer, StoreFault> {
    let Some(ticket) = ticket else { return Ok(OnceAnswer::Done(run(rows)?.0)) };
    carry_out(rows, ticket, entry, |rows| {
        let (answer, keeps) = run(rows)?;
        Ok((answer.clone(), keeps.then_some(answer)))
    })
}

/// Calls `run` unless there is an answer already. It returns its answer, and what of it is kept if anything is. Keeps:
/// one command for one key.
pub(crate) fn carry_out<'txn>(
    rows: &mut Rows<'txn>,
    ticket: Ticket,
    entry: &Entry,
    run: impl FnOnce(&mut Rows<'txn>) -> Result<(Bytes, Option<Bytes>), StoreFault>,
) -> Result<OnceAnswer, StoreFault> {
    if let Some(answer) = admit(rows, ticket, entry.time, ANSWERS_MAX)? {
        rows.notice = matches!(answer, OnceAnswer::Before { .. }).then_some(Notice::Duplicate);
        return Ok(answer);
    }
    let (answer, kept) = run(rows)?;
    if let Some(kept) = kept {
        keep(rows, ticket, entry, kept)?;
    }
    Ok(OnceAnswer::Done(answer))
}

/// The answer to a request that is not to be carried out; else there is room for its answer.
fn admit(
    rows: &mut Rows<'_>,
    ticket: Ticket,
    now: Micros,
    most: u64,
) -> Result<Option<OnceAnswer>, StoreFault> {
    if let Some(answer) = judge(rows.get(&answer_key(ticket))?, ticket, now) {
        return Ok(Some(answer));
    }
    forget(rows, now, REMOVED.0)?;
    let queue = Queue::read(rows)?;
    let Some((key, oldest)) = queue.front.filter(|_| queue.length >= most) else {
        return Ok(None);
    };
    if now.saturating_sub(oldest.used) < KEPT_AT_LEAST {
        return Ok(Some(OnceAnswer::Full));
    }
    remove(rows, &key, &oldest)?;
    Ok(None)
}

fn keep(
    rows: &mut Rows<'_>,
    ticket: Ticket,
    entry: &Entry,
    answer: Bytes,
) -> Result<(), StoreFault> {
    let (index, used) = (entry.id.index.0, entry.time);
    let place = records::number_key(TableId::Sessions, Queue::read(rows)?.next);
    rows.put(&place, &Session { sequence: ticket.key, index, used, answer: Bytes::new() })?;
    rows.put(&answer_key(ticket), &Session { sequence: ticket.request, index, used, answer })
}

/// Removes answers that are too old, with the sweep of the sessions.
pub(crate) fn sweep(rows: &mut Rows<'_>, now: Micros) -> Result<(), StoreFault> {
    forget(rows, now, REMOVED.1)
}

fn forget(rows: &mut Rows<'_>, now: Micros, most: usize) -> Result<(), StoreFault> {
    for _ in 0..most {
        match Queue::read(rows)?.front {
            Some((key, oldest)) if is_over(&oldest, now) => remove(rows, &key, &oldest)?,
            _ => break,
        }
    }
    Ok(())
}

/// Takes the front off the queue, with its answer unless a newer one stands under the same key.
fn remove(rows: &mut Rows<'_>, place: &[u8], oldest: &Session) -> Result<(), StoreFault> {
    rows.remove::<Session>(place)?;
    let key = answer_key(Ticket { key: oldest.sequence, request: 0 });
    let kept = rows.get::<Session>(&key)?;
    if kept.is_some_and(|kept| kept.index == oldest.index) {
        rows.remove::<Session>(&key)?;
    }
    Ok(())
}

/// The same answer without a large value: very many are kept.
fn shortened(answer: Answer) -> Answer {
    match answer {
        Answer::CasMissed { current: Current::Value(value) } if value.len() > REPEATED_MAX => {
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

    fn ticket(key: u64, request: u64) -> Ticket {
        Ticket { key, request }
    }

    fn on_rows(test: impl FnOnce(&mut Rows<'_>)) {
        let options = StoreOptions::small(ClusterId(1), 1);
        let (store, _) = Store::in_memory(&options).expect("a store");
        test(&mut Rows::new(&store.read(), Default::default()));
    }

    fn kept(rows: &mut Rows<'_>, key: u64, index: u64, now: Micros, most: u64) {
        assert_eq!(admit(rows, ticket(key, 1), now, most).expect("read"), None, "key {key}");
        let entry = Entry { id: LogId::new(1, index), time: now, body: Body::Blank };
        keep(rows, ticket(key, 1), &entry, Answer::KvStored.encode()).expect("kept");
    }

    #[test]
    fn the_oldest_goes_for_a_new_one_but_never_within_a_minute() {
        on_rows(|rows| {
            (1..=3).for_each(|n| kept(rows, n, n, n, 3));
            let full = admit(rows, ticket(4, 1), KEPT_AT_LEAST, 3).expect("read");
            assert_eq!(full, Some(OnceAnswer::Full));
            kept(rows, 4, 4, KEPT_AT_LEAST + 1, 3);
            assert_eq!(rows_of(rows).expect("read"), 6);
            let judged = |key| {
                judge(rows.get(&answer_key(ticket(key, 1))).expect("read"), ticket(key, 2), 5)
            };
            assert_eq!((judged(1), judged(2)), (None, Some(OnceAnswer::OtherRequest { index: 2 })));
        });
    }

    #[test]
    fn an_old_answer_is_forgotten_and_its_key_is_free() {
        on_rows(|rows| {
            kept(rows, 1, 1, 0, 9);
            kept(rows, 2, 2, 0, 9);
            // The second place of the first key outlives the first one.
            let later = KEPT_AT_MOST + 1;
            kept(rows, 1, 3, later, 9);
            sweep(rows, later).expect("swept");
            assert_eq!(rows_of(rows).expect("read"), 2);
            let found =
                judge(rows.get(&answer_key(ticket(1, 1))).expect("read"), ticket(1, 1), later);
            assert!(matches!(found, Some(OnceAnswer::Before { index: 3, .. })), "{found:?}");
            sweep(rows, 2 * later).expect("swept");
            assert_eq!(rows.count(TableId::Sessions), 0);
        });
    }
}
