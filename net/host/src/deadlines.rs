//! Proposes the entries for an application's deadlines while this member leads. [`Timer`] decides when.

use crate::clock;
use crate::error::CallError;
use crate::host_core::HostCore;
use crate::log_limiter::LogLimiter;
use crate::proposer::Proposer;
use holdfast_durable::View;
use holdfast_durable::internal::Timer;
use holdfast_durable::protocol::Protocol;
use holdfast_env as env;
use std::time::Duration;

/// The pause after a [`Delay`].
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Why the timer has made no progress.
#[derive(Debug, thiserror::Error)]
enum Delay {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(
        "`deadline_command` has left its deadline in place; that command must handle everything that is due"
    )]
    Unmoved,
}

/// Runs until it is dropped.
pub(crate) async fn run<A: Protocol>(host: &HostCore, view: &View<A>) {
    let mut timer = Timer::default();
    let log_limiter = LogLimiter::default();
    loop {
        let progress = host.primary.state.next_progress();
        match step(host, view, &mut timer).await {
            Ok(Some(wait)) => tokio::select! {
                biased;
                () = progress => {}
                () = env::sleep(wait) => {}
            },
            Ok(None) => progress.await,
            Err(error) => {
                let text = error.to_string();
                if log_limiter.is_due("deadline", &text) {
                    tracing::warn!("the application's timer is delayed: {text}");
                }
                env::sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Proposes an entry if that is due. Returns the time until the next step, or `None` if only progress can cause one.
async fn step<A: Protocol>(
    host: &HostCore,
    view: &View<A>,
    timer: &mut Timer,
) -> Result<Option<Duration>, Delay> {
    let status = host.primary.state.get();
    let applied_term = status.replica.as_ref().map(|it| it.applied.last.term);
    // An earlier leader's entries may have handled the deadline, so a new leader applies those first.
    let Some(term) = status.led_term().filter(|term| Some(*term) == applied_term) else {
        return Ok(None);
    };
    // Invariant: a state that no majority shares is not changed. The end of that need not count as progress.
    if host.doubt().is_some() {
        return Ok(Some(RETRY_AFTER));
    }
    let proposer = Proposer::new(host, view, Some(term), host.settings.write_timeout);
    // The initial state may have a deadline, even if no client ever calls.
    if view.needs_initial() {
        proposer.prepare().await?;
        return Ok(Some(RETRY_AFTER));
    }
    let summary = view.summary();
    let wait = timer.wait(&summary, clock::now());
    if wait == Some(Duration::ZERO) {
        timer.on_proposal(clock::now());
        if proposer.propose_deadline().await? && view.summary().deadline == summary.deadline {
            return Err(Delay::Unmoved);
        }
    }
    Ok(wait)
}
