//! The harness of an [`App`], and the entries that its host proposes.

use super::Harness;
use super::erased::{self, AnyHarness, Command};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::verdict::{Basis, Report, decide};
use holdfast_consensus::{Index, MemberId};
use holdfast_durable::application::{App, RequestId};
use holdfast_durable::internal::{
    self, Announcement, Examiner, Gate, NOT_DUE, Reading, Summary, decode_command, encode_named,
};
use holdfast_durable::protocol::Protocol;
use holdfast_durable::{Durable, View, decode_reply};
use holdfast_log::MemDisk;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::rc::Rc;
use std::time::Duration;

/// Runs an application in the same state machine as a real member does. It is [`Tested`](super::Tested) with the
/// commands and replies of `A`, and with `A` itself as the state.
pub struct AppHarness<A>(pub(super) PhantomData<A>);

#[doc(hidden)]
impl<A> Harness for AppHarness<A>
where
    A: App<Command: Debug, Reply: Debug + PartialEq> + Clone + Debug + PartialEq,
{
    type Machine = Durable<A, MemDisk>;
    type Command = A::Command;
    type Reply = A::Reply;
    type State = A;

    fn open(&self, disk: MemDisk) -> Result<Self::Machine, StoreFault> {
        let machine = Durable::open(disk.clone())?;
        attach(machine.view().examiner(), &disk)?;
        Ok(machine)
    }

    fn state(&self, view: &View<A>) -> Result<A, StoreFault> {
        Ok(view.try_read(A::clone)?)
    }

    fn encode(&self, command: &A::Command, request_id: u128) -> Bytes {
        encode::<A>(command, request_id)
    }

    fn decode(&self, reply: &[u8]) -> A::Reply {
        decode::<A>(reply)
    }

    fn is_command(&self, entry: &[u8]) -> bool {
        decode_command::<A>(entry).is_some()
    }

    fn is_reply(&self, result: &[u8]) -> bool {
        result != NOT_DUE
    }

    fn examiner(&self, view: &View<A>) -> Option<Examiner> {
        Some(view.examiner().clone())
    }
}

/// Makes a machine take part in comparisons, as a host does. It hashes at once, so that a run stays on one thread.
pub(super) fn attach(examiner: &Examiner, disk: &MemDisk) -> Result<(), StoreFault> {
    // Only a host acts on the doubt after a restart, so the machine may count as new.
    examiner.attach(disk, true, |_, job| job())
}

pub(super) fn encode<A: Protocol<Command: Debug>>(command: &A::Command, request_id: u128) -> Bytes {
    encode_named::<A>(command, None, request_id)
        .unwrap_or_else(|e| panic!("cannot encode {command:?}: {e}"))
}

pub(super) fn decode<A: Protocol>(reply: &[u8]) -> A::Reply {
    decode_reply::<A>(reply).unwrap_or_else(|e| panic!("cannot decode a reply: {e}"))
}

/// A harness whose entries are those of a host.
pub(super) trait Hosted: Harness {
    type Protocol: Protocol;

    /// See [`Release::is_compared`].
    const IS_COMPARED: bool;
    /// See [`Release::needs_initial`].
    const NEEDS_INITIAL: bool;
}

impl<A: App> Hosted for AppHarness<A>
where
    Self: Harness,
{
    type Protocol = A;

    const IS_COMPARED: bool = A::IS_COMPARED;
    const NEEDS_INITIAL: bool = false;
}

/// A command as a host proposes it.
pub(super) struct Proposal {
    /// `None` if the version gate rejects it.
    pub(super) entry: Option<Bytes>,
    /// The request id, and how long it is remembered.
    pub(super) once: Option<(RequestId, Duration)>,
}

/// What a host knows after a barrier: its state, and each member's last announcement.
pub(super) type Knowledge = (erased::View, Vec<(String, Option<Announcement>)>);

/// Asks the members for their hashes at an entry.
pub(super) type Reports<'a> = dyn Fn(Index) -> BTreeMap<MemberId, Report> + 'a;

/// An entry that a host proposes on its own.
#[derive(Copy, Clone, Debug)]
pub(crate) enum Duty {
    Upgrade,
    Capture,
}

