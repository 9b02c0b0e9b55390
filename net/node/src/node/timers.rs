//! Describes the disks and links that are too slow for the election timeouts.

use super::Node;
use holdfast_consensus::Micros;
use holdfast_host::Published;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A group's log writes no longer describe the disk once another group has written this much later.
const OUTDATED_AFTER: Micros = 5_000_000;

impl Node {
    /// The cause and the remedy, if the log writes or round trips of any group outlast `election_min_ms`.
    pub(super) fn short_timers(&self) -> Option<String> {
        let others = self.groups().handles().into_values().map(|handle| handle.state.get());
        let groups = Vec::from_iter(others.chain([self.published()]));
        let disk = slow_disk(&groups);
        let links = slow_links(&groups);
        if disk.is_none() && links.is_empty() {
            return None;
        }
        let disk = disk.map(|took| format!("its log writes take at least {} ms", took / 1000));
        let links = links.iter().map(|(name, took)| {
            format!("its round trips to {name} take at least {} ms", took / 1000)
        });
        let causes = Vec::from_iter(disk.into_iter().chain(links)).join(", and ");
        // Each node measures other times, but all need the same setting. So no alarm names a value of its own.
        Some(format!(
            "{causes}, which exceeds election_min_ms ({}), so an election may need several attempts. Repair what is \
             slow, or raise election_min_ms on all members to ten times the longest time in these alarms",
            self.config.timing.election_min_ms
        ))
    }
}

/// The slowest log write that any group has measured. The groups share the disk, so an idle one does not keep the alarm.
fn slow_disk(groups: &[Arc<Published>]) -> Option<Micros> {
    let latest = groups.iter().map(|group| group.written_at).max()?;
    let measured = |group: &Arc<Published>| {
        group.slow_disk.filter(|took| latest <= group.written_at + took + OUTDATED_AFTER)
    };
    groups.iter().filter_map(measured).max()
}

/// The slowest round trip that any group has measured, by the name of the peer.
fn slow_links(groups: &[Arc<Published>]) -> BTreeMap<String, Micros> {
    let mut slowest = BTreeMap::new();
    for group in groups {
        let Some(replica) = &group.replica else { continue };
        for (peer, took) in &group.slow_links {
            let known = slowest.entry(replica.membership.name_of(*peer)).or_insert(*took);
            *known = (*known).max(*took);
        }
    }
    slowest
}
