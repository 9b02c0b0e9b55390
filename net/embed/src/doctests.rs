//! The application of this crate's documentation tests.

use crate::{App, Context};

/// Adds each command to a sum, and replies with the sum.
#[derive(Default, serde::Serialize, serde::Deserialize)]
pub struct Counter(pub u64);

impl App for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}
