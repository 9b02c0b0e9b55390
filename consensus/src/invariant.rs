//! Invariants of the core: those of a single state (*basic*) and those across a step (*delta*).
//! They are cheap enough to check after every step of every test and simulation.

use crate::core::Core;
use crate::event::RoleKind;
use crate::types::{HardState, Index, LogId, Micros};
use std::fmt;

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant, a stable lower-case name.
    pub rule: &'static str,
    /// What was found.
    pub found: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.found)
    }
}

/// The watermarks of a core before a step.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Before {
    hard: HardState,
    commit: LogId,
    last: LogId,
    base: Index,
    role: RoleKind,
    next_seq: u64,
    done: u64,
    now: Micros,
}

impl Before {
    /// Takes the watermarks of a core.
    #[must_use]
    pub fn of(core: &Core) -> Self {
        Self {
            hard: core.hard(),
            commit: core.shared.commit_id(),
            last: core.last(),
            base: core.shared.log.base().index,
            role: core.role(),
            next_seq: core.shared.disk.next().0,
            done: core.shared.disk.done().0,
            now: core.shared.now,
        }
    }
}

struct Check(Vec<Violation>);

impl Check {
    fn that(&mut self, holds: bool, rule: &'static str, found: impl FnOnce() -> String) {
        if !holds {
            self.0.push(Violation { rule, found: found() });
        }
    }
}

/// Invariants of one state.
#[must_use]
pub fn basic(core: &Core) -> Vec<Violation> {
    let mut check = Check(Vec::new());
    let (base, last, commit) = (core.shared.log.base(), core.last(), core.commit());
    let hard = core.hard();
    check.that(base.index <= last.index && base.term <= last.term, "base-before-last", || {
        format!("base {base}, last {last}")
    });
    check.that(base.index <= commit && commit <= last.index, "commit-in-log", || {
        format!("base {base}, commit {commit}, last {last}")
    });
    check.that(core.durable().index <= last.index, "durable-in-log", || {
        format!("durable {}, last {last}", core.durable())
    });
    if core.shared.fenced {
        fenced(core, &mut check);
        return check.0;
    }
    check.that(last.term <= hard.term, "log-within-term", || {
        format!("last {last}, term {}", hard.term)
    });
    check.that(core.shared.disk.hard().term <= hard.term, "durable-term", || {
        format!("durable {:?}, memory {hard:?}", core.shared.disk.hard())
    });
    terms(core, &mut check);
    tail(core, &mut check);
    corruption(core, &mut check);
    configurations(core, &mut check);
    pending(core, &mut check);
    role(core, &mut check);
    check.0
}

/// A fenced member must be idle. Its term and last entry may be unknown, so they are not checked.
fn fenced(core: &Core, check: &mut Check) {
    let idle = core.role() == RoleKind::Follower && core.shared.disk.pending().is_empty();
    check.that(idle, "held-takes-no-part", || {
        format!("{:?}, writes {:?}", core.role(), core.shared.disk.pending())
    });
}

fn terms(core: &Core, check: &mut Check) {
    let log = &core.shared.log;
    let runs = log.terms();
    let ascending = runs.windows(2).all(|w| w[0].term < w[1].term && w[0].index < w[1].index);
    check.that(ascending, "terms-sorted", || format!("{runs:?}"));
    let first = log.base().index.next();
    let starts = match runs.first() {
        // A corrupt entry of unknown identity does not start a run.
        Some(run) => {
            let unknown = (first.0..run.index.0).all(|index| log.is_term_unknown(Index(index)));
            unknown && run.index >= first && run.term >= log.base().term
        }
        None => log.last() == log.base(),
    };
    check.that(starts, "terms-cover-the-log", || format!("{runs:?}, base {}", log.base()));
    let ends = runs.last().is_none_or(|run| run.term == log.last().term);
    check.that(ends, "terms-end-at-last", || format!("{runs:?}, last {}", log.last()));
}

fn tail(core: &Core, check: &mut Check) {
    let log = &core.shared.log;
    let tail = log.tail();
    let ends = tail.last_entry().is_none_or(|e| e.id == log.last());
    check.that(ends, "tail-ends-at-last", || format!("{:?}", tail.last_entry().map(|e| e.id)));
    // Entries that are not durable must be cached. There is no other source for the state machine,
    // the followers or a reopened log. The base is not a stored entry.
    let needed = core.durable_last().index.max(log.base().index).next();
    check.that(log.cached_from() <= needed, "undurable-entries-cached", || {
        format!("cached from {}, durable {}", log.cached_from(), core.durable_last())
    });
}

