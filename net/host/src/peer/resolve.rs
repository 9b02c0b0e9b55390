//! Names to addresses, at each dial: a peer that comes back elsewhere is found without a restart.
//!
//! A name server that cannot be reached keeps a lookup for many seconds, and a peer is often dialled just
//! then. So nobody waits for it longer than for a connection: what the name last meant is dialled
//! meanwhile, and one lookup at most is under way. It has a thread of its own, since a runtime that ends
//! waits for those that it lent.

use super::fault::PeerFault;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// What the names of one peer meant.
#[derive(Clone, Debug)]
pub(super) struct Names {
    /// The last name that was resolved, and what it meant.
    last: Arc<Mutex<(String, Vec<SocketAddr>)>>,
    one: Arc<Semaphore>,
}

impl Default for Names {
    fn default() -> Self {
        Self { last: Arc::default(), one: Arc::new(Semaphore::new(1)) }
    }
}

impl Names {
    /// The addresses behind HOST:PORT, by now or as they last were.
    pub(super) async fn resolve(
        &self,
        address: &str,
        within: Duration,
    ) -> Result<Vec<SocketAddr>, PeerFault> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let known = || {
            let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
            (last.0 == address).then(|| last.1.clone())
        };
        let late = || PeerFault::Lookup(u64::try_from(within.as_millis()).unwrap_or(u64::MAX));
        let Ok(Ok(permit)) = timeout(within, Arc::clone(&self.one).acquire_owned()).await else {
            return known().ok_or_else(late);
        };
        let (done, found) = oneshot::channel::<io::Result<Vec<SocketAddr>>>();
        let (name, last) = (address.to_owned(), Arc::clone(&self.last));
        let looking = std::thread::Builder::new().name("holdfast-name".into()).spawn(move || {
            let found = name.to_socket_addrs().map(Iterator::collect);
            if let Ok(addresses) = &found {
                let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
                *last = (name, Vec::clone(addresses));
            }
            drop(permit);
            // Whoever asked may have gone on with what was known.
            drop(done.send(found));
        });
        looking?;
        match timeout(within, found).await {
            Ok(Ok(Ok(addresses))) => Ok(addresses),
            Ok(Ok(Err(e))) => known().ok_or(PeerFault::Io(e)),
            Ok(Err(_)) | Err(_) => known().ok_or_else(late),
        }
    }
}
