//! Lets a host run a [`Store`] with the code that runs an application in memory.

use super::machine::StoreMachine;
use super::settings::StoreSettings;
use super::stream::{self, Header};
use super::{OnDisk, Store, backup, scratch};
use crate::backup::{BackupCall, Content, Loaded};
use crate::cursor::Input;
use crate::format::LoadError;
use crate::lease::Lease;
use crate::protocol::{Protocol, Sealed};
use crate::replicated::{Replicated, Stored};
use crate::state::State;
use crate::trial::TrialError;
use crate::view::View;
use holdfast_consensus::LogId;
use holdfast_consensus::fault::StoreFault;
use holdfast_disk::{Overlay, RealDisk, RealFile};
use std::io::{self, Read, Seek};
use std::time::Duration;

impl<S: Store> Sealed for OnDisk<S> {
    fn is_open(&self) -> bool {
        self.store.is_some()
    }
}

impl<S: Store> Protocol for OnDisk<S> {
    type Command = S::Command;
    type Reply = S::Reply;

    const NAME: &'static str = {
        assert!(!S::NAME.is_empty(), "a store's `NAME` must not be empty");
        S::NAME
    };
    const VERSION: u16 = S::VERSION;
    const RETRY_WINDOW: Duration = S::RETRY_WINDOW;

    fn needs(command: &S::Command) -> u16 {
        S::needs(command)
    }

    fn deadline_command() -> Option<S::Command> {
        S::deadline_command()
    }
}

impl<S: Store> Stored for OnDisk<S> {
    fn load_snapshot(content: &mut dyn Read) -> Result<State<Self>, LoadError> {
        Header::read(content)?.0.into_state()
    }

    fn load_backup(mut file: Box<dyn Input>) -> Result<Loaded<Self>, LoadError> {
        let (header, export) = stream::verify(&mut file)?;
        let content: Content<Self> = Box::new(move |state, output| {
            file.rewind()?;
            stream::copy_with_header(&mut file, &export, &Header::of(&state), output)
        });
        Ok((header.into_state()?, content))
    }

    /// A state that is still in a snapshot has no database. The cluster's trial covers it.
    fn trial(state: &State<Self>, lease: &Lease) -> Result<(), TrialError> {
        let Some((store, folders)) = state.app.store.as_ref().zip(state.app.folders.as_ref())
        else {
            return Ok(());
        };
        let reader = store.reader().map_err(|error| TrialError::Unavailable(error.to_string()))?;
        scratch::trial::<S>(folders, "start", &state.metadata, reader, lease).map(drop)
    }
}

impl<S: Store> Replicated for OnDisk<S> {
    type Machine = StoreMachine<S>;
    type Preview = StoreMachine<S>;

    const IS_DATABASE: bool = true;

    fn open_machine(
        disk: &RealDisk,
        settings: &StoreSettings,
    ) -> Result<Self::Machine, StoreFault> {
        StoreMachine::open_with(disk, settings)
    }

    /// An overlay cannot cover files that the database opens by itself.
    fn open_preview(
        disk: &RealDisk,
        _: Overlay<RealDisk>,
        settings: &StoreSettings,
    ) -> Result<Self::Preview, StoreFault> {
        StoreMachine::open_copy(disk, settings)
    }

    fn write_backup(view: &View<Self>, file: &RealFile, call: &BackupCall) -> io::Result<LogId> {
        backup::write(view, file, call)
    }
}
