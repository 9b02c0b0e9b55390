//! What a leader does about partitions that move, step by step.

use super::super::wishes::Drain;
use super::*;
use holdfast_fsm::records::{ResourceKind, Stamp, Target, VolumeId};

pub(crate) fn owner(node: &str, volume: u128) -> Owner {
    Owner { node: node.to_owned(), volume: VolumeId(volume) }
}

fn stamp(kind: ResourceKind, name: &str, incarnation: u64) -> Stamp {
    let cluster = holdfast_consensus::ClusterId(1);
    Stamp { cluster, epoch: 0, group: 0, kind, name: name.to_owned(), incarnation }
}

/// A partition of a topic, which may move.
pub(crate) fn row(partition: u32, owner: &Owner, to: Option<&Owner>) -> Assignment {
    let placed = |of: u64| stamp(ResourceKind::Move, "t/0", of + u64::from(partition));
    Assignment {
        stamp: placed(10_000),
        topic: stamp(ResourceKind::Topic, "t", 1),
        partition,
        owner: owner.clone(),
        target: to.map(|to| Target { stamp: placed(20_000), owner: to.clone() }),
        length: 0,
        forced_at: None,
    }
}

/// What a look finds that sees these partitions, nodes that drain, and disks of theirs that are lost.
pub(crate) fn scene(
    rows: impl IntoIterator<Item = Assignment>,
    drains: &[(&str, &[&Owner])],
) -> Scene {
    let mut scene = Scene::default();
    rows.into_iter().for_each(|row| scene.add(row));
    for (name, lost) in drains {
        let lost = lost.iter().map(|owner| owner.volume.to_string()).collect();
        let drain = Drain::of(name, &Membership::default(), lost);
        scene.wishes.draining.insert((*name).to_owned(), drain);
    }
    scene
}

fn begun(steps: &[Step]) -> usize {
    steps.iter().filter(|step| matches!(step, Step::Begin(_))).count()
}

#[test]
fn moves_off_a_node_that_died_hold_up_no_others() {
    let [n1, n2, n3] = [owner("n1", 1), owner("n2", 2), owner("n3", 3)];
    let stuck = (0..16).map(|number| row(number, &n3, Some(&n1)));
    let rows = stuck.chain((16..40).map(|number| row(number, &n2, None)));
    let scene = scene(rows, &[("n2", &[]), ("n3", &[])]);
    let now = |live: &[Owner]| steps(&scene, live, &|_| Duration::ZERO);
    assert_eq!(now(&[n1.clone(), n2.clone(), n3]), []);
    assert_eq!(begun(&now(&[n1, n2])), AT_A_TIME);
}

#[test]
fn a_drain_gives_up_its_moves_to_a_node_whose_broker_has_died() {
    let live = [owner("n1", 1), owner("n2", 2), owner("n3", 3)];
    let rows = [row(0, &live[0], Some(&live[1])), row(1, &live[2], Some(&live[1]))];
    let mut scene = scene(rows.clone(), &[("n1", &[])]);
    assert_eq!(steps(&scene, &live, &|_| Duration::ZERO), []);
    scene.dead.insert("n2".to_owned());
    let given_up = steps(&scene, &live, &|_| Duration::ZERO);
    assert_eq!(given_up, [Step::Abort(rows[0].clone())], "the other one was asked for by hand");
}

#[test]
fn a_lost_disk_that_answers_is_not_lost_if_it_is_away_again() {
    let [n1, old, new] = [owner("n1", 1), owner("n3", 3), owner("n3", 4)];
    let rows = [row(0, &old, Some(&n1)), row(1, &new, Some(&n1))];
    let mut scene = scene(rows.clone(), &[("n3", &[&old])]);
    let force = |scene: &Scene| steps(scene, std::slice::from_ref(&n1), &|_| LOST_AFTER);
    assert_eq!(force(&scene), [Step::Force(rows[0].clone())], "the other disk was not meant");
    assert!(!scene.wishes.found(&[n1.clone(), new]));
    assert!(scene.wishes.found(&[n1.clone(), old]));
    assert_eq!(force(&scene), []);
    assert!(scene.wishes.drains("n3"));
}

#[test]
fn silence_begins_when_it_is_first_seen_and_ends_with_an_answer() {
    let (away, begin) = (owner("n3", 3), Instant::now());
    let at = |seconds| begin + Duration::from_secs(seconds);
    let mut silence = Silence::default();
    silence.look([&away].into_iter(), &[], begin);
    silence.look([&away].into_iter(), &[], at(7));
    assert_eq!(silence.of(&away, at(7)), Duration::from_secs(7));
    silence.look([&away].into_iter(), std::slice::from_ref(&away), at(8));
    silence.look([&away].into_iter(), &[], at(9));
    assert_eq!(silence.of(&away, at(9)), Duration::ZERO);
}
