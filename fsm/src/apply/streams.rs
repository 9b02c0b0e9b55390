//! Applies stream commands.
//!
//! Invariant: a stream stores exactly the events after version `trimmed` up to `version`, and no
//! version is assigned twice. Each entry removes a bounded number of rows. A stream with more to
//! remove waits in the trim queue, which is ordered by due time.
//!
//! Acknowledged events are removed only by comparing them with the cursors as of the removing entry.
//! A consumer therefore keeps every event after its cursor from the entry that registers or rewinds it.
//!
//! Arithmetic saturates. Clients of an old release could write these keys, so the rows may contain
//! any value, and no entry may crash a replica.

use super::ApplyContext;
use crate::once;
use crate::records::KvValue;
use crate::records::details::{read, row};
use crate::records::streams::{
    Due, Event, Stream, acknowledged_key, counter_key, cursor_key, due_key, event_key, group_key,
    queue_prefix, stream_key, stream_prefix,
};
use crate::rows::Rows;
use holdfast_command::streams::{
    Append, CONSUMERS_MAX, REMOVED_MAX, Settings, StreamAnswer, StreamCommand, StreamOperation,
    StreamRequest, StreamRule,
};
use holdfast_command::{OnceAnswer, Ticket};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entry, Micros};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Executes a [`StreamRequest`], at most once per ticket.
pub(super) fn apply(
    context: &mut ApplyContext<'_, '_>,
    ticket: Option<Ticket>,
    request: StreamRequest,
) -> Result<OnceAnswer, StoreFault> {
    let StreamRequest { command, delete_acknowledged } = request;
    once::execute_with_ticket(context, ticket, |context| {
        let ApplyContext { rows, entry, .. } = context;
        let answer = match command.validate() {
            Ok(()) => {
                Streams { rows, entry, delete_acknowledged, budget: REMOVED_MAX }.run(command)?
            }
            Err(rule) => StreamAnswer::Invalid(rule),
        };
        // Store rejections too. A delayed duplicate must not succeed after the client has received
        // a rejection.
        Ok((answer.encode(), true))
    })
}

struct Streams<'a, 'txn> {
    rows: &'a mut Rows<'txn>,
    entry: &'a Entry,
    /// The setting that a creation or an alteration stores.
    delete_acknowledged: Option<bool>,
    /// Rows that this entry may still remove.
    budget: usize,
}

