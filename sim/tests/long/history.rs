//! The exported history of a whole run.

use crate::common::command::run;
use holdfast_sim::history::lines;
use holdfast_sim::history::search::{Outcome, check};
use std::assert_matches;

#[test]
fn exported_run_is_linearizable_until_it_is_corrupted() {
    let text = String::from_utf8(run("replay 1 --history -").stdout).expect("UTF-8");
    let outcome = |text: &str| check(&lines::parse(text).expect("valid"), 200_000, &mut |_| {});
    assert_eq!(outcome(&text), Outcome::Linearizable);
    let corrupted = text.replace(r#""ok","f":"write""#, r#""fail","f":"write""#);
    assert_matches!(outcome(&corrupted), Outcome::Fails(_));
    assert_eq!(run("replay 1 --scenario orphan-sweep --history -").status.code(), Some(2));
}
