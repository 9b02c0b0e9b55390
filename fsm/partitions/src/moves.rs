//! Plans partition moves, as a pure function of the current assignments and the available nodes.
//!
//! Like the [spread](crate::spread) of new partitions, it is level-triggered and uses only the
//! current state. Moves in progress count as complete, so a partly executed plan is continued, even
//! by another leader. Each move names the placement it was planned from and has no effect if that
//! has changed.

use crate::separation::{Conflicts, Separation};
use crate::stamp::Owner;
use std::collections::{BTreeMap, BTreeSet};

/// A partition and its placement at the time it was read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Placed {
    /// Name of the topic.
    pub topic: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// The partition.
    pub partition: u32,
    /// The placement.
    pub placed: u64,
}

/// The partitions of one owner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    /// Partitions that it has once all moves in progress are complete.
    pub count: u64,
    /// The partitions that may be moved. This may be a prefix, and the next plan covers the rest.
    pub movable: Vec<Placed>,
}

/// A planned move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// What moves.
    pub of: Placed,
    /// The current owner.
    pub from: Owner,
    /// The new owner.
    pub to: Owner,
}

/// Plans up to `limit` moves from the `leaving` owners to the `staying` ones. Each partition goes to
/// the owner with the fewest at that point, with ties broken by name.
/// A partition goes to a node with a linked partition only if every staying owner has one.
#[must_use]
pub fn drain(
    holdings: &BTreeMap<Owner, Holding>,
    leaving: &[Owner],
    staying: &[Owner],
    limit: usize,
    separation: &Separation,
) -> Vec<Move> {
    let given = leaving.iter().filter(|owner| !staying.contains(owner));
    let given = given.flat_map(|owner| movable(holdings, owner).iter().map(move |of| (owner, of)));
    let (mut load, mut separation) = (load(holdings, staying), separation.clone());
    let mut moves = Vec::new();
    for (from, of) in given.take(limit) {
        let Some(to) = separation.choose((&of.topic, of.partition), &mut load) else { break };
        moves.push(begin(of, from, to, &mut separation));
    }
    moves
}

/// Plans the fewest moves, up to `limit`, that bring the owners in `among` within one partition of
/// each other.
/// It never moves a partition to a node with a linked partition, even if the spread then stays uneven.
/// Each move narrows the gap between two owners, so repeated plans end.
#[must_use]
pub fn rebalance(
    holdings: &BTreeMap<Owner, Holding>,
    among: &[Owner],
    limit: usize,
    separation: &Separation,
) -> Vec<Move> {
    let (mut load, mut separation) = (load(holdings, among), separation.clone());
    // If the total does not divide evenly, the most loaded owners keep one extra partition. That
    // saves moves.
    load.sort_by(|(a, first), (b, second)| b.cmp(a).then(first.cmp(second)));
    let (total, owners) = (load.iter().map(|(count, _)| count).sum::<u64>(), among.len() as u64);
    let mut moves = Vec::new();
    for rank in 0..load.len() {
        let share = total / owners + u64::from((rank as u64) < total % owners);
        let (count, from) = load[rank];
        let (movable, mut moved) = (movable(holdings, from), BTreeSet::new());
        let surplus = usize::try_from(count.saturating_sub(share)).unwrap_or(usize::MAX);
        let surplus = surplus.min(movable.len());
        for n in 0..surplus.min(limit - moves.len()) {
            // Pick evenly across the list. It is sorted by topic, so a prefix would move entire
            // topics.
            let (before, after) = movable.split_at(n * movable.len() / surplus);
            let candidates = after.iter().chain(before).filter(|of| !moved.contains(of));
            let Some((of, to)) = next_move(&load, rank, candidates, &separation) else { break };
            load[rank].0 -= 1;
            load[to].0 += 1;
            moved.insert(of);
            moves.push(begin(of, from, load[to].1, &mut separation));
        }
    }
    moves
}

/// Finds the least loaded owner that has at least two partitions fewer than `load[from]` and can take
/// a candidate without a conflict. Returns the first such candidate and the owner's position.
fn next_move<'a>(
    load: &[(u64, &Owner)],
    from: usize,
    candidates: impl Iterator<Item = &'a Placed> + Clone,
    separation: &Separation,
) -> Option<(&'a Placed, usize)> {
    let mut targets: Vec<_> = (0..load.len()).filter(|to| load[*to].0 + 1 < load[from].0).collect();
    targets.sort_by_key(|to| load[*to]);
    targets.into_iter().find_map(|to| {
        let conflicts =
            |of: &Placed| separation.conflicts(&of.topic, of.partition, &load[to].1.node);
        Some((candidates.clone().find(|of| conflicts(of) == Conflicts::default())?, to))
    })
}

