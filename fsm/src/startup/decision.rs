//! Decides what to do with the store at startup, from the verified log, snapshots and store.
//!
//! Each of the three can be missing, stale or corrupt. [`decide`] is a pure function that covers
//! every case. Matching a log to a trusted state is the same for every state machine, and is
//! implemented in [`holdfast_consensus::reconcile`].
//!
//! | log | store | action |
//! |---|---|---|
//! | empty | empty | start fresh |
//! | any | from another cluster or a newer build | reject |
//! | fenced, so it cannot be compared | any other | open read-only, if the store is readable |
//! | ends before the store's last entry | trusted | reject: the log was lost |
//! | has a different entry at that index | trusted | reject: they have different histories |
//! | conflicts with a snapshot that the store is ahead of | trusted | reject: one of them is foreign |
//! | conflicts with a snapshot, or ends before it | older than the snapshot | restore the snapshot: its install was interrupted |
//! | continues after the store's last entry | trusted | replay from there, without the snapshot |
//! | starts later, and a snapshot covers the gap | trusted or missing | restore the snapshot, then replay |
//! | starts later, and no snapshot covers the gap | trusted or missing | restore a peer's snapshot; reject without peers |
//! | is intact, and starts at 1 or after a snapshot | corrupt | set the store aside and rebuild it |
//! | any other | corrupt | keep the store until it has a successor; reject if none can arrive |
//! | any | unreadable | the same |

use holdfast_consensus::fault::{HasRemedy, REPLACEMENT, Remedy, StoreFault};
use holdfast_consensus::reconcile::{Mismatch, Next};
use holdfast_consensus::{Index, LogId, Recovered, Term};
use thiserror::Error;

/// What is known of the store before it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreFacts {
    /// There is none, or one that has applied nothing.
    Empty,
    /// It can be trusted and has applied up to here.
    Holds(LogId),
    /// It is internally inconsistent, so none of its content can be trusted.
    Untrusted(String),
    /// A read of its file failed.
    Unreadable(String),
    /// This node must not use or replace it. The text gives the cause and the remedy.
    Foreign(String),
}

/// What startup does with the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// The directory is new.
    Fresh,
    /// Replay the log from this index.
    Replay {
        /// The first entry that the store does not hold.
        from: Index,
    },
    /// Restore the store from this snapshot, then replay the log.
    Install {
        /// Last entry of the snapshot. One that a peer must send can be newer.
        snapshot: LogId,
    },
    /// The store is renamed, and an empty one rebuilt from snapshot and log.
    SetAside {
        /// Why it cannot be trusted.
        why: String,
    },
    /// The store stays in place, and is verified again until it passes or has a verified successor.
    Keep {
        /// Why it is not used.
        fault: StoreFault,
    },
    /// The log is fenced. The directory is opened read-only, and the unverified log is not compared
    /// with the store.
    Look {
        /// Why the log is fenced.
        fenced: String,
    },
    /// The node does not start.
    Refuse(Refused),
}

