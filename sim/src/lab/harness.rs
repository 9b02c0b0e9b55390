//! What a user tells the simulator about a state machine.

use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_durable::internal::Examiner;
use holdfast_log::MemDisk;
use std::fmt::Debug;

/// Connects a [`StateMachine`] to the simulator.
///
/// `Simulation::new(harness, workload)` creates its [simulation](super::Simulation). The closure `workload` generates one
/// command from a [`Random`]. It must keep no state between calls, or failures cannot be replayed.
/// `Simulation::with_workload(harness, workload)` takes a [`Workload`], which has state and sees replies.
pub trait Harness: 'static {
    /// The machine under test.
    type Machine: StateMachine;
    /// A command, as the workload generates it.
    type Command: Debug;
    /// A decoded reply.
    type Reply: Debug + PartialEq;
    /// A copy of the whole state. The simulator cannot see a difference in anything that it omits.
    type State: Debug + PartialEq;

    /// Opens the machine on a disk that is empty, or that an earlier process has left behind.
    ///
    /// # Errors
    /// The disk failed or its content cannot be used.
    fn open(&self, disk: MemDisk) -> Result<Self::Machine, StoreFault>;

    /// Reads the state through a view.
    ///
    /// # Errors
    /// The disk failed.
    fn state(
        &self,
        view: &<Self::Machine as StateMachine>::View,
    ) -> Result<Self::State, StoreFault>;

    /// Encodes a command as a log entry. If the bytes depend on `request_id`, which is unique, half
    /// of the commands are proposed as [`ProposeUnique`](holdfast_consensus::job::Call::ProposeUnique).
    fn encode(&self, command: &Self::Command, request_id: u128) -> Bytes;

    /// Decodes the reply of the machine.
    fn decode(&self, reply: &[u8]) -> Self::Reply;

    /// False for an entry that holds no [`Harness::Command`] of this build. Its reply is not decoded.
    #[doc(hidden)]
    fn is_command(&self, _entry: &[u8]) -> bool {
        true
    }

    /// False for the result of a command that was not applied. It is not decoded.
    #[doc(hidden)]
    fn is_reply(&self, _result: &[u8]) -> bool {
        true
    }

    /// The machine's part of the comparisons, if a host would run any.
    #[doc(hidden)]
    fn examiner(&self, _view: &<Self::Machine as StateMachine>::View) -> Option<Examiner> {
        None
    }
}

/// The types of what a [`Simulation`](super::Simulation) tests. You do not implement it.
pub trait Tested: 'static {
    /// A command, as the workload generates it.
    type Command: Debug;
    /// The reply to a command.
    type Reply: Debug + PartialEq;
    /// The state that an invariant gets.
    type State: Debug + PartialEq;
}

#[doc(hidden)]
impl<H: Harness> Tested for H {
    type Command = H::Command;
    type Reply = H::Reply;
    type State = H::State;
}

/// Generates commands that depend on earlier replies, such as "claim, then complete".
///
/// Each run starts with a clone, which all of its clients share. A clone must not share state with the
/// original, or failures cannot be replayed.
pub trait Workload: Clone + 'static {
    /// The command of the state machine.
    type Command;
    /// Its reply.
    type Reply;

    /// Generates a client's next command. Other clients may still wait for their replies.
    fn command(&mut self, random: &mut Random) -> Self::Command;

    /// A client has received a reply. A command that was rejected gets none.
    fn on_reply(&mut self, command: &Self::Command, reply: &Self::Reply);
}

/// The source of randomness for one command. A workload that uses no other can be replayed.
#[derive(Debug)]
pub struct Random(pub(super) SplitMix64);

impl Random {
    /// Returns a number that is less than `bound`.
    ///
    /// # Panics
    /// If `bound` is zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "Random::below needs a bound of at least 1");
        self.0.next_u64() % bound
    }

    /// Returns one of the options.
    ///
    /// # Panics
    /// If there is none.
    pub fn pick<T: Clone>(&mut self, options: &[T]) -> T {
        assert!(!options.is_empty(), "Random::pick needs at least one option");
        let chosen = self.below(options.len() as u64);
        options[usize::try_from(chosen).unwrap_or(0)].clone()
    }
}
