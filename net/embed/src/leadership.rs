//! Work that belongs to one term of leadership.

use crate::error::{Error, ErrorKind};
use crate::host::{Host, LEADS, RETRY_DELAY};
use holdfast_consensus::Term;
use holdfast_durable::replicated::Replicated;
use holdfast_host::AsHost;
use std::sync::Arc;

impl<A: Replicated> Host<A> {
    /// Waits, without a timeout, until this member leads and has applied every command of earlier terms. It returns at
    /// once while that holds.
    ///
    #[doc = example!("leadership")]
    ///
    /// # Errors
    /// This member has stopped.
    pub async fn leadership(&self) -> Result<Leadership<A>, Error> {
        let state = &self.inner.core().primary.state;
        loop {
            let status = state.wait_for(|it| it.led_term().is_some() || it.is_ending()).await;
            let Some(term) = status.led_term() else { return Err(self.ended().await) };
            match self.catch_up().await {
                Ok(()) if state.get().led_term() == Some(term) => {
                    return Ok(Leadership { host: self.clone(), term });
                }
                Err(error) if error.kind() == ErrorKind::Stopped => return Err(error),
                _ => holdfast_env::sleep(RETRY_DELAY).await,
            }
        }
    }
}

/// One term in which this member leads.
///
/// Its commands enter the log in that term or never, so none is applied after a command of a later leader. A leader that
/// is cut off learns of its loss late, so fence any effect outside the cluster with the
/// [index](crate::Context::index) of a command that it has executed.
#[derive(Debug)]
pub struct Leadership<A: Replicated> {
    host: Host<A>,
    term: Term,
}

impl<A: Replicated> Clone for Leadership<A> {
    fn clone(&self) -> Self {
        Self { host: self.host.clone(), term: self.term }
    }
}

impl<A: Replicated> Leadership<A> {
    /// The number of the term. Every later leader has a higher one, except after a restore or a recovery.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.term.0
    }

    /// Like [`Host::execute`], but only in this term.
    ///
    /// # Errors
    /// [`LeadershipLost`](crate::ErrorKind::LeadershipLost) once the term has ended.
    pub async fn execute(&self, command: &A::Command) -> Result<A::Reply, Error> {
        self.host.submit(command, None, Some(self.term)).await
    }

    /// Waits until this member no longer leads the term.
    pub async fn lost(&self) {
        self.host.inner.core().primary.state.wait_for(|it| it.led_term() != Some(self.term)).await;
    }

    /// Runs a task and returns its output, or drops it and returns `None` when the term ends.
    ///
    /// Inside the task, [`Host::execute`] and [`Host::execute_once`] work only in this term. That does not extend to
    /// tasks that it spawns; give those a clone of this value.
    pub async fn run_until_lost<T>(&self, task: impl Future<Output = T>) -> Option<T> {
        let leads = (Arc::clone(self.host.inner.core()), self.term);
        tokio::select! {
            biased;
            () = self.lost() => None,
            output = LEADS.scope(leads, task) => Some(output),
        }
    }
}
