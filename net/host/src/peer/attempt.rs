//! Attempts at one step of opening a connection, which is either connecting or the handshake.
//!
//! A new attempt starts after a short timeout, so that a network that has recovered is noticed quickly. A few earlier
//! attempts keep running beside the new ones. Otherwise a peer whose link is slower than that timeout could never be
//! reached.

use super::dial::timed_out;
use super::fault::PeerFault;
use crate::clock;
use holdfast_env::timeout;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// For each address, one earlier attempt is kept up to each of these ages. The longest limits how slow a link can be.
/// The shorter ones end the wait after an outage, when the kernel retransmits only rarely for the oldest attempt.
const MAX_AGES: [Duration; 3] =
    [Duration::from_secs(60), Duration::from_secs(12), Duration::from_secs(3)];

type Step<'a, T> = Pin<Box<dyn Future<Output = Result<T, PeerFault>> + Send + 'a>>;

struct Attempt<'a, T> {
    address: SocketAddr,
    started: Instant,
    max_age: Duration,
    step: Step<'a, T>,
}

/// The attempts that have outlasted their timeouts.
pub(super) struct Attempts<'a, T>(Vec<Attempt<'a, T>>);

impl<'a, T> Attempts<'a, T> {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Abandons the attempts at an address.
    pub(super) fn abandon(&mut self, address: SocketAddr) {
        self.0.retain(|attempt| attempt.address != address);
    }

    /// Starts an attempt, and waits `within` for it or for an earlier one.
    pub(super) async fn run(
        &mut self,
        address: SocketAddr,
        within: Duration,
        mut step: Step<'a, T>,
    ) -> Result<T, PeerFault> {
        self.0.retain(|attempt| clock::since(attempt.started) < attempt.max_age);
        let started = clock::instant();
        let first = poll_fn(|cx| match step.as_mut().poll(cx) {
            Poll::Pending => self.poll_earlier(address, cx),
            ready => ready,
        });
        if let Ok(result) = timeout(within, first).await {
            self.abandon(address);
            return result;
        }
        let is_free =
            |age: &Duration| self.0.iter().all(|it| (it.address, it.max_age) != (address, *age));
        if let Some(max_age) = MAX_AGES.into_iter().find(is_free) {
            self.0.push(Attempt { address, started, max_age, step });
        }
        Err(timed_out(within))
    }

    fn poll_earlier(
        &mut self,
        address: SocketAddr,
        cx: &mut Context<'_>,
    ) -> Poll<Result<T, PeerFault>> {
        let mut first = Poll::Pending;
        self.0.retain_mut(|attempt| {
            if attempt.address != address || first.is_ready() {
                return true;
            }
            match attempt.step.as_mut().poll(cx) {
                Poll::Pending => return true,
                // A network failure of an earlier attempt may be outdated, so it is ignored.
                Poll::Ready(Err(fault)) if fault.reason().is_none() => {}
                ready => first = ready,
            }
            false
        });
        first
    }
}
