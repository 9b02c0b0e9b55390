//! What the commands of streams do.
//!
//! Keeps: the events of a stream are those of the versions behind `trimmed` up to `version`, without a gap, and no
//! version is given out twice. An entry removes a bounded number of rows; a stream that has more to remove stands in a
//! queue, by the time at which it has.
//!
//! Sums saturate: the rows lie under keys that an old log may have written, and no entry may stop a replica.

use crate::command::Envelope;
use crate::once;
use crate::records::KvValue;
use crate::records::details::{read, row};
use crate::records::streams::{
    Due, Event, Stream, all_of, counter_key, cursor_key, due_key, event_key, group_key, queue,
    stream_key,
};
use crate::rows::Rows;
use holdfast_command::OnceAnswer;
use holdfast_command::streams::{
    Append, CONSUMERS_MAX, REMOVED_MAX, Settings, StreamAnswer, StreamCommand, StreamOperation,
    StreamRule,
};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entry, Micros};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Carries out a [`StreamCommand`], once for all entries with its ticket.
pub(super) fn apply(
    rows: &mut Rows<'_>,
    entry: &Entry,
    envelope: &Envelope<'_>,
) -> Result<OnceAnswer, StoreFault> {
    let Ok((ticket, command)) = StreamCommand::open(envelope) else {
        return Ok(OnceAnswer::Done(rows.undecodable(StreamAnswer::Undecodable).encode()));
    };
    once::answered(rows, entry, ticket, |rows| {
        let answer = match command.validate() {
            Ok(()) => Streams { rows, entry, budget: REMOVED_MAX }.run(command)?,
            Err(rule) => StreamAnswer::Invalid(rule),
        };
        // A refusal is kept as well: a late copy of the request must not do what its sender was told was not done.
        Ok((answer.encode(), true))
    })
}

struct Streams<'a, 'txn> {
    rows: &'a mut Rows<'txn>,
    entry: &'a Entry,
    /// Rows that this entry may still remove.
    budget: usize,
}

type Answered = Result<StreamAnswer, StoreFault>;

impl Streams<'_, '_> {
    fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StoreFault> {
        Ok(read(self.rows.get(key)?).map(|(value, _)| value))
    }

    fn put(&mut self, key: &[u8], value: &impl Serialize) -> Result<(), StoreFault> {
        self.rows.put(key, &row(value, self.entry.id.index.0))
    }

    fn remove(&mut self, key: &[u8]) -> Result<bool, StoreFault> {
        self.rows.remove::<KvValue>(key)
    }

    fn run(mut self, command: StreamCommand) -> Answered {
        match command {
            StreamCommand::Place { group, instead_of } => {
                if self.get::<u64>(&group_key())? == instead_of {
                    self.put(&group_key(), &group)?;
                }
                Ok(StreamAnswer::Placed { group: self.get(&group_key())? })
            }
            StreamCommand::Create { name, settings, at_ms } => self.create(&name, settings, at_ms),
            StreamCommand::With { name, incarnation, deed } => {
                match self.get::<Stream>(&stream_key(&name))? {
                    None => Ok(StreamAnswer::NotFound),
                    Some(live) if incarnation.is_some_and(|it| it != live.incarnation) => {
                        Ok(StreamAnswer::WrongIncarnation { current: live.incarnation })
                    }
                    Some(live) => self.with(&name, live, deed),
                }
            }
            StreamCommand::Trim => self.trim_due(),
        }
    }

    fn create(&mut self, name: &str, settings: Settings, at_ms: u64) -> Answered {
        if let Some(live) = self.get::<Stream>(&stream_key(name))? {
            return Ok(StreamAnswer::Exists { incarnation: live.incarnation });
        }
        let incarnation =
            self.get::<u64>(&counter_key())?.unwrap_or(0).saturating_add(1).max(at_ms);
        self.put(&counter_key(), &incarnation)?;
        self.put(&stream_key(name), &Stream { incarnation, settings, ..Stream::default() })?;
        Ok(StreamAnswer::Done { incarnation, version: 0 })
    }

    fn with(&mut self, name: &str, mut stream: Stream, deed: StreamOperation) -> Answered {
        let incarnation = stream.incarnation;
        match deed {
            StreamOperation::Alter(change) => stream.settings = change.of(stream.settings),
            StreamOperation::Append(append) => {
                if let Some(refusal) = self.append(&mut stream, append)? {
                    return Ok(refusal);
                }
            }
            StreamOperation::Delete => {
                self.remove(&stream_key(name))?;
                self.schedule(name, &mut stream, Some(0))?;
                return Ok(StreamAnswer::Done { incarnation, version: stream.version });
            }
            StreamOperation::Acknowledge { consumer, through, rewind } => {
                return self.acknowledge(name, stream, &consumer, through, rewind);
            }
            StreamOperation::Forget { consumer } => {
                if !self.remove(&cursor_key(incarnation, &consumer))? {
                    return Ok(StreamAnswer::NoConsumer);
                }
                stream.consumers = stream.consumers.saturating_sub(1);
            }
        }
        let version = stream.version;
        self.trim(name, stream)?;
        Ok(StreamAnswer::Done { incarnation, version })
    }

