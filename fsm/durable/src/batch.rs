//! Applies a batch of entries, and releases its replies and events.

use crate::entry::Operation;
use crate::protocol::Protocol;
use crate::state::{Effect, Executor, Halt, State};
use crate::view::View;
use bytes::Bytes;
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::types::{Body, Entry, Index, LogId};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref().copied()).unwrap_or("no message")
}

/// Adds the index of an entry to the message of a panic.
fn with_index<T>(entry: &Entry, execute: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(execute)).unwrap_or_else(|payload| {
        let message = format!("at entry {}: {}", entry.id.index.0, panic_message(&*payload));
        resume_unwind(Box::new(message))
    })
}

/// The decoded content of an entry.
struct Command<'a, A: Protocol> {
    bytes: &'a [u8],
    needs: u16,
    operation: Operation<A>,
}

/// The entries that a state has not applied yet.
pub(crate) struct Batch<'a, A: Protocol> {
    entries: Vec<(&'a Entry, Option<Command<'a, A>>)>,
    /// The number of entries that it had applied before.
    pub(crate) skipped: u64,
}

impl<'a, A: Protocol> Batch<'a, A> {
    /// Decodes every entry after `last`, so that a batch with an unknown command has no effect.
    pub(crate) fn decode(
        view: &View<A>,
        entries: &'a Entries,
        last: LogId,
    ) -> Result<Self, StoreFault> {
        let skipped = entries.as_slice().partition_point(|entry| entry.id.index <= last.index);
        let new = &entries.as_slice()[skipped..];
        if let Some(first) = new.first().filter(|first| first.id.index != last.index.next()) {
            return Err(StoreFault::Untrusted(format!(
                "entry {} does not follow {last}",
                first.id
            )));
        }
        let decode = |entry: &'a Entry| match &entry.body {
            Body::Command(bytes) => match Operation::<A>::decode(bytes) {
                (needs, Ok(operation)) => Ok((entry, Some(Command { bytes, needs, operation }))),
                (needs, Err(why)) => Err(view.unsupported(entry.id.index, needs, why)),
            },
            Body::Blank | Body::Membership(_) => Ok((entry, None)),
        };
        let entries = new.iter().map(decode).collect::<Result<_, _>>()?;
        Ok(Self { entries, skipped: skipped as u64 })
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Drops the entries after the first one at which the state is hashed or a migration is tried.
    pub(crate) fn end_at_capture(&mut self) {
        let is_capture = |(_, command): &(_, Option<Command<A>>)| {
            matches!(command, Some(Command { operation: Operation::NamedCapture(_), .. }))
        };
        if let Some(position) = self.entries.iter().position(is_capture) {
            self.entries.truncate(position + 1);
        }
    }

    pub(crate) fn execute(
        self,
        view: &View<A>,
        state: &mut State<A>,
        executor: &mut impl Executor<A>,
    ) -> Result<Executed<'a>, StoreFault> {
        let mut executed = Vec::new();
        let last = self.entries.last().map(|(entry, _)| *entry);
        for (entry, command) in self.entries {
            let index = entry.id.index;
            if let Some(Command { bytes, needs, operation }) = command {
                let done = with_index(entry, || state.execute(entry, needs, operation, executor));
                let (result, effect) = done.map_err(|halt| match halt {
                    Halt::Unsupported(why) => view.unsupported(index, needs, why),
                    Halt::Store(fault) => fault,
                })?;
                executed.push(Outcome { index, bytes, result, effect });
            }
            state.metadata.advance(entry);
        }
        if let Some(last) = last {
            state.deadline = with_index(last, || state.deadline_at(last, executor))?;
        }
        Ok(Executed(executed))
    }
}

struct Outcome<'a> {
    index: Index,
    bytes: &'a [u8],
    result: Bytes,
    effect: Effect,
}

/// The outcomes of a batch, which nobody has seen yet.
#[must_use]
pub(crate) struct Executed<'a>(Vec<Outcome<'a>>);

impl Executed<'_> {
    /// The caller still holds the lock of the state.
    ///
    /// Invariant: no reply or event of a batch is released before its transaction has committed.
    pub(crate) fn publish<A: Protocol>(
        self,
        view: &View<A>,
        state: &State<A>,
        replies: &mut Vec<(Index, Bytes)>,
    ) {
        let mut observers = view.observers();
        for Outcome { index, bytes, result, effect } in self.0 {
            match effect {
                Effect::Executed(context) => {
                    observers.retain_mut(|observer| observer.executed(context, bytes, &result));
                }
                Effect::Replaced => observers.clear(),
                // Nobody would ask for the result, except for a hash that is then computed on demand.
                Effect::Examined(..) if !view.examiner().is_attached() => {}
                Effect::Examined(kind, work) => {
                    if let Some(reservation) = view.examiner().reserve(kind, index) {
                        reservation.start(work);
                    }
                }
                Effect::Judged(at, verdict) => view.examiner().on_verdict(at, verdict),
                Effect::None => {}
            }
            replies.push((index, result));
        }
        view.summarize(state);
    }
}
