//! Turns the replica's events into log lines and counters.

use crate::metrics::Metrics;
use crate::said::Said;
use holdfast_consensus::event::{Cut, Event, RoleKind};
use holdfast_consensus::{Index, MemberId, Membership};
use std::sync::atomic::Ordering;

/// The subject of the warning that nobody can lead: it lasts as long as that does.
pub(super) const NO_QUORUM: &str = "no quorum";

/// Reports an event. `names` is the configuration in force; `missed` says who is dialled in vain.
pub(super) fn report(
    event: &Event,
    names: &Membership,
    metrics: &Metrics,
    said: &Said,
    missed: &dyn Fn() -> String,
) {
    let name = |member: &MemberId| names.name_of(*member);
    match event {
        Event::Role { role, term } => {
            metrics.event("role_change");
            let word = role.as_str();
            // A node without a quorum asks again and again; the warning of whom it waits for,
            // about once a second, says it all.
            if *role == RoleKind::PreCandidate {
                tracing::debug!(role = word, term = term.0, "this node is {word}");
            } else {
                tracing::info!(role = word, term = term.0, "this node is {word}");
            }
        }
        Event::Leader { leader: Some(leader), term } => {
            tracing::info!(term = term.0, "the leader is {}", name(leader));
        }
        Event::Leader { leader: None, term } => {
            tracing::info!(term = term.0, "no leader is known");
        }
        Event::VoteGranted { to, term } => {
            tracing::debug!(term = term.0, "voted for {}", name(to));
        }
        Event::SteppedDown { term, why } => {
            metrics.event("stepped_down");
            tracing::warn!(term = term.0, "gave up leadership: {}", why.as_str());
        }
        Event::WaitingForQuorum { missing, since } => {
            let missing = missing.iter().map(name).collect::<Vec<_>>().join(", ");
            // Who is missing may change with each election.
            if said.is_due(NO_QUORUM, "") {
                let seconds = since / 1_000_000;
                tracing::warn!(seconds, "no quorum: waiting for {missing}{}", missed());
            }
        }
        Event::Truncated { from, last, why } => {
            metrics.event("truncated");
            tracing::info!("{}", cut(*from, *last, *why));
        }
        Event::Applied { skipped, .. } => {
            metrics.deduplicated.fetch_add(*skipped, Ordering::Relaxed);
        }
        Event::Dropped { reason } => metrics.dropped(reason),
        Event::Mark(mark) => metrics.count("holdfast_marks_total", "mark", mark),
        Event::Committed { .. } | Event::Durable { .. } | Event::Membership { .. } => {}
        other => storage(other, &name, metrics, said),
    }
}

/// What happens to log, store and snapshots. What can fail again and again is said ever more seldom.
fn storage(event: &Event, name: &dyn Fn(&MemberId) -> String, metrics: &Metrics, said: &Said) {
    match event {
        Event::Checkpointed { through } => {
            metrics.event("checkpoint");
            tracing::debug!("the store is durable through {through}");
        }
        Event::SnapshotTaken { last, bytes } => {
            metrics.event("snapshot_taken");
            tracing::info!(bytes, "took a snapshot at {last}");
        }
        Event::SnapshotFailed { why } => {
            metrics.event("snapshot_failed");
            if said.is_due("snapshot", "") {
                tracing::error!("a snapshot has failed: {why}; another one will be taken");
            }
        }
        Event::TransferBegan { .. } | Event::TransferEnded { .. } => {
            transfer(event, name, metrics, said);
        }
        Event::Installed { last } => {
            metrics.event("snapshot_installed");
            tracing::info!("installed a snapshot at {last}");
        }
        Event::Damaged { first, last, count } => {
            metrics.event("damaged");
            tracing::error!(
                "{} from other members: keep those running, and replace this disk soon",
                damaged(*first, *last, *count)
            );
        }
        Event::Repaired { count, left } => {
            metrics.event("repaired");
            metrics.repaired.fetch_add(*count as u64, Ordering::Relaxed);
            let what = if *count == 1 { "entry is" } else { "entries are" };
            tracing::warn!("{count} damaged {what} back; {left} left");
        }
        Event::Compacted { first } => {
            metrics.event("compacted");
            tracing::debug!("the log now begins at {first}");
        }
        Event::LogReopened { fault } => {
            metrics.event("log_reopened");
            tracing::error!("reopened the log after a fault: {fault}");
        }
        Event::StoreReopened { fault, applied } => {
            metrics.event("store_reopened");
            tracing::error!("reopened the store at {applied} after a fault: {fault}");
        }
        Event::Headroom { low: true } => {
            metrics.event("headroom_low");
            tracing::error!("the disk is full; free some space, this node goes on by itself");
        }
        Event::Headroom { low: false } => {
            metrics.event("headroom_back");
            tracing::info!("the disk has space again");
        }
        other => tracing::debug!("{other:?}"),
    }
}

/// A snapshot on its way. A member without space for it asks for it all the time.
fn transfer(event: &Event, name: &dyn Fn(&MemberId) -> String, metrics: &Metrics, said: &Said) {
    let (kind, text) = match event {
        Event::TransferBegan { peer, sending: true, .. } => {
            ("transfer_began", format!("sending a snapshot to {}", name(peer)))
        }
        Event::TransferBegan { peer, .. } => {
            ("transfer_began", format!("receiving a snapshot from {}", name(peer)))
        }
        Event::TransferEnded { peer, ok, .. } => (
            if *ok { "transfer_done" } else { "transfer_failed" },
            format!("snapshot transfer with {} {}", name(peer), outcome(*ok)),
        ),
        _ => return,
    };
    metrics.event(kind);
    if said.is_due(&text, "") {
        tracing::info!("{text}");
    }
}

/// What does not verify, for people.
fn damaged(first: Index, last: Index, count: usize) -> String {
    match count {
        1 => format!("entry {first} of the log does not verify; fetching it"),
        _ => format!("{count} entries of the log, {first} to {last}, do not verify; fetching them"),
    }
}

/// What became of a suffix of the log, for people.
fn cut(from: Index, last: Index, why: Cut) -> String {
    let what = match from == last {
        true => format!("entry {from}"),
        false => format!("entries {from} to {last}"),
    };
    match why {
        Cut::Replaced => format!("cut {what}, which another leader replaced"),
        Cut::Snapshot => format!("cut {what}, which a snapshot replaced"),
        Cut::NoSpace => format!(
            "gave up {what}, which found no space on the disk; nobody was told that they are durable here, and \
             they come again if others hold them"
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
    fn a_cut_says_who_or_what_took_the_entries() {
        let words = |why| cut(Index(6), Index(8), why);
        assert_eq!(words(Cut::Replaced), "cut entries i6 to i8, which another leader replaced");
        assert!(words(Cut::Snapshot).contains("a snapshot replaced"));
        let space = words(Cut::NoSpace);
        assert!(space.contains("found no space") && !space.contains("replaced"), "{space}");
        assert!(cut(Index(6), Index(6), Cut::Replaced).starts_with("cut entry i6,"));
    }

    #[test]
    fn one_entry_is_one_entry() {
        assert!(damaged(Index(6), Index(6), 1).starts_with("entry i6 of the log does not"));
        assert!(damaged(Index(6), Index(9), 2).starts_with("2 entries of the log, i6 to i9, do"));
    }
}
