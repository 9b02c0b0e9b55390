//! Exhaustive search in a small scope: every schedule of a few members, terms, entries and faults,
//! on the shipped core.
//!
//! Breadth first from a formed cluster, so that the first violation has a shortest path. A state is
//! the cores with what their disks hold and what is on its way there, the messages in flight as a
//! set, and the history that the properties are judged by. Every state is held to election safety,
//! log matching, leader completeness, commit safety, durability on a majority of disks, the core's
//! own invariants, and to promises backed by a disk.
//!
//! **What may happen, in any order:** a message in flight arrives (whatever was sent before it), or
//! never does; a message is held back until it is out of date and arrives then, or arrives twice;
//! an election timeout passes at any moment; a leader hears nobody until it gives up;
//! a heartbeat is due; a command or a read comes to a leader; the oldest write of a member becomes
//! durable; a member dies after any number of its writes became durable and starts from its disk;
//! a write fails and the log is reopened. [`Bounds`] says how often.
//!
//! **What never happens:** damaged disks. A batch is written whole or not at all. Stickiness ends
//! with a member's own election timeout, never before it. Equal messages in flight are one. A
//! message that would change nothing where it goes is taken out of flight, unless it is one of
//! those that are held back.
//!
//! **Where members come and go** ([`Changes`]) a leader is also asked to add, promote, remove and
//! replace members and to hand over, and members give up committed entries for a snapshot. The
//! search begins where the first member leads. Four things keep it small:
//!
//! - An answer arrives at once. One that stays in flight counts as a loss.
//! - A write is durable at once, or the member dies before it is.
//! - Whoever asks whether it could win hears everybody who says yes, or nobody.
//! - Any message may be lost for nothing, so a state is passed over that was seen with the same
//!   messages in flight and more.
//!
//! In return each state is held to the next election as well, before anybody begins it: nobody whom
//! a quorum would vote for lacks what is committed, and there is somebody whom one would vote for.
//!
//! **Why it is fast:** what a member does depends on its own state and input alone. Both are
//! numbered, and a step that was taken anywhere before is looked up. States count as equal if
//! their 128-bit fingerprints are (two different ones among 10^9 collide with a chance of 10^-20).
//! Founding voters are alike, and so are learners and newcomers among themselves: the first of them
//! to act or to be named is taken for the first, and the next one for the second (only the order of
//! a leader's rounds tells them apart, and whom it prefers of two successors that hold as much).

mod begin;
mod catalog;
mod cell;
mod fair;
mod history;
mod image;
mod local;
mod menu;
mod moves;
mod scope;
mod search;
mod story;
mod table;
#[cfg(test)]
mod tests;
mod widest;

use crate::check::{Verdict, Violation};
use history::History;
use scope::PART_MAX;
pub use scope::{Bounds, Changes};
use search::Search;

/// What a search amounted to.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Steps taken: states reached, each as often as it was.
    pub steps: u64,
    /// Distinct states.
    pub distinct: u64,
    /// Steps of the longest path.
    pub depth: u32,
    /// True if every state within the bounds was visited.
    pub complete: bool,
    /// Steps that a bound on terms or messages kept from being taken.
    pub cut: u64,
    /// Distinct states of one member, messages, and steps of one member.
    pub sizes: [usize; 3],
    /// What did not hold, with a shortest path to it.
    pub found: Option<Found>,
}

/// A violation and how to get there.
#[derive(Clone, Debug)]
pub struct Found {
    /// What did not hold.
    pub violation: Violation,
    /// The steps, one line each.
    pub path: Vec<String>,
}

/// Searches a cluster of voters that stays as it is. `progress` is told of every depth before it is
/// expanded, with the number of states that wait at it.
///
/// # Panics
/// If a bound is larger than its field holds (15 for counts, 1 to 5 members).
pub fn explore(bounds: &Bounds, progress: &mut dyn FnMut(&Report, usize)) -> Report {
    explore_changes(bounds, &Changes::default(), progress)
}

/// As [`explore`], where members may come and go.
///
/// # Panics
/// As [`explore`], and if there are more voters and learners than members.
pub fn explore_changes(
    bounds: &Bounds,
    changes: &Changes,
    progress: &mut dyn FnMut(&Report, usize),
) -> Report {
    search((bounds, changes), &|_| Ok(()), progress)
}

/// Searches with one more property of the history.
fn search(
    (bounds, changes): (&Bounds, &Changes),
    also: &dyn Fn(&History) -> Verdict,
    progress: &mut dyn FnMut(&Report, usize),
) -> Report {
    let Bounds { nodes, lapses, entries, crashes, losses, beats, reads, .. } = *bounds;
    let Changes { voters, learners, changes: wishes, transfers, snapshots } = *changes;
    let counts = [lapses, entries, crashes, losses, beats, reads, wishes, transfers, snapshots];
    assert!(counts.iter().all(|c| *c <= PART_MAX), "each bound must be at most {PART_MAX}");
    assert!((1..=5).contains(&nodes), "the cluster must have 1 to 5 members");
    assert!(
        voters.max(1) + learners <= nodes,
        "voters plus learners must not exceed the number of members"
    );
    let mut search = Search::new(bounds, changes, also);
    let mut report = Report::default();
    let mut frontier = std::mem::take(&mut search.next);
    let mut waiting = 1;
    while !frontier.is_empty() {
        progress(&report, waiting);
        if report.depth >= bounds.depth || search.parents.len() > bounds.states {
            return report;
        }
        let result = search.expand_all(&frontier);
        let before = report.distinct;
        search.tell(&mut report);
        waiting = usize::try_from(report.distinct - before).unwrap_or(usize::MAX);
        if let Err(found) = result {
            report.depth += 1;
            report.found = Some(*found);
            return report;
        }
        frontier.clear();
        std::mem::swap(&mut frontier, &mut search.next);
        report.depth += u32::from(!frontier.is_empty());
    }
    report.complete = true;
    report
}
