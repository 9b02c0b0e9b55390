//! One run. Clients write and read through every member, during message loss, reordering,
//! partitions, power losses and leadership transfers. Then all faults end, and every member must
//! serve clients.

use crate::{Build, Input, Member, Output, new, old};
use std::collections::{BTreeMap, BTreeSet};
use today::rng::SplitMix64;

const SECOND: u64 = 1_000_000;

/// Event counts for the members of each [`Build`].
pub(crate) type Seen = BTreeMap<&'static str, [u64; 2]>;

struct World<'a> {
    rng: SplitMix64,
    now: u64,
    faulty: bool,
    builds: Vec<Build>,
    members: Vec<Box<dyn Member>>,
    cut_off_until: Vec<u64>,
    /// By time, and then in order.
    queue: BTreeMap<(u64, u64), (usize, Input)>,
    numbers: u64,
    leaders: BTreeMap<u64, usize>,
    digests: BTreeMap<u64, u128>,
    committed: Vec<u64>,
    refused: BTreeSet<u64>,
    /// For each pending read, the number of writes acknowledged before it.
    reads: BTreeMap<u64, usize>,
    seen: &'a mut Seen,
}

/// Runs a seed, and returns the first violation as an error.
pub(crate) fn run(seed: u64, seen: &mut Seen) -> Result<(), String> {
    let mut rng = SplitMix64::new(seed);
    let count = 3 + 2 * rng.between(0, 2);
    let released = rng.between(1, count);
    let builds: Vec<_> =
        (0..count).map(|at| if at < released { Build::Released } else { Build::Today }).collect();
    let start = |at: usize| match builds[at] {
        Build::Today => new::member::start(at, &builds, rng.next_u64()),
        Build::Released => old::member::start(at, &builds, rng.next_u64()),
    };
    let mut world = World {
        members: (0..builds.len()).map(start).collect::<Result<_, _>>()?,
        cut_off_until: vec![0; builds.len()],
        rng,
        now: 0,
        faulty: true,
        builds,
        queue: BTreeMap::new(),
        numbers: 0,
        leaders: BTreeMap::new(),
        digests: BTreeMap::new(),
        committed: Vec::new(),
        refused: BTreeSet::new(),
        reads: BTreeMap::new(),
        seen,
    };
    for _ in 0..400 {
        world.act()?;
        let pause = world.rng.between(1, 40_000);
        world.run_for(pause)?;
    }
    world.finish()
}

impl World<'_> {
    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn random_member(&mut self) -> usize {
        self.rng.between(0, self.members.len() as u64) as usize
    }

    fn count(&mut self, at: usize, what: &'static str) {
        self.seen.entry(what).or_default()[self.builds[at] as usize] += 1;
    }

    fn act(&mut self) -> Result<(), String> {
        let (at, call) = (self.random_member(), self.number());
        let input = match self.rng.between(0, 100) {
            0..2 => {
                self.count(at, "power losses");
                self.queue.retain(|_, (to, _)| *to != at);
                self.members[at].restart(self.now)?;
                Input::Wake
            }
            2 => {
                self.cut_off_until[at] = self.now + self.rng.between(0, 2 * SECOND);
                Input::Wake
            }
            3..7 => Input::Transfer { call, to: self.random_member() },
            7..30 => {
                self.reads.insert(call, self.committed.len());
                Input::Read(call)
            }
            _ => Input::Push(call),
        };
        self.step(at, input)
    }

    fn run_for(&mut self, span: u64) -> Result<(), String> {
        let until = self.now + span;
        loop {
            let deadlines =
                self.members.iter().enumerate().filter_map(|(at, m)| Some((m.deadline()?, at)));
            let (wake, sleeper) = deadlines.min().unwrap_or((u64::MAX, 0));
            let (time, (at, input)) = match self.queue.first_entry() {
                Some(next) if next.key().0 <= wake.max(self.now).min(until) => {
                    (next.key().0, next.remove())
                }
                _ if wake <= until && self.now <= until => (wake, (sleeper, Input::Wake)),
                _ => break,
            };
            self.now = time.max(self.now + 1);
            self.step(at, input)?;
        }
        self.now = self.now.max(until);
        Ok(())
    }

    fn later(&mut self, within: u64, at: usize, input: Input) {
        let key = (self.now + self.rng.between(50, within), self.number());
        self.queue.insert(key, (at, input));
    }

    fn step(&mut self, at: usize, input: Input) -> Result<(), String> {
        let outputs = self.members[at].step(self.now, input);
        let done =
            outputs.and_then(|all| all.into_iter().try_for_each(|one| self.carry_out(at, one)));
        done.map_err(|why| format!("n{at} ({:?}) at {} us: {why}", self.builds[at], self.now))
    }

    fn carry_out(&mut self, at: usize, output: Output) -> Result<(), String> {
        match output {
            Output::Job => self.later(3_000, at, Input::Work),
            Output::Send { to, bytes } => {
                let cut = self.cut_off_until[at].max(self.cut_off_until[to]) > self.now;
                let within = match self.rng.between(0, 50) {
                    fate if self.faulty && (cut || fate == 0) => return Ok(()),
                    1 if self.faulty => 400_000,
                    _ => 1_000,
                };
                self.later(within, to, Input::Message { from: at, bytes });
            }
            Output::Committed(number) => {
                self.count(at, "writes acknowledged");
                self.committed.push(number);
            }
            Output::Refused(number) => drop(self.refused.insert(number)),
            Output::Readable(number) => {
                let Some(before) = self.reads.remove(&number) else { return Ok(()) };
                self.count(at, "linearizable reads");
                self.check_writes(at, before)?;
            }
            Output::Leads { term } => {
                self.count(at, "terms led");
                if let Some(other) = self.leaders.insert(term, at) {
                    return Err(format!("leads term {term}, as n{other} did"));
                }
            }
            Output::Applied { index, digest } => {
                if *self.digests.entry(index).or_insert(digest) != digest {
                    return Err(format!("has another state at entry {index}"));
                }
            }
            Output::Installed => self.count(at, "snapshots installed"),
        }
        Ok(())
    }

    /// Checks that a member has the first `writes` acknowledged writes, no duplicate and no
    /// rejected write.
    fn check_writes(&self, at: usize, writes: usize) -> Result<(), String> {
        let mut held = BTreeSet::new();
        let mut list = self.members[at].list().into_iter();
        if let Some(number) = list.find(|n| !held.insert(*n) || self.refused.contains(n)) {
            return Err(format!("n{at} holds write {number} twice, or although it was refused"));
        }
        let lost = self.committed[..writes].iter().find(|number| !held.contains(number));
        lost.map_or(Ok(()), |number| Err(format!("n{at} lacks the acknowledged write {number}")))
    }

    fn finish(mut self) -> Result<(), String> {
        self.faulty = false;
        self.run_for(15 * SECOND)?;
        for at in 0..self.members.len() {
            let number = self.number();
            self.step(at, Input::Push(number))?;
            self.run_for(SECOND / 2)?;
            if !self.committed.contains(&number) {
                return Err(format!("n{at} takes no write once the faults are over"));
            }
        }
        (0..self.members.len()).try_for_each(|at| self.check_writes(at, self.committed.len()))
    }
}
