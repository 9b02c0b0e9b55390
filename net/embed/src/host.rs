//! Commands and reads.

use crate::RequestId;
use crate::error::{Error, ErrorKind};
use holdfast_consensus::Term;
use holdfast_consensus::fault::{Refusal, StopReason};
use holdfast_durable::internal::Finding;
use holdfast_durable::replicated::Replicated;
use holdfast_env::{self as env, Interrupted};
use holdfast_host::internal::{HostCore, Proposer};
use holdfast_host::{AsHost, CallError, HostError};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(20);
/// How long a thread of the blocking pool waits for the state, before it is released and the read is tried again.
const LOCK_WAIT: Duration = Duration::from_millis(50);
/// How long `ready` waits for the comparison that follows a restart. That of a large state takes longer.
const CHECK_WAIT: Duration = Duration::from_secs(1);
/// A stop waits at least this long for the user's code, whatever the timeout of the calls.
const STOP_WAIT: Duration = Duration::from_secs(10);

tokio::task_local! {
    /// The host and the term that the current task runs for.
    pub(crate) static LEADS: (Arc<HostCore>, Term);
}

/// A running member of a cluster. Every method works on any member.
///
/// A clone is another handle. The member runs until [`Host::stop`] is called, even if every handle is dropped.
pub struct Host<A: Replicated> {
    pub(crate) inner: holdfast_host::Host<A::Machine>,
    pub(crate) timeout: Duration,
}

impl<A: Replicated> Clone for Host<A> {
    fn clone(&self) -> Self {
        self.with_timeout(self.timeout)
    }
}

impl<A: Replicated> fmt::Debug for Host<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Host").field(&self.name()).finish()
    }
}

