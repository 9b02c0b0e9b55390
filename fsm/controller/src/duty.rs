//! The interface between a duty and the host that runs it.

use crate::Observation;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::codec::CodecError;
use holdfast_fsm::assign::{AssignToMember, Reassign};
use holdfast_fsm::expire::Expire;
use holdfast_fsm::mvcc::MvccCommand;
use holdfast_fsm::reap::Reap;
use holdfast_fsm::streams::StreamCommand;
use holdfast_fsm::transaction::Transaction;
use holdfast_fsm::{Answer, Command, ReadError, View};

/// A background task of the metadata store, as a state machine.
///
/// The host calls [`Duty::step`], performs the returned [`Action`] and passes its result to the
/// next step as an [`Event`]. A duty therefore has one action in flight at a time.
pub trait Duty {
    /// Work that only this duty needs from the host.
    type Request;
    /// The host's response to a request.
    type Response;

    /// The shortest pause between two steps while there is nothing to do.
    const POLL: Micros;
    /// The timeout of a proposal or barrier.
    const TIMEOUT: Micros = 5_000_000;
    /// The maximum number of concurrent proposals.
    const IN_FLIGHT: usize = usize::MAX;
    /// True if it chooses nodes for partitions. The host must then run each step and its proposals as a
    /// [pass](crate::passes).
    const PLACES_PARTITIONS: bool = false;

    /// Decides the next action. The first event is [`Event::Timer`].
    ///
    /// # Errors
    /// If the store cannot be read. It is reopened automatically, so the host waits for
    /// [`Duty::POLL`] and continues with [`Event::Timer`].
    fn step(&mut self, event: Event<Self::Response>, cx: &mut Context<'_>) -> Step<Self::Request>;
}

/// The result of [`Duty::step`].
pub type Step<R> = Result<Action<R>, ReadError>;

/// The inputs of one step, and the log messages that it produces.
pub struct Context<'a> {
    /// The node's state just before the step.
    pub observed: &'a Observation,
    /// The local replica of the store. Reading it may block on the disk.
    pub view: &'a View,
    /// Messages for the host to log.
    pub notices: Vec<Notice>,
}

/// What the host must do before the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action<R> {
    /// Wait for this duration, then send [`Event::Timer`].
    Wait(Micros),
    /// Wait until the replica has applied another entry, or its term, role, readiness or fence has
    /// changed, and for at least [`Duty::POLL`]. Then send [`Event::Timer`].
    ///
    /// Invariant: neither the passing of time nor a peer's connection can give the duty work, and
    /// it has read the state that this step observed.
    Idle,
    /// Wait until the local replica has applied everything committed so far, then send
    /// [`Event::Confirmed`]. Send [`Event::Timer`] if that fails.
    Barrier,
    /// Propose these entries concurrently, then send [`Event::Proposed`].
    Propose(Vec<Proposal>),
    /// Handle this request, then send [`Event::Response`].
    Request(R),
}

/// The result of the previous action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<R> {
    /// A wait has ended, or the previous action was abandoned.
    Timer,
    /// The barrier succeeded, so reads from the view are now linearizable.
    Confirmed,
    /// The replies to the proposals, in their order.
    Proposed(Vec<Reply>),
    /// The response to a request.
    Response(R),
}

/// The store's response to a proposal, or why the proposal is not known to be committed.
pub type Reply = Result<Bytes, String>;

/// Returns the store's answer to a [`Proposal::Command`] or [`Proposal::Assign`] that was committed.
pub(crate) fn answer(reply: &Reply) -> Option<Answer> {
    Answer::decode(reply.as_ref().ok()?).ok()
}

/// A log entry that a duty wants to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// An ordinary command.
    Command(Command),
    /// Assigns a partition, unless its owner has been removed from the cluster.
    Assign(AssignToMember),
    /// Gives a partition to the node that has its volume now.
    Reassign(Reassign),
    /// Changes several keys atomically.
    Transaction(Transaction),
    /// Deletes expired keys.
    Expire(Expire),
    /// Removes tombstones.
    Reap(Reap),
    /// Removes stream events that have passed their retention.
    Trim,
    /// Expires a lease or trims the revision history.
    History(MvccCommand),
}

impl Proposal {
    /// Encodes the entry with a request id that is unique in the cluster.
    ///
    /// # Errors
    /// If the entry exceeds the codec's limits.
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        match self {
            Self::Command(command) => command.encode_unique(None, request),
            Self::Assign(assign) => assign.encode(request),
            Self::Reassign(reassign) => reassign.encode(request),
            Self::Transaction(transaction) => transaction.encode(None, request),
            Self::Expire(expire) => expire.encode(request),
            Self::Reap(reap) => reap.encode(request),
            Self::Trim => StreamCommand::Trim.encode(None, request),
            Self::History(command) => command.encode(request),
        }
    }
}

/// A log message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Progress.
    Info(String),
    /// An event that needs an operator's attention.
    Warning(String),
    /// A warning that every poll repeats until its cause is fixed. The host should limit the rate
    /// for each subject.
    Persistent {
        /// Identifies the condition.
        subject: &'static str,
        /// The message.
        text: String,
    },
}
