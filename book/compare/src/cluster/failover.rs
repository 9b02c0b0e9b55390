//! Takes the leader away while clients write, and restarts it.

use super::load::{Load, Sample, Way};
use super::{Cluster, MEMBERS};
use crate::error::CompareError;
use crate::usage::Footprint;
use rustix::process::Signal;
use std::thread::sleep;
use std::time::Duration;

/// Clients that write during a failover.
const CLIENTS: u64 = 64;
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
            Self::Killed => "the leader is killed (`kill -9`)",
            Self::Silent => "the leader falls silent (`SIGSTOP`)",
            Self::Restarted => "the leader is restarted gracefully",
        }
    }
}

impl Cluster {
    /// Loses the leader after a second of writes. The cluster is healthy again when this returns.
    pub(crate) fn lose_leader(&mut self, way: Way, loss: Loss) -> Result<Sample, CompareError> {
        let leader = self.leader()?;
        let (signal, after) = match loss {
            Loss::Killed => (Signal::KILL, 4),
            Loss::Silent => (Signal::STOP, 5),
            Loss::Restarted => (Signal::TERM, 2),
        };
        let load = Load { timeout: TIMEOUT, ..Load::writes(CLIENTS, 1 + after) };
        let mut generator = self.start_load(way, load, 0..MEMBERS)?;
        sleep(Duration::from_secs(1));
        self.signal(leader, signal)?;
        if loss == Loss::Restarted {
            self.restart(leader)?;
        }
        let figures = generator.finish(|| Ok(()))?;
        if loss == Loss::Silent {
            self.signal(leader, Signal::KILL)?;
        }
        if loss != Loss::Restarted {
            self.restart(leader)?;
        }
        self.leader()?;
        if figures.longest_gap_ms > 950.0 * after as f64 {
            let why = "the gap may have outlasted the load";
            return Err(CompareError::peer(self.side.name(), "fail over", why));
        }
        Ok(Sample { figures, cpu: Duration::ZERO, peak: Footprint::default(), disk_mib: 0.0 })
    }
}