/// Why a start is rejected. The store was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refused {
    /// Evidence of a lost log.
    #[error("{}", Mismatch::StateAhead { state: *store, log: *log })]
    StoreAhead {
        /// Last entry applied.
        store: LogId,
        /// Last entry of the log.
        log: LogId,
    },
    /// Log and store come from different histories.
    #[error("{}", Mismatch::StateDiverged { state: *store, log: *log })]
    Diverged {
        /// Last entry applied.
        store: LogId,
        /// Term of the log's entry at that index.
        log: Term,
    },
    /// Store and snapshot come from different histories.
    #[error("{}", Mismatch::SnapshotDiverged { state: *store, snapshot: *snapshot })]
    SnapshotDiverged {
        /// Last entry applied.
        store: LogId,
        /// Last entry of the snapshot.
        snapshot: LogId,
    },
    /// Entries between the store and the start of the log are missing.
    #[error("{}", Mismatch::Gap { state: *store, first: *first })]
    Gap {
        /// Last entry applied; zero if none.
        store: Index,
        /// First entry of the log.
        first: Index,
    },
    /// The store is corrupt, and nothing is here to rebuild it from.
    #[error(
        "{why}; the log starts at {first} and no snapshot covers the earlier entries, so the \
         store cannot be rebuilt locally. The store was not changed. Use another member's \
         directory or a backup, or put the newest snapshot file back if there was one. {}",
        REPLACEMENT
    )]
    Unrepairable {
        /// What is wrong with the store.
        why: String,
        /// First entry of the log.
        first: Index,
    },
    /// A read of the store failed, and nothing is here to rebuild it from.
    #[error(
        "{why}; the snapshot and the log do not hold the whole state, so the store cannot be rebuilt \
         locally. The store was not changed, and may be intact. Check the disk, and try again"
    )]
    Unreadable {
        /// The read that failed.
        why: String,
    },
    /// The store is another cluster's or a newer build's.
    #[error("{0}")]
    Foreign(String),
}

impl HasRemedy for Refused {
    fn remedy(&self) -> Option<Remedy> {
        match self {
            Self::StoreAhead { .. }
            | Self::Diverged { .. }
            | Self::SnapshotDiverged { .. }
            | Self::Gap { .. }
            | Self::Unrepairable { .. } => Some(Remedy::Replace),
            Self::Unreadable { .. } | Self::Foreign(_) => None,
        }
    }
}

/// Decides what startup does with the store. This is a pure, total function.
#[must_use]
pub fn decide(log: &Recovered, store: &StoreFacts) -> Plan {
    let applied = match (store, &log.fenced) {
        (StoreFacts::Foreign(why), _) => return Plan::Refuse(Refused::Foreign(why.clone())),
        // The verified part of a fenced log may end anywhere, so it cannot be compared with the
        // store.
        (_, Some(why)) => return Plan::Look { fenced: why.clone() },
        (StoreFacts::Untrusted(why), None) => return rebuild(log, why),
        (StoreFacts::Unreadable(why), None) if !is_complete(log) => {
            return Plan::Refuse(Refused::Unreadable { why: why.clone() });
        }
        (StoreFacts::Unreadable(why), None) => return rebuild(log, why),
        (StoreFacts::Empty, None) => LogId::default(),
        (StoreFacts::Holds(last), None) => *last,
    };
    match log.reconcile(applied) {
        Ok(Next::Feed { .. }) if log.last.index == Index(0) => Plan::Fresh,
        Ok(Next::Feed { from }) => Plan::Replay { from },
        Ok(Next::Restore { snapshot }) => Plan::Install { snapshot },
        Err(mismatch) => Plan::Refuse(mismatch.into()),
    }
}

/// Like [`decide`], for a member that will run and can therefore get a snapshot from its peers.
pub(super) fn decide_online(log: &Recovered, store: &StoreFacts) -> Plan {
    let plan = decide(log, store);
    let can_be_replaced = log.fenced.is_none() && (log.has_peers() || is_covered(log));
    match (store, plan) {
        (_, Plan::Refuse(Refused::Gap { .. })) if log.has_peers() => {
            Plan::Install { snapshot: log.base }
        }
        (StoreFacts::Untrusted(why), _) if can_be_replaced && !is_complete(log) => {
            Plan::Keep { fault: StoreFault::Untrusted(why.clone()) }
        }
        (StoreFacts::Unreadable(why), _) if can_be_replaced => {
            Plan::Keep { fault: StoreFault::Unreadable { detail: why.clone() } }
        }
        (_, plan) => plan,
    }
}

/// [`decide`] or [`decide_online`].
pub(crate) type Decide = fn(&Recovered, &StoreFacts) -> Plan;

/// True if the local snapshot and log cover all entries.
fn is_covered(log: &Recovered) -> bool {
    log.snapshot.as_ref().map_or(Index(0), |meta| meta.last.index) >= log.base.index
}

