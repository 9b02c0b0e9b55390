//! Golden tests of the records under reserved keys. Released builds write and read these bytes.

use holdfast_controller::records::{Codec, Joining, Kept, Rules};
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
    };
    assert_golden(
        &rules,
        r#"{"join":"voter","replace_after_s":600,"lease_reads_ms":200,"prefer_leaders":["n2"],"keep_tombstones_ms":null}"#,
    );
    // The command line stores only the rules that were set, sorted by name.
    let stored = br#"{"join":"voter","keep_tombstones_ms":null,"lease_reads_ms":200,"prefer_leaders":["n2"],"replace_after_s":600}"#;
    assert_eq!(Rules::parse(stored), rules);
    assert_golden(
        &Rules::parse(b"{}"),
        r#"{"join":"ask","replace_after_s":null,"lease_reads_ms":null,"prefer_leaders":[],"keep_tombstones_ms":604800000}"#,
    );
}

#[test]
fn unknown_rules_are_ignored_and_invalid_rules_allow_nothing() {
    let rules = Rules::parse(br#"{"join":"learner","moon":"full","replace_after_s":1}"#);
    assert_eq!((rules.join, rules.replace_after()), (Joining::Learner, Some(60_000_000)));
    let invalid = Rules::parse(br#"{"join":"voter","keep_tombstones_ms":"90d"}"#);
    assert_eq!(invalid, Rules { keep_tombstones_ms: Kept(None), ..Rules::default() });
}
