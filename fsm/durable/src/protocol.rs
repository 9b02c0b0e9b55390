//! What the members of a cluster must agree on, wherever they keep their state.

use crate::application::App;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// Keeps other crates from implementing [`Protocol`].
pub(crate) trait Sealed {
    /// False while a database is closed after an error.
    fn is_open(&self) -> bool;
}

/// The commands, replies and version of an [`App`] or of a store. You do not implement it.
///
/// The serialized form of the type describes the state. For a store, it says only that there is a database.
#[expect(private_bounds, reason = "the trait is sealed")]
pub trait Protocol:
    Sealed + Default + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// See [`App::Command`].
    type Command: Serialize + DeserializeOwned;
    /// See [`App::Reply`].
    type Reply: Serialize + DeserializeOwned;

    /// See [`App::NAME`].
    const NAME: &'static str;
    /// See [`App::VERSION`].
    const VERSION: u16;
    /// See [`App::RETRY_WINDOW`].
    const RETRY_WINDOW: Duration;

    /// See [`App::needs`].
    fn needs(command: &Self::Command) -> u16;
    /// See [`App::deadline_command`].
    fn deadline_command() -> Option<Self::Command>;
}

impl<A: App> Sealed for A {
    fn is_open(&self) -> bool {
        true
    }
}

#[diagnostic::do_not_recommend]
impl<A: App> Protocol for A {
    type Command = <A as App>::Command;
    type Reply = <A as App>::Reply;

    const NAME: &'static str = <A as App>::NAME;
    const VERSION: u16 = <A as App>::VERSION;
    const RETRY_WINDOW: Duration = <A as App>::RETRY_WINDOW;

    fn needs(command: &<A as App>::Command) -> u16 {
        <A as App>::needs(command)
    }

    fn deadline_command() -> Option<<A as App>::Command> {
        <A as App>::deadline_command()
    }
}