/// One version of an application.
pub(super) trait Release: AnyHarness {
    /// What a member announces in its handshake.
    fn announced(&self) -> Announcement;
    /// Whether its host compares the members' states.
    fn is_compared(&self) -> bool;
    /// Whether it has a command for deadlines.
    fn has_deadlines(&self) -> bool;
    /// Whether its runs need the [initial](Self::initial) entry, because it has no state or no deadlines before that.
    fn needs_initial(&self) -> bool;
    fn summary(&self, view: &erased::View) -> Summary;
    /// The command in an entry of any version.
    fn command(&self, entry: &[u8]) -> Option<Rc<dyn Command>>;
    /// The entry that records the initial state.
    fn initial(&self, nonce: u128) -> Bytes;
    /// Its answer to the question whether it reads an entry.
    fn reads(&self, entry: &[u8]) -> Result<(), String>;
    /// Takes the command from an entry of any version. Returns `None` if this version lacks it. `other` is the other
    /// version, if a member runs it.
    fn propose(
        &self,
        known: Knowledge,
        other: Option<&dyn Release>,
        entry: &[u8],
        id: Option<RequestId>,
        nonce: u128,
    ) -> Option<Proposal>;
    /// The entry for a deadline, or `None` if the version gate rejects it.
    fn propose_deadline(
        &self,
        known: Knowledge,
        other: Option<&dyn Release>,
        nonce: u128,
    ) -> Option<Bytes>;
    /// Returns `None` if the entry is not due, or the version gate rejects it.
    fn perform(&self, known: Knowledge, duty: Duty, nonce: u128) -> Option<Bytes>;
    /// The verdict on the last capture, if the members' `reports` on it decide one.
    fn verdict(&self, known: Knowledge, reports: &Reports<'_>) -> Option<Bytes>;
}

/// True if the members that run the `other` version can apply the entry.
fn is_read<A: Protocol>(gate: &Gate<A>, other: Option<&dyn Release>, entry: &[u8]) -> bool {
    let reading = other.map_or(Reading::Absent, |other| Reading::Answered(other.reads(entry)));
    let builds = gate.other_builds();
    builds.iter().all(|build| gate.check_reading(build[0], entry, reading.clone()).is_ok())
}

impl<A: Protocol<Command: Debug>, H: Hosted<Protocol = A>> Release for H {
    fn announced(&self) -> Announcement {
        (internal::build::<A>(), internal::announced::<A>())
    }

    fn is_compared(&self) -> bool {
        H::IS_COMPARED
    }

    fn has_deadlines(&self) -> bool {
        A::deadline_command().is_some()
    }

    fn needs_initial(&self) -> bool {
        H::NEEDS_INITIAL || self.has_deadlines()
    }

    fn summary(&self, view: &erased::View) -> Summary {
        view.typed::<View<A>>().summary()
    }

    fn command(&self, entry: &[u8]) -> Option<Rc<dyn Command>> {
        Some(Rc::new(decode_command::<A>(entry)?))
    }

    fn initial(&self, nonce: u128) -> Bytes {
        internal::start::<A>(nonce).unwrap_or_else(|e| panic!("cannot encode the state: {e}"))
    }

    fn reads(&self, entry: &[u8]) -> Result<(), String> {
        internal::check_entry::<A>(entry)
    }

    fn propose(
        &self,
        (view, members): Knowledge,
        other: Option<&dyn Release>,
        entry: &[u8],
        id: Option<RequestId>,
        nonce: u128,
    ) -> Option<Proposal> {
        let command = decode_command::<A>(entry)?;
        // A run with one version has no announcements, and may have no record of its types either.
        let entry = match members.is_empty() {
            true => encode_named::<A>(&command, id, nonce).ok(),
            false => {
                let gate = Gate::<A>::new(view.typed(), members);
                gate.command(&command, id, nonce).ok().filter(|entry| is_read(&gate, other, entry))
            }
        };
        Some(Proposal { entry, once: id.map(|id| (id, A::RETRY_WINDOW)) })
    }

    fn propose_deadline(
        &self,
        known: Knowledge,
        other: Option<&dyn Release>,
        nonce: u128,
    ) -> Option<Bytes> {
        let (view, members) = known;
        let gate = Gate::<A>::new(view.typed(), members);
        let entry = gate.deadline(&A::deadline_command()?, nonce).ok()?;
        is_read(&gate, other, &entry).then_some(entry)
    }

    fn perform(&self, (view, members): Knowledge, duty: Duty, nonce: u128) -> Option<Bytes> {
        let view: &View<A> = view.typed();
        match duty {
            Duty::Upgrade => Gate::new(view, members).preparation(nonce).ok()?,
            Duty::Capture => Gate::new(view, members).capture(nonce).ok(),
        }
    }

    fn verdict(&self, known: Knowledge, reports: &Reports<'_>) -> Option<Bytes> {
        let (view, members) = known;
        let view: &View<A> = view.typed();
        if !Gate::new(view, members).allows_verdicts() {
            return None;
        }
        let at = view.summary().captured_at;
        let decided = decide(&view.membership(), &reports(at), Basis::Unanimity)?;
        Some(internal::verdict(at, decided))
    }
}
