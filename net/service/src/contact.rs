//! Ends the calls at a member that has lost contact with its cluster, so that their clients move to another.
//!
//! A member is in contact while its read barriers succeed. They fail if it is partitioned, knows no leader, or cannot
//! apply entries. They still succeed while commits are slow on all members, when moving would not help.

use crate::{Context, Service};
use holdfast_consensus::MemberId;
use holdfast_env::sleep;
use holdfast_host::clock;
use holdfast_node::condition::{Admission, admission};
use holdfast_node::error::Error;
use holdfast_node::store::newest_view;
use std::time::{Duration, Instant};

/// How long a renewal tolerates lost contact, at least. etcd's Go client renews a lease of 5 s after about 2 s, and
/// takes another 0.5 s to move.
pub const RENEWAL_CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a stream. It outlasts an election, because some clients never reopen a stream.
const STREAM_CONTACT_TIMEOUT: Duration = Duration::from_secs(4);
/// A renewal tolerates lost contact for this fraction of its TTL.
const TTL_DIVISOR: u32 = 5;
/// Keeps a rounded timer from firing before the time that it waits for.
const TIMER_SLACK: Duration = Duration::from_millis(1);

impl Service {
    /// How this member treats a request that arrives now.
    pub fn admission(&self) -> Admission {
        admission(&self.node)
    }

    /// How long a stream tolerates lost contact.
    pub fn stream_contact_timeout(&self) -> Duration {
        STREAM_CONTACT_TIMEOUT
            .max(Duration::from_millis(2 * self.node.config().timing.election_max_ms))
    }

    /// True if this member has been without a leader for longer than an election takes. `opened` is when the call began.
    pub fn has_lost_leader(&self, opened: Instant) -> bool {
        self.leader().1 == MemberId::default()
            && self.silence(opened) >= self.stream_contact_timeout()
    }

    /// The time since the last contact, or since `begun` if this process has had none.
    fn silence(&self, begun: Instant) -> Duration {
        self.node.age().unwrap_or_else(|| clock::since(begun))
    }

    /// Completes once this member has had no contact for `contact_timeout`, and no sooner than a quarter of that from now.
    /// A dispute counts as a loss of contact. Otherwise it never completes on the only member of a cluster, whose clients have nowhere to move.
    pub async fn contact_lost(&self, contact_timeout: Duration) -> Error {
        let begun = clock::instant();
        loop {
            if let Some(why) = self.node.dispute() {
                return Error::unavailable(why);
            }
            let silence = self.silence(begun);
            if silence < contact_timeout / 2 {
                sleep(contact_timeout / 2 - silence + TIMER_SLACK).await;
                continue;
            }
            let within = contact_timeout.saturating_sub(silence).max(contact_timeout / 4);
            let (until, ms) = (clock::instant() + within, u64::try_from(within.as_millis()).ok());
            let Err(why) = Box::pin(newest_view(&self.node, ms)).await else { continue };
            // The barrier may have failed early, and another one may still succeed.
            sleep(clock::until(until) + TIMER_SLACK).await;
            if self.silence(begun) >= contact_timeout && self.has_other_members() {
                let why = why.message;
                return Error::unavailable(format!(
                    "this node has lost contact with its cluster ({why}); use another node"
                ));
            }
        }
    }

    fn has_other_members(&self) -> bool {
        let published = self.node.published();
        published.replica.as_ref().is_some_and(|replica| replica.membership.members().len() > 1)
    }

    /// Runs `work`, unless contact is lost first.
    pub async fn while_in_contact<T, E: From<Error>>(
        &self,
        contact_timeout: Duration,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        tokio::select! {
            biased;
            result = work => result,
            // Boxed on the first poll, so that work which is ready at once pays nothing for it.
            why = async { Box::pin(self.contact_lost(contact_timeout)).await } => Err(why.into()),
        }
    }

    /// Runs a renewal, but gives up while its client still has time to renew at another member. `ttl` is awaited only
    /// if contact is lost.
    pub(crate) async fn renewing<T, E: From<Error>>(
        &self,
        ttl: impl Future<Output = Duration>,
        renewal: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let lost = async {
            let why = self.contact_lost(RENEWAL_CONTACT_TIMEOUT).await;
            match (ttl.await / TTL_DIVISOR).min(self.stream_contact_timeout()) {
                contact_timeout if contact_timeout > RENEWAL_CONTACT_TIMEOUT => {
                    self.contact_lost(contact_timeout).await
                }
                _ => why,
            }
        };
        tokio::select! {
            biased;
            result = renewal => result,
            why = lost => Err(Error { may_commit: Some(true), ..why }.into()),
        }
    }

    /// The same for a single request, whose caller may have chosen its own timeout instead.
    pub(crate) async fn renewing_once<T>(
        &self,
        cx: &Context,
        ttl_ms: u64,
        renewal: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        match cx.timeout_ms() {
            Some(_) => renewal.await,
            None => self.renewing(async { Duration::from_millis(ttl_ms) }, renewal).await,
        }
    }
}
