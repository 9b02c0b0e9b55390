//! Takes the leader away while clients write, and restarts it.

use super::load::{Figures, Load, Way};
use super::{Cluster, MEMBERS};
use crate::error::CompareError;
use rustix::process::Signal;
use std::thread::sleep;
use std::time::Duration;

/// Clients that write during a failover.
pub(crate) const CLIENTS: u64 = 64;
/// Their request timeout, on both sides. etcd holds a request that it forwarded to a lost leader for seconds after it
/// has a new one, so a long timeout would measure the client instead of the cluster.
const TIMEOUT: Duration = Duration::from_millis(200);

/// How the leader is lost.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// SIGKILL: the kernel closes its connections.
    Killed,
    /// SIGSTOP: its connections stay open and nothing responds, as when its machine fails.
    Silent,
    /// SIGTERM, and an immediate restart.
    Restarted,
}

impl Loss {
    pub(crate) const ALL: [Self; 3] = [Self::Killed, Self::Silent, Self::Restarted];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Killed => "leader killed",
            Self::Silent => "leader silent",
            Self::Restarted => "leader restarted",
        }
    }
}

impl Cluster {
    /// Writes for `seconds` before and after the loss, and twice as long after a silent one, which only timeouts can
    /// detect. The cluster is healthy again when this returns.
    pub(crate) fn lose_leader(
        &mut self,
        way: Way,
        loss: Loss,
        seconds: u64,
    ) -> Result<Figures, CompareError> {
        let leader = self.leader()?;
        let after = if loss == Loss::Silent { 2 * seconds } else { seconds };
        let load = Load { timeout: TIMEOUT, ..Load::writes(CLIENTS, seconds + after) };
        let generator = self.start_load(way, load, 0..MEMBERS)?;
        sleep(Duration::from_secs(seconds));
        self.members[usize::from(leader)].signal(match loss {
            Loss::Killed => Signal::KILL,
            Loss::Silent => Signal::STOP,
            Loss::Restarted => Signal::TERM,
        })?;
        if loss == Loss::Restarted {
            self.restart(leader)?;
        }
        let figures = generator.finish(|| Ok(()))?;
        if loss == Loss::Silent {
            self.members[usize::from(leader)].signal(Signal::KILL)?;
        }
        if loss != Loss::Restarted {
            self.restart(leader)?;
        }
        self.leader()?;
        if figures.longest_gap_ms > 950.0 * after as f64 {
            eprintln!(
                "warning: the gap may have outlasted the load ({way:?}); raise --loss-seconds"
            );
        }
        Ok(figures)
    }

    /// Waits for a member to exit, and starts it again.
    fn restart(&mut self, n: u16) -> Result<(), CompareError> {
        self.members[usize::from(n)].wait()?;
        self.members[usize::from(n)] = self.spawn(n)?;
        Ok(())
    }
}
