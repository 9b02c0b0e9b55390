//! Scenarios from the Raft paper and dissertation, written as `.run` scripts and executed on the
//! real core. `runs/README.md` describes the script language, and `runs/sentences.rs` implements it.

#[path = "runs/cluster.rs"]
mod cluster;
#[path = "runs/names.rs"]
mod names;
#[path = "runs/sentences.rs"]
mod sentences;

use sentences::Interpreter;

/// Executes a script. An error includes the file and line.
fn run_script(file: &str, text: &str) -> Result<(), String> {
    let mut interpreter = Interpreter::default();
    for (n, line) in text.lines().enumerate() {
        let sentence = line.split('#').next().unwrap_or_default().trim();
        if !sentence.is_empty() {
            let done = interpreter.sentence(sentence);
            done.map_err(|why| format!("{file}:{}: {sentence}\n  {why}", n + 1))?;
        }
    }
    interpreter.end().map_err(|why| format!("{file}:{}: {why}", text.lines().count()))
}

macro_rules! runs {
    ($($name:ident)*) => { $(
        #[test]
        fn $name() {
            let file = concat!("consensus/tests/runs/", stringify!($name), ".run");
            let text = include_str!(concat!("runs/", stringify!($name), ".run"));
            if let Err(why) = run_script(file, text) {
                panic!("{why}");
            }
        }
    )* };
}

runs! {
    catch_up_rounds
    change_after_election
    close_timeouts
    direct_switch
    election_restriction
    failure_while_adding
    figure_12
    figure_6
    figure_7
    figure_8
    figure_9
    joint_consensus
    leader_dies
    leader_removed
    leadership_transfer
    lease
    lease_in_joint_phase
    many_new_servers
    new_server
    only_what_differs
    pre_vote
    read_index
    removed_server
    repeated_command
    split_vote
    stale_leader
    terms
    transfer_given_up
    two_voters
}

/// Returns the error of a script that elects s1 among three members and continues with `rest`.
fn failure(rest: &str) -> String {
    let setup = "s1 s2 s3 start with the log 1\ns1 is elected by s2 s3\n";
    run_script("a.run", &format!("{setup}{rest}")).expect_err("it is wrong")
}

#[test]
fn failed_expectation_reports_line_and_actual_value() {
    let cases = [
        ("s1 leads term 3", "found instead: leader in term 2"),
        ("s2 is a leader in term 2", "found instead: follower in term 2"),
        ("nobody leads", "found instead: s1 leads"),
        ("s2 follows s1", "found instead: nobody"),
        ("entry 2 is committed", "the last committed entry is 0"),
        ("s1's commit index is 2", "found instead: 0"),
        ("s1's log is 1 1", "found instead: 1 2"),
        ("every log is 1 2", "s2: found instead: 1"),
        ("s1's configuration is s1 s2", "found instead: s1 s2 s3"),
        ("s2 refuses s1", "found instead: votes for"),
        ("s1 answers the read", "s1 was asked for no read"),
        ("s1's entry 3 reaches s2", "on its way from s1 to s2 is entry 2"),
        ("s1's entry 2 is x", "found instead: no command"),
        ("s1's snapshot ends with entry 1 of term 1", "found instead: no snapshot"),
        ("s1 takes a snapshot up to entry 2", "s1 has no such committed entry"),
        ("the oldest entry sent to s2 is 1", "found instead: 2"),
        ("the run begins anew", "this run expects nothing"),
        ("10001 ms pass", "no run waits for more than 10000 ms"),
        ("s4 crashes", "s4 does not run"),
        ("s1 refuses the client: not the leader", "found instead: nothing of the kind"),
        ("safety is broken: s1 and s2 both lead t2", "found instead: nothing of the kind"),
    ];
    for (line, why) in cases {
        assert_eq!(failure(line), format!("a.run:3: {line}\n  {why}"));
    }
    let late =
        failure("\neverything is delivered # with the commit index\nentry 2 is NOT committed");
    assert_eq!(late, "a.run:5: entry 2 is NOT committed\n  the last committed entry is 2");
}

#[test]
fn unknown_words_are_errors() {
    for line in ["s1 sneezes", "s1 leads", "entry 2 is commited", "s1's vote arrives"] {
        assert_eq!(failure(line), format!("a.run:3: {line}\n  no run knows this sentence"));
    }
    let line = "x1 crashes";
    let why = "\"x1\" is none of the members s1 to s9";
    assert_eq!(failure(line), format!("a.run:3: {line}\n  {why}"));
}

/// A script must explicitly expect every rejected request and every safety violation.
#[test]
fn unexpected_rejection_fails_script() {
    let rejection = "s2 refuses the client: not the leader";
    let why = failure("s2 appends x\ns1 leads term 2");
    let wanted = "a.run:4: s1 leads term 2\n  before this line, the run has to say: ";
    assert_eq!(why, format!("{wanted}{rejection}"));
    assert_eq!(failure("s2 appends x"), format!("a.run:3: the run has to end with: {rejection}"));
    let vague = failure("s2 appends x\ns2 refuses");
    assert!(vague.ends_with(rejection), "{vague}");
}

#[test]
fn lease_grant_survives_restart_in_script() {
    let restart = "s1 s2 s3 promise 900 ms\ns1 s2 s3 crash\ns2 s3 restart\ns2 is elected by s3\n";
    let why = failure(&format!("{restart}everything is delivered\nentry 2 is committed"));
    assert!(why.ends_with("the last committed entry is 0"), "{why}");
}

#[test]
fn script_without_expectations_fails() {
    for text in ["# only words", "s1 starts with the log 1", "s1 starts with the log 1\ns1 crashes"]
    {
        let why = run_script("a.run", text).expect_err("the script checks nothing");
        assert!(why.ends_with("this run expects nothing"), "{why}");
    }
}
