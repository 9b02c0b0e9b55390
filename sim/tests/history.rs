//! Exported histories.

use crate::contract::run;
use holdfast_sim::history::recorder::Recorder;
use holdfast_sim::history::search::{Outcome, check};
use holdfast_sim::history::{Action, NOTHING, lines};

#[test]
fn edn_keeps_the_order_and_retires_a_process_with_an_unknown_outcome() {
    let mut recorder = Recorder::default();
    let value = recorder.value(Some(b"a"));
    recorder.begin(0, b"k", Action::Write(value));
    recorder.begin(0, b"k", Action::Read(NOTHING));
    recorder.begin(1, b"k", Action::Cas { expected: NOTHING, value });
    recorder.ok(0, Some(Action::Read(value)));
    recorder.fail(1);
    let expected = r#"{:process 0, :type :invoke, :f :write, :value ["k" "a~1"]}
{:process 2, :type :invoke, :f :read, :value ["k" nil]}
{:process 1, :type :invoke, :f :cas, :value ["k" [nil "a~1"]]}
{:process 2, :type :ok, :f :read, :value ["k" "a~1"]}
{:process 1, :type :fail, :f :cas, :value ["k" [nil "a~1"]]}
{:process 0, :type :info, :f :write, :value ["k" "a~1"]}
"#;
    assert_eq!(recorder.history().to_edn(), expected);
}

#[test]
fn exported_run_is_linearizable_until_it_is_corrupted() {
    let text = String::from_utf8(run("replay 1 --history -").stdout).expect("UTF-8");
    let outcome = |text: &str| check(&lines::parse(text).expect("valid"), 200_000, &mut |_| {});
    assert_eq!(outcome(&text), Outcome::Linearizable);
    let corrupted = text.replace(r#""ok","f":"write""#, r#""fail","f":"write""#);
    assert!(matches!(outcome(&corrupted), Outcome::Fails(_)));
    assert_eq!(run("replay 1 --scenario orphan-sweep --history -").status.code(), Some(2));
}
