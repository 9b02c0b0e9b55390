//! Progress. After all faults end, the cluster serves its clients and its replicas converge within
//! a bounded number of election timeouts (Raft 5.6). A stalled run reports what each node is
//! waiting for.

use super::{Verdict, Violation};
use holdfast_consensus::Micros;

/// The name of this property.
pub const PROPERTY: &str = "progress";
/// Limit on the time without an acknowledgement, in maximum election timeouts.
pub const SILENT_TIMEOUTS: u64 = 60;
/// Election timeouts that converging may take once the clients are done.
pub const CONVERGE_TIMEOUTS: u64 = 100;

/// Watches the time since the last progress, while everything is healed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    since: Option<Micros>,
    longest: Micros,
}

impl Progress {
    /// Records progress, or the end of all faults.
    pub fn moved(&mut self, now: Micros) {
        self.longest = self.longest.max(self.waited(now));
        self.since = Some(now);
    }

    /// Returns the longest time without progress since the last [`Progress::forget`].
    #[must_use]
    pub const fn longest(&self) -> Micros {
        self.longest
    }

    /// Returns the time since the last progress.
    pub(crate) fn waited(&self, now: Micros) -> Micros {
        self.since.map_or(0, |since| now.saturating_sub(since))
    }

    /// Resets the longest time.
    pub fn forget(&mut self) {
        self.longest = 0;
    }

    /// Suspends the check because a fault was injected.
    pub fn excused(&mut self) {
        self.since = None;
    }

    /// Checks the time since the last progress.
    ///
    /// # Errors
    /// More than `timeouts` election timeouts have passed.
    pub fn check(
        &self,
        now: Micros,
        timeout: Micros,
        timeouts: u64,
        describe_state: impl FnOnce() -> String,
    ) -> Verdict {
        let Some(since) = self.since else { return Ok(()) };
        if now.saturating_sub(since) <= timeout * timeouts {
            return Ok(());
        }
        Err(Violation::new(
            PROPERTY,
            format!(
                "no progress for {timeouts} election timeouts after the faults ended; {}",
                describe_state()
            ),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_is_detected_only_after_healing() {
        let mut progress = Progress::default();
        let check = |p: &Progress, now| p.check(now, 10, 5, || "n1".into());
        assert_eq!(check(&progress, 1_000_000), Ok(()));
        progress.moved(100);
        assert_eq!(check(&progress, 150), Ok(()));
        assert!(check(&progress, 151).is_err());
        progress.moved(140);
        assert_eq!(progress.longest(), 40);
        progress.forget();
        assert_eq!(progress.longest(), 0);
        progress.excused();
        assert_eq!(check(&progress, 151), Ok(()));
    }
}
