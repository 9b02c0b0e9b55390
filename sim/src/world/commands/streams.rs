//! One command of streams.

use super::draw::{Draw, Drawn};
use holdfast_fsm::streams::{Ack, Append, Change, Settings, StreamCommand, StreamOperation};

impl Draw<'_> {
    pub(super) fn of_stream(&mut self) -> Drawn {
        let name = self.name();
        let command = match self.view.stream(&name)?.value {
            None => StreamCommand::Create {
                name,
                settings: self.change().of(Settings::default()),
                at_ms: 0,
            },
            Some(_) if self.choices.chance("trims", 200) => StreamCommand::Trim,
            Some(seen) => {
                let deed = self.deed(seen.stream.version);
                StreamCommand::With { name, incarnation: Some(seen.stream.incarnation), deed }
            }
        };
        let ticket = self.choices.chance("repeated", 200).then(|| self.ticket());
        Ok(Some(command.encode(ticket, self.request)?))
    }

    fn change(&mut self) -> Change {
        let mut limit =
            |name, most| Some(self.choices.between(name, 0, most)).filter(|n| n % 3 > 0);
        let (age, size) = (limit("age", 2000), limit("size", 400));
        Change { retention_ms: Some(age), retention_bytes: Some(size), min_ack: None }
    }

    fn deed(&mut self, version: u64) -> StreamOperation {
        match self.choices.between("deed", 0, 12) {
            0 => StreamOperation::Delete,
            1 => StreamOperation::Alter(self.change()),
            2 => StreamOperation::Forget { consumer: self.name() },
            rewind @ (3 | 4) => {
                let through = self.choices.between("through", 0, version + 2);
                StreamOperation::Acknowledge { consumer: self.name(), through, rewind: rewind == 4 }
            }
            count => {
                let events = (0..=count % 3).map(|_| self.value()).collect();
                let expected = self.choices.chance("expects", 500).then_some(version);
                StreamOperation::Append(Append { expected, ack: Ack::Quorum, at_ms: 0, events })
            }
        }
    }
}
