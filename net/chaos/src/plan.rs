//! Which fault comes when, and whom it meets: drawn from the seed and from nothing else.

use clap::ValueEnum;
use holdfast_consensus::rng::SplitMix64;
use std::fmt;
use std::time::Duration;

/// What goes wrong, or what an operator does.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Kind {
    /// kill -9 one node and start it again
    Kill,
    /// kill -9 all nodes at once and start them again
    KillAll,
    /// Pause a process and resume it later
    Pause,
    /// Isolate one node from its peers, and sometimes from its clients
    Isolate,
    /// Drop packets between one node and its peers in one direction
    OneWay,
    /// Partition the nodes into two halves that share one node
    Bridge,
    /// Delay all packets of one node
    Delay,
    /// Lose some packets of one node
    Loss,
    /// Fill the disk of one node to the last byte
    FullDisk,
    /// Make each sync of one node slow
    SlowDisk,
    /// Make one node's clock jump, and then jump back
    Clock,
    /// Restart one node after the other
    Restart,
    /// Hand leadership to another node
    Transfer,
    /// Remove a member and add it again without its data
    Leave,
    /// Lose a directory, and replace the member
    Replace,
    /// Restart a node from the older build with the current one
    Upgrade,
}

impl Kind {
    /// All but [`Kind::Upgrade`], which needs an older build.
    pub(crate) fn usual() -> Vec<Self> {
        Self::value_variants().iter().copied().filter(|kind| *kind != Self::Upgrade).collect()
    }

    /// Its name on the command line.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// True of what begins, lasts, and ends.
    pub(crate) const fn lasts(self) -> bool {
        !matches!(self, Self::KillAll | Self::Restart | Self::Upgrade) && !self.is_wish()
    }

    /// True of what drops packets.
    const fn filters(self) -> bool {
        matches!(self, Self::Isolate | Self::OneWay | Self::Bridge | Self::Loss)
    }

    /// True of what an operator asks the cluster for, which older builds do not know.
    pub(crate) const fn is_wish(self) -> bool {
        matches!(self, Self::Transfer | Self::Leave | Self::Replace)
    }
}

/// One fault.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    /// The node that it meets, from zero.
    pub(crate) victim: usize,
    /// How bad it is, from 0 to 99.
    pub(crate) degree: u64,
}

/// What happens between two looks at the cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) fault: Fault,
    /// The node that it meets is to lead when it begins.
    pub(crate) leads: bool,
    /// How long it lasts.
    pub(crate) hold: Duration,
    /// Another node has this all the while.
    pub(crate) meanwhile: Option<Fault>,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.name();
        match self.kind {
            Kind::KillAll | Kind::Restart => write!(f, "{kind}"),
            _ => write!(f, "{kind} {}", crate::network::name(self.victim)),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.fault)?;
        if self.leads {
            write!(f, ", which leads")?;
        }
        self.meanwhile.map_or(Ok(()), |fault| write!(f, ", during {fault}"))
    }
}

/// The faults of a run, without an end.
pub(crate) struct Plan {
    rng: SplitMix64,
    kinds: Vec<Kind>,
    nodes: usize,
    /// Of the current round, in which each kind comes once.
    left: Vec<Kind>,
    /// Nodes that have to be upgraded.
    older: Vec<usize>,
    /// The last step was an upgrade: a fault comes next, for the mixed cluster.
    upgraded: bool,
}

impl Plan {
    pub(crate) fn new(seed: u64, kinds: &[Kind], nodes: usize, older: bool) -> Self {
        let mut rng = SplitMix64::new(seed);
        let mut waiting = if older { (0..nodes).collect() } else { Vec::new() };
        shuffle(&mut rng, &mut waiting);
        let kinds = kinds.to_vec();
        Self { rng, kinds, nodes, left: Vec::new(), older: waiting, upgraded: true }
    }

    /// The next kind of the round. A cluster that still has older builds in it gets no wishes.
    fn draw(&mut self) -> Option<Kind> {
        if self.left.is_empty() {
            self.left.clone_from(&self.kinds);
            shuffle(&mut self.rng, &mut self.left);
        }
        let mixed = !self.older.is_empty();
        let at = self.left.iter().rposition(|kind| !(mixed && kind.is_wish()))?;
        Some(self.left.remove(at))
    }
}