type StreamResult = Result<StreamAnswer, StoreFault>;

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

    fn stream(&self, name: &str) -> Result<Option<Stream>, StoreFault> {
        let Some(stream) = self.get::<Stream>(&stream_key(name))? else { return Ok(None) };
        let acknowledged = self.get(&acknowledged_key(stream.incarnation))?;
        Ok(Some(Stream { acknowledged, ..stream }))
    }

    fn run(mut self, command: StreamCommand) -> StreamResult {
        match command {
            StreamCommand::Place { group, instead_of } => {
                if self.get::<u64>(&group_key())? == instead_of {
                    self.put(&group_key(), &group)?;
                }
                Ok(StreamAnswer::Placed { group: self.get(&group_key())? })
            }
            StreamCommand::Create { name, settings, at_ms } => self.create(&name, settings, at_ms),
            StreamCommand::With { name, incarnation, deed } => match self.stream(&name)? {
                None => Ok(StreamAnswer::NotFound),
                Some(live) if incarnation.is_some_and(|it| it != live.incarnation) => {
                    Ok(StreamAnswer::WrongIncarnation { current: live.incarnation })
                }
                Some(live) => self.run_operation(&name, live, deed),
            },
            StreamCommand::Trim => self.trim_due(),
        }
    }

    fn create(&mut self, name: &str, settings: Settings, at_ms: u64) -> StreamResult {
        if let Some(live) = self.get::<Stream>(&stream_key(name))? {
            return Ok(StreamAnswer::Exists { incarnation: live.incarnation });
        }
        let incarnation =
            self.get::<u64>(&counter_key())?.unwrap_or(0).saturating_add(1).max(at_ms);
        self.put(&counter_key(), &incarnation)?;
        let mut stream = Stream { incarnation, settings, ..Stream::default() };
        self.store_setting(&mut stream)?;
        self.put(&stream_key(name), &stream)?;
        Ok(StreamAnswer::Done { incarnation, version: 0 })
    }

    fn run_operation(
        &mut self,
        name: &str,
        mut stream: Stream,
        operation: StreamOperation,
    ) -> StreamResult {
        let incarnation = stream.incarnation;
        match operation {
            StreamOperation::Alter(change) => {
                stream.settings = change.of(stream.settings);
                self.store_setting(&mut stream)?;
            }
            StreamOperation::Append(append) => {
                if let Some(rejection) = self.append(&mut stream, append)? {
                    return Ok(rejection);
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
                if stream.acknowledged.is_some() {
                    self.store_lowest_cursor(&mut stream)?;
                }
            }
        }
        let version = stream.version;
        self.trim(name, stream)?;
        Ok(StreamAnswer::Done { incarnation, version })
    }

    /// Appends the events, or returns the rejection.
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
    ) -> StreamResult {
        // A cursor beyond the end of the stream would skip events that the consumer has not read.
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
        let incarnation = stream.incarnation;
        if stream.acknowledged.is_some() {
            self.store_lowest_cursor(&mut stream)?;
            self.trim(name, stream)?;
        }
        Ok(StreamAnswer::Done { incarnation, version })
    }

    /// Turns the deletion of acknowledged events on or off, if the entry says so.
    fn store_setting(&mut self, stream: &mut Stream) -> Result<(), StoreFault> {
        match self.delete_acknowledged {
            None => Ok(()),
            Some(true) => self.store_lowest_cursor(stream),
            Some(false) => {
                stream.acknowledged = None;
                self.remove(&acknowledged_key(stream.incarnation)).map(drop)
            }
        }
    }

    /// Updates [`Stream::acknowledged`], so that an append need not read the cursors.
    fn store_lowest_cursor(&mut self, stream: &mut Stream) -> Result<(), StoreFault> {
        let prefix = cursor_key(stream.incarnation, "");
        let keys = self.rows.first_keys(&prefix, CONSUMERS_MAX as usize)?;
        let cursors = keys.iter().map(|key| Ok(self.get::<u64>(key)?.unwrap_or(0)));
        let lowest = cursors.collect::<Result<Vec<_>, StoreFault>>()?.into_iter().min();
        self.put(
            &acknowledged_key(stream.incarnation),
            stream.acknowledged.insert(lowest.unwrap_or(0)),
        )
    }

    /// Removes expired events until the budget is used up, and stores the stream.
    fn trim(&mut self, name: &str, mut stream: Stream) -> Result<(), StoreFault> {
        let due = loop {
            let key = event_key(stream.incarnation, stream.trimmed.saturating_add(1));
            let Some(oldest) = self.get::<Event>(&key)? else { break None };
            let newer_bytes = stream.bytes.saturating_sub(oldest.value.len() as u64);
            let due = match stream.acknowledged {
                Some(through) if oldest.version <= through => Some(0),
                _ => expiry_time(stream.settings, oldest.time, newer_bytes),
            };
            if self.budget == 0 || due.is_none_or(|due| due > self.entry.time) {
                break due;
            }
            self.budget -= 1;
            self.remove(&key)?;
            (stream.trimmed, stream.bytes) = (stream.trimmed.saturating_add(1), newer_bytes);
        };
        self.schedule(name, &mut stream, due)?;
        self.put(&stream_key(name), &stream)
    }

    /// Moves a stream to `due` in the trim queue, or removes it from the queue.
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
        let queued = due.map(|at| Due { at, incarnation, name: name.to_owned() });
        queued.map_or(Ok(()), |queued| self.put(&due_key(queued.at, incarnation), &queued))
    }

    fn trim_due(&mut self) -> StreamResult {
        while self.budget > 0
            && let Some(key) = self.rows.first_keys(&queue_prefix(), 1)?.pop()
        {
            let due = self.get::<Due>(&key)?.unwrap_or_default();
            if due.at > self.entry.time {
                break;
            }
            let live = self.stream(&due.name)?;
            match live.filter(|live| live.incarnation == due.incarnation) {
                Some(live) => {
                    self.remove(&key)?;
                    self.trim(&due.name, Stream { due: None, ..live })?;
                }
                None => self.purge_deleted(&key, due.incarnation)?,
            }
            // Charge for the queue entry, so that the loop ends even if no rows were removed.
            self.budget = self.budget.saturating_sub(1);
        }
        Ok(StreamAnswer::Trimmed(u32::try_from(REMOVED_MAX - self.budget).unwrap_or(u32::MAX)))
    }

    /// Removes rows of a deleted stream. After the last one, removes its entry in the trim queue.
    fn purge_deleted(&mut self, queue_key: &[u8], incarnation: u64) -> Result<(), StoreFault> {
        for key in self.rows.first_keys(&stream_prefix(incarnation), self.budget)? {
            self.budget -= 1;
            self.remove(&key)?;
        }
        if self.budget > 0 {
            self.remove(queue_key)?;
        }
        Ok(())
    }
}

/// The expiry time of a stream's oldest event, which was appended at `time` and is followed by
/// `newer_bytes` of events.
fn expiry_time(settings: Settings, time: Micros, newer_bytes: u64) -> Option<Micros> {
    if settings.retention_bytes.is_some_and(|limit| newer_bytes >= limit) {
        return Some(0);
    }
    settings.retention_ms.map(|ms| time.saturating_add(ms.saturating_mul(1000)))
}
