//! Membership changes and leadership transfers that can be requested on any member.
//!
//! The caller repeats short attempts on whichever member leads. The operations are idempotent, so a lost message or a
//! new leader costs only another attempt. This module only routes: the leader plans and checks each step exactly as it
//! does for a local request.

mod leader;
mod survey;
mod wire;

pub(crate) use survey::Survey;
pub use wire::{AdminError, Operation};

use crate::clock;
use crate::config::check_name;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use crate::metrics::labels::{self, Dropped};
use AdminError::{Incomplete, Rejected};
use holdfast_consensus::duty::membership::{MembershipRequest, resolve};
use holdfast_consensus::{MemberId, Term, codec};
use holdfast_env::{self as env, Runtime};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, broadcast};
use wire::{Done, Payload, Request, Response};

/// The pause between two attempts.
const RETRY_EVERY: Duration = Duration::from_millis(20);
/// How long after the end of an attempt its response counts as lost.
const RESPONSE_GRACE: Duration = Duration::from_secs(1);
/// The limit of forwarded requests that a leader serves concurrently.
const SERVED_MAX: usize = 64;
/// The same for questions. During an upgrade, every command of another build is one.
const ANSWERED_MAX: usize = 1024;

/// Sends the requests of this host and serves those of its peers.
#[derive(Clone)]
pub struct Admin {
    host: Arc<HostCore>,
    /// Every response, with its sender and request id.
    responses: broadcast::Sender<(MemberId, u64, Response)>,
}

impl Admin {
    /// Starts to serve peers. Call it inside a runtime, before the transport starts.
    pub(crate) fn install(host: &Arc<HostCore>) -> Self {
        let responses = broadcast::Sender::new(SERVED_MAX);
        let admin = Self { host: Arc::clone(host), responses: responses.clone() };
        let (weak, runtime) = (Arc::downgrade(host), Runtime::current());
        let permits = Arc::new(Semaphore::new(SERVED_MAX));
        let answering = Arc::new(Semaphore::new(ANSWERED_MAX));
        host.peers.on_admin(move |from, payload| {
            let Some(host) = weak.upgrade() else { return };
            match codec::decode("administrative message", payload) {
                Ok(Payload::Request(id, request)) => {
                    let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
                        return host.metrics.dropped(Dropped::CallsFull.label());
                    };
                    let _entered = runtime.enter();
                    env::spawn(async move {
                        let response = leader::serve(&host, from, request).await;
                        if let Err(why) = send(&host, from, &Payload::Response(id, response)) {
                            tracing::debug!("cannot respond to a forwarded request: {why}");
                        }
                        drop(permit);
                    });
                }
                Ok(Payload::Response(id, response)) => {
                    if responses.send((from, id, response)).is_err() {
                        tracing::debug!("the caller of a forwarded request has left");
                    }
                }
                Ok(Payload::Question(id, question)) => {
                    let Ok(permit) = Arc::clone(&answering).try_acquire_owned() else {
                        return host.metrics.dropped(Dropped::CallsFull.label());
                    };
                    let _entered = runtime.enter();
                    env::spawn(async move {
                        survey::answer(host, from, id, question).await;
                        drop(permit);
                    });
                }
                Ok(Payload::Answer(id, answer)) => host.questions.deliver(from, id, answer),
                Err(_) => host.metrics.peer_rejected(labels::Rejected::Frame.label()),
            }
        });
        admin
    }

    /// Runs an operation on the member `name` until it is complete, the time is up or this host stops.
    pub async fn run(
        &self,
        operation: Operation,
        name: &str,
        within: Duration,
    ) -> Result<(), AdminError> {
        check_name("name", name).map_err(|why| Rejected(why.to_string()))?;
        let (state, started) = (&self.host.primary.state, clock::instant());
        let left = || within.saturating_sub(clock::since(started));
        let longest = Duration::from_millis(self.host.settings.timing.election_max_ms.max(250)) * 4;
        let removes = operation == Operation::Remove;
        let removal = MembershipRequest::Leave { name: name.to_owned(), lost: false };
        let lookup = || state.get().replica.as_ref().map(|it| resolve(name, &it.membership));
        let mut was_member = false;
        let Done { at, changed } = loop {
            was_member |= matches!(lookup(), Some(Ok(_)));
            let why = match self.attempt(operation, name, left().min(longest)).await {
                Err(Incomplete(why)) => why,
                response => break response?,
            };
            // A removed member stops after it has recorded the removal, and may never get the response.
            let is_ending = state.get().is_ending();
            if removes && self.host.own_removal(&removal).flatten().is_some() {
                return Ok(());
            }
            if is_ending || left() <= 2 * RETRY_EVERY {
                return Err(Incomplete(why));
            }
            env::sleep(RETRY_EVERY).await;
        };
        // A misspelt name must not look like a successful removal.
        if removes
            && !changed
            && !was_member
            && let Some(Err(why)) = lookup()
        {
            return Err(Rejected(why.to_string()));
        }
        let shows_it = |it: &Published| {
            it.is_ending() || it.replica.as_ref().is_some_and(|replica| replica.commit >= at)
        };
        if env::timeout(left().min(longest), state.wait_for(shows_it)).await.is_err() {
            tracing::debug!("the configuration at {at} is committed, but has not arrived here yet");
        }
        Ok(())
    }

    async fn attempt(&self, operation: Operation, name: &str, within: Duration) -> Response {
        let (host, published) = (&*self.host, self.host.primary.state.get());
        let (Some((leader, term)), Some(replica)) = (leadership(&published), &published.replica)
        else {
            return Err(published.not_ready().map_or_else(leader::leader_changed, Incomplete));
        };
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        let request = Request { operation, name: name.to_owned(), term, within_ms };
        if leader == replica.member {
            return leader::serve(host, leader, request).await;
        }
        let about =
            |problem: &str| format!("the leader {} {problem}", replica.membership.name_of(leader));
        if host.peers.lacks_admin(leader) {
            return Err(Incomplete(about(
                "runs a build that accepts no forwarded requests; upgrade it, or make the request there",
            )));
        }
        let (id, mut responses) = (host.nonce(), self.responses.subscribe());
        send(host, leader, &Payload::Request(id, request))
            .map_err(|why| Incomplete(about(&format!("is unreachable: {why}"))))?;
        let response = async {
            loop {
                // The only error is an overrun, which is like a lost message.
                if let Ok((from, of, response)) = responses.recv().await
                    && (from, of) == (leader, id)
                {
                    return response;
                }
            }
        };
        let is_deposed = |it: &Published| leadership(it) != Some((leader, term));
        tokio::select! {
            biased;
            response = response => response,
            _ = host.primary.state.wait_for(is_deposed) => Err(leader::leader_changed()),
            () = env::sleep(within + RESPONSE_GRACE) => Err(Incomplete(about("did not respond"))),
        }
    }
}

fn leadership(published: &Published) -> Option<(MemberId, Term)> {
    let replica = published.replica.as_ref().filter(|_| !published.is_ending())?;
    Some((replica.leader?, replica.hard.term))
}

fn send(host: &HostCore, to: MemberId, payload: &Payload) -> Result<(), String> {
    let bytes = codec::encode("administrative message", payload).map_err(|e| e.to_string())?;
    let is_queued = host.peers.send_admin(to, &bytes);
    is_queued.ok_or_else(|| "the connection is down or congested".to_owned())
}
