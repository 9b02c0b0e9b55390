//! Knows the correct state and reply at every index, and compares instances of the machine with them.

use super::Report;
use super::diagnosis::{self, contrast, excerpt};
use super::erased::{AnyHarness, Command, Value};
use super::reference::{Instance, Observation, RECOVERY, SNAPSHOT};
use crate::check::{Verdict, Violation};
use bytes::Bytes;
use holdfast_consensus::{Entry, Index};
use std::cell::Cell;
use std::fmt::Debug;
use std::rc::Rc;

pub(super) const EQUAL: &str = "equal-states";
/// Characters of a command or a reply in the list of commands.
const LISTED: usize = 200;
/// The twin goes through a snapshot and a power loss at this interval of entries.
const ROUND_TRIP_EVERY: u64 = 16;

/// What an instance went through before it was compared.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum After {
    Apply,
    Snapshot,
    Reopen,
}

/// The committed log, and the reference's observation at each index from zero.
#[derive(Default)]
pub(super) struct Transcript {
    log: Vec<Entry>,
    expected: Vec<Observation>,
    /// The clients' commands in the log, and whether each repeats a request id.
    pub(super) commands: Vec<(Index, Rc<dyn Command>, bool)>,
    /// What only the lab counts.
    pub(super) counts: Report,
    /// The first entry that is known not to be deterministic. Later ones do not matter.
    culprit: Cell<Option<Index>>,
}

impl Transcript {
    fn at(&self, index: Index) -> Option<&Observation> {
        self.expected.get(usize::try_from(index.0).ok()?)
    }

    /// Describes the commands that led to a violation, with their replies.
    pub(super) fn list(&self) -> Vec<String> {
        let short = |value: &dyn Debug| excerpt(&format!("{value:?}"), 0..LISTED);
        let describe = |(index, command, is_retry): &(Index, Rc<dyn Command>, bool)| {
            let reply = self.at(*index).and_then(|it| it.reply.as_ref());
            let reply = reply.map(|it| format!(" -> {}", short(it))).unwrap_or_default();
            let retry = if *is_retry { " (retry)" } else { "" };
            format!("{}: {}{reply}{retry}", index.0, short(command))
        };
        let last = self.culprit.get().unwrap_or(Index(u64::MAX));
        self.commands.iter().take_while(|it| it.0 <= last).map(describe).collect()
    }

    fn blame(&self, (index, violation): (Index, Violation)) -> Violation {
        self.culprit.set(Some(index));
        violation
    }

    /// Applies the log again. Called later, this detects a clock that ticks only once a second.
    pub(super) fn check_again(&self, harness: &Rc<dyn AnyHarness>) -> Verdict {
        let mut instance = Instance::new(harness)?;
        for (entry, then) in self.log.iter().zip(self.expected.iter().skip(1)) {
            let now = instance.apply(entry)?;
            if !now.equals(then) {
                let cause = diagnosis::nondeterminism(harness, &self.log)?;
                let cause = cause.filter(|(_, violation)| !diagnosis::blames_clock(violation));
                let clock = || (entry.id.index, diagnosis::changed_with_time(entry, then, &now));
                return Err(self.blame(cause.unwrap_or_else(clock)));
            }
        }
        Ok(())
    }
}

pub(super) struct Oracle {
    pub(super) harness: Rc<dyn AnyHarness>,
    pub(super) reference: Instance,
    /// A second instance, which regularly continues from its snapshot and from its checkpoint.
    twin: Instance,
    pub(super) transcript: Transcript,
}

impl Oracle {
    pub(super) fn new(harness: &Rc<dyn AnyHarness>) -> Result<Self, Violation> {
        let (reference, twin) = (Instance::new(harness)?, Instance::new(harness)?);
        let transcript = Transcript { expected: vec![reference.observe()?], ..Default::default() };
        Ok(Self { harness: Rc::clone(harness), reference, twin, transcript })
    }

    /// What the reference has shown after this entry.
    pub(super) fn at(&self, index: Index) -> Option<&Observation> {
        self.transcript.at(index)
    }

    /// Applies the next committed entry.
    pub(super) fn on_commit(&mut self, entry: &Entry) -> Verdict {
        let index = entry.id.index;
        self.transcript.log.push(entry.clone());
        self.transcript.expected.push(self.reference.apply(entry)?);
        let seen = self.twin.apply(entry)?;
        self.compare("a second instance", index, &seen, After::Apply)?;
        if index.0.is_multiple_of(ROUND_TRIP_EVERY / 2) {
            self.round_trip(index)?;
        }
        Ok(())
    }

