//! Timers.

use crate::{clock, simulation};
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};
use std::{fmt, io};

/// A timeout has expired.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the deadline has passed")
    }
}

impl std::error::Error for Elapsed {}

impl From<Elapsed> for io::Error {
    fn from(_: Elapsed) -> Self {
        io::ErrorKind::TimedOut.into()
    }
}

/// Completes after `duration`, counted from the first poll.
pub async fn sleep(duration: Duration) {
    match simulation() {
        Some(simulation) => simulation.sleep(duration).await,
        // A timeout must fire even if the future that it guards has used up the task's budget.
        None => tokio::task::coop::unconstrained(tokio::time::sleep(duration)).await,
    }
}

/// Completes at a deadline from [`clock::instant`].
pub async fn sleep_until(deadline: Instant) {
    match simulation() {
        Some(_) if clock::until(deadline).is_zero() => {}
        Some(simulation) => simulation.sleep(clock::until(deadline)).await,
        None => tokio::time::sleep_until(deadline.into()).await,
    }
}

/// Runs a future for at most `within`.
///
/// # Errors
/// [`Elapsed`], after which the future is dropped.
pub async fn timeout<F: Future>(within: Duration, future: F) -> Result<F::Output, Elapsed> {
    let (mut future, mut timer) = (pin!(future), pin!(sleep(within)));
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(value) => Poll::Ready(Ok(value)),
        Poll::Pending => timer.as_mut().poll(cx).map(|()| Err(Elapsed)),
    })
    .await
}

/// Like [`timeout`], with a deadline from [`clock::instant`].
pub fn timeout_at<F: Future>(
    until: Instant,
    future: F,
) -> impl Future<Output = Result<F::Output, Elapsed>> {
    timeout(clock::until(until), future)
}
