//! The path of a single command: admission, proposal and audit.

use super::context::Deadline;
use super::idempotency::{Committed, propose_once};
use super::{Context, Need, Service};
use holdfast_fsm::transaction::Repeated;
use holdfast_fsm::{Command, OnceAnswer, ReadError, Ticket, View};
use holdfast_node::auth::audit::{outcome, told};
use holdfast_node::error::Error;
use holdfast_node::store::{newest_view, reading};

impl Service {
    /// Authorizes and validates a command, and audits a rejection. Every command of a client passes through here.
    pub(super) fn admit(&self, cx: &Context, command: &Command) -> Result<(), Error> {
        let admit = || {
            let caller = match command {
                // A member forwards the move of a partition to the leader.
                Command::SetTarget(_) | Command::CompleteMove(_) | Command::AbortMove(_) => {
                    cx.client_or_member(Need::Recent)?
                }
                _ => cx.client(Need::Recent)?,
            };
            caller.must_command(command)?;
            command.validate().map_err(Error::broken)
        };
        admit().inspect_err(|why| self.audit(cx, command, why.code))
    }

    /// Admits and proposes a command, and audits the result. Requests with the same ticket execute it only once.
    pub(super) async fn write(
        &self,
        cx: &Context,
        command: &Command,
        repeated: Option<Repeated>,
        timeout_ms: Option<u64>,
    ) -> Result<Committed, Error> {
        self.admit(cx, command)?;
        let result = propose_once(&self.node, command, repeated, timeout_ms).await;
        self.audit(cx, command, outcome_of(&result));
        result
    }

    /// Runs `read` after a barrier, for a write that depends on the state. Also returns the stored response if a
    /// request with this ticket was executed before, which a stale replica might not know.
    pub(super) async fn read_for_write<T: Send + 'static>(
        &self,
        ticket: Option<Ticket>,
        deadline: Deadline,
        read: impl FnOnce(&View) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<(Option<OnceAnswer>, T), Error> {
        let view = newest_view(&self.node, deadline.left_ms()).await?;
        let read = move |view: &View| {
            let earlier = ticket.map(|ticket| view.once(ticket)).transpose()?;
            Ok::<_, ReadError>((earlier.and_then(|earlier| earlier.value), read(view)?))
        };
        let (earlier, found) = reading(&view, read).await??;
        if let Some(earlier) = &earlier {
            self.node.metrics().stored_response(matches!(earlier, OnceAnswer::Before { .. }));
        }
        Ok((earlier, found))
    }

    /// Writes a command to the audit log, unless it is too frequent for that, like a write of an ordinary key.
    pub(super) fn audit(&self, cx: &Context, command: &Command, outcome: &str) {
        if let Some(action) = told(command) {
            cx.audit(&self.node, &action, outcome);
        }
    }

    /// Executes any command that the caller has the right to, without an idempotency key.
    pub(crate) async fn execute(
        &self,
        cx: &Context,
        command: &Command,
    ) -> Result<Committed, Error> {
        self.write(cx, command, None, cx.timeout_ms()).await
    }
}

/// The outcome of a command as the audit log reports it.
pub(super) fn outcome_of(result: &Result<Committed, Error>) -> &'static str {
    result.as_ref().map_or_else(|why| why.code, |(_, answer)| outcome(answer))
}
