//! Turns the replica's events into log lines and counters.

use crate::host_core::HostCore;
use crate::log_limiter::LogLimiter;
use crate::metrics::Metrics;
use crate::metrics::labels::EventKind;
use holdfast_consensus::event::{Cut, Event, RoleKind};
use holdfast_consensus::{Index, MemberId, Membership};
use std::sync::atomic::Ordering;

/// The rate-limit key of the warning that there is no quorum.
pub(super) const NO_QUORUM: &str = "no quorum";

/// Reports an event. `names` is the configuration in force; `unreachable` lists the unreachable peers.
pub(super) fn report(
    event: &Event,
    names: &Membership,
    host: &HostCore,
    log_limiter: &LogLimiter,
    unreachable: &dyn Fn() -> String,
) {
    let metrics = &*host.metrics;
    let name = |member: &MemberId| names.name_of(*member);
    if let Some(kind) = kind(event) {
        metrics.event(kind);
    }
    record_corruption(event, metrics);
    if let Some(text) = describe_failure(event, log_limiter) {
        return tracing::error!("{text}");
    }
    match event {
        Event::Role { role, term } => {
            let word = role.as_str();
            // A node without a quorum repeats its pre-vote constantly. The "no quorum" warning
            // already reports that.
            if *role == RoleKind::PreCandidate {
                tracing::debug!(role = word, term = term.0, "this node is {word}");
            } else {
                tracing::info!(role = word, term = term.0, "this node is {word}");
            }
        }
        Event::Leader { leader: Some(leader), term } => {
            metrics.leader_changed();
            tracing::info!(term = term.0, "the leader is {}", name(leader));
        }
        Event::Leader { leader: None, term } => {
            tracing::info!(term = term.0, "no leader is known");
        }
        Event::VoteGranted { to, term } => {
            tracing::debug!(term = term.0, "voted for {}", name(to));
        }
        Event::SteppedDown { term, why } => {
            tracing::warn!(term = term.0, "gave up leadership: {}", why.as_str());
        }
        Event::WaitingForQuorum { missing, since } => {
            let missing = missing.iter().map(name).collect::<Vec<_>>().join(", ");
            // The text is not compared, because the missing members can change with each election.
            if log_limiter.is_due(NO_QUORUM, "") {
                let seconds = since / 1_000_000;
                tracing::warn!(seconds, "no quorum: waiting for {missing}{}", unreachable());
            }
        }
        Event::Truncated { from, last, why } => {
            tracing::info!("{}", describe_truncation(*from, *last, *why));
        }
        Event::Applied { skipped, .. } => {
            metrics.deduplicated.fetch_add(*skipped, Ordering::Relaxed);
        }
        Event::Dropped { reason } => metrics.dropped(reason),
        Event::Mark(mark) => metrics.count("holdfast_marks_total", "mark", mark),
        Event::Committed { .. } | Event::Durable { .. } | Event::Membership { .. } => {}
        other => log_storage_event(other, &name, metrics, log_limiter),
    }
}

/// Reports an event of an additional group: counts it, and logs it if an operator may have to know.
pub(crate) fn report_in(group: u64, event: &Event, host: &HostCore, log_limiter: &LogLimiter) {
    if let Some(kind) = kind(event) {
        host.metrics.group_event(group, kind);
    }
    record_corruption(event, &host.metrics);
    if let Some(text) = describe_failure(event, log_limiter) {
        return tracing::error!(group, "group {group}: {text}");
    }
    match event {
        Event::Role { role: RoleKind::Leader, term } => {
            tracing::info!(group, "leads group {group} in {term}")
        }
        Event::Repaired { count, left } => {
            tracing::warn!(group, "group {group}: corrupt entries repaired: {count}; {left} left");
        }
        Event::Headroom { low: false } => {
            tracing::info!(group, "group {group}: the disk has space again")
        }
        _ => {}
    }
}

/// The label under which an event is counted.
const fn kind(event: &Event) -> Option<&'static str> {
    let kind = match event {
        Event::Role { .. } => EventKind::RoleChange,
        Event::SteppedDown { .. } => EventKind::SteppedDown,
        Event::Truncated { .. } => EventKind::Truncated,
        Event::Checkpointed { .. } => EventKind::Checkpoint,
        Event::SnapshotTaken { .. } => EventKind::SnapshotTaken,
        Event::SnapshotFailed { .. } => EventKind::SnapshotFailed,
        Event::Installed { .. } => EventKind::SnapshotInstalled,
        Event::TransferBegan { .. } => EventKind::TransferBegan,
        Event::TransferEnded { ok: true, .. } => EventKind::TransferDone,
        Event::TransferEnded { ok: false, .. } => EventKind::TransferFailed,
        Event::Compacted { .. } => EventKind::Compacted,
        Event::Damaged { .. } => EventKind::Damaged,
        Event::Repaired { .. } => EventKind::Repaired,
        Event::LogReopened { .. } => EventKind::LogReopened,
        Event::StoreReopened { .. } => EventKind::StoreReopened,
        Event::Headroom { low: true } => EventKind::HeadroomLow,
        Event::Headroom { low: false } => EventKind::HeadroomBack,
        _ => return None,
    };
    Some(kind.label())
}