fn movable<'a>(holdings: &'a BTreeMap<Owner, Holding>, owner: &Owner) -> &'a [Placed] {
    holdings.get(owner).map_or(&[], |holding| &holding.movable)
}

/// Returns each owner with its number of partitions.
fn load<'a>(holdings: &BTreeMap<Owner, Holding>, owners: &'a [Owner]) -> Vec<(u64, &'a Owner)> {
    owners.iter().map(|owner| (holdings.get(owner).map_or(0, |it| it.count), owner)).collect()
}

/// Returns the move, and records it so that the rest of the plan takes it into account.
fn begin(of: &Placed, from: &Owner, to: &Owner, separation: &mut Separation) -> Move {
    separation.locate(&of.topic, of.partition, &from.node, Some(&to.node));
    Move { of: of.clone(), from: from.clone(), to: to.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stamp::VolumeId;
    use holdfast_consensus::rng::SplitMix64;

    fn owner(node: u64) -> Owner {
        Owner { node: format!("n{node}"), volume: VolumeId(u128::from(node) + 1) }
    }

    /// Creates owners with these partition counts, spread over two topics.
    fn holdings(counts: &[u64]) -> BTreeMap<Owner, Holding> {
        let placed = |node: u64, n: u64| Placed {
            topic: if n.is_multiple_of(2) { "a" } else { "b" }.to_owned(),
            incarnation: 1,
            partition: u32::try_from(node * 1000 + n).expect("small"),
            placed: 2,
        };
        let holding = |(node, count): (u64, &u64)| {
            let mut movable: Vec<_> = (0..*count).map(|n| placed(node, n)).collect();
            movable.sort();
            (owner(node), Holding { count: *count, movable })
        };
        (0..).zip(counts).map(holding).collect()
    }

    fn owners(count: u64) -> Vec<Owner> {
        (0..count).map(owner).collect()
    }

    /// Applies the moves and asserts that each is valid.
    fn apply(holdings: &mut BTreeMap<Owner, Holding>, moves: &[Move]) {
        for step in moves {
            assert_ne!(step.from, step.to);
            let from = holdings.get_mut(&step.from).expect("it has something");
            let at = from.movable.iter().position(|placed| *placed == step.of);
            let placed = from.movable.remove(at.expect("the source owns the partition"));
            from.count -= 1;
            let to = holdings.entry(step.to.clone()).or_default();
            to.count += 1;
            to.movable.push(placed);
        }
    }

    fn counts(holdings: &BTreeMap<Owner, Holding>) -> Vec<u64> {
        holdings.values().map(|holding| holding.count).collect()
    }

    /// Computes the minimum number of moves by brute force.
    fn fewest(counts: &[u64]) -> u64 {
        let (total, owners) = (counts.iter().sum::<u64>(), counts.len() as u64);
        let gets_more = |chosen: u32| u64::from(chosen.count_ones()) == total % owners;
        let moved = |chosen: u32| {
            let share = |n: usize| total / owners + u64::from(chosen >> n & 1);
            counts.iter().enumerate().map(|(n, count)| count.saturating_sub(share(n))).sum()
        };
        let ways = (0..1_u32 << counts.len()).filter(|chosen| gets_more(*chosen));
        ways.map(moved).min().expect("there is a way")
    }

    fn random_counts(rng: &mut SplitMix64) -> Vec<u64> {
        (0..=rng.between(0, 5)).map(|_| rng.between(0, 30)).collect()
    }

    #[test]
    fn rebalance_is_even_and_minimal() {
        let mut rng = SplitMix64::new(1);
        for _ in 0..2000 {
            let before = random_counts(&mut rng);
            let (mut holdings, owners) = (holdings(&before), owners(before.len() as u64));
            let moves = rebalance(&holdings, &owners, usize::MAX, &Separation::default());
            assert_eq!(moves, rebalance(&holdings, &owners, usize::MAX, &Separation::default()));
            assert_eq!(moves.len() as u64, fewest(&before), "{before:?}");
            // Planning in small steps needs no extra moves.
            let mut steps = holdings.clone();
            let mut taken = 0;
            loop {
                let some = rebalance(&steps, &owners, 2, &Separation::default());
                taken += some.len();
                assert!(some.len() <= 2 && taken <= moves.len(), "{before:?}");
                if some.is_empty() {
                    break;
                }
                apply(&mut steps, &some);
            }
            apply(&mut holdings, &moves);
            for holdings in [holdings, steps] {
                let after = counts(&holdings);
                assert!(after.iter().max() <= after.iter().min().map(|least| least + 1).as_ref());
                assert_eq!(after.iter().sum::<u64>(), before.iter().sum());
            }
        }
    }

    #[test]
    fn drain_moves_everything_to_least_loaded_owners() {
        let mut rng = SplitMix64::new(2);
        for _ in 0..2000 {
            let before = random_counts(&mut rng);
            let (mut holdings, mut staying) = (holdings(&before), owners(before.len() as u64));
            let leaving = [staying.remove(0)];
            let moves = drain(&holdings, &leaving, &staying, usize::MAX, &Separation::default());
            if staying.is_empty() {
                assert_eq!(moves, [], "there is no target");
                continue;
            }
            assert_eq!(moves.len() as u64, before[0]);
            apply(&mut holdings, &moves);
            let after = counts(&holdings);
            assert_eq!(after[0], 0);
            for (before, after) in before[1..].iter().zip(&after[1..]) {
                let least = counts(&holdings)[1..].iter().min().copied().expect("an owner stays");
                assert!(after == before || *after <= least + 1, "{before} {after} {least}");
            }
        }
    }

    #[test]
    fn rebalance_terminates_and_keeps_linked_topics() {
        let mut rng = SplitMix64::new(3);
        let mut moved = 0;
        for _ in 0..500 {
            // A parent and two children, which start on some of the nodes.
            let (used, mut holdings) = (rng.between(2, 4), BTreeMap::<Owner, Holding>::new());
            let owners = owners(used + rng.between(0, 2));
            for partition in 0..12 {
                let parent = rng.between(0, used - 1);
                let mut child = || (parent + rng.between(1, used - 1)) % used;
                for (topic, node) in [("parent", parent), ("a", child()), ("b", child())] {
                    let (topic, holding) =
                        (topic.to_owned(), holdings.entry(owner(node)).or_default());
                    holding.count += 1;
                    holding.movable.push(Placed { topic, incarnation: 1, partition, placed: 2 });
                }
            }
            for round in 0.. {
                assert!(round < 100, "the rebalance does not end");
                let mut separation = Separation::default();
                ["a", "b"].iter().for_each(|child| separation.link(child, "parent"));
                let all = || {
                    holdings.iter().flat_map(|(at, it)| it.movable.iter().map(move |of| (at, of)))
                };
                all().for_each(|(at, of)| {
                    separation.locate(&of.topic, of.partition, &at.node, None)
                });
                for (at, of) in all() {
                    let conflicts = separation.conflicts(&of.topic, of.partition, &at.node);
                    assert_eq!(conflicts, Conflicts::default(), "{of:?} on {at:?}");
                }
                let moves = rebalance(&holdings, &owners, 5, &separation);
                if moves.is_empty() {
                    break;
                }
                moved += moves.len();
                apply(&mut holdings, &moves);
            }
        }
        assert!(moved > 2000, "{moved}");
    }

    #[test]
    fn new_node_gets_partitions_of_every_topic() {
        let mut holdings = holdings(&[20, 20, 0]);
        let moves = rebalance(&holdings, &owners(3), 100, &Separation::default());
        apply(&mut holdings, &moves);
        let of =
            |topic: &str| holdings[&owner(2)].movable.iter().filter(|p| p.topic == topic).count();
        assert!(of("a") >= 5 && of("b") >= 5, "{} {}", of("a"), of("b"));
    }

    #[test]
    fn plans_are_bounded_and_skip_unavailable_owners() {
        let holdings = holdings(&[9, 0, 30]);
        let moves = rebalance(&holdings, &owners(2), 100, &Separation::default());
        assert!(moves.iter().all(|step| step.from == owner(0) && step.to == owner(1)));
        assert_eq!(moves.len(), 4);
        assert_eq!(rebalance(&holdings, &owners(2), 3, &Separation::default()).len(), 3);
        assert_eq!(
            drain(&holdings, &owners(1), &owners(3)[1..], 5, &Separation::default()).len(),
            5
        );
        assert_eq!(rebalance(&holdings, &[], 5, &Separation::default()), []);
    }
}
