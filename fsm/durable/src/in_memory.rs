//! The steps that are specific to a state in memory.

use crate::application::{App, Context};
use crate::cbor;
use crate::entry::Initial;
use crate::examiner::Work;
use crate::format::Unverified;
use crate::state::{CapturedHash, Effect, Executor, Halt, State};
use crate::view::View;
use holdfast_consensus::fault::StoreFault;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct InMemory;

impl<A: App> Executor<A> for InMemory {
    fn apply(&mut self, app: &mut A, command: A::Command, at: &Context) -> Result<A::Reply, Halt> {
        Ok(app.apply(command, at))
    }

    fn deadline(&self, app: &A, at: &Context) -> Result<Option<Duration>, StoreFault> {
        Ok(app.deadline(at.version()))
    }

    fn initialize(
        &mut self,
        app: &mut A,
        initial: Initial<A>,
        hash: fn(&A) -> u64,
        _: &Context,
    ) -> Result<Effect, Halt> {
        let encode = |app: &A| cbor::encode(app).ok().map(|encoded| encoded.bytes);
        match initial {
            // An equal state stays, with any fields that serde skips.
            Initial::State(recorded) if encode(&recorded) == encode(app) => Ok(Effect::None),
            Initial::State(recorded) => {
                *app = recorded;
                Ok(Effect::Replaced)
            }
            Initial::Hash(recorded) if recorded == hash(app) => Ok(Effect::None),
            Initial::Hash(_) => Err(Halt::Unsupported(
                "the cluster's initial state was too large to record, and this build's \
                `Default` returns another one"
                    .to_owned(),
            )),
        }
    }

    fn migrate(&mut self, app: &mut A, at: &Context) -> Result<(), Halt> {
        app.migrate(at);
        Ok(())
    }

    fn capture(&mut self, app: &A, hash: fn(&A) -> u64) -> Option<CapturedHash> {
        Some(match app.cheap_clone() {
            Some(copy) => CapturedHash::lazy(move || Some(hash(&copy))),
            None => hash(app).into(),
        })
    }

    fn trial(&mut self, state: &State<A>) -> Option<Work> {
        let trial = state.prepare_trial();
        Some(Box::new(move |_| trial().map_err(|error| error.to_string())))
    }
}

impl<A: App> State<A> {
    pub(crate) fn cheap_clone(&self) -> Option<Self> {
        Some(Self {
            app: self.app.cheap_clone()?,
            metadata: self.metadata.clone(),
            extension: self.extension.clone(),
            types: self.types.clone(),
            own: Arc::clone(&self.own),
            is_suspect: Arc::clone(&self.is_suspect),
            depth_max: self.depth_max,
            previous: None,
            deadline: self.deadline,
        })
    }
}

impl<A: App> View<A> {
    /// Writes the state in the format of a checkpoint.
    pub(crate) fn export(&self, output: &mut impl Write) -> io::Result<Unverified<A>> {
        let state = self.lock().map_err(io::Error::other)?;
        let Some(copy) = state.cheap_clone() else { return state.write(output) };
        drop(state);
        copy.write(output)
    }

    /// The state in the format of a checkpoint, verified.
    pub fn image(&self) -> io::Result<Vec<u8>> {
        self.lock().map_err(io::Error::other)?.serialize()
    }
}
