//! The harness of an [`App`].

use super::Harness;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_durable::{App, Durable, View, decode_reply, encode};
use holdfast_log::MemDisk;
use std::fmt::Debug;
use std::marker::PhantomData;

/// Runs an [`App`] in the same state machine as `holdfast-host` does.
pub struct AppHarness<A>(pub(super) PhantomData<A>);

impl<A> Harness for AppHarness<A>
where
    A: App<Command: Debug, Reply: Debug + PartialEq> + Clone + Debug + PartialEq,
{
    type Machine = Durable<A, MemDisk>;
    type Command = A::Command;
    type Reply = A::Reply;
    type State = A;

    fn open(&self, disk: MemDisk) -> Result<Self::Machine, StoreFault> {
        Durable::open(disk)
    }

    fn state(&self, view: &View<A>) -> Result<A, StoreFault> {
        Ok(view.try_read(A::clone)?)
    }

    fn encode(&self, command: &A::Command, request_id: u128) -> Bytes {
        encode::<A>(command, request_id)
            .unwrap_or_else(|e| panic!("cannot encode {command:?}: {e}"))
    }

    fn decode(&self, reply: &[u8]) -> A::Reply {
        decode_reply::<A>(reply).unwrap_or_else(|e| panic!("cannot decode a reply: {e}"))
    }
}
