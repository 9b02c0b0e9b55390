//! The duties follow the changes of topics and partitions, and do not read the others again.

use crate::host::{Host, SECOND, drain, goals, moving, owner, voters};
use holdfast_controller::moves::{Moves, complete};
use holdfast_controller::placement::Placement;
use holdfast_controller::records::Rules;
use holdfast_controller::takeover::{Request, Takeover};
use holdfast_controller::{Action, Duty, Event};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::command::{AttachChild, DetachChild, PartitionRef, SetTarget};
use holdfast_fsm::records::{Assignment, TableId};
use holdfast_fsm::topics::{AlterTopic, CreateWhole, TopicChange, TopicCommand};
use holdfast_fsm::{Command, CreateTopic, DeleteTopic, rows_scanned};
use std::assert_matches;

fn create_child(host: &mut Host, name: &str, partitions: u32, parent: &str) {
    let topic =
        CreateTopic { name: name.to_owned(), partitions, retention_ms: None, created_at_ms: 0 };
    let child = CreateWhole { topic, with: TopicChange::default(), schema: None };
    let parent = parent.to_owned();
    let create = CreateChild { child, parent, parent_incarnation: None, delay_ms: 0, tails: None };
    host.commit(create.encode(None, 1).expect("encodes"));
}

fn start_move(host: &mut Host, row: &Assignment, n: u64) {
    let topic = row.topic.name.clone();
    let of = PartitionRef { topic, incarnation: row.topic.incarnation, partition: row.partition };
    host.write([Command::SetTarget(SetTarget {
        of,
        placed: row.stamp.incarnation,
        target: owner(n),
    })]);
}

fn assigned(host: &Host) -> u64 {
    host.view.held().expect("read").counts.of(TableId::Assignments)
}

/// Runs a duty for this long, and returns the number of rows that were scanned meanwhile.
fn cost<D: Duty>(host: &mut Host, duty: &mut D, seconds: u64) -> u64 {
    let before = rows_scanned();
    host.run(duty, seconds * SECOND);
    rows_scanned() - before
}

