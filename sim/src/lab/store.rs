//! The harness of a [`Store`].

use super::app::{self, Hosted};
use super::{Harness, Random, Simulation};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_durable::View;
use holdfast_durable::internal::{Examiner, NOT_DUE, StoreMachine, decode_command};
use holdfast_durable::store::{self, OnDisk, RealDisk, Store};
use holdfast_log::MemDisk;
use std::convert::Infallible;
use std::fmt::Debug;
use std::rc::Rc;

type ReadAll<S, T> = dyn Fn(&S) -> store::Result<T>;

/// Runs a store in the same state machine as a real member does. It is [`Tested`](super::Tested) with the commands and
/// replies of `S`. The state `T` is a copy of its data.
pub struct StoreHarness<S, T>(Rc<ReadAll<S, T>>);

impl Simulation<Infallible> {
    /// Creates a simulation of a store whose files are all on [`Directory::disk`](store::Directory::disk). `read` returns a
    /// copy of its data, which is compared between the members and passed to the invariants.
    pub fn of_store<S, T>(
        workload: impl Fn(&mut Random) -> S::Command + 'static,
        read: impl Fn(&S) -> store::Result<T> + 'static,
    ) -> Simulation<StoreHarness<S, T>>
    where
        S: Store<Command: Debug, Reply: Debug + PartialEq>,
        T: Debug + Default + PartialEq + 'static,
    {
        let read: Rc<ReadAll<S, T>> = Rc::new(read);
        Simulation::new(StoreHarness(Rc::clone(&read)), workload).hosted(StoreHarness(read))
    }
}

#[doc(hidden)]
impl<S, T> Harness for StoreHarness<S, T>
where
    S: Store<Command: Debug, Reply: Debug + PartialEq>,
    T: Debug + Default + PartialEq + 'static,
{
    type Machine = StoreMachine<S>;
    type Command = S::Command;
    type Reply = S::Reply;
    type State = T;

    fn open(&self, disk: MemDisk) -> Result<Self::Machine, StoreFault> {
        let machine = StoreMachine::open(&RealDisk::simulated("", disk.clone()))?;
        app::attach(machine.view().examiner(), &disk)?;
        Ok(machine)
    }

    fn state(&self, view: &View<OnDisk<S>>) -> Result<T, StoreFault> {
        // The store has no tables yet.
        if view.needs_initial() {
            return Ok(T::default());
        }
        let read = view.try_read_open(|store| (self.0)(store.ok_or("the store is closed")?))?;
        read.map_err(|error| StoreFault::Poisoned { detail: error.to_string() })
    }

    fn encode(&self, command: &S::Command, request_id: u128) -> Bytes {
        app::encode::<OnDisk<S>>(command, request_id)
    }

    fn decode(&self, reply: &[u8]) -> S::Reply {
        app::decode::<OnDisk<S>>(reply)
    }

    fn is_command(&self, entry: &[u8]) -> bool {
        decode_command::<OnDisk<S>>(entry).is_some()
    }

    fn is_reply(&self, result: &[u8]) -> bool {
        result != NOT_DUE
    }

    fn examiner(&self, view: &View<OnDisk<S>>) -> Option<Examiner> {
        Some(view.examiner().clone())
    }
}

impl<S: Store, T> Hosted for StoreHarness<S, T>
where
    Self: Harness,
{
    type Protocol = OnDisk<S>;

    const IS_COMPARED: bool = true;
    const NEEDS_INITIAL: bool = true;
}