impl Plan {
    /// A fault for another node, of a kind that lasts until it is ended and leaves the network of the others alone.
    fn another(&mut self, than: Fault) -> Option<Fault> {
        let lasts = |kind: &&Kind| kind.lasts() && **kind != Kind::Bridge;
        let kinds: Vec<Kind> = self.kinds.iter().filter(lasts).copied().collect();
        let kind = kinds.get(below(&mut self.rng, kinds.len().max(1)))?;
        let victim = (than.victim + 1 + below(&mut self.rng, self.nodes - 1)) % self.nodes;
        // The rules of the firewall are those of one fault at a time.
        let free = !(than.kind == Kind::Bridge && kind.filters());
        free.then(|| Fault { kind: *kind, victim, degree: self.rng.between(0, 100) })
    }
}

/// A number from 0 to `count` - 1.
fn below(rng: &mut SplitMix64, count: usize) -> usize {
    let below = rng.between(0, u64::try_from(count).unwrap_or(1));
    usize::try_from(below).unwrap_or(0)
}

fn shuffle<T>(rng: &mut SplitMix64, items: &mut [T]) {
    for last in (1..items.len()).rev() {
        items.swap(last, below(rng, last + 1));
    }
}

impl Iterator for Plan {
    type Item = Step;

    fn next(&mut self) -> Option<Step> {
        let drawn = if self.upgraded || self.older.is_empty() { self.draw() } else { None };
        self.upgraded = drawn.is_none();
        let (kind, victim) = match drawn {
            Some(kind) => (kind, below(&mut self.rng, self.nodes)),
            None => (Kind::Upgrade, self.older.pop()?),
        };
        let fault = Fault { kind, victim, degree: self.rng.between(0, 100) };
        let mixed = !self.older.is_empty() || kind == Kind::Upgrade;
        let single = !matches!(kind, Kind::KillAll | Kind::Restart);
        let leads = self.rng.chance(500) && !mixed && single && kind != Kind::Transfer;
        // Two at once leave a majority of five alone.
        let meanwhile = if self.rng.chance(300) && single && self.nodes >= 5 {
            self.another(fault)
        } else {
            None
        };
        // Now and then long enough that logs are compacted and elections are over.
        let long = if self.rng.chance(125) { 4 } else { 1 };
        let hold = Duration::from_millis(self.rng.between(500, 2500) * long);
        Some(Step { fault, leads, hold, meanwhile })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(seed: u64, older: bool) -> Vec<Step> {
        Plan::new(seed, &Kind::usual(), 5, older).take(40).collect()
    }

    #[test]
    fn a_plan_follows_from_its_seed_and_every_kind_comes_in_each_round() {
        assert_eq!(plan(7, false), plan(7, false));
        assert_ne!(plan(7, false), plan(8, false));
        let first = plan(7, false);
        for kind in Kind::usual() {
            let round = &first[..Kind::usual().len()];
            assert_eq!(round.iter().filter(|step| step.fault.kind == kind).count(), 1, "{kind:?}");
        }
        assert!(first.iter().all(|step| step.fault.victim < 5 && step.fault.kind != Kind::Upgrade));
    }

    #[test]
    fn older_builds_are_replaced_one_by_one_with_faults_between_and_no_wishes() {
        let steps = plan(7, true);
        let upgrades: Vec<usize> =
            (0..steps.len()).filter(|at| steps[*at].fault.kind == Kind::Upgrade).collect();
        assert_eq!(upgrades, [1, 3, 5, 7, 9]);
        assert!(steps[..9].iter().all(|step| !step.fault.kind.is_wish() && !step.leads));
        assert!(steps[10..].iter().any(|step| step.fault.kind.is_wish()));
    }

    #[test]
    fn one_kind_alone_goes_on_for_ever() {
        let steps: Vec<Step> = Plan::new(1, &[Kind::Kill], 3, false).take(9).collect();
        assert!(steps.len() == 9 && steps.iter().all(|step| step.fault.kind == Kind::Kill));
        let only: Vec<Step> = Plan::new(1, &[Kind::Leave], 3, true).take(9).collect();
        assert!(only[..3].iter().all(|step| step.fault.kind == Kind::Upgrade), "{only:?}");
    }
}
