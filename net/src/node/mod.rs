//! A running node: the core loop, its worker lanes, its peers, and the handle that the HTTP API
//! uses.

mod age;
mod compared;
mod expiry;
mod forming;
mod history;
mod inbox;
mod lanes;
mod lease;
mod leaving;
pub(crate) mod levels;
mod members;
mod milestones;
pub(crate) mod observe;
mod preferred;
mod private;
mod probation;
mod reach;
mod remembered;
mod reply;
pub(crate) mod restored;
pub(crate) mod rules;
mod runtime;
pub(crate) mod scrub;
mod start;
mod state;
mod tend;
mod walk;
mod wish;

pub use crate::plane::partitions::Partitions;
pub(crate) use history::{Change, History, Missing, Page};
pub(crate) use lanes::write_behind;
#[deprecated(note = "renamed to `MembershipBlocker`")]
pub use members::MembershipBlocker as Hindrance;
#[deprecated(note = "renamed to `MembershipOutcome`")]
pub use members::MembershipOutcome as Fulfilment;
pub use members::{MembershipBlocker, MembershipOutcome};
pub(crate) use runtime::bounce;
pub use start::{NodeError, Running, start, start_as, start_with, start_within};
pub(crate) use start::{close, plan_text, replica_config};
pub use state::{Phase, Published};
#[deprecated(note = "renamed to `MembershipRequest`")]
pub use wish::MembershipRequest as Wish;
pub use wish::{MembershipRequest, Unfulfilled};
pub(crate) use wish::{second_voter, senior};

use crate::auth::Auth;
use crate::clock::{self, Moment};
use crate::config::Config;
use crate::group::Groups;
use crate::metrics::Metrics;
use crate::peer::{PeerEvent, Peers};
use crate::plane::report::Report;
use crate::streams::Streams;
use crate::tls::Security;
use crate::traces;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::fault::{LogFault, Refusal};
use holdfast_consensus::job::{Call, Done};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::types::MemberId;
use holdfast_fsm::{Metastore, View};
use holdfast_log::{Log, RealDisk};
pub(crate) use reply::Outbox;
use reply::Reply;
use state::State;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// The log of a real node.
pub(crate) type RealLog = Log<RealDisk>;
/// The state machine of a real node.
pub(crate) type RealStore = Metastore<RealDisk>;

/// Bytes of calls that wait for the core loop or for their outcome; beyond it callers get `Busy`.
const CALL_BYTES: usize = 64 << 20;
/// The same for calls of connections on which many are under way; beyond it nothing more is read there.
const BURST_BYTES: usize = 32 << 20;
/// What a call is charged with beside its command.
const CALL_OVERHEAD: usize = 256;
/// How much longer than its deadline a call is waited for: the replica answers at the deadline.
const GRACE: Duration = Duration::from_millis(1500);

/// Something for the core loop.
pub(crate) enum Input {
    /// From the transport.
    Peer(PeerEvent),
    /// From a client.
    Call(Box<ClientCall>),
    /// From a lane.
    Done(Box<Done<RealLog, RealStore>>),
    /// From the scrub of the log: entries that do not verify any more.
    Damaged(LogFault),
    /// A change of the members is wanted.
    Members(Box<members::Asked>),
    /// Promise leaders so much from now on.
    Promise(Micros),
    /// Stop in an orderly way.
    Stop,
}

/// A client's call on its way to the replica.
pub(crate) struct ClientCall {
    call: Call,
    deadline: Micros,
    reply: Reply,
    /// When it came.
    called: Micros,
    /// Somebody else measures how long it takes.
    measured: bool,
    permit: OwnedSemaphorePermit,
}

/// A call of a connection on which many are under way.
pub(crate) struct NumberedCall {
    /// Comes back with the outcome.
    pub(crate) number: u64,
    pub(crate) call: Call,
    pub(crate) within: Duration,
}

impl NumberedCall {
    fn bytes(&self) -> usize {
        match &self.call {
            Call::Propose { command } | Call::ProposeUnique { command } => command.len(),
            Call::Confirm { question } => question.len(),
            Call::Barrier | Call::Transfer { .. } => 0,
        }
    }
}

