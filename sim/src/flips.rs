//! Flips a bit in each byte of a small, multi-segment log on one member of a three-node cluster. No
//! acknowledged entry may be lost, and no wrong entry may be served.
//!
//! The cluster is built once. For each flip, its disks are copied, the victim's log is corrupted
//! and all nodes start. Every node must then serve all acknowledged writes. The victim may instead
//! be fenced or refuse to start, and must then leave its files unchanged. No other faults are
//! injected.

use crate::check::{Verdict, Violation};
use crate::profile::Setup;
use crate::trace::Trace;
use crate::world::World;
use crate::world::script::{DiskImage, Part, Script};
use crate::{campaign, check::state_machine};
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Entry, Index, MemberId, Micros};
use holdfast_fsm::Command;
use holdfast_log::LogOptions;
use std::collections::BTreeMap;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
/// The member whose log is corrupted.
const VICTIM: usize = 0;
/// A member whose log stays intact.
const HEALTHY: usize = 1;
const SECOND: Micros = 1_000_000;
/// The time limit for repair and convergence.
const TIMEOUT: Micros = 30 * SECOND;

/// The outcome of a flip.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// Recovery verified the entire log despite the flip.
    Harmless,
    /// Corrupt entries were repaired from peers.
    Repaired,
    /// The victim was fenced, and its files are unchanged.
    Fenced,
    /// The victim refused to start, and its files are unchanged.
    Refused,
}

/// The cluster before any flip.
pub struct Bench {
    seed: u64,
    disks: Vec<DiskImage>,
    members: Vec<MemberId>,
    /// Every entry, committed on all members.
    #[doc(hidden)]
    pub committed: Vec<Entry>,
    /// Every acknowledged write.
    #[doc(hidden)]
    pub acked: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The victim's log files with their lengths, in order.
    files: Vec<(String, u64)>,
}

fn setup() -> Setup {
    Setup { segment_bytes: LogOptions::SEGMENT_MIN, ..Setup::quiet(NAMES.len()) }
}

fn violation_of(property: &'static str, what: impl Into<String>) -> Violation {
    Violation::new(property, what)
}

impl Bench {
    /// Builds the cluster. Its log has several segments, two leaders and a truncated tail. All
    /// nodes are killed after everything is durable.
    ///
    /// # Errors
    /// A property was violated.
    pub fn new(seed: u64) -> Result<Self, Violation> {
        let mut script = World::scripted(seed, &NAMES, setup(), Trace::default());
        script.start_all();
        script.run_until_serving()?;
        let mut acked = BTreeMap::new();
        for n in 0..10 {
            write(&mut script, HEALTHY, n, &mut acked)?;
        }
        lead(&mut script, VICTIM)?;
        // Only the victim stores these entries, so they are truncated when it rejoins.
        script.isolate(VICTIM);
        for n in 100..103 {
            let command = encoded(&put(n).0)?;
            script.call(VICTIM, Call::Propose { command }, SECOND / 2)?;
        }
        let other = |world: &World| world.leader().is_some_and(|leader| leader != VICTIM);
        if !script.run_until_true(other, script.now() + TIMEOUT)? {
            return Err(violation_of("plot", "no other node becomes the leader"));
        }
        for n in 10..18 {
            write(&mut script, HEALTHY, n, &mut acked)?;
        }
        script.rejoin(VICTIM);
        for n in 18..22 {
            write(&mut script, VICTIM, n, &mut acked)?;
        }
        script.run_until_serving()?;
        script.run_for(3 * SECOND)?;
        let committed = script.entries(HEALTHY)?;
        let members = (0..NAMES.len()).map(|node| script.member(node)).collect();
        for node in 0..NAMES.len() {
            script.crash(node, false);
        }
        let disks: Vec<DiskImage> = (0..NAMES.len()).map(|node| script.image(node)).collect();
        let files = script.disk(VICTIM).files();
        let in_log = files.into_iter().filter(|(path, _)| path.starts_with("log/"));
        let files = in_log.map(|(path, bytes)| (path, bytes.len() as u64)).collect();
        campaign::discard(script);
        Ok(Self { seed, disks, members, committed, acked, files })
    }

    /// Returns the number of bytes in the victim's log, which is the number of possible flips.
    #[must_use]
    pub fn places(&self) -> u64 {
        self.files.iter().map(|(_, len)| len).sum()
    }

    /// Returns the files of the victim's log, with their lengths.
    #[must_use]
    pub fn files(&self) -> &[(String, u64)] {
        &self.files
    }

    /// Returns the numbers of log entries and of acknowledged writes.
    #[must_use]
    pub fn size(&self) -> (usize, usize) {
        (self.committed.len(), self.acked.len())
    }

    /// Returns the file and offset of a byte.
    #[must_use]
    pub fn place(&self, mut number: u64) -> Option<(&str, u64)> {
        for (path, len) in &self.files {
            match number.checked_sub(*len) {
                None => return Some((path, number)),
                Some(rest) => number = rest,
            }
        }
        None
    }

    /// Flips a bit in one byte and runs the cluster until it has recovered.
    ///
    /// # Errors
    /// The property that did not hold. A panic is a violation of the property `panic`.
    pub fn flip(&self, number: u64) -> Result<Ending, Violation> {
        let mut ending = Ending::Harmless;
        let caught = campaign::catch_violation(|| {
            ending = self.run_flip(number)?;
            Ok(())
        });
        match caught {
            None => Ok(ending),
            Some(mut violation) => {
                let place = self.place(number);
                violation.evidence = format!("flip {number} ({place:?}): {}", violation.evidence);
                Err(violation)
            }
        }
    }

