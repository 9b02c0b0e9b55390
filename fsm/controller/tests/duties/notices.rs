//! What the duties tell the operator, and when they stay silent.

use crate::host::{Host, SECOND, drain, run_with_broker};
use holdfast_controller::Notice;
use holdfast_controller::member_changes::MemberChanges;
use holdfast_controller::placement::Placement;
use holdfast_controller::records::brokers::record_key;
use holdfast_controller::records::{MemberGoals, PartitionGoals, Rules};

/// The distinct texts so far.
pub(crate) fn texts(host: &Host) -> Vec<&str> {
    let mut texts = Vec::from_iter(host.notices.iter().map(|notice| match notice {
        Notice::Info(text) | Notice::Warning(text) | Notice::Persistent { text, .. } => &**text,
    }));
    texts.dedup();
    texts
}

#[test]
fn an_invalid_record_of_goals_is_reported_by_each_duty_that_it_stops() {
    let cases: [(_, fn(&mut Host)); 3] = [
        (PartitionGoals::KEY, run_with_broker),
        (PartitionGoals::KEY, |host| host.run(&mut Placement::default(), SECOND)),
        (MemberGoals::KEY, |host| host.run(&mut MemberChanges::default(), SECOND)),
    ];
    for (key, run) in cases {
        let mut host = Host::new();
        host.create_topic("t", 1);
        host.put(key, "?");
        run(&mut host);
        let [text] = texts(&host)[..] else { panic!("{:?}", host.notices) };
        assert!(text.starts_with(&format!("the key {key} cannot be parsed")), "{text}");
        assert_eq!(host.proposed, []);
    }
}

#[test]
fn placement_reports_its_progress_or_why_no_node_is_eligible() {
    let dead: fn(&mut Host) = |host| {
        (1..=2).for_each(|n| drain(host, n, &[]));
        host.put(record_key("n3"), r#"{"member":3}"#);
    };
    let cases: [(fn(&mut Host), _); 4] = [
        (|_| (), Some("gave 2 partitions an owner")),
        (|host| host.has_quorum = false, None),
        (|host| (1..=3).for_each(|n| drain(host, n, &[])), Some("an owner: all voters drain")),
        (dead, Some("have dead brokers; see `holdfast broker list`")),
    ];
    for (prepare, expected) in cases {
        let mut host = Host::new();
        host.create_topic("t", 2);
        prepare(&mut host);
        host.run(&mut Placement::default(), SECOND);
        let texts = texts(&host);
        assert_eq!(texts.len(), usize::from(expected.is_some()), "{texts:?}");
        assert!(texts.iter().zip(expected).all(|(text, end)| text.ends_with(end)), "{texts:?}");
    }
}

#[test]
fn moves_are_reported_with_their_number_and_their_cause() {
    const EVEN: &str = "the partitions are spread evenly";
    const JOINED: &str = "started a rebalance, because a new voter can take partitions";
    type Change = fn(&mut Host);
    let cases: [(_, Change, &[&str]); 3] = [
        (1, |host| drain(host, 3, &[]), &["updated 1 partition move"]),
        (1, |host| host.put(PartitionGoals::KEY, r#"{"rebalance":true}"#), &[EVEN]),
        (
            3,
            |host| host.put(Rules::KEY, r#"{"rebalance_on_join":true}"#),
            &[JOINED, "updated 2 partition moves", EVEN],
        ),
    ];
    for (partitions, prepare, expected) in cases {
        let mut host = Host::new();
        host.place("t", partitions, 3, None);
        prepare(&mut host);
        run_with_broker(&mut host);
        assert_eq!(texts(&host), expected);
    }
}