/// The error line for a storage failure. Repeated snapshot failures are logged with backoff.
fn describe_failure(event: &Event, log_limiter: &LogLimiter) -> Option<String> {
    Some(match event {
        Event::SnapshotFailed { why } if log_limiter.is_due("snapshot", "") => {
            format!("a snapshot failed and will be retried: {why}")
        }
        Event::Damaged { first, last, count } => format!(
            "{} from other members: keep those running, and replace this disk soon",
            describe_corruption(*first, *last, *count)
        ),
        Event::LogReopened { fault } => format!("reopened the log after a fault: {fault}"),
        Event::StoreReopened { fault, applied } => {
            format!("reopened the store at {applied} after a fault: {fault}")
        }
        Event::Headroom { low: true } => {
            "the disk is full; free some space and this node resumes automatically".to_owned()
        }
        _ => return None,
    })
}

/// Logs the events of the log, the store and snapshots that are not failures.
fn log_storage_event(
    event: &Event,
    name: &dyn Fn(&MemberId) -> String,
    metrics: &Metrics,
    log_limiter: &LogLimiter,
) {
    match event {
        Event::Checkpointed { through } => {
            tracing::debug!("the store is durable through {through}");
        }
        Event::SnapshotTaken { last, bytes } => {
            tracing::info!(bytes, "took a snapshot at {last}");
        }
        Event::TransferBegan { .. } | Event::TransferEnded { .. } => {
            log_transfer(event, name, log_limiter);
        }
        Event::Installed { last } => {
            tracing::info!("installed a snapshot at {last}");
        }
        Event::Repaired { count, left } => {
            metrics.repaired.fetch_add(*count as u64, Ordering::Relaxed);
            let what = if *count == 1 { "entry is" } else { "entries are" };
            tracing::warn!("{count} corrupt {what} repaired; {left} left");
        }
        Event::Compacted { first } => {
            tracing::debug!("the log now starts at {first}");
        }
        Event::Headroom { low: false } => {
            tracing::info!("the disk has space again");
        }
        other => tracing::debug!("{other:?}"),
    }
}

/// Logs a snapshot transfer with backoff, because a member without space retries constantly.
fn log_transfer(event: &Event, name: &dyn Fn(&MemberId) -> String, log_limiter: &LogLimiter) {
    let text = match event {
        Event::TransferBegan { peer, sending: true, .. } => {
            format!("sending a snapshot to {}", name(peer))
        }
        Event::TransferBegan { peer, .. } => {
            format!("receiving a snapshot from {}", name(peer))
        }
        Event::TransferEnded { peer, ok, .. } => {
            format!("snapshot transfer with {} {}", name(peer), outcome(*ok))
        }
        _ => return,
    };
    if log_limiter.is_due(&text, "") {
        tracing::info!("{text}");
    }
}

fn record_corruption(event: &Event, metrics: &Metrics) {
    if matches!(event, Event::Damaged { .. }) {
        metrics.found_corrupt("the log");
    }
}

/// Describes a range of corrupt entries.
fn describe_corruption(first: Index, last: Index, count: usize) -> String {
    match count {
        1 => format!("entry {first} of the log does not verify; fetching it"),
        _ => format!("{count} entries of the log, {first} to {last}, do not verify; fetching them"),
    }
}

/// Describes a log truncation and its cause.
fn describe_truncation(from: Index, last: Index, why: Cut) -> String {
    let what = match from == last {
        true => format!("entry {from}"),
        false => format!("entries {from} to {last}"),
    };
    match why {
        Cut::Replaced => format!("cut {what}, which another leader replaced"),
        Cut::Snapshot => format!("cut {what}, which a snapshot replaced"),
        Cut::NoSpace => format!(
            "dropped {what}, which found no space on the disk; they were never acknowledged, and \
             will be replicated again if another member has them"
        ),
    }
}

fn outcome(ok: bool) -> &'static str {
    if ok { "is complete" } else { "ended early" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_message_names_the_cause() {
        let words = |why| describe_truncation(Index(6), Index(8), why);
        assert_eq!(words(Cut::Replaced), "cut entries i6 to i8, which another leader replaced");
        assert!(words(Cut::Snapshot).contains("a snapshot replaced"));
        let space = words(Cut::NoSpace);
        assert!(space.contains("found no space") && !space.contains("replaced"), "{space}");
        assert!(
            describe_truncation(Index(6), Index(6), Cut::Replaced).starts_with("cut entry i6,")
        );
    }

    #[test]
    fn corruption_message_uses_singular_and_plural() {
        assert!(
            describe_corruption(Index(6), Index(6), 1).starts_with("entry i6 of the log does not")
        );
        assert!(
            describe_corruption(Index(6), Index(9), 2)
                .starts_with("2 entries of the log, i6 to i9, do")
        );
    }
}
