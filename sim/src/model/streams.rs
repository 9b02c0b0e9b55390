//! Event streams, their consumers and their retention.

use super::limits::{self, require};
use super::{Model, keys};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_fsm::Ticket;
use holdfast_fsm::records::Event;
use holdfast_fsm::streams::{
    Ack, Append, Settings, StreamAnswer, StreamCommand, StreamOperation, StreamRequest, StreamRule,
};
use std::collections::{BTreeMap, VecDeque};

const CONSUMERS_MAX: usize = 1000;
/// The most rows that one entry removes.
const BATCH: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    pub incarnation: u64,
    pub settings: Settings,
    pub delete_acknowledged: bool,
    pub version: u64,
    /// The retained events, oldest first.
    pub events: VecDeque<Event>,
    pub cursors: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Streams {
    /// The group that stores the streams.
    pub(crate) group: Option<u64>,
    pub(crate) last_incarnation: u64,
    pub(crate) live: BTreeMap<String, Stream>,
    /// The rows that deleted streams have left for a trim to remove, by incarnation.
    pub(super) garbage: BTreeMap<u64, usize>,
}

type Response = Result<StreamAnswer, StreamAnswer>;

impl Stream {
    pub fn bytes(&self) -> u64 {
        self.events.iter().map(|event| event.value.len() as u64).sum()
    }

    /// The last version that retention has deleted.
    pub fn trimmed(&self) -> u64 {
        self.version - self.events.len() as u64
    }

    pub(super) fn rows(&self) -> usize {
        self.events.len() + self.cursors.len() + usize::from(self.delete_acknowledged)
    }

    /// True if the stream deletes acknowledged events, has consumers, and none of them needs this one.
    pub fn is_consumed(&self, event: &Event) -> bool {
        self.delete_acknowledged
            && !self.cursors.is_empty()
            && self.cursors.values().all(|through| *through >= event.version)
    }

    /// The log time from which the oldest event is to be deleted. It is zero if the newer events
    /// alone reach the size limit, or if it is consumed.
    pub(crate) fn due(&self) -> Option<Micros> {
        let oldest = self.events.front()?;
        match self.settings.retention_bytes {
            _ if self.is_consumed(oldest) => Some(0),
            Some(limit) if self.bytes() - oldest.value.len() as u64 >= limit => Some(0),
            _ => Some(keys::after(oldest.time, self.settings.retention_ms?)),
        }
    }

    /// Deletes up to `most` events that are due, and returns their number.
    fn retain(&mut self, now: Micros, most: usize) -> usize {
        let mut deleted = 0;
        while deleted < most && self.due().is_some_and(|due| now >= due) {
            self.events.pop_front();
            deleted += 1;
        }
        deleted
    }

    fn append(&mut self, append: Append, time: Micros) -> Result<(), StreamAnswer> {
        let is_too_weak = append.ack == Ack::None && self.settings.min_ack == Ack::Quorum;
        require(!is_too_weak, StreamAnswer::Invalid(StreamRule::Ack))?;
        let (current, at_ms) = (self.version, append.at_ms);
        let is_expected = append.expected.unwrap_or(current) == current;
        require(is_expected, StreamAnswer::WrongVersion { current })?;
        for value in append.events {
            self.version += 1;
            self.events.push_back(Event { version: self.version, time, at_ms, value });
        }
        Ok(())
    }

    fn acknowledge(&mut self, consumer: String, through: u64, rewind: bool) -> Response {
        require(through <= self.version, StreamAnswer::WrongVersion { current: self.version })?;
        let has_room = self.cursors.contains_key(&consumer) || self.cursors.len() < CONSUMERS_MAX;
        require(has_room, StreamAnswer::Invalid(StreamRule::Consumers))?;
        let cursor = self.cursors.entry(consumer).or_default();
        if rewind || through > *cursor {
            *cursor = through;
        }
        Ok(StreamAnswer::Done { incarnation: self.incarnation, version: *cursor })
    }
}

