//! Waits until the background work of an earlier load has ended, so that it does not slow the next one.

use super::Cluster;
use crate::error::CompareError;
use crate::usage;
use std::thread::sleep;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(1);
/// A cluster is idle if its three members together use at most this much CPU time in one window.
const IDLE_CPU: Duration = Duration::from_millis(80);

/// Waits until every cluster is idle. After `limit` it prints a warning and returns.
pub(crate) fn settle(clusters: &[Cluster], limit: Duration) -> Result<(), CompareError> {
    if limit.is_zero() {
        return Ok(());
    }
    let cpu = || clusters.iter().map(|it| usage::cpu(&it.pids())).collect::<Result<Vec<_>, _>>();
    let (deadline, mut before) = (Instant::now() + limit, cpu()?);
    loop {
        sleep(WINDOW);
        let after = cpu()?;
        let used = after.iter().zip(&before).map(|(after, before)| after.saturating_sub(*before));
        let Some((used, cluster)) = used.zip(clusters).find(|(used, _)| *used > IDLE_CPU) else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            let (name, percent) = (cluster.side().name(), 100.0 * used.div_duration_f64(WINDOW));
            eprintln!("warning: {name} still uses {percent:.0} % of a core after {limit:?}");
            return Ok(());
        }
        before = after;
    }
}
