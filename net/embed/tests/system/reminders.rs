//! The application that wrote the embedder's fixture of release 0.2.0. Do not change it.

use holdfast::{App, Context};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// All times are log times.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Reminders {
    /// When each reminder is due, by name.
    pub(crate) pending: BTreeMap<String, Duration>,
    pub(crate) fired: Vec<Fired>,
    /// How often `Fire` was applied, even without effect.
    pub(crate) rounds: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Fired {
    pub(crate) name: String,
    pub(crate) due: Duration,
    pub(crate) at: Duration,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Set { name: String, after: Duration },
    Fire,
}

impl App for Reminders {
    type Command = Command;
    type Reply = ();

    const VERSION: u16 = 1;

    fn apply(&mut self, command: Command, context: &Context) {
        let at = context.time();
        match command {
            Command::Set { name, after } => {
                self.pending.insert(name, at + after);
            }
            Command::Fire => {
                let due = self.pending.extract_if(.., |_, due| *due <= at);
                self.fired.extend(due.map(|(name, due)| Fired { name, due, at }));
                self.rounds += 1;
            }
        }
    }

    fn deadline(&self, _: u16) -> Option<Duration> {
        self.pending.values().min().copied()
    }

    fn deadline_command() -> Option<Command> {
        Some(Command::Fire)
    }
}
