//! The harness of an [`Application`], and the entries that its host proposes.

use super::Harness;
use super::erased::AnyHarness;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_durable::application::{Application, RequestId};
use holdfast_durable::internal::{self, Requirement, decode_command, encode_once};
use holdfast_durable::{Durable, View, decode_reply, encode};
use holdfast_log::MemDisk;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::time::Duration;

/// Runs an application in the same state machine as a real member does.
pub struct AppHarness<A>(pub(super) PhantomData<A>);

impl<A> Harness for AppHarness<A>
where
    A: Application<Command: Debug, Reply: Debug + PartialEq> + Clone + Debug + PartialEq,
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

    fn is_command(&self, entry: &[u8]) -> bool {
        decode_command::<A>(entry).is_some()
    }
}

/// A command as a host proposes it.
pub(super) struct Proposal {
    pub(super) entry: Bytes,
    pub(super) requirement: Requirement,
    /// The request id, and how long it is remembered.
    pub(super) once: Option<(RequestId, Duration)>,
}

/// One version of an application.
pub(super) trait Release: AnyHarness {
    /// What a member announces in its handshake.
    fn announced(&self) -> u16;
    /// Whether its host compares the members' states.
    fn is_compared(&self) -> bool;
    /// The entry that records the initial state.
    fn initial(&self, nonce: u128) -> Bytes;
    /// Takes the command from an entry of any version. Returns `None` if this version lacks it.
    fn propose(&self, entry: &[u8], id: Option<RequestId>, nonce: u128) -> Option<Proposal>;
}

impl<A: Application> Release for AppHarness<A>
where
    Self: Harness,
{
    fn announced(&self) -> u16 {
        internal::announced::<A>()
    }

    fn is_compared(&self) -> bool {
        A::IS_COMPARED
    }

    fn initial(&self, nonce: u128) -> Bytes {
        internal::initial::<A>(nonce).unwrap_or_else(|e| panic!("cannot encode the state: {e}"))
    }

    fn propose(&self, entry: &[u8], id: Option<RequestId>, nonce: u128) -> Option<Proposal> {
        let command = decode_command::<A>(entry)?;
        let entry = match id {
            Some(id) => encode_once::<A>(&command, id, nonce),
            None => encode::<A>(&command, nonce),
        };
        Some(Proposal {
            entry: entry.ok()?,
            requirement: Requirement::command::<A>(&command, id.is_some()),
            once: id.map(|id| (id, A::RETRY_WINDOW)),
        })
    }
}
