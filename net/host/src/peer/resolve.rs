//! Resolves a peer's host name on every dial, so that a peer that has moved is found without a
//! restart.
//!
//! A lookup blocks for many seconds if the name server is unreachable, which is likely just when
//! peers are redialled. The caller therefore waits only for the connect timeout, and then uses the
//! previous result. At most one lookup per peer is in flight. It runs on its own thread, because a
//! runtime that shuts down waits for its blocking tasks.

use super::fault::PeerFault;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// The resolver of one peer.
#[derive(Clone, Debug)]
pub(super) struct Resolver {
    /// The last name that was resolved, and its addresses.
    last: Arc<Mutex<(String, Vec<SocketAddr>)>>,
    in_flight: Arc<Semaphore>,
}

impl Default for Resolver {
    fn default() -> Self {
        Self { last: Arc::default(), in_flight: Arc::new(Semaphore::new(1)) }
    }
}

impl Resolver {
    /// Resolves HOST:PORT. Returns the previous result if the lookup fails or times out.
    pub(super) async fn resolve(
        &self,
        address: &str,
        within: Duration,
    ) -> Result<Vec<SocketAddr>, PeerFault> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        if !holdfast_env::has_threads() {
            return Ok(holdfast_socket::transport::resolve(address).await?);
        }
        let cached = || {
            let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
            (last.0 == address).then(|| last.1.clone())
        };
        let timed_out = || PeerFault::Lookup(u64::try_from(within.as_millis()).unwrap_or(u64::MAX));
        let Ok(Ok(permit)) = timeout(within, Arc::clone(&self.in_flight).acquire_owned()).await
        else {
            return cached().ok_or_else(timed_out);
        };
        let (done, found) = oneshot::channel::<io::Result<Vec<SocketAddr>>>();
        let (name, last) = (address.to_owned(), Arc::clone(&self.last));
        let spawned = std::thread::Builder::new().name("holdfast-name".into()).spawn(move || {
            let found = name.to_socket_addrs().map(Iterator::collect);
            if let Ok(addresses) = &found {
                let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
                *last = (name, Vec::clone(addresses));
            }
            drop(permit);
            // The caller may have timed out and used the previous result.
            drop(done.send(found));
        });
        spawned?;
        match timeout(within, found).await {
            Ok(Ok(Ok(addresses))) => Ok(addresses),
            Ok(Ok(Err(e))) => cached().ok_or(PeerFault::Io(e)),
            Ok(Err(_)) | Err(_) => cached().ok_or_else(timed_out),
        }
    }
}
