//! Who writes into which copy: a copy is let go only when nobody is inside, and nobody enters
//! afterwards. Otherwise a writer goes on acknowledging into a directory that is gone.

use super::{Place, PlaneError};
use crate::guard::Keep;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// One copy's writers.
#[derive(Debug, Default)]
struct State {
    /// Writers inside now.
    entered: u32,
    /// Nobody may enter any more.
    closed: bool,
}

#[derive(Debug, Default)]
struct WriterGate(Mutex<State>);

impl WriterGate {
    fn state(&self) -> MutexGuard<'_, State> {
        // Two plain values: a panic elsewhere leaves them as they are.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The gates of the copies that somebody leased.
#[derive(Debug, Default)]
pub(super) struct WriterGates {
    gates: Mutex<BTreeMap<Place, Arc<WriterGate>>>,
}

impl WriterGates {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Place, Arc<WriterGate>>> {
        self.gates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn gate(&self, place: &Place) -> Arc<WriterGate> {
        Arc::clone(self.all().entry(place.clone()).or_default())
    }

    pub(super) fn lease(&self, place: Place) -> Result<Lease, PlaneError> {
        let gate = self.gate(&place);
        if gate.state().closed {
            return Err(PlaneError::Closed(place));
        }
        Ok(Lease { gate, place })
    }

    /// Closes a copy for writers. Whoever is inside finishes first: then it must be tried again.
    pub(super) fn close(&self, place: &Place) -> Result<(), Keep> {
        let gate = self.gate(place);
        let mut state = gate.state();
        state.closed = true;
        if state.entered > 0 { Err(Keep::InUse) } else { Ok(()) }
    }

    /// Opens a copy again that was not let go after all.
    pub(super) fn open(&self, place: &Place) {
        self.gate(place).state().closed = false;
    }

    /// Forgets a copy that is not there any more. Leases of it stay closed for ever.
    pub(super) fn forget(&self, place: &Place) {
        self.all().remove(place);
    }
}

/// Permission to write to a copy until it is removed.
#[derive(Clone, Debug)]
pub struct Lease {
    gate: Arc<WriterGate>,
    place: Place,
}

impl Lease {
    /// The copy.
    #[must_use]
    pub const fn place(&self) -> &Place {
        &self.place
    }

    /// Starts a write. The copy is not removed until the returned value is dropped. Hold it only
    /// for one write and its acknowledgement.
    ///
    /// # Errors
    /// [`PlaneError::Closed`] if the copy is being removed or was removed.
    pub fn enter(&self) -> Result<Entered, PlaneError> {
        let mut state = self.gate.state();
        if state.closed {
            return Err(PlaneError::Closed(self.place.clone()));
        }
        state.entered += 1;
        Ok(Entered { gate: Arc::clone(&self.gate) })
    }
}

/// A write in progress.
#[derive(Debug)]
#[must_use = "the copy may be let go once this drops"]
pub struct Entered {
    gate: Arc<WriterGate>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        let mut state = self.gate.state();
        state.entered = state.entered.saturating_sub(1);
    }
}
