//! Connection attempts to one peer.
//!
//! A new attempt starts after [`PeerTimeouts::connect`](super::pace::PeerTimeouts::connect), so that a network that has recovered is
//! noticed quickly. The oldest attempt keeps running beside the new ones. Otherwise a peer whose round trip takes longer
//! than that could never be reached.

use super::socket;
use crate::clock;
use holdfast_env::{Elapsed, Pending, timeout};
use holdfast_socket::transport::Transport;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// An attempt is abandoned after this duration, which equals the listener's handshake timeout.
const ATTEMPT_MAX_AGE: Duration = Duration::from_secs(3);

struct Attempt {
    address: SocketAddr,
    started: Instant,
    socket: Pending<io::Result<Transport>>,
}

/// The attempts that have outlasted their timeouts, at most one for each address.
#[derive(Default)]
pub(super) struct Attempts(Mutex<Vec<Attempt>>);

impl Attempts {
    fn lock(&self) -> MutexGuard<'_, Vec<Attempt>> {
        let mut attempts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        attempts.retain(|attempt| clock::since(attempt.started) < ATTEMPT_MAX_AGE);
        attempts
    }

    /// Starts an attempt, and waits `within` for it or for an earlier one.
    pub(super) async fn connect(
        &self,
        address: SocketAddr,
        within: Duration,
    ) -> Result<io::Result<Transport>, Elapsed> {
        let mut earlier = self.lock().extract_if(.., |attempt| attempt.address == address).next();
        let mut new = Attempt {
            address,
            started: clock::instant(),
            socket: Box::pin(socket::connect(address)),
        };
        let first = async {
            if let Some(attempt) = &mut earlier {
                tokio::select! {
                    biased;
                    result = &mut new.socket => return result,
                    // A failure of the earlier attempt may be outdated, so it is ignored.
                    result = &mut attempt.socket => if result.is_ok() { return result },
                }
                earlier = None;
            }
            (&mut new.socket).await
        };
        let result = timeout(within, first).await;
        if result.is_err() {
            // The other lane may have left an attempt meanwhile.
            let mut attempts = self.lock();
            let others = attempts.extract_if(.., |attempt| attempt.address == address);
            let oldest = others.chain(earlier).chain([new]).min_by_key(|attempt| attempt.started);
            attempts.extend(oldest);
        }
        result
    }
}