    fn run_flip(&self, number: u64) -> Result<Ending, Violation> {
        let place = self.place(number);
        let (path, offset) =
            place.ok_or_else(|| violation_of("plot", "the offset is out of bounds"))?;
        let bit = u8::try_from(number % 8).unwrap_or(0);
        let mut script = World::scripted(self.seed, &NAMES, setup(), Trace::default());
        for (node, disk) in self.disks.iter().enumerate() {
            script.restore(node, disk, Part::Whole);
        }
        script.remember(&self.members, &self.committed)?;
        script.flip(VICTIM, path, offset, bit)?;
        let damaged = script.image(VICTIM);
        script.keep_down(VICTIM);
        for node in 0..NAMES.len() {
            script.start(node)?;
        }
        let status = script.status(VICTIM);
        let ending = match &status {
            None => Ending::Refused,
            Some(status) if status.fenced.is_some() => Ending::Fenced,
            Some(status) if status.damaged.is_some() => Ending::Repaired,
            Some(_) => Ending::Harmless,
        };
        self.converge(&mut script)?;
        let is_out_of_service = matches!(ending, Ending::Fenced | Ending::Refused);
        for node in (0..NAMES.len()).filter(|node| *node != VICTIM || !is_out_of_service) {
            self.compare(&script, node)?;
        }
        if is_out_of_service {
            script.crash(VICTIM, false);
            if script.image(VICTIM) != damaged {
                return Err(violation_of("untouched", "a fenced member modified its disk"));
            }
        } else if ending == Ending::Repaired {
            // Check that the repair is durable.
            script.crash(VICTIM, true);
            script.start(VICTIM)?;
            if script.status(VICTIM).is_none_or(|s| s.damaged.is_some() || s.fenced.is_some()) {
                return Err(violation_of(
                    "repaired",
                    "a repaired entry is corrupt again at the next startup",
                ));
            }
            self.converge(&mut script)?;
            self.compare(&script, VICTIM)?;
        }
        campaign::discard(script);
        Ok(ending)
    }

    /// Runs until every unfenced member is ready and has applied all entries.
    fn converge(&self, script: &mut Script) -> Verdict {
        let all = Index(self.committed.len() as u64);
        let done = |world: &World| {
            let agrees = |node: usize| match world.status(node) {
                None => node == VICTIM,
                Some(s) if s.fenced.is_some() => node == VICTIM,
                Some(s) => {
                    let applied = s.applied.last.index;
                    s.not_ready.is_none() && applied >= all && applied == s.last.index
                }
            };
            world.leader().is_some() && (0..NAMES.len()).all(agrees)
        };
        match script.run_until_true(done, script.now() + TIMEOUT)? {
            true => Ok(()),
            false => Err(violation_of(
                "progress",
                format!("the replicas disagree: {}", script.who_stands()),
            )),
        }
    }

    /// Compares a member's log and state with the acknowledged writes.
    fn compare(&self, script: &Script, node: usize) -> Verdict {
        let name = NAMES[node];
        let entries = script.entries(node)?;
        for (n, want) in self.committed.iter().enumerate() {
            if entries.get(n) != Some(want) {
                let found = entries.get(n);
                let what = format!("{name} serves {found:?} where {} was acknowledged", want.id);
                return Err(violation_of("durability", what));
            }
        }
        let view =
            script.view(node).ok_or_else(|| violation_of("plot", format!("{name} is down")))?;
        for (key, value) in &self.acked {
            let row =
                view.kv_get(key).map_err(|e| violation_of("durability", e.to_string()))?.value;
            if row.as_ref().map(|row| row.value.as_ref()) != Some(value.as_slice()) {
                let what = format!("{name} has lost {}", String::from_utf8_lossy(key));
                return Err(violation_of("durability", what));
            }
        }
        let digest = view.verify_digest();
        digest.map(drop).map_err(|e| violation_of(state_machine::PROPERTY, e.to_string()))
    }
}

/// A write of some hundred bytes, with its key and value.
fn put(n: u64) -> (Command, Vec<u8>, Vec<u8>) {
    let key = format!("k{n}").into_bytes();
    let value = format!("{n:->160}").into_bytes();
    (Command::KvPut { key: key.clone().into(), value: value.clone().into() }, key, value)
}

fn encoded(command: &Command) -> Result<bytes::Bytes, Violation> {
    command.encode(None).map_err(|e| violation_of("codec", e.to_string()))
}

fn write(
    script: &mut Script,
    node: usize,
    n: u64,
    acked: &mut BTreeMap<Vec<u8>, Vec<u8>>,
) -> Verdict {
    let (command, key, value) = put(n);
    // Retry with the same value, because the leader may change.
    for _ in 0..20 {
        if let Some(Outcome::Committed { .. }) = script.propose(node, &command)? {
            acked.insert(key, value);
            return Ok(());
        }
        script.run_for(SECOND / 4)?;
    }
    Err(violation_of("plot", format!("write {n} is never acknowledged")))
}

fn lead(script: &mut Script, node: usize) -> Verdict {
    for _ in 0..40 {
        match script.leader() {
            Some(leader) if leader == node => return Ok(()),
            Some(leader) => {
                let to = script.member(node);
                script.ask(leader, Call::Transfer { to }, SECOND)?;
            }
            None => {}
        }
        script.run_for(SECOND / 10)?;
    }
    Err(violation_of("plot", format!("{} does not become the leader", NAMES[node])))
}
