//! The store of these tests has the state epoch 0. A record of another epoch stands for one that a restore has brought back.

use crate::host::{Host, SECOND, drain, goals, moving, owner, run_with_broker};
use holdfast_controller::move_gate::MoveGate;
use holdfast_controller::moves::Moves;
use holdfast_controller::records::{Codec, MemberGoals, PartitionGoals, Rules};
use holdfast_controller::repair::Plan;

const OTHER_EPOCH: u64 = 5;

fn restore(host: &mut Host) {
    let mut goals = goals(host);
    goals.checked_epoch = OTHER_EPOCH;
    goals.draining.values_mut().for_each(|drain| drain.lost_in_epoch = OTHER_EPOCH);
    host.put(PartitionGoals::KEY, goals.encode());
}

#[test]
fn no_stored_goal_moves_a_partition_until_a_census_is_clean() {
    let setups: [fn(&mut Host); 4] = [
        |host| host.put(Rules::KEY, r#"{"rebalance_on_join":true}"#),
        |host| host.put(PartitionGoals::KEY, r#"{"rebalance":true}"#),
        |host| drain(host, 3, &[]),
        |host| {
            drain(host, 3, &[3]);
            host.set_peer(3, false, None);
        },
    ];
    for setup in setups {
        let mut host = Host::new();
        host.place("t", 6, 3, None);
        setup(&mut host);
        restore(&mut host);
        let mut censuses = 0;
        host.run_with(&mut MoveGate::default(), 10 * SECOND, |_, _| {
            censuses += 1;
            None
        });
        let mut moves = Moves::default();
        host.run_moves(&mut moves, 60 * SECOND);
        assert_eq!((censuses, host.proposed.len()), (5, 0));
        host.run_with(&mut MoveGate::default(), SECOND, |_, _| Some(Plan::default()));
        host.run_moves(&mut moves, SECOND);
        assert!(host.spread()[2] < 6 || !moving(&host).is_empty());
        host.run(&mut MoveGate::default(), 10 * SECOND);
    }
}

#[test]
fn a_loss_that_is_declared_after_the_restore_passes_the_gate() {
    let mut host = Host::new();
    host.place("lost", 2, 3, None);
    host.place("kept", 2, 2, None);
    drain(&mut host, 2, &[]);
    drain(&mut host, 3, &[3]);
    restore(&mut host);
    host.set_peer(3, false, None);
    let mut renewed = goals(&host);
    renewed.draining.get_mut("n3").unwrap().declare_lost(&[owner(3).volume.to_string()].into(), 0);
    host.put(PartitionGoals::KEY, renewed.encode());
    host.run_moves(&mut Moves::default(), 10 * SECOND);
    assert_eq!((host.spread(), moving(&host)), ([2, 2, 0], Vec::new()));
}

#[test]
fn a_restored_move_is_not_aborted_before_the_census() {
    let mut host = Host::new();
    host.place("t", 1, 1, Some(3));
    drain(&mut host, 3, &[]);
    restore(&mut host);
    host.run_moves(&mut Moves::default(), 60 * SECOND);
    assert_eq!(host.proposed, []);
}

#[test]
fn a_cluster_without_topics_needs_no_census() {
    let mut host = Host::new();
    host.put(PartitionGoals::KEY, r#"{"rebalance":true}"#);
    restore(&mut host);
    host.run(&mut MoveGate::default(), 10 * SECOND);
    run_with_broker(&mut host);
    assert!(!goals(&host).rebalance);
}

#[test]
fn an_invalid_record_of_expected_nodes_keeps_the_gate_closed() {
    let mut host = Host::new();
    host.place("t", 1, 1, None);
    restore(&mut host);
    host.put(MemberGoals::KEY, "?");
    host.run_with(&mut MoveGate::default(), 10 * SECOND, |_, _| Some(Plan::default()));
    assert_eq!(host.proposed, []);
}

#[test]
fn the_ancestors_are_stored_before_the_gate_opens() {
    let mut host = Host::new();
    host.place("t", 1, 1, None);
    restore(&mut host);
    let plan = Plan {
        lineage: ["source".to_owned()].into(),
        silent: [("n3".into(), "it is down".into())].into(),
        ..Plan::default()
    };
    host.run_with(&mut MoveGate::default(), 10 * SECOND, |_, _| Some(plan.clone()));
    assert_eq!(goals(&host).lineage, plan.lineage);
    assert_eq!((goals(&host).checked_epoch, host.proposed.len()), (OTHER_EPOCH, 1));
}
