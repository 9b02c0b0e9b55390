//! Draws commands about streams.

use super::{Draw, Drawn};
use bytes::Bytes;
use holdfast_fsm::streams::{
    Ack, Append, Change, Settings, StreamCommand, StreamOperation, StreamRequest,
};

impl Draw<'_> {
    pub fn stream_command(&mut self) -> Drawn {
        let (name, streams) = (self.name(), &self.model.streams);
        let stream = streams.live.get(&name);
        let command = if self.deadline.is_some() || self.choices.chance("trims", 100) {
            StreamCommand::Trim
        } else if self.choices.chance("places", 40) {
            let instead_of = self.one_of("instead-of", &[streams.group, None, Some(1000)]);
            StreamCommand::Place { group: self.choices.between("group", 1000, 1003), instead_of }
        } else if self.choices.chance("creates", if stream.is_some() { 30 } else { 850 }) {
            let settings = self.stream_change(&name).of(Settings::default());
            let at_ms = streams.last_incarnation + self.one_of("clock", &[0, 1, 2, 9]);
            StreamCommand::Create { name, settings, at_ms: self.near("at", at_ms) }
        } else {
            let current = stream.map_or(0, |it| it.incarnation);
            let incarnation = self.maybe("pinned", 400, |draw| draw.near("incarnation", current));
            StreamCommand::With { deed: self.stream_operation(&name, None), name, incarnation }
        };
        let delete_acknowledged = self.delete_acknowledged();
        StreamRequest { command, delete_acknowledged }.encode(self.maybe_ticket(), self.request)
    }

    /// Only a creation and an alteration may take notice of this setting.
    pub fn delete_acknowledged(&mut self) -> Option<bool> {
        self.maybe("sets-deletion", 300, |draw| !draw.choices.chance("keeps-acknowledged", 200))
    }

    /// A size limit is often about the size of the stream without its oldest event.
    pub fn stream_change(&mut self, name: &str) -> Change {
        let events = self.model.streams.live.get(name).into_iter().flat_map(|it| &it.events);
        let newer: u64 = events.skip(1).map(|event| event.value.len() as u64).sum();
        let age = |draw: &mut Self| match draw.rarely("odd-age") {
            true => draw.one_of("age-limit", &[0, 1, u64::MAX]),
            false => draw.choices.between("age", 1, 2000),
        };
        let size = |draw: &mut Self| match newer > 0 && draw.choices.chance("exact-size", 700) {
            true => draw.around("size-limit", newer),
            false => draw.one_of("bytes", &[400, 128, 256, 1000, 4000, 1, 0]),
        };
        Change {
            retention_ms: self.maybe("sets-age", 600, |draw| draw.maybe("has-age", 700, age)),
            retention_bytes: self.maybe("sets-size", 600, |draw| draw.maybe("has-size", 700, size)),
            min_ack: self.one_of("min-ack", &[None, Some(Ack::None), Some(Ack::Quorum)]),
        }
    }

    /// `kind` selects one of the arms below.
    pub fn stream_operation(&mut self, name: &str, kind: Option<u64>) -> StreamOperation {
        let stream = self.model.streams.live.get(name);
        let (version, retained) = stream.map_or((0, 0), |it| (it.version, it.events.len()));
        // A long stream is soon altered or deleted, which takes more than one trim to finish.
        let first = if retained >= 250 { 12 } else { 0 };
        match kind.unwrap_or_else(|| self.choices.between("deed", first, 16)) {
            0..=7 => StreamOperation::Append(Append {
                expected: self.maybe("expects", 400, |draw| draw.near("version", version)),
                ack: if self.choices.chance("unacknowledged", 150) {
                    Ack::None
                } else {
                    Ack::Quorum
                },
                at_ms: self.now / 1000 + 1,
                events: self.events(retained),
            }),
            8..=11 => StreamOperation::Acknowledge {
                consumer: self.name(),
                through: (version + 1).saturating_sub(self.choices.between("behind", 0, 5)),
                rewind: self.choices.chance("rewinds", 300),
            },
            12 | 13 => StreamOperation::Alter(self.stream_change(name)),
            14 => StreamOperation::Forget { consumer: self.name() },
            _ => StreamOperation::Delete,
        }
    }

    pub fn events(&mut self, retained: usize) -> Vec<Bytes> {
        let per_mille = if retained >= 100 { 800 } else { 150 };
        if self.workload.is_large && self.choices.chance("many-events", per_mille) {
            let count = self.one_of("event-count", &[128, 128, 127, 129, 0]);
            return vec![Bytes::from_static(b"e"); count];
        }
        if self.workload.is_large && self.rarely("large-events") {
            let mut events = vec![Bytes::from(vec![b'e'; 64 << 10]); 4];
            events.resize(self.edge(4), Bytes::from_static(b"e"));
            return events;
        }
        (0..self.choices.between("events", 1, 4)).map(|_| self.value()).collect()
    }
}
