//! Exclusive locks that are renewed in the background.

use crate::locking::{Attempt, Contender, POLL_EVERY, Purpose, TTL_MIN, Tenure, Transport};
use crate::routes::Route;
use crate::transaction::random;
use crate::{Client, Compare, Error, Level, Transacted, Transaction};
use holdfast_env::{self as env, TaskSet, clock};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Why a lock is no longer held.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockLost {
    /// The key of the lock expired, or a client deleted or overwrote it.
    #[error("its key expired, or was deleted or overwritten")]
    Removed,
    /// No renewal was confirmed within four fifths of the TTL.
    #[error(
        "no node confirmed a renewal in time{}",
        .last_error.as_ref().map(|why| format!(" ({why})")).unwrap_or_default()
    )]
    NotRenewed {
        /// The error of the last renewal that failed, if any returned one.
        last_error: Option<String>,
    },
}

/// An exclusive lock, acquired with [`Client::lock`] or [`Client::try_lock`].
///
/// A background task renews the lock. Dropping the value stops that task, and the lock expires
/// after its TTL; [`Lock::release`] frees it immediately. The lock is the key `locks/NAME`, which
/// the `holdfast lock` command uses too.
///
/// A paused process or a suspended machine can lose the lock without noticing. Protect keys of the
/// cluster with [`Lock::guard`], and other systems with [`Lock::fence`].
///
/// ```no_run
/// # async fn write_report(fence: u64) {}
/// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// let lock = client.lock("nightly-report", Duration::from_secs(10)).await?;
/// tokio::select! {
///     biased;
///     why = lock.lost() => return Err(why.into()),
///     () = write_report(lock.fence()) => {}
/// }
/// lock.release().await?;
/// # Ok(())
/// # }
/// ```
pub struct Lock {
    state: Arc<(Contender<Connection>, Tenure)>,
    lost: watch::Receiver<Option<LockLost>>,
    renewer: TaskSet<()>,
}

impl Lock {
    fn start(contender: Contender<Connection>, tenure: Tenure) -> Self {
        let state = Arc::new((contender, tenure));
        let ((report, lost), shared) = (watch::channel(None), Arc::clone(&state));
        let renewer = TaskSet::of(async move {
            let (contender, tenure) = &*shared;
            report.send_replace(Some(contender.keep(tenure).await));
        });
        Self { state, lost, renewer }
    }

    /// The fencing token: each later holder of the lock gets a larger one.
    #[must_use]
    pub fn fence(&self) -> u64 {
        self.state.1.fence
    }

    /// A comparison that is true only while this holder has the lock. Add it to a [`Transaction`].
    #[must_use]
    pub fn guard(&self) -> Compare {
        Compare::Modified { key: self.state.0.key.clone(), index: self.fence() }
    }

    /// True until the lock is known to be lost, or its renewal is overdue.
    #[must_use]
    pub fn is_held(&self) -> bool {
        let (contender, tenure) = &*self.state;
        self.lost.borrow().is_none() && tenure.lease().is_valid(contender.transport.now())
    }

    /// Waits until the lock is lost. If renewals fail, this returns a fifth of the TTL before
    /// another client can acquire the lock. A deleted key is noticed at the next renewal.
    pub async fn lost(&self) -> LockLost {
        let mut lost = self.lost.clone();
        let why = lost.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        // The task ends without a reason only when its runtime shuts down.
        why.unwrap_or(LockLost::NotRenewed { last_error: None })
    }

    /// Releases the lock. This never affects a later holder.
    ///
    /// # Errors
    /// [`Error`]. The lock then expires after its TTL.
    pub async fn release(mut self) -> Result<(), Error> {
        self.renewer.cancel();
        self.state.0.release(&self.state.1).await
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock")
            .field("key", &self.state.0.key)
            .field("fence", &self.fence())
            .finish()
    }
}

impl Client {
    /// Waits until the lock `name` is free, and acquires it. Waiters are not served in order. To
    /// limit the wait, wrap the call in [`tokio::time::timeout`].
    ///
    /// If the holder dies, the lock is free again after `ttl`, which must be at least 2 seconds.
    ///
    /// # Errors
    /// [`Error`]. After [`Error::Unknown`] or a cancelled call, the lock may stay taken for `ttl`.
    pub async fn lock(&self, name: &str, ttl: Duration) -> Result<Lock, Error> {
        let contender = self.contender(name, ttl)?;
        loop {
            match contender.try_acquire().await? {
                Attempt::Acquired(tenure) => return Ok(Lock::start(contender, tenure)),
                Attempt::TooSlow => {}
                // Polling with reads keeps waiters out of the log.
                Attempt::Busy(_) => {
                    while self.get(contender.key.clone(), Level::Linearizable).await?.is_some() {
                        env::sleep(POLL_EVERY).await;
                    }
                }
            }
        }
    }

    /// Acquires the lock `name` if it is free. Returns `None` if another client holds it.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn try_lock(&self, name: &str, ttl: Duration) -> Result<Option<Lock>, Error> {
        let contender = self.contender(name, ttl)?;
        match contender.try_acquire().await? {
            Attempt::Acquired(tenure) => Ok(Some(Lock::start(contender, tenure))),
            Attempt::Busy(_) => Ok(None),
            Attempt::TooSlow => Err(Error::Unknown(
                "the cluster responded too slowly for the lock's TTL; use a longer TTL".into(),
            )),
        }
    }

    fn contender(&self, name: &str, ttl: Duration) -> Result<Contender<Connection>, Error> {
        if name.is_empty() || ttl < TTL_MIN {
            let min_secs = TTL_MIN.as_secs();
            return Err(Error::Invalid(format!(
                "a lock needs a name and a TTL of at least {min_secs} s"
            )));
        }
        let holder =
            format!("process {} ({:016x}{:016x})", holdfast_env::process::id(), random(), random());
        let connection = Connection { client: self.clone(), origin: clock::instant() };
        Ok(Contender::new(connection, name, holder.into(), ttl))
    }
}

#[derive(Clone)]
struct Connection {
    client: Client,
    origin: Instant,
}

impl Transport for Connection {
    type Error = Error;

    fn now(&self) -> Duration {
        clock::since(self.origin)
    }

    async fn send(&self, transaction: Transaction, purpose: Purpose) -> Result<Transacted, Error> {
        let to = match purpose {
            // The known leader may be the node that hangs. The others forward to its successor.
            Purpose::Renew { attempt: attempt @ 1.. } => Route::Nth(attempt),
            _ => Route::Leader,
        };
        self.client.submit(to, &transaction, None).await
    }
}
