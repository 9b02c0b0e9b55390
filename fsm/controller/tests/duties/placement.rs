use crate::host::{Host, SECOND, voters};
use holdfast_consensus::MemberId;
use holdfast_controller::placement::Placement;
use holdfast_controller::records::brokers::record_key;
use holdfast_controller::records::{PartitionGoals, Rules};
use holdfast_controller::{Action, Duty, Event};
use holdfast_fsm::records::VolumeId;

/// Creates a topic with six partitions and returns the spread after this many polls.
fn spread_after(prepare: impl FnOnce(&mut Host), polls: u64) -> [usize; 3] {
    let mut host = Host::new();
    host.create_topic("t", 6);
    prepare(&mut host);
    host.run(&mut Placement::default(), polls * Placement::POLL);
    host.spread()
}

#[test]
fn only_a_ready_leader_assigns_partitions_and_it_spreads_them_evenly() {
    assert_eq!(spread_after(|_| (), 1), [2, 2, 2]);
    assert_eq!(spread_after(|host| host.observed.is_leader = false, 20), [0, 0, 0]);
    assert_eq!(spread_after(|host| host.observed.is_ready = false, 20), [0, 0, 0]);
}

#[test]
fn a_member_that_has_not_responded_recently_gets_no_partitions() {
    let silent_for = |silent| spread_after(|host| host.set_peer(3, true, silent), 20);
    assert_eq!(silent_for(Some(SECOND)), [2, 2, 2]);
    assert_eq!([Some(SECOND + 1), None].map(silent_for), [[3, 3, 0]; 2]);
}

#[test]
fn assignment_waits_for_connecting_members_but_not_for_killed_ones() {
    assert_eq!(spread_after(|host| host.set_peer(3, false, Some(0)), 1), [3, 3, 0]);
    assert_eq!(spread_after(|host| host.set_peer(3, true, None), 10), [0, 0, 0]);
    assert_eq!(spread_after(|host| host.observed.accepted.clear(), 10), [0, 0, 0]);
    assert_eq!(spread_after(|host| host.observed.accepted.clear(), 11), [6, 0, 0]);
}

#[test]
fn draining_nodes_and_nodes_with_dead_brokers_get_no_partitions() {
    let drain = |member| format!(r#"{{"draining":{{"n2":{{"member":"{}"}}}}}}"#, MemberId(member));
    assert_eq!(spread_after(|host| host.put(PartitionGoals::KEY, drain(2)), 1), [3, 0, 3]);
    assert_eq!(spread_after(|host| host.put(record_key("n3"), r#"{"member":3}"#), 1), [3, 3, 0]);
    // Neither applies to a later member with the same name.
    assert_eq!(spread_after(|host| host.put(PartitionGoals::KEY, drain(9)), 1), [2, 2, 2]);
    assert_eq!(spread_after(|host| host.put(record_key("n3"), r#"{"member":9}"#), 1), [2, 2, 2]);
}

/// Removes n3 between a pass and the commit of its proposals, and returns the final spread.
fn spread_after_a_stale_pass(prepare: impl FnOnce(&mut Host)) -> [usize; 3] {
    let (mut host, mut placement) = (Host::new(), Placement::default());
    prepare(&mut host);
    host.create_topic("t", 6);
    let Action::Propose(stale) = host.step(&mut placement, Event::Timer) else {
        panic!("nothing was proposed");
    };
    host.configure(voters(1..=2));
    for proposal in stale {
        host.propose(proposal).expect("it is committed");
    }
    host.run(&mut placement, SECOND);
    host.spread()
}

#[test]
fn a_removed_member_gets_no_partitions_from_a_stale_pass_unless_the_rule_is_off() {
    let under = |rules: &'static str| spread_after_a_stale_pass(|host| host.put(Rules::KEY, rules));
    assert_eq!(spread_after_a_stale_pass(|_| ()), [3, 3, 0]);
    assert_eq!(under(r#"{"join":"voter"}"#), [3, 3, 0]);
    assert_eq!(under(r#"{"check_owners":false}"#), [2, 2, 2]);
}

#[test]
fn partitions_follow_their_volume_once_no_member_can_serve_them_under_the_old_name() {
    for (members, volume, expected) in
        [(voters([1, 2, 4]), 3, "n4"), (voters(1..=4), 3, "n3"), (voters([1, 2, 4]), 4, "n3")]
    {
        let mut host = Host::new();
        host.place("t", 1, 3, None);
        host.configure(members);
        host.set_peer(3, false, None);
        host.set_peer(4, true, Some(0));
        host.observed.accepted.last_mut().unwrap().owner.volume = VolumeId(volume);
        host.run(&mut Placement::default(), SECOND);
        assert_eq!(host.assignments()[0].owner.node, expected, "{:?}", host.proposed);
        assert_eq!(host.proposed.len(), usize::from(expected == "n4"));
    }
}

#[test]
fn a_revived_partition_goes_to_the_member_with_its_records_or_waits_for_it() {
    for (holder, is_up, expected) in
        [("n3", true, [0, 0, 1]), ("n3", false, [0, 0, 0]), ("gone", true, [1, 0, 0])]
    {
        let mut host = Host::new();
        host.create_topic("t", 1);
        let goals = format!(r#"{{"revivals":{{"t":{{"holders":{{"0":"{holder}"}}}}}}}}"#);
        host.put(PartitionGoals::KEY, goals);
        host.set_peer(3, is_up, Some(0));
        host.run(&mut Placement::default(), SECOND);
        assert_eq!(host.spread(), expected, "{holder} {is_up}");
    }
}
