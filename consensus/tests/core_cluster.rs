//! Random clusters of cores alone: faults of network and disk, crashes, compaction, transfers; then
//! everything heals, and the cluster must make progress.

use crate::scenario::{Faults, World};
use holdfast_consensus::io::CoreConfig;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::types::*;

/// Small windows and caches, so that every limit is met.
fn config(id: MemberId) -> CoreConfig {
    CoreConfig {
        append_bytes: 1_000,
        window_bytes: 4_000,
        window_messages: 4,
        uncommitted_bytes: 20_000,
        cache_bytes: 2_000,
        ..CoreConfig::new(id)
    }
}

/// Every member of the configuration holds, durably and committed, what the leader holds.
fn converged(world: &World, leader: MemberId) -> Result<(), String> {
    let leading = world.nodes[&leader].core.as_ref().expect("up");
    let (last, (_, membership)) = (leading.last(), leading.membership());
    if !membership.outgoing.is_empty() || !membership.voters.contains(&leader) {
        return Err(format!("{leader} leads, and the change is not over: {membership:?}"));
    }
    for id in membership.members() {
        let core = world.nodes[&id].core.as_ref().expect("up");
        let is = (core.commit(), core.last(), core.durable(), core.leader());
        let wanted = (last.index, last, last, Some(leader));
        if is != wanted {
            let peers = world.nodes[&leader].core.as_ref().map(|c| format!("{c:?}"));
            return Err(format!("{id} has not caught up: {is:?}, wanted {wanted:?}; {peers:?}"));
        }
    }
    Ok(())
}

fn run_seed(seed: u64) -> World {
    let mut rng = SplitMix64::new(seed ^ 0x5eed);
    let voters = [3, 3, 5, 1, 2][usize::try_from(seed % 5).expect("small")];
    let learners = u64::from(seed.is_multiple_of(7));
    let mut world = World::new(voters, learners, seed, config);
    world.faults = Faults::random(&mut rng);
    run(seed, world)
}

/// As [`run_seed`], of a cluster that changes all the time, among six machines.
fn run_changing_seed(seed: u64) -> World {
    let mut rng = SplitMix64::new(seed ^ 0xc0de);
    let voters = [3, 1, 2, 5][usize::try_from(seed % 4).expect("small")];
    let mut world = World::new(voters, 0, seed, config);
    world.add_spares(6 - voters);
    world.faults = Faults::random(&mut rng);
    world.changing = true;
    run(seed, world)
}

/// Some seconds of load and faults, then health: the cluster must make progress.
fn run(seed: u64, mut world: World) -> World {
    world.begin();
    world.run(6_000_000);
    world.heal();
    // A stalled disk or an old leader needs a few election timeouts to be given up.
    world.run(5_000_000);
    let Some(leader) = world.leader() else {
        let mut known = format!("seed {seed}: no leader after healing");
        for (id, core) in world.nodes.iter().filter_map(|(id, n)| Some((id, n.core.as_ref()?))) {
            let (hard, last, commit) = (core.hard(), core.last(), core.commit());
            let (at, membership) = core.membership();
            known += &format!("\n{id}: {hard:?}, {last}, {commit}, {at} {membership:?}");
        }
        world.fail(known);
    };
    for id in world.members() {
        world.step(id, holdfast_consensus::io::Input::Headroom { low: false });
    }
    world.propose(leader, 3);
    world.run(2_000_000);
    if let Err(found) = converged(&world, leader) {
        world.fail(format!("seed {seed}: {found}"));
    }
    world
}

#[test]
fn three_nodes_elect_replicate_and_commit() {
    let mut world = World::new(3, 0, 1, CoreConfig::new);
    world.run(1_000_000);
    let leader = world.leader().expect("a leader within a second");
    world.propose(leader, 10);
    world.run(20_000);
    let last = world.nodes[&leader].core.as_ref().expect("up").last().index;
    for node in world.nodes.values() {
        assert_eq!(node.core.as_ref().expect("up").commit(), last);
    }
}

/// The seeds that a longer run was compiled for, or the first `usual` ones.
fn seeds(usual: u64) -> std::ops::Range<u64> {
    let given = option_env!("CORE_SEEDS").and_then(|s| {
        let (a, b) = s.split_once("..")?;
        Some(a.parse().ok()?..b.parse().ok()?)
    });
    given.unwrap_or(0..usual)
}

#[test]
fn random_clusters_stay_safe_and_heal() {
    let mut served = 0;
    let mut committed = 0;
    for seed in seeds(300) {
        let result = std::panic::catch_unwind(|| run_seed(seed));
        let world = result.unwrap_or_else(|_| panic!("seed {seed} failed"));
        served += world.ghost.served;
        committed += world.ghost.last_committed().0;
    }
    println!("reads served {served}, entries committed {committed}");
    assert!(served > 300, "reads are served: {served}");
    assert!(committed > 300 * 30, "entries are committed: {committed}");
}

/// Configurations change among all the faults there are. Beside what holds for every cluster: one change at
/// a time, no end of a joint phase before it is committed, and no two neighbours that decide apart.
#[test]
fn random_clusters_change_their_members_and_heal() {
    let (mut begun, mut ended, mut left) = (0, 0, 0);
    for seed in seeds(200) {
        let result = std::panic::catch_unwind(|| run_changing_seed(seed));
        let world = result.unwrap_or_else(|_| panic!("seed {seed} failed"));
        let count = |mark| world.marks.get(mark).copied().unwrap_or(0);
        begun += count("change-begun");
        ended += count("joint-phase-ended");
        left += count("leader-removed");
    }
    println!("changes begun {begun}, joint phases ended {ended}, leaders removed {left}");
    assert!(begun > 200 * 5, "configurations change: {begun}");
    assert!(ended > 200, "joint phases end: {ended}");
    assert!(left > 20, "leaders leave with a change: {left}");
}

/// Only progress depends on time (dissertation 3.9): the world checks safety after every step.
#[test]
fn a_leader_is_steady_only_while_messages_are_much_faster_than_the_election_timeout() {
    let term = |world: &World| {
        let leader = world.nodes[&world.leader()?].core.as_ref()?;
        Some(leader.hard().term)
    };
    let mut world = World::new(3, 0, 1, config);
    // There and back takes longer than the longest timeout.
    world.faults.delay = (200_000, 250_000);
    world.begin();
    world.run(5_000_000);
    assert_eq!((term(&world), world.ghost.last_committed()), (None, Index(0)));
    // A tenth of the shortest one.
    world.faults.delay = (5_000, 7_500);
    world.run(2_000_000);
    let (first, committed) = (term(&world).expect("a leader"), world.ghost.last_committed());
    world.run(5_000_000);
    assert_eq!(term(&world), Some(first));
    assert!(world.ghost.last_committed() > committed);
}