/// True if the local snapshot and log are a verified successor of the store. Opening the log has read both.
fn is_complete(log: &Recovered) -> bool {
    is_covered(log) && log.corrupt.is_empty()
}

/// Plans the rebuild of a corrupt store.
fn rebuild(log: &Recovered, why: &str) -> Plan {
    let why = why.to_owned();
    if is_covered(log) {
        Plan::SetAside { why }
    } else {
        Plan::Refuse(Refused::Unrepairable { why, first: log.first })
    }
}

impl From<Mismatch> for Refused {
    fn from(mismatch: Mismatch) -> Self {
        match mismatch {
            Mismatch::StateAhead { state: store, log } => Self::StoreAhead { store, log },
            Mismatch::StateDiverged { state: store, log } => Self::Diverged { store, log },
            Mismatch::SnapshotDiverged { state: store, snapshot } => {
                Self::SnapshotDiverged { store, snapshot }
            }
            Mismatch::Gap { state: store, first } => Self::Gap { store, first },
            // Pass on the message of any mismatch that a later version of the core adds.
            other => Self::Foreign(other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::SnapshotMeta;
    use std::assert_matches;

    /// A log of entries `base+1..=last`, all of term 2 (the base of term 1).
    fn log(base: u64, last: u64, snapshot: Option<LogId>) -> Recovered {
        let base = if base == 0 { LogId::default() } else { LogId::new(1, base) };
        let first = base.index.next();
        let last = if last == base.index.0 { base } else { LogId::new(2, last) };
        let terms = if last == base { Vec::new() } else { vec![LogId::new(2, first.0)] };
        let snapshot = snapshot.map(|last| SnapshotMeta { last, ..SnapshotMeta::default() });
        Recovered { first, base, last, terms, snapshot, ..Recovered::default() }
    }

    fn applied_to(index: u64) -> StoreFacts {
        StoreFacts::Holds(LogId::new(2, index))
    }

    fn rejection(plan: Plan) -> Refused {
        match plan {
            Plan::Refuse(why) => why,
            other => panic!("{other:?} is not a rejection"),
        }
    }

    #[test]
    fn empty_log_and_store_start_fresh() {
        assert_eq!(decide(&log(0, 0, None), &StoreFacts::Empty), Plan::Fresh);
    }

    #[test]
    fn lost_store_is_rebuilt_from_complete_log() {
        let plan = decide(&log(0, 9, None), &StoreFacts::Empty);
        assert_eq!(plan, Plan::Replay { from: Index(1) });
    }

    #[test]
    fn store_within_log_replays_without_snapshot() {
        for snapshot in [None, Some(LogId::new(2, 4)), Some(LogId::new(2, 9))] {
            let plan = decide(&log(0, 9, snapshot), &applied_to(6));
            assert_eq!(plan, Plan::Replay { from: Index(7) }, "{snapshot:?}");
        }
        assert_eq!(decide(&log(0, 9, None), &applied_to(9)), Plan::Replay { from: Index(10) });
        let at_base = StoreFacts::Holds(LogId::new(1, 5));
        let plan = decide(&log(5, 9, Some(LogId::new(1, 5))), &at_base);
        assert_eq!(plan, Plan::Replay { from: Index(6) });
    }

    #[test]
    fn store_behind_compacted_log_restores_snapshot() {
        for store in [StoreFacts::Empty, StoreFacts::Holds(LogId::new(1, 3))] {
            let snapshot = LogId::new(1, 5);
            let plan = decide(&log(5, 9, Some(snapshot)), &store);
            assert_eq!(plan, Plan::Install { snapshot });
            let snapshot = LogId::new(2, 8);
            let plan = decide(&log(5, 9, Some(snapshot)), &store);
            assert_eq!(plan, Plan::Install { snapshot });
        }
    }

    #[test]
    fn interrupted_snapshot_install_is_resumed() {
        let snapshot = LogId::new(3, 20);
        let plan = decide(&log(0, 9, Some(snapshot)), &applied_to(6));
        assert_eq!(plan, Plan::Install { snapshot });
        let conflicting = LogId::new(3, 8);
        let plan = decide(&log(0, 9, Some(conflicting)), &applied_to(6));
        assert_eq!(plan, Plan::Install { snapshot: conflicting }, "a conflicting suffix");
    }

    #[test]
    fn snapshot_conflicting_with_store_is_rejected() {
        let (store, snapshot) = (LogId::new(2, 6), LogId::new(3, 5));
        let why = rejection(decide(&log(0, 9, Some(snapshot)), &applied_to(6)));
        assert_eq!(why, Refused::SnapshotDiverged { store, snapshot });
    }

    #[test]
    fn store_ahead_of_log_is_rejected() {
        for snapshot in [None, Some(LogId::new(2, 4)), Some(LogId::new(3, 20))] {
            let why = rejection(decide(&log(0, 9, snapshot), &applied_to(10)));
            let (store, log) = (LogId::new(2, 10), LogId::new(2, 9));
            assert_eq!(why, Refused::StoreAhead { store, log });
            let text = why.to_string();
            assert!(text.contains("t2.i10") && text.contains("t2.i9"), "both ends: {text}");
            assert!(text.contains("Put back the log") && !text.contains("new member"), "{text}");
        }
        let why = rejection(decide(&log(0, 0, None), &applied_to(1)));
        assert_matches!(why, Refused::StoreAhead { .. }, "the log is gone");
    }

    #[test]
    fn store_diverged_from_log_is_rejected() {
        let store = LogId::new(1, 6);
        let why = rejection(decide(&log(0, 9, None), &StoreFacts::Holds(store)));
        assert_eq!(why, Refused::Diverged { store, log: Term(2) });
    }

    #[test]
    fn fenced_log_opens_read_only_unless_store_is_foreign() {
        let fenced = Recovered { fenced: Some("no header".to_owned()), ..log(0, 9, None) };
        let untrusted = StoreFacts::Untrusted("torn".to_owned());
        // The verified part of the log may end anywhere, so it cannot be compared with the store.
        for store in [StoreFacts::Empty, applied_to(4), applied_to(40), untrusted] {
            assert_eq!(decide(&fenced, &store), Plan::Look { fenced: "no header".to_owned() });
        }
        let foreign = StoreFacts::Foreign("of another cluster".to_owned());
        assert_matches!(rejection(decide(&fenced, &foreign)), Refused::Foreign(_));
    }

    #[test]
    fn gap_without_snapshot_is_rejected() {
        for snapshot in [None, Some(LogId::new(1, 4))] {
            let why = rejection(decide(&log(5, 9, snapshot), &StoreFacts::Empty));
            assert_eq!(why, Refused::Gap { store: Index(0), first: Index(6) });
        }
    }

    #[test]
    fn unreadable_store_is_given_up_only_offline_and_for_a_complete_copy() {
        let unreadable = StoreFacts::Unreadable("EIO".to_owned());
        assert_matches!(decide_online(&log(0, 9, None), &unreadable), Plan::Keep { .. });
        assert_matches!(decide(&log(0, 9, None), &unreadable), Plan::SetAside { .. });
        let entry = holdfast_consensus::damage::CorruptEntry { index: Index(4), known: None };
        for incomplete in [log(5, 9, None), Recovered { corrupt: vec![entry], ..log(0, 9, None) }] {
            let why = rejection(decide(&incomplete, &unreadable));
            assert_eq!(why, Refused::Unreadable { why: "EIO".to_owned() });
        }
    }

    #[test]
    fn corrupt_store_is_set_aside_only_if_rebuildable() {
        let untrusted = StoreFacts::Untrusted("rot".to_owned());
        let aside = Plan::SetAside { why: "rot".to_owned() };
        assert_eq!(decide(&log(0, 9, None), &untrusted), aside);
        assert_eq!(decide(&log(5, 9, Some(LogId::new(2, 7))), &untrusted), aside);
        let why = rejection(decide(&log(5, 9, None), &untrusted));
        assert_eq!(why, Refused::Unrepairable { why: "rot".to_owned(), first: Index(6) });
    }

    #[test]
    fn only_a_running_member_with_peers_waits_for_a_snapshot() {
        let voter = |id| (holdfast_consensus::MemberId(id), format!("n{id}"));
        for store in [StoreFacts::Empty, StoreFacts::Untrusted("rot".to_owned())] {
            for size in 1..=3 {
                let members = holdfast_consensus::Membership::of_voters((1..=size).map(voter));
                let log = Recovered { memberships: vec![(Index(1), members)], ..log(5, 9, None) };
                assert_matches!(decide(&log, &store), Plan::Refuse(_));
                assert_eq!(matches!(decide_online(&log, &store), Plan::Refuse(_)), size == 1);
            }
        }
    }

    #[test]
    fn foreign_store_is_always_rejected() {
        let foreign = StoreFacts::Foreign("not mine".to_owned());
        for log in [log(0, 0, None), log(0, 9, None), log(5, 9, Some(LogId::new(2, 9)))] {
            assert_eq!(rejection(decide(&log, &foreign)), Refused::Foreign("not mine".to_owned()));
        }
    }

    /// For every small combination, a plan that is not a rejection can be executed.
    #[test]
    fn every_accepted_plan_is_executable() {
        let mut seen = [0usize; 5];
        for (base, last, at, snap) in combinations() {
            let snapshot = snap.map(|(term, index)| LogId::new(term, index));
            let log = log(base, last, snapshot);
            let store = if at == 0 { StoreFacts::Empty } else { applied_to(at) };
            let plan = decide(&log, &store);
            let case = format!("base {base} last {last} store {at} snapshot {snapshot:?}");
            match &plan {
                Plan::Fresh => assert_eq!((base, last, at), (0, 0, 0), "{case}"),
                Plan::Replay { from } => {
                    assert_eq!(from.0, at + 1, "{case}");
                    assert!(*from >= log.first && at <= last, "the log holds it: {case}");
                }
                Plan::Install { snapshot: used } => {
                    assert_eq!(Some(*used), snapshot, "{case}");
                    assert!(used.index.0 >= base && at <= last, "{case}");
                    assert!(used.index.0 > at, "the snapshot is newer than the store: {case}");
                }
                Plan::SetAside { .. } | Plan::Keep { .. } => {
                    panic!("a trusted store is never set aside: {case}")
                }
                Plan::Refuse(Refused::StoreAhead { .. }) => assert!(at > last, "{case}"),
                Plan::Refuse(Refused::SnapshotDiverged { snapshot: found, .. }) => {
                    assert!(found.index.0 <= at && at <= last, "{case}");
                }
                Plan::Refuse(_) => assert!(at <= base, "{case}"),
                Plan::Look { .. } => panic!("only a fenced log is opened read-only: {case}"),
            }
            seen[match plan {
                Plan::Fresh => 0,
                Plan::Replay { .. } => 1,
                Plan::Install { .. } => 2,
                Plan::SetAside { .. } | Plan::Keep { .. } | Plan::Look { .. } => 3,
                Plan::Refuse(_) => 4,
            }] += 1;
        }
        assert!(seen[0] > 0 && seen[1] > 0 && seen[2] > 0 && seen[4] > 0, "{seen:?}");
    }

    type Case = (u64, u64, u64, Option<(u64, u64)>);

    fn combinations() -> Vec<Case> {
        let mut all = Vec::new();
        for base in 0..4 {
            for last in base..6 {
                for at in 0..7 {
                    all.push((base, last, at, None));
                    for index in 1..8 {
                        all.extend([1, 2, 3].map(|term| (base, last, at, Some((term, index)))));
                    }
                }
            }
        }
        all
    }
}