impl<A: Replicated> Host<A> {
    /// The name of this member.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// A handle whose calls have another timeout.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { inner: self.inner.clone(), timeout }
    }

    /// Waits, without a timeout, until this member belongs to a cluster and has caught up with its leader. After a
    /// restart, it also waits up to a second for the comparison of its state.
    ///
    /// # Errors
    /// The member has stopped or is fenced, or the members have [diverged](ErrorKind::Diverged).
    pub async fn ready(&self) -> Result<(), Error> {
        self.inner.ready().await.map_err(|error| self.stop_error(&error))?;
        let is_running = || !self.inner.status().is_ending();
        let check = Proposer::new(self.inner.core(), self.inner.view(), None, CHECK_WAIT);
        while self.inner.core().is_checking_state() && is_running() && !check.remaining().is_zero()
        {
            env::sleep(RETRY_DELAY).await;
        }
        if let Some(Finding::Diverged(_)) = self.inner.view().examiner().finding() {
            return Err(self.ended().await);
        }
        self.await_agreement(&self.proposer(None)).await
    }

    /// Commits a command, and returns its reply once it is applied here. It takes effect at most once.
    /// A member that lags returns the leader's reply after three seconds, at the timeout, or when it stops.
    ///
    #[doc = example!("execute")]
    ///
    /// # Errors
    /// After [`ErrorKind::Unknown`] the command may still take effect. Use [`Host::execute_once`] to retry safely.
    pub async fn execute(&self, command: &A::Command) -> Result<A::Reply, Error> {
        self.submit(command, None, self.task_term()).await
    }

    /// Like [`Host::execute`], but a retry with the same id, on any member, returns the first reply instead of running
    /// again. The cluster remembers the id for [`App::RETRY_WINDOW`](crate::App::RETRY_WINDOW).
    ///
    #[doc = example!("execute_once")]
    ///
    /// # Errors
    /// [`ErrorKind::Conflict`] if a different command with this id has taken effect, for example one with an earlier
    /// date. Do not repeat the request under a new id then. [`ErrorKind::Unknown`] is safe to retry within the
    /// window. It is not marked so if the call's timeout exceeds half of the window.
    pub async fn execute_once(
        &self,
        id: impl Into<RequestId>,
        command: &A::Command,
    ) -> Result<A::Reply, Error> {
        let result = self.submit(command, Some(id.into()), self.task_term()).await;
        if self.fits_retry_window() { result.map_err(Error::idempotent) } else { result }
    }

    /// A new id for [`Host::execute_once`], for a request that did not come with one.
    #[must_use]
    pub fn request_id(&self) -> RequestId {
        self.inner.core().request_id().into()
    }

    /// A linearizable read: `reader` sees every command that was committed before the call. It runs on a blocking thread,
    /// and this member applies no command meanwhile.
    ///
    #[doc = example!("read")]
    ///
    /// # Errors
    /// No quorum confirmed the read in time.
    pub async fn read<R: Send + 'static>(
        &self,
        reader: impl FnOnce(&A) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let call = self.proposer(None);
        self.catch_up().await?;
        self.with_timeout(call.remaining()).read_stale(reader).await
    }

    /// Like [`Host::read`], but needs no quorum. The state may be arbitrarily old, so never destroy data because of it.
    ///
    /// # Errors
    /// This member has stopped, or `reader` could not start in time because of a slow reader or command, or because a
    /// [`Store`](crate::Store) has failed.
    pub async fn read_stale<R: Send + 'static>(
        &self,
        mut reader: impl FnOnce(&A) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let call = self.proposer(None);
        loop {
            if self.inner.status().is_ending() {
                return Err(self.ended().await);
            }
            reader = match self.try_read(reader, call.remaining()).await? {
                Ok(result) => return Ok(result),
                Err(unused) => unused,
            };
            if call.remaining() <= RETRY_DELAY {
                let cause = self.inner.status().not_ready();
                let cause = cause.as_deref().unwrap_or(match self.inner.view().is_applying() {
                    true => "the read timed out behind a slow reader or command",
                    false => "it is being reopened",
                });
                let message = format!("the state cannot be read now: {cause}");
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            env::sleep(RETRY_DELAY).await;
        }
    }

    /// Runs a reader on a blocking thread, or returns it while the state is locked or being reopened.
    ///
    /// Invariant: a call that has ended holds no thread, unless its reader has started.
    async fn try_read<R: Send + 'static, F: FnOnce(&A) -> R + Send + 'static>(
        &self,
        reader: F,
        within: Duration,
    ) -> Result<Result<R, F>, Error> {
        let ((starts, mut started), view) = (oneshot::channel(), self.inner.view().clone());
        let read = move || {
            // The reader runs only if this call still waits for it.
            view.try_read_within(LOCK_WAIT.min(within), |state| {
                starts.send(()).ok().map(|()| match state {
                    Some(state) => Ok(reader(state)),
                    None => Err(reader),
                })
            })
        };
        let mut read = std::pin::pin!(env::blocking(read));
        let busy = || {
            Error::new(ErrorKind::Unavailable, "the read timed out behind a slow reader or command")
        };
        let done = match env::timeout(within.max(RETRY_DELAY), &mut read).await {
            Ok(done) => done,
            Err(_) => {
                started.close();
                started.try_recv().map_err(|_| busy())?;
                read.await
            }
        };
        match done {
            Ok(result) => result
                .map_err(|poisoned| Error::new(ErrorKind::Stopped, poisoned))?
                .ok_or_else(busy),
            Err(Interrupted::Panicked(payload)) => std::panic::resume_unwind(payload),
            Err(cancelled) => Err(Error::new(ErrorKind::Stopped, cancelled)),
        }
    }

    /// Stops this member, and waits until its directory is released. A leader hands over first.
    ///
    /// It cancels the exports of a [`Store`](crate::Store), and waits two seconds for them. One that does not write for
    /// longer keeps its `Reader` until it does, which may keep the files locked.
    ///
    /// # Errors
    /// As [`Host::stopped`]. [`ErrorKind::Unknown`] if a command, a read or another method of a store still runs after
    /// the timeout, which is at least ten seconds here. The member then takes no more part, and releases its directory
    /// when that code returns.
    pub async fn stop(&self) -> Result<(), Error> {
        loop {
            if let Ok(stopped) = env::timeout(self.timeout.max(STOP_WAIT), self.inner.stop()).await
            {
                return stopped.map_err(|error| self.stop_error(&error));
            }
            if A::IS_DATABASE || self.inner.view().is_applying() {
                let message = format!(
                    "{} is stopping, but a command, a reader or a method of its store has not returned; call this again \
                     to keep waiting, or end the process, which loses nothing",
                    self.name()
                );
                return Err(Error::new(ErrorKind::Unknown, message).idempotent());
            }
        }
    }

    /// Waits until this member has stopped. Returns `Ok` after [`Host::stop`], or after its removal from the cluster.
    ///
    /// # Errors
    /// Why it stopped itself, for example because its state differs from the majority's.
    pub async fn stopped(&self) -> Result<(), Error> {
        self.inner.stopped().await.map_err(|error| self.stop_error(&error))
    }

    /// Waits until this member has stopped, and returns the error for a call that this interrupts.
    pub(crate) async fn ended(&self) -> Error {
        let stopped = || Error::new(ErrorKind::Stopped, format!("{} has stopped", self.name()));
        self.stopped().await.err().unwrap_or_else(stopped)
    }

    fn stop_error(&self, error: &HostError) -> Error {
        let HostError::Stopped(StopReason::UnknownEntryType { at, .. }) = error else {
            return Error::of_host(error);
        };
        let why = self.inner.view().summary().unsupported;
        let why = why.as_deref().unwrap_or("it needs a later version of the application");
        let message = format!(
            "cannot apply entry {at}: {why}; upgrade this member to the build that wrote it, and check that the directory and the \
             cluster belong to this application"
        );
        Error::of_host(error).with_message(message)
    }

    /// Invariant: a state that no majority shares is neither changed nor served as the cluster's.
    ///
    /// Two members that differ are in dispute until a third one reports, so this waits for the outcome.
    async fn await_agreement(&self, call: &Proposer<'_, A>) -> Result<(), Error> {
        while let Some(why) = self.inner.core().doubt() {
            if self.inner.status().is_ending() {
                return Err(self.ended().await);
            } else if call.remaining() <= RETRY_DELAY {
                return Err(Error::new(ErrorKind::Diverged, why));
            }
            env::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    /// True if the id of a call is still remembered when that call and one retry have ended.
    fn fits_retry_window(&self) -> bool {
        self.timeout <= A::RETRY_WINDOW / 2
    }

    fn task_term(&self) -> Option<Term> {
        LEADS.try_with(|(core, term)| Arc::ptr_eq(core, self.inner.core()).then_some(*term)).ok()?
    }

    fn proposer(&self, term: Option<Term>) -> Proposer<'_, A> {
        Proposer::new(self.inner.core(), self.inner.view(), term, self.timeout)
    }

    /// Waits until the local state holds every command that was committed before the call.
    pub(crate) async fn catch_up(&self) -> Result<(), Error> {
        let proposer = self.proposer(None);
        while let Err(error) = proposer.catch_up().await {
            self.prepare_retry(&error, None, proposer.remaining()).await?;
        }
        self.await_agreement(&proposer).await
    }

    pub(crate) async fn submit(
        &self,
        command: &A::Command,
        id: Option<RequestId>,
        term: Option<Term>,
    ) -> Result<A::Reply, Error> {
        let (proposer, mut unknown) = (self.proposer(term), None);
        self.await_agreement(&proposer).await?;
        loop {
            let error = match proposer.execute(command, id).await {
                Ok(reply) => return self.release_reply(reply, &proposer).await,
                Err(error) => error,
            };
            if let CallError::Unknown(_) = error {
                let cause = self.inner.status().not_ready().map(|why| format!("; {why}"));
                let message = format!("{error}{}", cause.unwrap_or_default());
                let error = Error::of_call(&error).with_message(message);
                // Invariant: a command that may have run is sent again only while its id is remembered.
                if id.is_none() || !self.fits_retry_window() {
                    return Err(error);
                }
                unknown = Some(error);
            }
            if let Err(last) = self.prepare_retry(&error, term, proposer.remaining()).await {
                // A later rejection says nothing about an earlier attempt.
                return Err(unknown.unwrap_or(last));
            }
        }
    }

    /// A dispute may have begun while the command was on its way. The reply then waits for the outcome.
    async fn release_reply(
        &self,
        reply: A::Reply,
        call: &Proposer<'_, A>,
    ) -> Result<A::Reply, Error> {
        if self.inner.status().dispute.is_none() {
            return Ok(reply);
        }
        self.await_agreement(call).await.map(|()| reply).map_err(|why| {
            let message = format!("the command was committed, but its reply may be wrong: {why}");
            Error::new(ErrorKind::Unknown, message)
        })
    }

    /// Pauses before another attempt, or returns the error that ends the call.
    async fn prepare_retry(
        &self,
        error: &CallError,
        term: Option<Term>,
        remaining: Duration,
    ) -> Result<(), Error> {
        let (CallError::Rejected(why) | CallError::Unknown(why)) = error else {
            return Err(Error::of_call(error));
        };
        let status = self.inner.status();
        if matches!(why, Refusal::TooLarge | Refusal::DiskFull) {
            Err(Error::of_call(error))
        } else if status.is_ending() {
            Err(self.ended().await)
        } else if let Some(term) = term.filter(|_| status.led_term() != term) {
            let message = format!("{} no longer leads term {}", self.name(), term.0);
            Err(Error::new(ErrorKind::LeadershipLost, message))
        } else if remaining <= RETRY_DELAY {
            let cause = status.not_ready().unwrap_or_else(|| match why {
                Refusal::NotLeader { .. } => "no leader accepted it".to_owned(),
                other => other.to_string(),
            });
            let message = format!("the call had no effect: {cause}");
            let kind = if *why == Refusal::Disputed {
                ErrorKind::Diverged
            } else {
                ErrorKind::Unavailable
            };
            Err(Error::new(kind, message).caused_by(why.clone()))
        } else {
            env::sleep(RETRY_DELAY).await;
            Ok(())
        }
    }
}