/// A member with a corrupt entry neither campaigns nor acknowledges that entry.
fn corruption(core: &Core, check: &mut Check) {
    let (corrupt, log) = (core.corrupt_entries(), &core.shared.log);
    let ascending = corrupt.windows(2).all(|w| w[0].index < w[1].index);
    let within = corrupt.iter().all(|h| h.index > log.base().index && h.index <= core.last().index);
    check.that(ascending && within, "holes-within-log", || format!("{corrupt:?}, {}", core.last()));
    check.that(log.id_at(core.last().index).is_some(), "end-of-log-known", || {
        format!("{corrupt:?}, last {}", core.last())
    });
    let Some(first) = log.first_corrupt() else { return };
    let campaigns_or_leads = core.role() != RoleKind::Follower;
    check.that(!campaigns_or_leads, "damaged-member-never-stands", || {
        format!("{:?}, {first}", core.role())
    });
    check.that(core.durable().index < first, "damaged-entry-not-acknowledged", || {
        format!("durable {}, damaged {first}", core.durable())
    });
}

fn configurations(core: &Core, check: &mut Check) {
    let all = core.shared.log.memberships();
    let ascending = all.windows(2).all(|w| w[0].0 < w[1].0);
    let within = all.last().is_none_or(|(index, _)| *index <= core.last().index);
    check.that(ascending && within, "configurations-sorted", || format!("{all:?}"));
}

fn pending(core: &Core, check: &mut Check) {
    let disk = &core.shared.disk;
    let list = disk.pending();
    let ascending = list.iter().zip(list.iter().skip(1)).all(|(a, b)| a.seq < b.seq);
    let above = list.front().is_none_or(|p| p.seq > disk.done());
    let below = list.back().is_none_or(|p| p.seq < disk.next());
    check.that(ascending && above && below, "writes-in-order", || {
        format!("done {}, next {}, {list:?}", disk.done(), disk.next())
    });
    let within = list.iter().filter_map(|p| p.end).all(|end| end.index <= core.last().index);
    check.that(within, "writes-within-log", || format!("last {}, {list:?}", core.last()));
}

fn role(core: &Core, check: &mut Check) {
    let me = core.member();
    let kind = core.role();
    let leads = kind == RoleKind::Leader;
    check.that(leads == (core.leader() == Some(me)), "leader-knows-itself", || {
        format!("{kind:?}, leader {:?}", core.leader())
    });
    let campaigns_or_leads = matches!(kind, RoleKind::Candidate | RoleKind::Leader);
    check.that(
        !campaigns_or_leads || core.hard().voted_for == Some(me),
        "candidate-voted-for-itself",
        || format!("{kind:?}, {:?}", core.hard()),
    );
    check.that(!leads || core.shared.disk.hard() == core.hard(), "leader-durable-vote", || {
        format!("durable {:?}, memory {:?}", core.shared.disk.hard(), core.hard())
    });
    for found in core.peer_violations() {
        check.that(false, "peer-progress", || found);
    }
}

