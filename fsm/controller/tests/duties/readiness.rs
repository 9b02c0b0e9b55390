use holdfast_controller::readiness::before_first_sweep;
use holdfast_controller::records::Rules;

#[test]
fn a_node_waits_for_its_first_sweep_only_if_the_rule_is_on_and_says_why() {
    let failure = Some("data/topics is not a directory");
    assert_eq!([None, failure].map(|it| before_first_sweep(&Rules::default(), it)), [None, None]);
    let rules = Rules::parse(br#"{"ready_after_sweep":true}"#);
    let why = |failure| before_first_sweep(&rules, failure).expect("it is not ready");
    assert!(why(None).starts_with("waiting for the first sweep"), "{}", why(None));
    assert!(why(failure).ends_with("failed: data/topics is not a directory"), "{}", why(failure));
}
