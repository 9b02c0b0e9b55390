//! What the members of a cluster must agree on, wherever they keep their state.

use crate::application::Application;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// Keeps other crates from implementing [`Protocol`].
pub(crate) trait Sealed {
    /// False while a database is closed after an error.
    fn is_open(&self) -> bool;
}

/// The commands, replies and version of an [`Application`] or of a store. You do not implement it.
///
/// The serialized form of the type describes the state. For a store, it says only that there is a database.
#[expect(private_bounds, reason = "the trait is sealed")]
pub trait Protocol:
    Sealed + Default + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// See [`Application::Command`].
    type Command: Serialize + DeserializeOwned;
    /// See [`Application::Reply`].
    type Reply: Serialize + DeserializeOwned;

    /// See [`Application::NAME`].
    const NAME: &'static str;
    /// See [`Application::VERSION`].
    const VERSION: u16;
    /// See [`Application::RETRY_WINDOW`].
    const RETRY_WINDOW: Duration;

    /// See [`Application::needs`].
    fn needs(command: &Self::Command) -> u16;
}

impl<A: Application> Sealed for A {
    fn is_open(&self) -> bool {
        true
    }
}

#[diagnostic::do_not_recommend]
impl<A: Application> Protocol for A {
    type Command = <A as Application>::Command;
    type Reply = <A as Application>::Reply;

    const NAME: &'static str = <A as Application>::NAME;
    const VERSION: u16 = <A as Application>::VERSION;
    const RETRY_WINDOW: Duration = <A as Application>::RETRY_WINDOW;

    fn needs(command: &<A as Application>::Command) -> u16 {
        <A as Application>::needs(command)
    }
}
