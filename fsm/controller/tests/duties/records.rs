//! Golden tests of the records under reserved keys. Released builds write and read these bytes.

use holdfast_consensus::{ClusterId, MemberId};
use holdfast_controller::records::{Codec, Joining, Kept, Removed, Replaced, Rules};
use std::fmt::Debug;

#[track_caller]
fn assert_golden<T: Codec + PartialEq + Debug>(record: &T, golden: &str) {
    assert_eq!(record.encode(), golden);
    assert_eq!(&T::decode(golden.as_bytes()).expect("valid"), record);
}

#[test]
fn rules_keep_their_bytes() {
    assert_eq!(Rules::KEY, "_holdfast/members");
    let rules = Rules {
        join: Joining::Voter,
        replace_after_s: Some(600),
        lease_reads_ms: Some(200),
        prefer_leaders: vec!["n2".into()],
        keep_tombstones_ms: Kept(None),
        ..Rules::default()
    };
    assert_golden(
        &rules,
        r#"{"join":"voter","replace_after_s":600,"lease_reads_ms":200,"prefer_leaders":["n2"],"keep_tombstones_ms":null,"check_owners":true,"separate_children":false,"rebalance_on_join":false,"ready_after_sweep":false}"#,
    );
    // The command line stores only the rules that were set, sorted by name.
    let stored = br#"{"join":"voter","keep_tombstones_ms":null,"lease_reads_ms":200,"prefer_leaders":["n2"],"replace_after_s":600}"#;
    assert_eq!(Rules::parse(stored), rules);
    assert_golden(
        &Rules::parse(b"{}"),
        r#"{"join":"ask","replace_after_s":null,"lease_reads_ms":null,"prefer_leaders":[],"keep_tombstones_ms":604800000,"check_owners":true,"separate_children":false,"rebalance_on_join":false,"ready_after_sweep":false}"#,
    );
}

#[test]
fn unknown_rules_are_ignored_and_invalid_rules_allow_nothing() {
    let rules = Rules::parse(br#"{"join":"learner","moon":"full","replace_after_s":1}"#);
    assert_eq!((rules.join, rules.replace_after()), (Joining::Learner, Some(60_000_000)));
    let invalid = Rules::parse(br#"{"join":"voter","keep_tombstones_ms":"90d"}"#);
    assert_eq!(invalid, Rules { keep_tombstones_ms: Kept(None), ..Rules::default() });
}

#[test]
fn broker_registrations_keep_their_bytes() {
    use holdfast_controller::records::brokers::{Registration, lease_key, record_key};
    assert_eq!(record_key("n1"), "_holdfast/brokers/record/n1");
    assert_eq!(lease_key("n1"), "_holdfast/brokers/lease/n1");
    let (instance, address, build) = ("a".into(), "b:9".into(), "1.0".into());
    assert_golden(
        &Registration { member: 7, instance, address, build, lease_ms: 30_000 },
        r#"{"member":7,"instance":"a","address":"b:9","build":"1.0","lease_ms":30000}"#,
    );
    assert_eq!(Registration::parse(b"?"), Registration::default());
}

#[test]
fn partition_goals_keep_their_bytes_and_the_fields_of_later_builds() {
    use holdfast_controller::records::{Drain, PartitionGoals};
    assert_eq!(PartitionGoals::KEY, "_holdfast/partitions");
    assert!(PartitionGoals::parse(Some(b"?")).is_err());
    let mut goals = PartitionGoals::parse(None).unwrap();
    assert_golden(&goals, r#"{"draining":{},"rebalance":false}"#);
    let drain = Drain::of("n3", &crate::host::voters([3]), ["0f".to_owned()].into());
    goals.draining.insert("n3".into(), drain);
    goals.rebalance = true;
    assert_golden(
        &goals,
        r#"{"draining":{"n3":{"member":"0000000000000003","lost_disks":["0f"]}},"rebalance":true}"#,
    );
    let rebalanced = r#"{"draining":{},"rebalance":false,"rebalanced":["0000000000000003"]}"#;
    let parsed = PartitionGoals::parse(Some(rebalanced.as_bytes())).unwrap();
    assert!(parsed.rebalanced.contains(&MemberId(3).to_string()));
    assert_golden(&parsed, rebalanced);
    let later = br#"{"z":{"b":1,"a":2},"moon":"full","draining":{"n1":{"why":"old","by":"me"}}}"#;
    assert_golden(
        &PartitionGoals::parse(Some(later)).unwrap(),
        r#"{"draining":{"n1":{"member":null,"lost_disks":[],"by":"me","why":"old"}},"rebalance":false,"moon":"full","z":{"a":2,"b":1}}"#,
    );
}

#[test]
fn the_last_replacement_keeps_its_bytes() {
    assert_eq!(Replaced::KEY, "_holdfast/replaced");
    assert_golden(
        &Replaced { member: u64::MAX, at_ms: 1_700_000_000_000, survivors: Vec::new() },
        r#"{"member":18446744073709551615,"at_ms":1700000000000}"#,
    );
}

#[test]
fn the_list_of_removed_members_keeps_its_bytes_and_the_last_64_members() {
    assert_eq!(Removed::KEY, "_holdfast/removed");
    let mut removed = Removed::default();
    assert!(removed.insert(MemberId(255), "first") && !removed.insert(MemberId(255), "first"));
    assert_golden(&removed, r#"["first","00000000000000ff"]"#);
    assert!((1..64).all(|id| removed.insert(MemberId(id), "other")) && removed.contains("first"));
    assert!(removed.insert(MemberId(64), "other") && !removed.contains("first"));
}

#[test]
fn a_declaration_of_loss_replaces_those_of_an_earlier_epoch() {
    for (volumes, epoch, expected) in
        [(&["b"][..], 1, &["a", "b"][..]), (&["b"], 2, &["b"]), (&[], 2, &["a"])]
    {
        let mut drain = holdfast_controller::records::Drain::default();
        drain.declare_lost(&["a".to_owned()].into(), 1);
        drain.declare_lost(&volumes.iter().map(ToString::to_string).collect(), epoch);
        assert_eq!(Vec::from_iter(&drain.lost_disks), expected);
    }
}

#[test]
fn a_placement_continues_only_from_an_ancestor_once_those_are_recorded() {
    for (lineage, other, epoch, expected) in [
        (&[][..], 1, 0, true),
        (&[], 2, 0, false),
        (&[], 2, 5, true),
        (&[1], 2, 5, false),
        (&[1, 2], 2, 5, true),
    ] {
        let mut goals = holdfast_controller::records::PartitionGoals::default();
        goals.lineage.extend(lineage.iter().map(|id| ClusterId(*id).to_string()));
        let may_continue = goals.may_continue_from(ClusterId(other), ClusterId(1), epoch);
        assert_eq!(may_continue, expected, "{lineage:?} {other} {epoch}");
    }
}

#[test]
fn the_lease_of_the_rules_has_a_limit() {
    let lease = |lease_reads_ms| Rules { lease_reads_ms, ..Rules::default() }.lease();
    assert_eq!([None, Some(200), Some(10_001)].map(lease), [0, 200_000, 10_000_000]);
}
