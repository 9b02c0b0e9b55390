//! The node simulator holds its properties, is deterministic, and replays the tapes of past faults.
#![expect(clippy::disallowed_methods, reason = "the tests read tapes")]

use crate::common::files;
use holdfast_sim::tape::Tape;
use holdfast_sim_node::{Source, run};
use std::fs;
use std::path::Path;

#[test]
fn a_seed_and_its_tape_give_the_same_run_and_another_seed_does_not() {
    let first = run(&Source::Seed(1));
    assert_eq!(first.violation, None);
    assert!(first.calls.len() > 20, "{:?}", first.calls);
    let tape = Tape::parse(&first.tape.render()).expect("a tape");
    assert_eq!(run(&Source::Tape(tape)).hash, first.hash);
    let other = run(&Source::Seed(2));
    assert_eq!(other.violation, None);
    assert_ne!(other.hash, first.hash);
}

#[test]
fn the_tapes_of_past_faults_hold_every_property() {
    let tapes = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/tapes"));
    assert!(!tapes.is_empty());
    for path in tapes {
        let tape = Tape::parse(&fs::read_to_string(&path).expect("a file")).expect("a tape");
        let run = run(&Source::Tape(tape.clone()));
        assert_eq!(run.violation, None, "{}", path.display());
        assert_eq!(tape.describe_unused(&run.tape), None, "record {} again", path.display());
    }
}

#[test]
fn embedded_hosts_survive_an_upgrade_a_divergence_and_a_restore() {
    let text = "holdfast-tape 1\nsetup: seconds=1\nsetup c100: embedded\n\
        op c100 60: kind=host-once\nop c101 62: kind=host-backup\n";
    let run = run(&Source::Tape(Tape::parse(text).expect("a tape")));
    assert_eq!(run.violation, None);
    for mark in ["embedded-upgraded", "embedded-diverged", "embedded-restored"] {
        assert!(run.marks.contains_key(mark), "{mark} is not in {:?}", run.marks);
    }
}

#[test]
fn a_lost_cluster_continues_from_an_export_or_a_disk() {
    for (remedy, result) in [("import", "imported"), ("recover", "recovered")] {
        let text = format!(
            "holdfast-tape 1\nsetup: history doomed seconds=3 snapshot-entries=5 kept-entries=1\n\
            op c31 40: kind=enable_history\nop c39 20: kind=append\nop c41 6: kind=export\nact 0: kind={remedy}\n"
        );
        let run = run(&Source::Tape(Tape::parse(&text).expect("a tape")));
        assert_eq!(run.violation, None);
        for mark in ["history-enabled", "exported", result] {
            assert!(run.marks.contains_key(mark), "{mark} is not in {:?}", run.marks);
        }
    }
}

#[test]
fn ttls_and_leases_keep_their_meaning_on_full_disks_and_through_an_outage() {
    for history in ["", "op c31 40: kind=enable_history\n"] {
        let text = format!(
            "holdfast-tape 1\nsetup: history seconds=2 fast-disk\n{history}\
            act 3: kind=full-disks\nact 2: kind=outage\n"
        );
        let run = run(&Source::Tape(Tape::parse(&text).expect("a tape")));
        assert_eq!(run.violation, None, "{text}");
        assert_eq!(run.marks.contains_key("history-enabled"), !history.is_empty());
        for mark in ["full-disks", "outage"] {
            assert!(run.marks.contains_key(mark), "{mark} is not in {:?}", run.marks);
        }
    }
}

#[test]
fn a_cluster_survives_its_quota_and_bit_flips_in_an_open_store() {
    for (drill, marks) in [
        ("3: kind=quota", &["quota-without-history", "space-returned"][..]),
        ("3: kind=quota-with-history", &["quota-with-history", "export-spooled"]),
        ("3: kind=flips", &["rebuilt-while-running"]),
    ] {
        let text = format!("holdfast-tape 1\nsetup: seconds=2 small-disk\nact {drill}\n");
        let run = run(&Source::Tape(Tape::parse(&text).expect("a tape")));
        assert_eq!(run.violation, None, "{text}");
        assert!(marks.iter().all(|it| run.marks.contains_key(it)), "{text}{:?}", run.marks);
    }
}