/// Invariants from one state to the next.
#[must_use]
pub fn delta(before: &Before, core: &Core) -> Vec<Violation> {
    let mut check = Check(Vec::new());
    let (old, new) = (before.hard, core.hard());
    check.that(new.term >= old.term, "term-never-falls", || format!("{old:?} to {new:?}"));
    let stable = new.term != old.term || old.voted_for.is_none() || old.voted_for == new.voted_for;
    check.that(stable, "one-vote-a-term", || format!("{old:?} to {new:?}"));
    check.that(core.commit() >= before.commit.index, "commit-never-falls", || {
        format!("{} to {}", before.commit, core.commit())
    });
    let kept = core.term_at(before.commit.index).is_none_or(|term| term == before.commit.term);
    check.that(kept, "committed-entry-stays", || {
        format!("{} became {:?}", before.commit, core.term_at(before.commit.index))
    });
    check.that(core.shared.log.base().index >= before.base, "base-never-falls", || {
        format!("{} to {}", before.base, core.shared.log.base())
    });
    let led = before.role == RoleKind::Leader && core.role() == RoleKind::Leader;
    let append_only = !led || new.term != old.term || {
        let same = core.term_at(before.last.index).is_none_or(|term| term == before.last.term);
        core.last().index >= before.last.index && same
    };
    check.that(append_only, "leader-append-only", || format!("{} to {}", before.last, core.last()));
    let disk = &core.shared.disk;
    check.that(
        disk.next().0 >= before.next_seq && disk.done().0 >= before.done,
        "sequence-never-falls",
        || format!("{} to {}, {} to {}", before.next_seq, disk.next(), before.done, disk.done()),
    );
    check.that(core.shared.now >= before.now, "time-never-falls", || {
        format!("{} to {}", before.now, core.shared.now)
    });
    check.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::CoreConfig;
    use crate::{Body, CorruptEntry, Entries, Entry, MemberId, Membership, Recovered, Seq, Term};

    /// A follower of term 2 with the entries 1.1, 1.2 and 2.3, after a change of its stored state.
    fn follower(change: impl FnOnce(&mut Recovered)) -> Core {
        let mut stored = Recovered {
            hard: HardState { term: Term(2), voted_for: Some(MemberId(2)) },
            first: Index(1),
            last: LogId::new(2, 3),
            terms: vec![LogId::new(1, 1), LogId::new(2, 3)],
            memberships: vec![(Index(1), Membership::default())],
            commit: Index(1),
            ..Recovered::default()
        };
        change(&mut stored);
        Core::new(CoreConfig::new(MemberId(1)), 0, stored, 10)
    }

    fn broken(damage: impl FnOnce(&mut Core)) -> Core {
        let mut core = follower(|_| ());
        damage(&mut core);
        core
    }

    fn fourth(term: u64) -> Entries {
        Entries::new(vec![Entry { id: LogId::new(term, 4), time: 0, body: Body::Blank }]).unwrap()
    }

    fn write_fourth(core: &mut Core) {
        core.shared.disk.stage_append(fourth(2));
        core.shared.disk.flush(0);
    }

    fn corrupt(indexes: [u64; 2]) -> Core {
        let unknown = indexes.map(|index| CorruptEntry { index: Index(index), known: None });
        broken(|core| core.shared.log.set_corrupt_entries(unknown.into(), Index(9)))
    }

    fn rules(violations: &[Violation]) -> String {
        Vec::from_iter(violations.iter().map(|it| it.rule)).join(" ")
    }

    #[test]
    fn each_broken_state_violates_its_rule() {
        let durable_term = |core: &mut Core| {
            core.shared.disk.stage_hard(HardState { term: Term(3), voted_for: None });
            core.shared.disk.flush(0);
            core.shared.disk.completed(Seq(1), 0);
        };
        let fenced_writer = |core: &mut Core| {
            core.shared.fenced = true;
            write_fourth(core);
        };
        let configured_at =
            |at| follower(|it| it.memberships.push((Index(at), Membership::default())));
        for (core, expected) in [
            (follower(|_| ()), ""),
            (follower(|it| it.base.term = Term(3)), "base-before-last terms-cover-the-log"),
            (follower(|it| it.terms.insert(1, LogId::new(1, 2))), "terms-sorted"),
            (follower(|it| it.terms[1].index = Index(1)), "terms-sorted"),
            (follower(|it| _ = it.terms.remove(0)), "terms-cover-the-log"),
            (follower(|it| it.terms.clear()), "terms-cover-the-log end-of-log-known"),
            (follower(|it| _ = it.terms.pop()), "terms-end-at-last"),
            (configured_at(1), "configurations-sorted"),
            (configured_at(3), ""),
            (configured_at(4), "configurations-sorted"),
            (corrupt([2, 2]), "holes-within-log"),
            (corrupt([2, 4]), "holes-within-log"),
            (corrupt([2, 3]), "end-of-log-known"),
            (broken(|core| core.shared.log.truncate(Index(3))), "durable-in-log"),
            (broken(|core| core.shared.log.compact(Index(3))), "commit-in-log"),
            (broken(|core| core.shared.log.append(&fourth(3))), "log-within-term"),
            (
                broken(|core| core.shared.disk.stage_truncate(LogId::new(1, 2))),
                "undurable-entries-cached",
            ),
            (broken(durable_term), "durable-term"),
            (broken(write_fourth), "writes-within-log"),
            (broken(fenced_writer), "held-takes-no-part"),
            (broken(|core| core.shared.leader = Some(MemberId(1))), "leader-knows-itself"),
            (broken(Core::become_leader), "candidate-voted-for-itself"),
        ] {
            assert_eq!(rules(&basic(&core)), expected);
        }
    }

    #[test]
    fn each_step_backwards_violates_its_rule() {
        for (before, expected) in [
            (follower(|it| it.hard.voted_for = None), ""),
            (follower(|it| it.hard.voted_for = Some(MemberId(3))), "one-vote-a-term"),
            (follower(|it| it.hard.term = Term(3)), "term-never-falls"),
            (follower(|it| it.commit = Index(2)), "commit-never-falls"),
            (follower(|it| it.terms[0].term = Term(0)), "committed-entry-stays"),
            (broken(|core| core.shared.log.compact(Index(2))), "base-never-falls"),
            (broken(write_fourth), "sequence-never-falls"),
            (broken(|core| core.shared.now += 1), "time-never-falls"),
        ] {
            assert_eq!(rules(&delta(&Before::of(&before), &follower(|_| ()))), expected);
        }
        let leader = broken(Core::become_leader);
        let mut truncated = leader.clone();
        truncated.shared.log.truncate(Index(4));
        let violations = delta(&Before::of(&leader), &truncated);
        assert_eq!(violations[0].to_string(), "leader-append-only: t2.i4 to t2.i3");
    }
}