    /// Why nothing was appended, if nothing was.
    fn append(
        &mut self,
        stream: &mut Stream,
        Append { expected, ack, at_ms, events }: Append,
    ) -> Result<Option<StreamAnswer>, StoreFault> {
        if ack < stream.settings.min_ack {
            return Ok(Some(StreamAnswer::Invalid(StreamRule::Ack)));
        }
        if expected.is_some_and(|expected| expected != stream.version) {
            return Ok(Some(StreamAnswer::WrongVersion { current: stream.version }));
        }
        for value in events {
            stream.version = stream.version.saturating_add(1);
            stream.bytes = stream.bytes.saturating_add(value.len() as u64);
            let event = Event { version: stream.version, time: self.entry.time, at_ms, value };
            self.put(&event_key(stream.incarnation, stream.version), &event)?;
        }
        Ok(None)
    }

    fn acknowledge(
        &mut self,
        name: &str,
        mut stream: Stream,
        consumer: &str,
        through: u64,
        rewind: bool,
    ) -> Answered {
        // A cursor ahead of its stream would pass over events that nobody has seen.
        if through > stream.version {
            return Ok(StreamAnswer::WrongVersion { current: stream.version });
        }
        let key = cursor_key(stream.incarnation, consumer);
        let before = self.get::<u64>(&key)?;
        if before.is_none() {
            if stream.consumers >= CONSUMERS_MAX {
                return Ok(StreamAnswer::Invalid(StreamRule::Consumers));
            }
            stream.consumers += 1;
            self.put(&stream_key(name), &stream)?;
        }
        let version = before.filter(|_| !rewind).map_or(through, |before| before.max(through));
        self.put(&key, &version)?;
        Ok(StreamAnswer::Done { incarnation: stream.incarnation, version })
    }

    /// Removes what is over, as far as the budget goes, and stores the stream.
    fn trim(&mut self, name: &str, mut stream: Stream) -> Result<(), StoreFault> {
        let due = loop {
            let key = event_key(stream.incarnation, stream.trimmed.saturating_add(1));
            let Some(oldest) = self.get::<Event>(&key)? else { break None };
            let rest = stream.bytes.saturating_sub(oldest.value.len() as u64);
            let due = goes_at(stream.settings, oldest.time, rest);
            if self.budget == 0 || due.is_none_or(|due| due > self.entry.time) {
                break due;
            }
            self.budget -= 1;
            self.remove(&key)?;
            (stream.trimmed, stream.bytes) = (stream.trimmed.saturating_add(1), rest);
        };
        self.schedule(name, &mut stream, due)?;
        self.put(&stream_key(name), &stream)
    }

    /// Gives a stream another place in the queue, or none.
    fn schedule(
        &mut self,
        name: &str,
        stream: &mut Stream,
        due: Option<Micros>,
    ) -> Result<(), StoreFault> {
        let (before, incarnation) = (std::mem::replace(&mut stream.due, due), stream.incarnation);
        if before == due {
            return Ok(());
        }
        if let Some(at) = before {
            self.remove(&due_key(at, incarnation))?;
        }
        let place = due.map(|at| Due { at, incarnation, name: name.to_owned() });
        place.map_or(Ok(()), |place| self.put(&due_key(place.at, incarnation), &place))
    }

    fn trim_due(&mut self) -> Answered {
        while self.budget > 0
            && let Some(key) = self.rows.first_keys(&queue(), 1)?.pop()
        {
            let due = self.get::<Due>(&key)?.unwrap_or_default();
            if due.at > self.entry.time {
                break;
            }
            let live = self.get::<Stream>(&stream_key(&due.name))?;
            match live.filter(|live| live.incarnation == due.incarnation) {
                Some(live) => {
                    self.remove(&key)?;
                    self.trim(&due.name, Stream { due: None, ..live })?;
                }
                None => self.clear(&key, due.incarnation)?,
            }
            // Its place counts, so that this ends whatever is found.
            self.budget = self.budget.saturating_sub(1);
        }
        Ok(StreamAnswer::Trimmed(u32::try_from(REMOVED_MAX - self.budget).unwrap_or(u32::MAX)))
    }

    /// Removes rows of a deleted stream, and behind the last one its place in the queue.
    fn clear(&mut self, place: &[u8], incarnation: u64) -> Result<(), StoreFault> {
        for key in self.rows.first_keys(&all_of(incarnation), self.budget)? {
            self.budget -= 1;
            self.remove(&key)?;
        }
        if self.budget > 0 {
            self.remove(place)?;
        }
        Ok(())
    }
}

/// When the oldest event of a stream goes that was appended at `time`, and has `rest` bytes behind it.
fn goes_at(settings: Settings, time: Micros, rest: u64) -> Option<Micros> {
    if settings.retention_bytes.is_some_and(|enough| rest >= enough) {
        return Some(0);
    }
    settings.retention_ms.map(|ms| time.saturating_add(ms.saturating_mul(1000)))
}