#[test]
fn a_new_topic_costs_the_same_beside_ten_times_the_partitions() {
    let costs = [10, 100].map(|topics| {
        let mut host = Host::new();
        let mut placement = Placement::default();
        let mut takeover = Takeover::default();
        host.place("parent", topics * 10, 1, None);
        (0..topics).for_each(|n| create_child(&mut host, &format!("old{n}"), 10, "parent"));
        host.run(&mut placement, SECOND);
        host.run(&mut takeover, SECOND);
        host.create_topic("new", 4);
        create_child(&mut host, "new-child", 4, "parent");
        host.put("key", "value");
        let costs = [cost(&mut host, &mut placement, 30), cost(&mut host, &mut takeover, 30)];
        assert_eq!(assigned(&host), u64::from(topics) * 20 + 8);
        costs
    });
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn a_drained_node_does_not_make_a_new_topic_more_expensive() {
    let costs = [100, 1000].map(|partitions| {
        let mut host = Host::new();
        let mut moves = Moves::default();
        host.place("old", partitions, 1, None);
        drain(&mut host, 3, &[]);
        host.run_moves(&mut moves, SECOND);
        host.place("new", 4, 2, None);
        cost(&mut host, &mut moves, 30)
    });
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn a_finished_drain_continues_if_a_partition_comes_to_the_node() {
    for (n, target, expected) in [(3, None, 1), (1, Some(3), 0)] {
        let mut host = Host::new();
        let mut moves = Moves::default();
        drain(&mut host, 3, &[]);
        host.run_moves(&mut moves, SECOND);
        host.place("late", 1, n, target);
        host.run_moves(&mut moves, SECOND);
        assert_eq!(moving(&host), vec![("n3".to_owned(), "n1".to_owned()); expected]);
    }
}

#[test]
fn the_drain_of_a_removed_node_is_forgotten_when_its_last_topic_is_deleted() {
    let mut host = Host::new();
    let mut moves = Moves::default();
    host.place("t", 1, 3, None);
    drain(&mut host, 3, &[]);
    host.configure(voters(1..=2));
    host.run_moves(&mut moves, SECOND);
    assert!(goals(&host).drains("n3"));
    host.write([Command::DeleteTopic(DeleteTopic { name: "t".to_owned(), incarnation: None })]);
    host.run_moves(&mut moves, SECOND);
    assert!(!goals(&host).drains("n3"));
}

#[test]
fn a_large_topic_is_placed_without_pauses_and_without_reading_its_rows_again() {
    const PARTITIONS: u32 = 6000;
    let mut host = Host::new();
    host.create_topic("parent", PARTITIONS);
    create_child(&mut host, "child", PARTITIONS, "parent");
    let scanned = cost(&mut host, &mut Placement::default(), 1);
    assert_eq!(assigned(&host), 2 * u64::from(PARTITIONS));
    // Each row is read after it was written, and those of the parent once more for the child.
    assert!(scanned < 4 * u64::from(PARTITIONS), "{scanned}");
    let owners = |topic| host.view.assignments(topic, None, 6000).expect("read").value;
    assert!(owners("parent").iter().zip(owners("child")).all(|(a, b)| a.owner != b.owner));
}

#[test]
fn a_move_is_noticed_after_a_pause_and_after_more_changes_than_the_store_remembers() {
    for others in [0, 5000] {
        let mut host = Host::new();
        let mut takeover = Takeover::default();
        host.place("t", 3, 2, None);
        host.run(&mut takeover, SECOND);
        let row = host.assignments().remove(1);
        start_move(&mut host, &row, 1);
        for n in 0..others {
            host.create_topic(&format!("other{n}"), 1);
        }
        // The second step repeats a takeover that has failed.
        for _ in 0..2 {
            let action = host.step(&mut takeover, Event::Timer);
            assert_matches!(action, Action::Request(Request::FindDirectories(rows)) if rows.len() == 1);
        }
    }
}

/// Makes one change of the catalog, which the store may reject. `draw` returns a number below its argument.
fn change(host: &mut Host, draw: &mut impl FnMut(u32) -> u32) {
    let [name, other] = [draw(6), draw(6)].map(|n| format!("t{n}"));
    let find = |name: &str| host.view.whole_topic(name).expect("read").value;
    let rows = host.assignments();
    let row = rows.get(draw(40) as usize);
    match (draw(8), find(&name), find(&other), row) {
        (0..4, None, ..) => drop(host.create_topic(&name, 1 + draw(7))),
        (_, None, ..) => create_child(host, &name, 1 + draw(7), &other),
        (0 | 1, ..) => host.write([Command::DeleteTopic(DeleteTopic { name, incarnation: None })]),
        (2, Some(found), ..) => {
            let partitions = Some(found.topic.partitions + draw(3));
            let change = TopicChange { partitions, ..TopicChange::default() };
            let incarnation = found.topic.stamp.incarnation;
            let alter = AlterTopic { name, incarnation, version: found.version, change };
            host.commit(TopicCommand::Alter(alter).encode(None, 1).expect("encodes"));
        }
        (3, Some(child), Some(parent), _) => host.write([Command::AttachChild(AttachChild {
            child: name,
            child_incarnation: child.topic.stamp.incarnation,
            parent: other,
            parent_incarnation: parent.topic.stamp.incarnation,
            delay_ms: 0,
            tails: vec![0; parent.topic.partitions as usize],
        })]),
        (4, ..) => {
            host.write([Command::DetachChild(DetachChild { child: name, incarnation: None })])
        }
        (.., Some(row)) => {
            start_move(host, row, 1 + u64::from(draw(3)));
            let started = host.observed.applied.index.0;
            host.write((draw(4) > 0).then(|| complete(row, started, 0, false)));
        }
        _ => {}
    }
}

#[test]
fn a_leader_that_follows_the_changes_plans_as_one_that_reads_everything() {
    let mut host = Host::new();
    let mut placement = Placement::default();
    let mut state = 1_u64;
    let mut draw = |bound: u32| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        u32::try_from((state >> 33) % u64::from(bound)).expect("it is below the bound")
    };
    let mut plans = 0;
    for round in 0..1500 {
        (0..draw(5)).for_each(|_| change(&mut host, &mut draw));
        if round % 100 == 0 {
            host.put(Rules::KEY, format!(r#"{{"separate_children":{}}}"#, round % 200 == 0));
        }
        // Another leader assigns partitions in between.
        if draw(20) == 0 {
            host.run(&mut Placement::default(), SECOND);
        }
        let action = host.step(&mut placement, Event::Timer);
        assert_eq!(action, host.step(&mut Placement::default(), Event::Timer), "round {round}");
        if let Action::Propose(proposals) = action {
            plans += 1;
            for proposal in proposals.into_iter().filter(|_| draw(4) > 0) {
                host.propose(proposal).expect("it is committed");
            }
        }
    }
    assert!(plans > 500, "{plans}");
}
