//! Scenarios and tapes that a user writes.
#![expect(clippy::disallowed_methods, reason = "the commands read and write files")]
#![expect(dead_code, reason = "the example's `main` would read the arguments of the test")]

use crate::common::command::run;
use std::fs;

include!("example.rs");

const PAGE: &str = include_str!("../../../../book/src/write-scenario.md");

#[test]
fn example_of_the_book_is_run_shrunk_and_replayed() {
    assert!(PAGE.contains(include_str!("example.rs")));
    let dir = tempfile::tempdir().expect("a directory");
    let commands: Vec<_> = PAGE.lines().filter_map(|it| it.strip_prefix("cargo run ")).collect();
    let place = |word: &str| word.replace("loss.", &format!("{}/loss.", dir.path().display()));
    let exits =
        commands.iter().map(|it| holdfast_sim::scenario_main(ALL, it.split(' ').map(place)));
    assert_eq!(Vec::from_iter(exits), [1, 0, 0, 1, 0].map(std::process::ExitCode::from));
    let read = |name| fs::read_to_string(place(name)).expect(name);
    assert!(["acknowledges 10 records", "LOST 10"].iter().all(|it| read("loss.html").contains(it)));
    assert!(read("loss.tape").contains("act n1 produce 0: records\n"));
}

fn assert_replay(text: &str, status: i32, message: &str) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, format!("holdfast-tape 1 \r\n{text}")).expect("written");
    let output = run(&format!("replay {}", file.path().display()));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{text}: {errors}");
    assert!(
        errors.contains(message) && errors.is_empty() == message.is_empty(),
        "{text}: {errors}"
    );
}

#[test]
fn only_mistakes_in_handwritten_tapes_are_errors() {
    let tapes: Vec<_> = PAGE.split("```").filter_map(|it| it.split_once("-tape 1\n")).collect();
    assert_eq!(tapes.len(), 2);
    tapes.iter().for_each(|(_, text)| assert_replay(text, 0, ""));
    assert_replay("profile\tdefault\n  setup: nodes=3 # the default\n\twan\n", 0, "");
    for line in
        ["setup: nodes=9", "setup: nods=5", "setup: wan wan", "nemesis 9: kind=x", "op c9: at"]
    {
        assert_replay(line, 2, "line 2");
        assert_replay(&format!("# property p\n# showed it\n{line}"), 0, "warning 1 of 1: line 4");
    }
    for line in ["n1 kil: at=1", "n6 kill: at=1", "n1 kill: at=10", "n1 cut: name=x", "x: seed"] {
        assert_replay(
            &format!("scenario playground on\nact session: until=9\nact {line}"),
            2,
            "line 4",
        );
    }
}

#[test]
fn shrunk_tape_keeps_its_cause() {
    let shrunk = run("shrink 0 --scenario orphan-sweep --cause disk-full --guard off --runs 1");
    let tape = String::from_utf8_lossy(&shrunk.stdout).replace("holdfast-tape 1\n", "");
    assert_replay(&tape, 1, "");
    let edited = tape.replace("# property", "#") + "act n1 prodce 0: records=3\n";
    assert_replay(&edited, 2, "prodce");
    assert!(tape.contains("off disk-full\n") && !tape.contains("power-cut"), "{tape}");
}