/// The handle of a running node, shared by everything that serves clients.
pub struct Node {
    config: Config,
    security: Option<Arc<Security>>,
    auth: Auth,
    metrics: Arc<Metrics>,
    peers: Peers,
    state: Arc<State>,
    view: Arc<OnceLock<View>>,
    history: OnceLock<Arc<History>>,
    inbox: inbox::Sender,
    calls: Arc<Semaphore>,
    /// The same for calls that come in bursts: who waits for room takes all that is given back, and must not
    /// take it from those who do not wait.
    bursts: Arc<Semaphore>,
    /// Random for each start, so that request ids are unique across members and restarts.
    request_prefix: u64,
    requests: AtomicU64,
    report: RwLock<Arc<Report>>,
    partitions: RwLock<Option<Partitions>>,
    /// The file with the keys for the credentials of remotes.
    remote_keys: OnceLock<PathBuf>,
    currency: age::Currency,
    log_clock: expiry::LogClock,
    /// Told when somebody asks the node to stop.
    stopping: Notify,
    /// Those beside group 0.
    groups: Groups,
    streams: Streams,
    /// Which entry types are used.
    levels: levels::Levels,
    /// What somebody wants of the members.
    wished: members::Wished,
}

impl Node {
    pub(crate) const fn streams(&self) -> &Streams {
        &self.streams
    }

    /// The configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns its certificates, or `None` if it does not use TLS.
    #[must_use]
    pub fn security(&self) -> Option<&Arc<Security>> {
        self.security.as_ref()
    }

    /// Who may do what.
    pub(crate) fn auth(&self) -> &Auth {
        &self.auth
    }

    /// This member; zero while the data directory is being opened.
    #[must_use]
    pub fn member(&self) -> MemberId {
        self.peers.me().member
    }

    /// The counters.
    #[must_use]
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// The transport.
    #[must_use]
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// The groups beside group 0.
    pub(crate) const fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Returns the node's last published status, without waiting for the core loop.
    #[must_use]
    pub fn published(&self) -> Arc<Published> {
        self.state.get()
    }

    /// Local reads, once the store is open.
    #[must_use]
    pub fn view(&self) -> Option<&View> {
        self.view.get()
    }

