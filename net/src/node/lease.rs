//! Follows the rule for lease reads: what this member promises leaders, and what is written down of it first.

use super::Node;
use super::Phase;
use super::rules::Rules;
use holdfast_consensus::Micros;
use holdfast_log::disk::Disk;
use holdfast_log::promise;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Pause between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Promises of an older, longer kind are over after this: no promise is longer, and the core loop has heard of the
/// change long before.
const OVER: Duration = Duration::from_secs(20);

/// What stands on the disk, and what the replica was told.
struct Promised {
    written: Micros,
    told: Micros,
    since: Instant,
}

impl Promised {
    /// Follows the rule. What the replica is to promise from now on, if that is something else than before.
    ///
    /// Keeps: no promise outlasts the one that stands on the disk.
    fn follow<D: Disk>(&mut self, disk: &D, wanted: Micros) -> std::io::Result<Option<Micros>> {
        if wanted > self.written {
            promise::note(disk, wanted)?;
            self.written = wanted;
        }
        if wanted != self.told {
            (self.told, self.since) = (wanted, Instant::now());
            return Ok(Some(wanted));
        }
        if wanted < self.written && self.since.elapsed() >= OVER {
            promise::note(disk, wanted)?;
            self.written = wanted;
        }
        Ok(None)
    }
}

/// Runs until the node stops.
pub(super) async fn run<D: Disk>(node: Arc<Node>, disk: D) {
    let written = promise::longest(&disk);
    let mut promised = Promised { written, told: 0, since: Instant::now() };
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if matches!(node.published().phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        // Not a byte of a held member changes.
        let runs = node.published().replica.as_ref().is_some_and(|replica| replica.held.is_none());
        let Some(view) = node.view().cloned().filter(|_| runs) else { continue };
        let disk = disk.clone();
        let looked = tokio::task::spawn_blocking(move || {
            // A closed store is opened again, and looked at next time.
            let wanted = Rules::read(&view).map_or(promised.told, |rules| rules.lease());
            let change = promised.follow(&disk, wanted);
            (promised, change)
        });
        let Ok((next, change)) = looked.await else { return };
        promised = next;
        match change {
            Ok(Some(length)) if !node.host.primary.grant_leases(length) => return,
            Ok(_) => {}
            Err(e) => tracing::warn!(
                "failed to persist the lease duration, so this member grants no lease: {e}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_log::MemDisk;

    #[test]
    fn what_is_promised_stands_on_the_disk_before_and_until_it_is_over() {
        let disk = MemDisk::new();
        let mut promised = Promised { written: 0, told: 0, since: Instant::now() };
        let mut follow = |wanted, at: Option<Instant>| {
            promised.since = at.unwrap_or(promised.since);
            (promised.follow(&disk, wanted).unwrap(), promise::longest(&disk))
        };
        assert_eq!(follow(0, None), (None, 0), "nothing is written for who wants nothing");
        assert_eq!(follow(200_000, None), (Some(200_000), 200_000));
        assert_eq!(follow(0, None), (Some(0), 200_000), "some of these may still hold");
        assert_eq!(follow(0, None), (None, 200_000));
        assert_eq!(follow(0, Instant::now().checked_sub(OVER)), (None, 0));
        disk.set_fuse(Some(0));
        assert!(promised.follow(&disk, 300_000).is_err());
        assert_eq!(promised.told, 0, "nothing is promised that is not written down");
    }
}