    fn round_trip(&mut self, index: Index) -> Verdict {
        let after =
            if index.0.is_multiple_of(ROUND_TRIP_EVERY) { After::Reopen } else { After::Snapshot };
        let (mut points, durable) = (Vec::new(), self.twin.durable());
        if after == After::Reopen {
            let old = std::mem::replace(&mut self.twin, Instance::new(&self.harness)?);
            (self.twin, points) = old.through_power_loss()?;
        } else {
            self.twin = self.twin.through_snapshot(&self.harness)?;
        }
        if self.twin.applied() != index {
            let (property, method) =
                if after == After::Reopen { (RECOVERY, "checkpoint") } else { (SNAPSHOT, "pin") };
            let what =
                format!("`{method}` at {index} stores the applied index {}", self.twin.applied());
            return Err(Violation::new(property, what));
        }
        self.compare("a second instance", index, &self.twin.observe()?, after)?;
        // The first checkpoint creates the files, and the second replaces them.
        for point in points.iter().filter(|_| index.0 <= 2 * ROUND_TRIP_EVERY) {
            let who = format!("an instance that crashed before `{}`", point.next());
            for crashed in Instance::after_crash(&self.harness, point, durable)? {
                self.compare(&who, crashed.applied(), &crashed.observe()?, After::Reopen)?;
            }
        }
        Ok(())
    }

    pub(super) fn check_reply(&self, who: &str, index: Index, reply: &Bytes) -> Verdict {
        let Some(expected) = self.at(index).and_then(|it| it.reply.as_deref()) else {
            return Ok(());
        };
        let reply = self.harness.decode(reply);
        if expected.equals(&*reply) {
            return Ok(());
        }
        self.rule_out_nondeterminism()?;
        let values = contrast(("expected", &expected), ("found", &reply));
        let what = format!(
            "{}. At {index}, {who} gives another reply:{values}",
            self.cause(After::Apply, &*reply, index)
        );
        Err(Violation::new(EQUAL, what))
    }

    pub(super) fn rule_out_nondeterminism(&self) -> Verdict {
        match diagnosis::nondeterminism(&self.harness, &self.transcript.log)? {
            Some(found) => {
                if diagnosis::blames_clock(&found.1) {
                    self.transcript.check_again(&self.harness)?;
                }
                Err(self.transcript.blame(found))
            }
            None => self.transcript.check_again(&self.harness),
        }
    }

    /// An instance beyond the committed log is left to the checkers of Raft.
    pub(super) fn compare(
        &self,
        who: &str,
        index: Index,
        seen: &Observation,
        after: After,
    ) -> Verdict {
        let Some(expected) = self.at(index).filter(|expected| !expected.equals(seen)) else {
            return Ok(());
        };
        self.rule_out_nondeterminism()?;
        let property = match after {
            After::Apply => EQUAL,
            After::Snapshot => SNAPSHOT,
            After::Reopen => RECOVERY,
        };
        let values = match expected.state.equals(&*seen.state) && seen.reply.is_some() {
            true => contrast(("expected", expected), ("found", seen)),
            false => contrast(("expected", &expected.state), ("found", &seen.state)),
        };
        let cause = self.cause(after, &*seen.state, index);
        Err(Violation::new(property, format!("{cause}. At {index}, {who} differs:{values}")))
    }

    /// Names the mistake of a deterministic machine that has this wrong state.
    fn cause(&self, after: After, state: &dyn Value, index: Index) -> String {
        let indexes = (0..).map(Index).zip(&self.transcript.expected);
        let equal = indexes.filter(|(_, it)| it.state.equals(state)).map(|(at, _)| at);
        let nearest = equal.min_by_key(|at| at.0.abs_diff(index.0)).filter(|at| *at != index);
        match (after, nearest) {
            (After::Reopen, Some(other)) => format!(
                "the machine stores its applied index apart from its data. It reopens at {index} with \
                 the data of {other}, so entries are {}. Store both in one atomic write",
                if other < index { "lost" } else { "applied twice" }
            ),
            (After::Reopen, None) => "the checkpoint omits part of the state, or a crash can tear it. \
                Store every field in one atomic write".to_owned(),
            (After::Snapshot, _) => "the snapshot omits part of the state. `pin` must write every \
                field and `adopt` must restore it; look for `#[serde(skip)]`".to_owned(),
            (After::Apply, _) => "the result depends on more than the entries. Either it depends on \
                how entries are batched, or a snapshot or checkpoint omits a field that `==` ignores".to_owned(),
        }
    }
}
