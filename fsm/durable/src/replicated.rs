//! What a host needs of a state, in memory or in a database.

use crate::application::App;
use crate::backup::{BackupCall, Content, Loaded};
use crate::cursor::{Cursor, Input};
use crate::format::LoadError;
use crate::lease::Lease;
use crate::machine::Durable;
use crate::protocol::Protocol;
use crate::state::State;
use crate::store::settings::StoreSettings;
use crate::trial::TrialError;
use crate::view::View;
use holdfast_consensus::LogId;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_disk::{DiskFile, Overlay, RealDisk, RealFile};
use std::io::{self, Read};

/// The steps of [`Replicated`] that only this crate calls.
pub(crate) trait Stored: Protocol {
    /// Decodes a snapshot. It may leave out the rows of a database.
    fn load_snapshot(content: &mut dyn Read) -> Result<State<Self>, LoadError>;
    /// Verifies and decodes a backup.
    fn load_backup(file: Box<dyn Input>) -> Result<Loaded<Self>, LoadError>;
    /// Tries the pending migrations without changing the state.
    fn trial(state: &State<Self>, lease: &Lease) -> Result<(), TrialError>;
}

/// A state that a host can replicate: any [`App`], or [`OnDisk`](crate::store::OnDisk) for a
/// [`Store`](crate::store::Store). You do not implement it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a state that Holdfast can replicate",
    note = "implement `App` for it; if it implements `Store`, use `OnDisk<{Self}>`"
)]
#[expect(private_bounds, reason = "the trait is sealed")]
pub trait Replicated: Protocol + Stored {
    #[doc(hidden)]
    type Machine: StateMachine<View = View<Self>>;
    /// A machine whose changes never reach the member's state.
    #[doc(hidden)]
    type Preview: StateMachine<View = View<Self>>;

    /// True if the user's code also stores the state. It may then fail, or run at any time.
    #[doc(hidden)]
    const IS_DATABASE: bool;

    /// Opens the state machine in a locked data directory.
    #[doc(hidden)]
    fn open_machine(disk: &RealDisk, settings: &StoreSettings)
    -> Result<Self::Machine, StoreFault>;

    /// `overlay` covers `disk`.
    #[doc(hidden)]
    fn open_preview(
        disk: &RealDisk,
        overlay: Overlay<RealDisk>,
        settings: &StoreSettings,
    ) -> Result<Self::Preview, StoreFault>;

    /// Writes a verified backup to an empty file, and returns its last entry. `WouldBlock` means that the state cannot
    /// be read now.
    #[doc(hidden)]
    fn write_backup(view: &View<Self>, file: &RealFile, call: &BackupCall) -> io::Result<LogId>;
}

impl<A: App> Stored for A {
    fn load_snapshot(content: &mut dyn Read) -> Result<State<Self>, LoadError> {
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes)?;
        State::load(&bytes)
    }

    fn load_backup(mut file: Box<dyn Input>) -> Result<Loaded<Self>, LoadError> {
        let content: Content<Self> =
            Box::new(|state, output| output.write_all(&state.serialize()?));
        Ok((Self::load_snapshot(&mut file)?, content))
    }

    fn trial(state: &State<Self>, _: &Lease) -> Result<(), TrialError> {
        state.prepare_trial()().map(drop)
    }
}

#[diagnostic::do_not_recommend]
impl<A: App> Replicated for A {
    type Machine = Durable<A, RealDisk>;
    type Preview = Durable<A, Overlay<RealDisk>>;

    const IS_DATABASE: bool = false;

    fn open_machine(disk: &RealDisk, _: &StoreSettings) -> Result<Self::Machine, StoreFault> {
        Durable::open(disk.clone())
    }

    fn open_preview(
        _: &RealDisk,
        overlay: Overlay<RealDisk>,
        _: &StoreSettings,
    ) -> Result<Self::Preview, StoreFault> {
        Durable::open(overlay)
    }

    fn write_backup(view: &View<Self>, file: &RealFile, _: &BackupCall) -> io::Result<LogId> {
        let write = || {
            let written = view.export(&mut Cursor::new(file, 0))?;
            let last = written.last;
            let len = file.len()?;
            file.write_at(len, &written.finish(|offset| Cursor::new(file, offset), len)?)?;
            Ok(last)
        };
        // A large state that fails its verification is then written in memory, where it has other encodings.
        write().or_else(|error: io::Error| match error.kind() {
            io::ErrorKind::InvalidData => file.set_len(0).and_then(|()| write()),
            _ => Err(error),
        })
    }
}
