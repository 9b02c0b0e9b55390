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

/// In this seed, one event wakes several calls of an embedded host.
#[test]
fn calls_that_wake_together_continue_in_the_same_order() {
    let hashes = [(); 4].map(|()| run(&Source::Seed(111_559)).hash);
    assert_eq!(hashes, [hashes[0]; 4]);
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
    let text = "holdfast-tape 1\nsetup: plan=embedded\n\
        op c100 60: kind=host-once\nop c101 62: kind=host-backup\n";
    let run = run(&Source::Tape(Tape::parse(text).expect("a tape")));
    assert_eq!(run.violation, None);
    for mark in ["embedded-upgraded", "embedded-diverged", "embedded-restored"] {
        assert!(run.marks.contains_key(mark), "{mark} is not in {:?}", run.marks);
    }
}

#[test]
fn one_faulty_embedded_member_stops_no_other() {
    for (scenario, mark) in [
        ("upgrade=mixed-builds", "embedded-faulty-minority"),
        ("upgrade=failing-commit", "embedded-upgrade-withheld"),
        ("steady=stop-in-export", "embedded-slow-export"),
        ("damage=at-rest", "embedded-diverged"),
    ] {
        reaches(&format!("setup: plan=embedded store\nact c100: {scenario}"), &[mark]);
    }
}

#[test]
fn a_lost_cluster_continues_from_an_export_or_a_disk() {
    for (remedy, marks) in [
        ("import", &["history-enabled", "exported", "imported"][..]),
        ("recover", &["history-enabled", "recovered"]),
    ] {
        let text = format!(
            "setup: plan={remedy} history seconds=3 snapshot-entries=5 kept-entries=1\n\
            op c31 40: kind=enable_history\nop c39 20: kind=append\nop c41 6: kind=export"
        );
        reaches(&text, marks);
    }
}

#[test]
fn a_restore_offers_the_copies_that_have_outlived_their_owner() {
    let tape = include_str!("../tapes/restore-rebalances-before-the-repair.tape");
    let (_, decisions) = tape.split_once('\n').expect("a tape has a header");
    reaches(decisions, &["owner-outlived", "copy-chosen", "records-repaired"]);
}

fn reaches(text: &str, marks: &[&str]) {
    let run =
        run(&Source::Tape(Tape::parse(&format!("holdfast-tape 1\n{text}\n")).expect("a tape")));
    assert_eq!(run.violation, None, "{text}");
    for mark in marks {
        assert!(run.marks.contains_key(mark), "{text}: {mark} is not in {:?}", run.marks);
    }
}

#[test]
fn ttls_and_leases_keep_their_meaning_on_full_disks_and_through_an_outage() {
    for plan in ["full-disks", "outage"] {
        let setup = format!("setup: plan={plan} history seconds=2");
        reaches(&setup, &[plan]);
        // The preparation enables history.
        reaches(&format!("{setup} prepared"), &[plan, "history-enabled"]);
    }
}

#[test]
fn a_majority_keeps_writing_during_each_lasting_fault() {
    for (faults, mark) in [
        ("slow-syncs=7 sync-percent=300", "written-by-a-slow-majority"),
        ("slow-applying=1 apply-percent=1300", "written-beside-a-slow-minority"),
        ("slow-links=7 link-percent=500", "written-by-a-slow-majority"),
        ("thin-links=7 thin-percent=300", "written-by-a-slow-majority"),
        ("repeated-resets=7", "forwarded-across-a-reset"),
    ] {
        reaches(
            &format!("setup: plan=slowness\nact 2: {faults}"),
            &[mark, "death-during-slowness"],
        );
    }
}

#[test]
fn a_cluster_survives_its_quota() {
    for disks in ["setting", "volume", "shared"] {
        let setup = format!("setup: seconds=2 prepared disks={disks} full-percent=100");
        reaches(&setup, &["quota-without-history", "space-returned"]);
    }
    reaches(
        "setup: seconds=2 prepared disks=setting full-percent=100 contents=events",
        &["quota-without-history"],
    );
}

#[test]
fn a_slow_export_is_spooled_at_the_quota_with_history() {
    let rewrites = (42..60).map(|slot| format!("op c25 {slot}: kind=rewrite variant={slot}\n"));
    let text = format!(
        "setup: seconds=3 prepared disks=setting full-percent=100 contents=history\n\
        op c25 41: kind=export-slowly\n{}",
        rewrites.collect::<String>()
    );
    reaches(&text, &["quota-with-history", "export-spooled"]);
}

#[test]
fn a_cluster_survives_bit_flips_in_an_open_store() {
    reaches("setup: plan=flips prepared disks=setting", &["rebuilt-while-running"]);
}
