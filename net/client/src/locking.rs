//! The lock protocol, shared by [`Lock`](crate::Lock) and the `holdfast lock` command. It is not
//! part of the stable API.
//!
//! A lock is a key with a TTL. The client that creates the key holds the lock, and the index of
//! that log entry is the fencing token. Every transaction here is safe to apply more than once.

pub use crate::lease::Lease;

use crate::lease::Step;
use crate::transaction::{millis, renewal};
use crate::{Compare, LockLost, Operation, Outcome, Transacted, Transaction};
use bytes::Bytes;
use holdfast_env::{self as env, TaskSet};
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The shortest TTL of a lock. A leader election must fit into it.
pub const TTL_MIN: Duration = Duration::from_secs(2);
/// Pause between two checks whether a lock is free.
pub const POLL_EVERY: Duration = Duration::from_millis(200);
/// Timers stop during system suspend, so the clock is read at least this often.
const WAKE_EVERY: Duration = Duration::from_secs(1);

/// Why a transaction is sent.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To acquire the lock.
    Acquire,
    /// To renew it.
    Renew {
        /// How many earlier attempts are unconfirmed. Each attempt should go to another node.
        attempt: usize,
    },
    /// To release it.
    Release,
}

/// A connection to the cluster, and a clock.
pub trait Transport: Clone + Send + Sync + 'static {
    /// Why a transaction has no result.
    type Error: Display + Send + 'static;

    /// Reads a monotonic clock.
    fn now(&self) -> Duration;

    /// Applies a transaction at least once.
    fn send(
        &self,
        transaction: Transaction,
        purpose: Purpose,
    ) -> impl Future<Output = Result<Transacted, Self::Error>> + Send;
}

/// The result of one attempt to acquire a lock.
#[derive(Debug)]
pub enum Attempt {
    /// The caller holds the lock.
    Acquired(Tenure),
    /// Another client holds it, and stored this value.
    Busy(Bytes),
    /// The cluster granted the lock, but responded too slowly for its TTL.
    TooSlow,
}

/// One period of holding a lock.
#[derive(Debug)]
pub struct Tenure {
    /// The fencing token.
    pub fence: u64,
    lease: Mutex<Lease>,
}

impl Tenure {
    /// The current lease.
    pub fn lease(&self) -> MutexGuard<'_, Lease> {
        self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One client that wants one lock.
#[derive(Debug)]
pub struct Contender<T> {
    /// How it reaches the cluster.
    pub transport: T,
    /// The key of the lock.
    pub key: Bytes,
    holder: Bytes,
    ttl: Duration,
}

impl<T: Transport> Contender<T> {
    /// A contender for the lock `name`. No other contender may use the same `holder` value.
    pub fn new(transport: T, name: &str, holder: Bytes, ttl: Duration) -> Self {
        Self { transport, key: format!("locks/{name}").into(), holder, ttl }
    }

    /// Tries once to acquire the lock.
    ///
    /// # Errors
    /// Those of the transport. The key may exist afterwards; the next attempt recognizes it.
    pub async fn try_acquire(&self) -> Result<Attempt, T::Error> {
        let (key, ttl_ms) = (|| self.key.clone(), Some(millis(self.ttl)));
        let create = Transaction {
            compare: vec![Compare::Absent { key: key() }],
            then: vec![Operation::Put { key: key(), value: self.holder.clone(), ttl_ms }],
            otherwise: vec![Operation::Get { key: key() }],
        };
        let sent = self.transport.now();
        let mut result = self.transport.send(create, Purpose::Acquire).await?;
        let fence = match result.outcomes.pop() {
            _ if result.succeeded => match self.start(result.index, sent) {
                Some(tenure) => return Ok(Attempt::Acquired(tenure)),
                None => result.index,
            },
            // An earlier attempt created the key at an unknown time, and its response was lost.
            Some(Outcome::Value { modified, value }) if value == self.holder => modified,
            Some(Outcome::Value { value, .. }) => return Ok(Attempt::Busy(value)),
            _ => return Ok(Attempt::Busy(Bytes::new())),
        };
        let sent = self.transport.now();
        let result = self.transport.send(renewal(key(), fence, self.ttl), Purpose::Acquire).await?;
        let tenure = self.start(fence, sent).filter(|_| result.succeeded);
        Ok(tenure.map_or(Attempt::TooSlow, Attempt::Acquired))
    }

    fn start(&self, fence: u64, sent: Duration) -> Option<Tenure> {
        let lease = Lease::new(self.ttl, sent);
        lease.is_fresh(self.transport.now()).then(|| Tenure { fence, lease: Mutex::new(lease) })
    }

    /// Renews the lock until it is lost. A slow renewal is not cancelled. Another one is sent
    /// concurrently, and the first confirmation counts.
    pub async fn keep(&self, tenure: &Tenure) -> LockLost {
        let (mut in_flight, mut attempt, mut last_error) = (TaskSet::default(), 0, None);
        loop {
            let now = self.transport.now();
            let step = tenure.lease().step(now);
            let wait = match step {
                Step::Expired => return LockLost::NotRenewed { last_error },
                Step::Wait(time) => time.min(WAKE_EVERY),
                Step::Renew => {
                    let (transport, purpose) = (self.transport.clone(), Purpose::Renew { attempt });
                    let renewal = renewal(self.key.clone(), tenure.fence, self.ttl);
                    in_flight.spawn(async move { (now, transport.send(renewal, purpose).await) });
                    attempt += 1;
                    continue;
                }
            };
            let finished = tokio::select! {
                biased;
                Some(finished) = in_flight.join_next() => finished,
                () = env::sleep(wait) => continue,
            };
            let error = match finished {
                Ok((sent, Ok(result))) if result.succeeded => {
                    tenure.lease().renewed(sent, self.transport.now());
                    // Dropping the set cancels the other attempts.
                    (in_flight, attempt, last_error) = (TaskSet::default(), 0, None);
                    continue;
                }
                Ok((_, Ok(_))) => return LockLost::Removed,
                Ok((_, Err(e))) => e.to_string(),
                Err(e) => e.to_string(),
            };
            last_error = Some(error);
            tenure.lease().failed(self.transport.now());
        }
    }

    /// Deletes the key, unless another client holds the lock by now.
    ///
    /// # Errors
    /// Those of the transport. The lock then expires after its TTL.
    pub async fn release(&self, tenure: &Tenure) -> Result<(), T::Error> {
        let delete = Transaction {
            compare: vec![Compare::Modified { key: self.key.clone(), index: tenure.fence }],
            then: vec![Operation::Delete { key: self.key.clone() }],
            otherwise: Vec::new(),
        };
        self.transport.send(delete, Purpose::Release).await.map(drop)
    }
}
