//! Placing the partitions of a child topic on other nodes than those of its parent.

use crate::host::{Host, SECOND, drain, goals, run_with_broker, voters};
use holdfast_controller::placement::Placement;
use holdfast_controller::records::{PartitionGoals, Rules};
use holdfast_controller::{Action, Event};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::command::AttachChild;
use holdfast_fsm::topics::{CreateWhole, TopicChange};
use holdfast_fsm::{Command, CreateTopic};

const SEPARATE: &str = r#"{"separate_children":true}"#;

fn cluster(nodes: u64, rules: &'static str) -> Host {
    let mut host = Host::new();
    host.configure(voters(1..=nodes));
    host.put(Rules::KEY, rules);
    host
}

fn attach(host: &mut Host, child: &str, parent: &str) {
    let topic = |name| host.view.topic(name).expect("read").value.expect("the topic exists");
    let (child, parent) = (topic(child), topic(parent));
    host.write([Command::AttachChild(AttachChild {
        child: child.stamp.name,
        child_incarnation: child.stamp.incarnation,
        parent: parent.stamp.name,
        parent_incarnation: parent.stamp.incarnation,
        delay_ms: 0,
        tails: vec![0; parent.partitions as usize],
    })]);
}

fn assign(host: &mut Host) {
    host.run(&mut Placement::default(), 2 * SECOND);
}

/// Returns the owner of each partition of a topic.
fn nodes(host: &Host, topic: &str) -> Vec<String> {
    let rows = host.assignments().into_iter().filter(|row| row.topic.name == topic);
    rows.map(|row| row.owner.node).collect()
}

/// Returns how many partitions of `child` share a node with the same partition of `parent`.
fn colocated(host: &Host, child: &str, parent: &str) -> usize {
    nodes(host, child).into_iter().zip(nodes(host, parent)).filter(|(a, b)| a == b).count()
}

#[test]
fn an_attached_child_avoids_its_parent_only_if_the_rule_is_on() {
    for (rules, expected) in [("{}", 6), (SEPARATE, 0)] {
        let mut host = cluster(3, rules);
        host.create_topic("parent", 6);
        assign(&mut host);
        host.create_topic("child", 6);
        attach(&mut host, "child", "parent");
        assign(&mut host);
        assert_eq!((colocated(&host, "child", "parent"), host.spread()), (expected, [4, 4, 4]));
    }
}

#[test]
fn a_topic_that_is_created_with_its_link_avoids_its_parent_without_a_rule() {
    let mut host = cluster(3, "{}");
    host.create_topic("parent", 6);
    assign(&mut host);
    let name = "child".to_owned();
    let topic = CreateTopic { name, partitions: 6, retention_ms: None, created_at_ms: 0 };
    let child = CreateWhole { topic, with: TopicChange::default(), schema: None };
    let parent = "parent".to_owned();
    let create = CreateChild { child, parent, parent_incarnation: None, delay_ms: 0, tails: None };
    host.commit(create.encode(None, 1).expect("encodes"));
    assign(&mut host);
    assert_eq!((colocated(&host, "child", "parent"), host.spread()), (0, [4, 4, 4]));
}

#[test]
fn a_pass_of_a_deposed_leader_does_not_put_a_child_with_its_parent() {
    let mut host = cluster(2, SEPARATE);
    host.create_topic("a-parent", 1);
    host.create_topic("child", 1);
    attach(&mut host, "child", "a-parent");
    let pass = |host: &mut Host| match host.step(&mut Placement::default(), Event::Timer) {
        Action::Propose(proposals) => proposals,
        other => panic!("{other:?}"),
    };
    let stale = pass(&mut host);
    // The next leader chooses the other node for the parent, and that entry commits first.
    host.place("other", 1, 1, None);
    for proposal in pass(&mut host).into_iter().take(1).chain(stale) {
        host.propose(proposal).expect("it is committed");
    }
    assign(&mut host);
    assert_eq!([nodes(&host, "a-parent"), nodes(&host, "child")], [["n2"], ["n1"]]);
}

#[test]
fn topics_that_are_placed_together_are_separated_on_two_nodes() {
    let mut host = cluster(2, SEPARATE);
    // The children sort before their parents, and one has more partitions.
    let links = [("a", "b"), ("b", "z"), ("c", "z")];
    for (name, partitions) in [("a", 4), ("b", 4), ("c", 7), ("z", 4)] {
        host.create_topic(name, partitions);
    }
    links.iter().for_each(|(child, parent)| attach(&mut host, child, parent));
    assign(&mut host);
    assert_eq!(host.assignments().len(), 19);
    assert_eq!(links.map(|(child, parent)| colocated(&host, child, parent)), [0; 3]);
}

#[test]
fn a_parent_that_is_placed_later_avoids_its_child() {
    let mut host = cluster(2, SEPARATE);
    host.place("child", 2, 1, None);
    host.place("other", 9, 2, None);
    host.create_topic("parent", 2);
    attach(&mut host, "child", "parent");
    assign(&mut host);
    assert_eq!(nodes(&host, "parent"), ["n2", "n2"]);
}

#[test]
fn a_child_avoids_both_ends_of_its_parents_move_or_else_the_target() {
    for (count, expected) in [(3, "n3"), (2, "n2")] {
        let mut host = cluster(count, SEPARATE);
        host.place("parent", 2, 2, Some(1));
        host.create_topic("child", 2);
        attach(&mut host, "child", "parent");
        assign(&mut host);
        assert_eq!(nodes(&host, "child"), [expected; 2]);
    }
}

#[test]
fn the_only_live_node_gets_both_parent_and_child() {
    let mut host = cluster(2, SEPARATE);
    host.set_peer(2, false, None);
    host.create_topic("parent", 2);
    host.create_topic("child", 2);
    attach(&mut host, "child", "parent");
    assign(&mut host);
    assert_eq!(host.spread(), [4, 0, 0]);
}

/// A parent on n1 and its child on n2, in a cluster of three.
fn separated_pair() -> Host {
    let mut host = cluster(3, SEPARATE);
    host.place("parent", 30, 1, None);
    host.place("child", 30, 2, None);
    attach(&mut host, "child", "parent");
    host
}

#[test]
fn a_rebalance_keeps_a_child_apart_from_its_parent() {
    let mut host = separated_pair();
    host.put(PartitionGoals::KEY, r#"{"rebalance":true}"#);
    run_with_broker(&mut host);
    assert_eq!((host.spread(), colocated(&host, "child", "parent")), ([20, 20, 20], 0));
    assert!(!goals(&host).rebalance);
}

#[test]
fn a_drain_keeps_a_child_apart_from_its_parent_until_one_node_is_left() {
    let mut host = separated_pair();
    host.place("other", 40, 3, None);
    drain(&mut host, 1, &[]);
    run_with_broker(&mut host);
    assert_eq!(host.spread(), [0, 30, 70]);
    drain(&mut host, 2, &[]);
    run_with_broker(&mut host);
    assert_eq!(host.spread(), [0, 0, 100]);
}
