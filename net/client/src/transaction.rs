//! Transactions, and keys with a time to live (TTL).

use crate::protocol::{ENCODED_MAX, RequestBody, ResponseBody};
use crate::routes::Route;
use crate::{Client, Compare, Error, Operation, Outcome, Transaction};
use bytes::Bytes;
use holdfast_command::transaction::IdempotencyTicket;
use holdfast_command::{OnceAnswer, Ticket, TransactionAnswer};
use holdfast_env::clock;
use std::time::Duration;

/// The result of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transacted {
    /// The index of the log entry that applied it. Keys that it wrote have this `modified` index.
    pub index: u64,
    /// True if all comparisons were true and `then` ran; false if `otherwise` ran.
    pub succeeded: bool,
    /// One outcome for each operation of the branch that ran, in order.
    pub outcomes: Vec<Outcome>,
}

impl Client {
    /// Compares and changes several keys atomically.
    ///
    /// The client retries a transaction whose response was lost, and the cluster applies it only
    /// once. The response to such a retry repeats at most 256 bytes of values, and reports larger
    /// values as [`Outcome::Large`].
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::{Compare, Operation, Transaction};
    ///
    /// // Move a job, unless another worker took it first.
    /// let claim = Transaction {
    ///     compare: vec![Compare::Exists { key: "queued/7".into() }],
    ///     then: vec![
    ///         Operation::Delete { key: "queued/7".into() },
    ///         Operation::Put { key: "running/7".into(), value: "worker-1".into(), ttl_ms: None },
    ///     ],
    ///     otherwise: vec![Operation::Get { key: "running/7".into() }],
    /// };
    /// let result = client.transact(&claim).await?;
    /// println!("claimed: {}", result.succeeded);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Invalid`] for more than 128 comparisons and operations, or more than 750 KiB.
    /// [`Error::Unknown`] if the timeout ends before any node reports the result. Nodes that predate
    /// transactions in the binary protocol reject them with the code `invalid_argument`.
    pub async fn transact(&self, transaction: &Transaction) -> Result<Transacted, Error> {
        // The node fills in the digest of the request.
        let ticket = Ticket { key: random(), request: 0 };
        self.submit(
            Route::Leader,
            transaction,
            Some(IdempotencyTicket { ticket, keeps_misses: true }),
        )
        .await
    }

    /// Stores a value that the cluster deletes after `ttl`. Returns the index of the log entry,
    /// which [`Client::renew`] takes. A later [`Client::put`] of the key removes the TTL.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    ///
    /// let ttl = Duration::from_secs(30);
    /// let index = client.put_with_ttl("workers/1", "10.0.0.7:9000", ttl).await?;
    /// while client.renew("workers/1", index, ttl).await? {
    ///     tokio::time::sleep(ttl / 3).await;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Client::transact`]. A TTL must be above zero and at most 100 years.
    pub async fn put_with_ttl(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Result<u64, Error> {
        let put =
            Operation::Put { key: key.into(), value: value.into(), ttl_ms: Some(millis(ttl)) };
        let transaction = Transaction { then: vec![put], ..Transaction::default() };
        Ok(self.transact(&transaction).await?.index)
    }

    /// Restarts the TTL of a key whose value was written at the index `modified`. Returns false,
    /// and changes nothing, if the key has expired or was written again.
    ///
    /// # Errors
    /// As [`Client::put_with_ttl`].
    pub async fn renew(
        &self,
        key: impl Into<Bytes>,
        modified: u64,
        ttl: Duration,
    ) -> Result<bool, Error> {
        Ok(self.transact(&renewal(key.into(), modified, ttl)).await?.succeeded)
    }

    /// Sends a transaction until a node reports its result. Without `idempotency`, the cluster may
    /// apply it more than once.
    pub(crate) async fn submit(
        &self,
        to: Route,
        transaction: &Transaction,
        idempotency: Option<IdempotencyTicket>,
    ) -> Result<Transacted, Error> {
        transaction.validate().map_err(|rule| Error::Invalid(rule.to_string()))?;
        let bytes =
            transaction.encode(idempotency, 0).map_err(|e| Error::Invalid(e.to_string()))?;
        if bytes.len() > ENCODED_MAX {
            let max_kib = ENCODED_MAX >> 10;
            return Err(Error::Invalid(format!(
                "a transaction has at most {max_kib} KiB; split it"
            )));
        }
        let deadline = clock::instant() + self.timeout();
        match self.call(to, &RequestBody::Write(bytes), deadline, true).await? {
            (ResponseBody::Written { index, answer }, in_doubt) => decode(index, &answer, in_doubt),
            (other, _) => Err(Error::Unknown(format!("unexpected response {other:?}"))),
        }
    }
}

/// Decodes the result of entry `index`. `in_doubt` is set if an earlier attempt may still commit.
fn decode(index: u64, answer: &[u8], in_doubt: Option<String>) -> Result<Transacted, Error> {
    let rejected = |code: &str, message: String| Error::Refused { code: code.to_owned(), message };
    let (index, answer) = match OnceAnswer::decode(answer) {
        Ok(OnceAnswer::Done(answer)) => (index, answer),
        Ok(OnceAnswer::Before { index, answer }) => (index, answer),
        Ok(OnceAnswer::Full) => {
            let why = "the cluster stores too many recent results; retry in a moment";
            return Err(in_doubt.map_or_else(|| rejected("busy", why.to_owned()), Error::Unknown));
        }
        other => return Err(Error::Unknown(format!("unexpected result {other:?}"))),
    };
    match TransactionAnswer::decode(&answer) {
        Ok(TransactionAnswer::Done { held, outcomes }) => {
            Ok(Transacted { index, succeeded: held, outcomes })
        }
        Ok(TransactionAnswer::Invalid(rule)) => Err(rejected("too_large", rule.to_string())),
        other => Err(Error::Unknown(format!("unexpected result {other:?}"))),
    }
}

/// Restarts the TTL of `key` if the entry `index` wrote its value.
pub(crate) fn renewal(key: Bytes, index: u64, ttl: Duration) -> Transaction {
    Transaction {
        compare: vec![Compare::Modified { key: key.clone(), index }],
        then: vec![Operation::Renew { key, ttl_ms: millis(ttl) }],
        otherwise: Vec::new(),
    }
}

/// Rounds up, so that a key never expires early.
pub(crate) fn millis(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// A unique number, not a secret. Like the standard library's hash maps, it panics if the system has no randomness.
pub(crate) fn random() -> u64 {
    clock::random_u64().expect("the system provides random numbers")
}