impl Streams {
    fn run(&mut self, request: StreamRequest, now: Micros) -> Response {
        let StreamRequest { command, delete_acknowledged } = request;
        limits::stream_command(&command).map_err(StreamAnswer::Invalid)?;
        match command {
            StreamCommand::Place { group, instead_of } => {
                if self.group == instead_of {
                    self.group = Some(group);
                }
                Ok(StreamAnswer::Placed { group: self.group })
            }
            StreamCommand::Create { name, settings, at_ms } => {
                if let Some(stream) = self.live.get(&name) {
                    return Err(StreamAnswer::Exists { incarnation: stream.incarnation });
                }
                let incarnation = at_ms.max(self.last_incarnation.saturating_add(1));
                self.last_incarnation = incarnation;
                let delete_acknowledged = delete_acknowledged == Some(true);
                let stream =
                    Stream { incarnation, settings, delete_acknowledged, ..Stream::default() };
                self.live.insert(name, stream);
                Ok(StreamAnswer::Done { incarnation, version: 0 })
            }
            StreamCommand::With { name, incarnation, deed } => {
                self.operate(&name, incarnation, (deed, delete_acknowledged), now)
            }
            StreamCommand::Trim => Ok(self.trim(now)),
        }
    }

    /// An alteration, an append and the removal of a consumer also apply the retention. So does
    /// an acknowledgement, if the stream deletes acknowledged events.
    fn operate(
        &mut self,
        name: &str,
        pinned: Option<u64>,
        (operation, delete_acknowledged): (StreamOperation, Option<bool>),
        now: Micros,
    ) -> Response {
        let stream = self.live.get_mut(name).ok_or(StreamAnswer::NotFound)?;
        let incarnation = stream.incarnation;
        let other = StreamAnswer::WrongIncarnation { current: incarnation };
        require(pinned.unwrap_or(incarnation) == incarnation, other)?;
        match operation {
            StreamOperation::Acknowledge { consumer, through, rewind } => {
                let done = stream.acknowledge(consumer, through, rewind)?;
                stream.retain(now, if stream.delete_acknowledged { BATCH } else { 0 });
                return Ok(done);
            }
            StreamOperation::Delete => {
                let version = stream.version;
                self.garbage.insert(incarnation, stream.rows());
                self.live.remove(name);
                return Ok(StreamAnswer::Done { incarnation, version });
            }
            StreamOperation::Append(append) => stream.append(append, now)?,
            StreamOperation::Forget { consumer } => {
                stream.cursors.remove(&consumer).ok_or(StreamAnswer::NoConsumer)?;
            }
            StreamOperation::Alter(change) => {
                let Settings { retention_ms, retention_bytes, min_ack } = &mut stream.settings;
                *retention_ms = change.retention_ms.unwrap_or(*retention_ms);
                *retention_bytes = change.retention_bytes.unwrap_or(*retention_bytes);
                *min_ack = change.min_ack.unwrap_or(*min_ack);
                stream.delete_acknowledged =
                    delete_acknowledged.unwrap_or(stream.delete_acknowledged);
            }
        }
        stream.retain(now, BATCH);
        Ok(StreamAnswer::Done { incarnation, version: stream.version })
    }

    /// The retention queue: the time and incarnation of each stream that will have rows to remove.
    /// Streams with the same time are ordered by the hexadecimal text of their incarnations.
    pub(super) fn queue(&self) -> Vec<(Micros, u64)> {
        let live = self.live.values().filter_map(|it| Some((it.due()?, it.incarnation)));
        let mut queue: Vec<_> = self.garbage.keys().map(|it| (0, *it)).chain(live).collect();
        queue.sort_by_cached_key(|(due, incarnation)| (*due, format!("{incarnation:x}")));
        queue
    }

    /// Removes one batch. Each stream's place in the queue counts as a row, which comes last.
    fn trim(&mut self, now: Micros) -> StreamAnswer {
        let mut removed = 0;
        for (_, incarnation) in self.queue().into_iter().take_while(|(due, _)| now >= *due) {
            let room = BATCH - removed;
            if let Some(stream) = self.live.values_mut().find(|it| it.incarnation == incarnation) {
                removed += stream.retain(now, room);
            } else if let Some(rows) = self.garbage.remove(&incarnation) {
                removed += rows.min(room);
                self.garbage.extend(rows.checked_sub(room).map(|left| (incarnation, left)));
            }
            removed = BATCH.min(removed + 1);
        }
        StreamAnswer::Trimmed(u32::try_from(removed).expect("at most BATCH rows are removed"))
    }
}

impl Model {
    /// Every response is stored for retries, including a rejection.
    pub(super) fn stream_command(&mut self, ticket: Option<Ticket>, it: StreamRequest) -> Bytes {
        self.idempotent(ticket, |model| {
            let (Ok(answer) | Err(answer)) = model.streams.run(it, model.time);
            (answer.encode(), Some(answer.encode()))
        })
    }
}