    /// Returns the partition directories, for a broker in the same process. They are available from
    /// when the store opens until the node stops.
    #[must_use]
    pub fn partitions(&self) -> Option<Partitions> {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sets the file with the keys that encrypt the credentials of remotes. It is read whenever the
    /// keys are needed.
    ///
    /// # Errors
    /// Returns this file if another one was already set.
    pub fn seal_remotes_with(&self, file: PathBuf) -> Result<(), PathBuf> {
        self.remote_keys.set(file)
    }

    pub(crate) fn remote_keys(&self) -> Option<&Path> {
        self.remote_keys.get().map(PathBuf::as_path)
    }

    pub(crate) fn set_partitions(&self, partitions: Option<Partitions>) {
        *self.partitions.write().unwrap_or_else(PoisonError::into_inner) = partitions;
    }

    /// What was changed lately, once the store is open.
    pub(crate) fn history(&self) -> Option<&Arc<History>> {
        self.history.get()
    }

    /// What the keeper of the data plane last found.
    pub(crate) fn report(&self) -> Arc<Report> {
        Arc::clone(&self.report.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn set_report(&self, report: Report) {
        *self.report.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(report);
    }

    /// Returns a request id that is unique in the cluster.
    #[must_use]
    pub fn request_id(&self) -> u128 {
        let count = self.requests.fetch_add(1, Ordering::Relaxed);
        u128::from(self.request_prefix) << 64 | u128::from(count)
    }

    /// Returns a number that is unique to each query from this process.
    #[must_use]
    pub fn nonce(&self) -> u64 {
        // A process asks fewer questions than would make two of its nonces meet.
        self.request_prefix.wrapping_add(self.requests.fetch_add(1, Ordering::Relaxed))
    }

    /// Proposes a command, forwarding it to the leader if needed, and waits until it is applied
    /// locally. The command must contain a [`Node::request_id`], so that it takes effect at most
    /// once even if it is forwarded again. The outcome is `Busy` if some member could not apply it,
    /// and [`Node::may_propose`] names that member.
    pub async fn propose(&self, command: Bytes, within: Duration) -> Outcome {
        if self.may_propose(&command).is_err() {
            return Outcome::NotCommitted(Refusal::Busy);
        }
        self.call(command.len(), Call::ProposeUnique { command }, within).await
    }

    /// Waits until this replica has applied everything that was committed before the call.
    pub async fn barrier(&self, within: Duration) -> Outcome {
        let begun = Moment::now();
        let outcome = self.call(0, Call::Barrier, within).await;
        self.note_barrier(begun, &outcome);
        outcome
    }

    /// Transfers leadership to this member, if this node is the leader.
    pub async fn transfer(&self, to: MemberId, within: Duration) -> Outcome {
        self.call(0, Call::Transfer { to }, within).await
    }

    /// Sends a query about the state to a confirmed leader ([`Call::Confirm`]). Any outcome other
    /// than [`Outcome::Confirmed`] means "unknown".
    pub async fn confirm(&self, question: Bytes, within: Duration) -> Outcome {
        self.call(question.len(), Call::Confirm { question }, within).await
    }

    async fn call(&self, bytes: usize, call: Call, within: Duration) -> Outcome {
        self.call_timed(bytes, call, within, true).await
    }

    /// `timed` if it is to be among the times of calls.
    async fn call_timed(&self, bytes: usize, call: Call, within: Duration, timed: bool) -> Outcome {
        let begun = clock::now();
        let weight = u32::try_from(bytes + CALL_OVERHEAD).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&self.calls).try_acquire_many_owned(weight) else {
            self.metrics.dropped("calls_full");
            return Outcome::NotCommitted(Refusal::Busy);
        };
        let is_write = matches!(call, Call::Propose { .. } | Call::ProposeUnique { .. });
        let (reply, outcome) = oneshot::channel();
        let micros = u64::try_from(within.as_micros()).unwrap_or(u64::MAX);
        let deadline = begun.saturating_add(micros);
        let followed = traces::call(&call);
        let steps = followed.as_ref().map(|followed| Arc::clone(&followed.steps));
        let reply = Reply::new(reply).noting(steps);
        let call =
            Box::new(ClientCall { call, deadline, reply, called: begun, measured: true, permit });
        self.metrics.inbox_depth.fetch_add(1, Ordering::Relaxed);
        if self.inbox.send(Input::Call(call)).is_err() {
            return Outcome::NotCommitted(Refusal::Stopping);
        }
        let outcome = match tokio::time::timeout(within.saturating_add(GRACE), outcome).await {
            Ok(Ok(outcome)) => outcome,
            // The core loop ended early, with the call in its hands.
            Ok(Err(_)) => Outcome::Unknown(Refusal::Stopping),
            Err(_) => Outcome::Unknown(Refusal::Deadline),
        };
        if let Some(followed) = followed {
            followed.end(&outcome);
        }
        if timed {
            self.metrics.calls.note(clock::now().saturating_sub(begun));
        }
        let late = matches!(
            outcome,
            Outcome::Unknown(Refusal::Deadline) | Outcome::NotCommitted(Refusal::Deadline)
        );
        if is_write && late {
            self.metrics.write_timeouts.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }

    /// Takes calls of a connection that came at `begun`, in their order, as soon as there is room for them;
    /// `outbox` gets the outcome of each, with its number.
    pub(crate) async fn call_all(
        &self,
        begun: Micros,
        calls: Vec<NumberedCall>,
        outbox: &Arc<Outbox>,
    ) {
        let weight = |call: &NumberedCall| call.bytes() + CALL_OVERHEAD;
        let whole = u32::try_from(calls.iter().map(weight).sum::<usize>());
        let whole = whole.expect("a frame is far smaller");
        let longest = calls.iter().map(|call| call.within).max().unwrap_or_default();
        let room = Arc::clone(&self.bursts).acquire_many_owned(whole);
        let Ok(Ok(mut room)) = tokio::time::timeout(longest, room).await else {
            self.metrics.dropped("calls_full");
            let busy = || Outcome::NotCommitted(Refusal::Busy);
            return calls.iter().for_each(|call| outbox.tell(call.number, busy()));
        };
        let calls = calls.into_iter().map(|numbered| {
            let permit = room.split(weight(&numbered)).expect("this is a part of the whole");
            let NumberedCall { number, call, within } = numbered;
            let micros = u64::try_from(within.as_micros()).unwrap_or(u64::MAX);
            let deadline = begun.saturating_add(micros);
            let reply = Reply::to(Arc::clone(outbox), number);
            let (called, measured) = (begun, false);
            Input::Call(Box::new(ClientCall { call, deadline, reply, called, measured, permit }))
        });
        let calls: Vec<_> = calls.collect();
        self.metrics.inbox_depth.fetch_add(calls.len() as u64, Ordering::Relaxed);
        self.inbox.send_calls(calls);
    }

    /// Starts a graceful shutdown. [`Running::join`] returns when it is complete.
    pub fn stop(&self) {
        self.groups.stop();
        self.stopping.notify_one();
        if self.inbox.send(Input::Stop).is_err() {
            tracing::debug!("the core loop has already ended");
        }
    }
}
