//! When a lock holder must renew, and when it must stop. This module reads no clock and does no
//! I/O.
//!
//! Invariant (the holder stops first): the cluster keeps a lock for at least its TTL after it
//! applied a request, and it applies a request only after the holder sent it. The holder counts
//! from the time it *sent* the newest confirmed request, and stops before the TTL has passed.

use std::time::Duration;

/// Pause after a failed renewal.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The holder's view of a lock. All times are readings of one monotonic clock.
#[derive(Copy, Clone, Debug)]
pub struct Lease {
    ttl: Duration,
    /// When the newest confirmed request was sent.
    confirmed: Duration,
    next_attempt: Duration,
}

/// What the holder must do next.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send a renewal. Earlier renewals stay in flight.
    Renew,
    Wait(Duration),
    /// Stop using the lock.
    Expired,
}

impl Lease {
    /// The lease granted by a successful request that was sent at `sent`.
    #[must_use]
    pub fn new(ttl: Duration, sent: Duration) -> Self {
        Self { ttl, confirmed: sent, next_attempt: sent + ttl / 3 }
    }

    /// How long the cluster keeps the lock after a request.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// When the newest confirmed request was sent.
    #[must_use]
    pub fn confirmed(&self) -> Duration {
        self.confirmed
    }

    /// True if enough time is left to start work without renewing first.
    pub(crate) fn is_fresh(&self, now: Duration) -> bool {
        now < self.confirmed + self.ttl / 3
    }

    /// True while the holder may use the lock.
    #[must_use]
    pub fn is_valid(&self, now: Duration) -> bool {
        now < self.deadline()
    }

    /// When the holder must stop. The last fifth of the TTL is reserved for stopping the work.
    #[must_use]
    pub fn deadline(&self) -> Duration {
        self.confirmed + self.ttl * 4 / 5
    }

    /// How long the work may take to stop gracefully. The last twentieth of the TTL is reserved for
    /// killing it.
    #[must_use]
    pub fn grace(&self, now: Duration) -> Duration {
        (self.confirmed + self.ttl * 19 / 20).saturating_sub(now).min(self.ttl / 5)
    }

    pub(crate) fn step(&mut self, now: Duration) -> Step {
        if !self.is_valid(now) {
            return Step::Expired;
        }
        if now < self.next_attempt {
            return Step::Wait(self.next_attempt.min(self.deadline()) - now);
        }
        // Seven attempts fit before the deadline, so a few hung nodes cannot use up the time.
        self.next_attempt = now + self.ttl / 15;
        Step::Renew
    }

    /// Records that the renewal sent at `sent` succeeded. An expired lease stays expired.
    pub(crate) fn renewed(&mut self, sent: Duration, now: Duration) {
        if self.is_valid(now) && sent > self.confirmed {
            *self = Self::new(self.ttl, sent);
        }
    }

    /// Records that a renewal failed.
    pub(crate) fn failed(&mut self, now: Duration) {
        self.next_attempt = self.next_attempt.min(now + RETRY_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    #[test]
    fn unanswered_renewals_are_repeated_until_the_deadline() {
        let (mut lease, mut now, mut attempts) =
            (Lease::new(secs(15), secs(100)), secs(100), vec![]);
        loop {
            match lease.step(now) {
                Step::Renew => attempts.push(now.as_secs()),
                Step::Wait(time) => now += time,
                Step::Expired => break,
            }
        }
        assert_eq!(attempts, [105, 106, 107, 108, 109, 110, 111]);
        assert_eq!(now, secs(112));
        assert!(now + lease.grace(now) < secs(115), "the work ends before the lock does");
        assert_eq!(lease.grace(secs(115)), Duration::ZERO, "a paused holder gets no grace");
    }

    #[test]
    fn renewal_counts_from_its_send_time() {
        let mut lease = Lease::new(secs(15), secs(0));
        lease.renewed(secs(6), secs(11));
        lease.renewed(secs(5), secs(11));
        assert!(lease.is_valid(secs(17)) && !lease.is_valid(secs(18)));
        assert!(!lease.is_fresh(secs(11)));
        lease.renewed(secs(17), secs(18));
        assert_eq!(lease.step(secs(18)), Step::Expired);
    }

    #[test]
    fn failed_renewal_is_retried_soon_despite_long_ttl() {
        let mut lease = Lease::new(secs(3000), secs(0));
        assert_eq!(lease.step(secs(1000)), Step::Renew);
        lease.failed(secs(1001));
        assert_eq!(lease.step(secs(1001)), Step::Wait(RETRY_AFTER));
    }
}
