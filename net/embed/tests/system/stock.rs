//! The application that wrote the embedder's fixtures of releases 0.1.4 and 0.1.6. Do not change it.

use holdfast::{App, Context};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stock<const VERSION: u16> {
    pub(crate) changes: Vec<Change>,
    /// The number of changes before the migration to each version.
    pub(crate) migrations: BTreeMap<u16, usize>,
}

/// It has every shape of variant, and most types of serde's data model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Change {
    Count,
    Reserve(Option<Option<u128>>),
    Move(char, i64),
    Add { name: String, price: f64, is_fragile: bool, code: Vec<u8>, size: (u8, u32) },
}

impl Change {
    /// The command with the request id `request-NUMBER`.
    pub(crate) fn numbered(number: u8) -> Self {
        match number % 6 {
            0 => Self::Count,
            1 => Self::Reserve(None),
            2 => Self::Reserve(Some(None)),
            3 => Self::Reserve(Some(Some(u128::MAX - u128::from(number)))),
            4 => Self::Move('a', -i64::from(number)),
            _ => Self::Add {
                name: format!("item {number}"),
                price: f64::from(number) / 4.0,
                is_fragile: true,
                code: vec![number, u8::MAX],
                size: (number, u32::MAX),
            },
        }
    }
}

impl<const VERSION: u16> App for Stock<VERSION> {
    type Command = Change;
    type Reply = usize;

    const NAME: &str = "Stock";
    const VERSION: u16 = VERSION;
    const RETRY_WINDOW: Duration = Duration::from_secs(50 * 365 * 86_400);

    fn apply(&mut self, change: Change, _: &Context) -> usize {
        self.changes.push(change);
        self.changes.len()
    }

    fn migrate(&mut self, context: &Context) {
        self.migrations.insert(context.version(), self.changes.len());
    }
}
