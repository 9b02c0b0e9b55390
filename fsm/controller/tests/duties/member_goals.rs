//! Each kind of membership goal: its members, its command, and when the leader pursues it.

use crate::host::{Host, SECOND, drain, voters};
use holdfast_consensus::duty::membership::MembershipRequest;
use holdfast_consensus::{MemberId, Membership};
use holdfast_controller::member_changes::MemberChanges;
use holdfast_controller::records::{Codec, FormerMembers, MemberGoal, MemberGoals, Verb};

pub(crate) fn goal(verb: Verb, n: u64, adds: Option<u64>, removes: Option<u64>) -> MemberGoal {
    let name = format!("n{n}");
    MemberGoal { verb, name, adds: adds.map(MemberId), removes: removes.map(MemberId), epoch: 0 }
}

pub(crate) fn with_learner() -> Membership {
    Membership { voters: voters(1..=3).voters, learners: vec![MemberId(4)], ..voters(1..=4) }
}

#[test]
fn a_goal_names_its_members_and_is_open_until_they_have_their_roles() {
    let three = || voters(1..=3);
    let replacement = goal(Verb::ReplaceWith("n4".into()), 3, Some(4), Some(3));
    for (goal, from, to, command) in [
        (goal(Verb::Join, 4, Some(4), None), three(), voters(1..=4), "join n4"),
        (goal(Verb::JoinAsLearner, 4, Some(4), None), three(), with_learner(), "join n4 --learner"),
        (goal(Verb::Promote, 4, Some(4), None), with_learner(), voters(1..=4), "promote n4"),
        (goal(Verb::Leave, 3, None, Some(3)), three(), voters(1..=2), "leave n3"),
        (goal(Verb::Forget, 4, None, Some(4)), with_learner(), three(), "forget n4"),
        (replacement, three(), voters([1, 2, 4]), "replace n3 --with n4"),
    ] {
        assert_eq!(MemberGoal::of(&goal.request(), &from, &to, 0), goal);
        assert_eq!(goal.to_string(), format!("holdfast cluster {command}"));
        assert!(goal.allows(&from, &to), "{goal}");
        for (members, is_open) in [(from, true), (to, false)] {
            let mut host = Host::new();
            host.configure(members);
            host.put(MemberGoals::KEY, MemberGoals(vec![goal.clone()]).encode());
            assert_eq!(MemberGoals::read(&host.view).unwrap().0.contains(&goal), is_open, "{goal}");
        }
    }
    assert!(!goal(Verb::Join, 4, Some(4), None).allows(&three(), &voters([1, 2, 3, 5])));
    let request = MembershipRequest::Replace { name: "n3".into(), by: "n3".into() };
    let same_name = MemberGoal::of(&request, &three(), &three(), 0);
    assert_eq!(same_name.to_string(), "holdfast cluster replace n3");
}

#[test]
fn an_operator_means_a_goal_by_any_of_its_names_and_ids() {
    let goal = goal(Verb::ReplaceWith("new".into()), 7, None, Some(3));
    let words = ["n7", "new", "n3", "0000000000000003", "n2"];
    assert_eq!(words.map(|it| goal.is_about(it, &voters(1..=3))), [true, true, true, true, false]);
}

#[test]
fn a_goal_supersedes_those_for_the_same_members() {
    let earlier = [goal(Verb::Leave, 3, None, Some(3)), goal(Verb::Promote, 4, Some(4), None)];
    for (later, names) in [
        (earlier[0].clone(), vec!["n3", "n4"]),
        (goal(Verb::Join, 3, None, None), vec!["n4", "n3"]),
        (goal(Verb::Forget, 8, None, Some(3)), vec!["n4", "n8"]),
        (goal(Verb::Forget, 8, None, Some(4)), vec!["n3", "n8"]),
        (goal(Verb::Forget, 8, None, Some(2)), vec!["n3", "n4", "n8"]),
    ] {
        let mut goals = MemberGoals(earlier.to_vec());
        goals.set(&later, &with_learner());
        assert_eq!(Vec::from_iter(goals.0.iter().map(|it| &it.name)), names, "{later}");
    }
}

#[test]
fn the_leader_pursues_a_goal_that_can_advance_after_the_head_start_of_its_command() {
    let drained = |n| goal(Verb::LeaveWhenDrained, n, None, Some(n));
    for (goal, attempts_ms) in [
        (goal(Verb::Leave, 3, None, Some(3)), vec![2000, 2500]),
        (drained(2), vec![2000, 2500]),
        (drained(3), vec![]),
        (goal(Verb::Join, 4, Some(4), None), vec![2000, 2500]),
        (goal(Verb::Join, 4, None, None), vec![0, 500, 1000, 1500, 2000, 2500]),
        (goal(Verb::Join, 5, Some(5), None), vec![]),
    ] {
        let mut host = Host::new();
        host.place("t", 1, 3, None);
        drain(&mut host, 2, &[]);
        drain(&mut host, 3, &[]);
        host.set_peer(4, true, None);
        host.set_peer(5, false, None);
        host.put(MemberGoals::KEY, MemberGoals(vec![goal.clone()]).encode());
        let mut attempts = Vec::new();
        host.run_with(&mut MemberChanges::default(), 3 * SECOND, |host, _| {
            attempts.push(host.observed.log_time / 1000);
        });
        assert_eq!((attempts, host.proposed), (attempts_ms, vec![]), "{goal}");
    }
}

#[test]
fn only_a_ready_leader_records_the_return_of_a_former_member() {
    for (is_leader, is_ready, proposals) in [(true, true, 1), (false, true, 0), (true, false, 0)] {
        let mut host = Host::new();
        host.observed.is_leader = is_leader;
        host.observed.is_ready = is_ready;
        host.put(FormerMembers::KEY, r#"{"expected":["n3","n4"],"settled":[],"epoch":0}"#);
        (0..2).for_each(|_| host.run(&mut MemberChanges::default(), SECOND));
        let former = FormerMembers::parse(host.get(FormerMembers::KEY).as_deref()).unwrap();
        assert_eq!((host.proposed.len(), former.settled.len()), (proposals, proposals));
    }
}
