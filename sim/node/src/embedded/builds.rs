//! The old and the new build of the application. Their commands have different types.

use super::app::{Append, Data, EXPIRY};
use super::divergence::Canary;
use super::faults::{self, Site};
use super::faulty::Faulty;
use crate::world::world;
use holdfast::{App, Context, OnDisk};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::time::Duration;

/// The versions of the two builds. An upgrade runs two migrations.
pub(super) const OLD: u16 = 1;
pub(super) const NEW: u16 = 3;

/// The command of some build. The checkers see it as that of the new one.
pub(super) trait Command:
    Clone + From<Append> + Into<Append> + Serialize + DeserializeOwned
{
}

impl Command for Append {}
impl Command for OldAppend {}

/// The command of the old build, which has no label.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename = "Append")]
pub(super) struct OldAppend {
    id: u64,
    request: Option<u128>,
    term: Option<u64>,
    needs: u16,
    padding: String,
}

impl From<Append> for OldAppend {
    fn from(Append { id, request, term, needs, padding, label }: Append) -> Self {
        assert!(label.is_none(), "the old build sends no label");
        Self { id, request, term, needs, padding }
    }
}

impl From<OldAppend> for Append {
    fn from(OldAppend { id, request, term, needs, padding }: OldAppend) -> Self {
        Self { id, request, term, needs, padding, label: None }
    }
}

/// The types that differ between the builds.
pub(super) trait Types {
    type Command: Command;
}

impl Types for Versioned<OLD> {
    type Command = OldAppend;
}

impl Types for Versioned<NEW> {
    type Command = Append;
}

/// The state of the build with the version `V`.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Versioned<const V: u16>(Data, pub(super) Canary);

/// The same build on a store.
pub(super) type Stored<const V: u16> = OnDisk<Faulty<V>>;

impl<const V: u16> Borrow<Data> for Versioned<V> {
    fn borrow(&self) -> &Data {
        &self.0
    }
}

impl<const V: u16> Borrow<Data> for Stored<V> {
    fn borrow(&self) -> &Data {
        &self.state().0
    }
}

impl<const V: u16> App for Versioned<V>
where
    Self: Types,
{
    type Command = <Self as Types>::Command;
    type Reply = usize;
    const NAME: &'static str = "journal";
    const VERSION: u16 = V;
    const RETRY_WINDOW: Duration = Duration::from_secs(2);
    const VERIFY_IN_FULL: bool = V == OLD;

    fn needs(command: &<Self as App>::Command) -> u16 {
        command.clone().into().needs
    }

    fn apply(&mut self, command: <Self as App>::Command, context: &Context) -> usize {
        assert!(context.version() <= V, "an old build runs in an upgraded cluster");
        enter_in_memory(Site::Apply);
        let append: Append = command.into();
        if append.id == EXPIRY {
            self.0.expire(context);
            return 0;
        }
        self.1.on_apply();
        self.0.append(append, *context, Self::RETRY_WINDOW)
    }

    fn deadline(&self, _: u16) -> Option<Duration> {
        self.0.due
    }

    fn deadline_command() -> Option<<Self as App>::Command> {
        Some(Append { id: EXPIRY, ..Append::default() }.into())
    }

    fn migrate(&mut self, context: &Context) {
        if context.version() == NEW {
            enter_in_memory(Site::Migrate);
        }
        self.0.migrate_to(context);
    }

    fn cheap_clone(&self) -> Option<Self> {
        (world().setup.turn % 8 < 4).then(|| self.clone())
    }
}

/// An application in memory can fail only by a panic. A store has consulted the faults already.
fn enter_in_memory(site: Site) {
    if !super::has_store(&world())
        && let Err(error) = faults::enter(site)
    {
        // This skips the panic hook, which would report a violation.
        std::panic::resume_unwind(Box::new(error.to_string()));
    }
}
