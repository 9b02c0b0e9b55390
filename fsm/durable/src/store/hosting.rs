//! Lets a host run a [`Store`] with the code that runs an application in memory.

use super::machine::StoreMachine;
use super::stream::{self, Header};
use super::{OnDisk, Store, transaction};
use crate::advice::Advised;
use crate::backup::{Content, Loaded};
use crate::cursor::{Cursor, Input};
use crate::format::LoadError;
use crate::protocol::{Protocol, Sealed};
use crate::replicated::{Replicated, Stored};
use crate::state::State;
use crate::trial::Trial;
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
    fn trial(state: &mut State<Self>) -> Trial {
        match &mut state.app.store {
            Some(store) => transaction::trial(store, &state.metadata),
            None => Ok(0),
        }
    }
}

impl<S: Store> Replicated for OnDisk<S> {
    type Machine = StoreMachine<S>;
    type Preview = StoreMachine<S>;

    /// A database reports a full disk in its own way, so no error is known to be permanent.
    const OUTLASTS_FAULTS: bool = true;

    fn open_machine(disk: &RealDisk) -> Result<Self::Machine, Advised<StoreFault>> {
        StoreMachine::open(disk)
    }

    /// An overlay cannot cover files that the database opens by itself.
    fn open_preview(
        disk: &RealDisk,
        _: Overlay<RealDisk>,
    ) -> Result<Self::Preview, Advised<StoreFault>> {
        StoreMachine::open_copy(disk)
    }

    fn write_backup(view: &View<Self>, file: &RealFile) -> io::Result<LogId> {
        let state = view.lock().map_err(io::Error::other)?;
        if !view.can_serve(&state) {
            let why = "the database has failed, and is being reopened";
            return Err(io::Error::new(io::ErrorKind::WouldBlock, why));
        }
        let last = state.metadata.applied;
        let header = Header::of(&state);
        let reader = state.app.reader().map_err(transaction::io_error)?;
        drop(state);
        stream::write_export::<S>(&header, reader, &mut Cursor::new(file, 0))?;
        match stream::verify(&mut Cursor::new(file, 0)) {
            Ok(_) => Ok(last),
            Err(error) => Err(io::Error::other(format!("the file {error}"))),
        }
    }
}
