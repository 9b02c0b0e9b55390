//! Corruption is injected where it was requested, and the checks that must notice it do.

use holdfast_fsm::{Command, CreateTopic};
use holdfast_log::disk::Disk;
use holdfast_log::{MemDisk, inspect};
use holdfast_sim::broker::Mode;
use holdfast_sim::choices::Choices;
use holdfast_sim::damage::{Corruption, Step, plan};
use holdfast_sim::flips::{Bench, Ending};
use holdfast_sim::profile::Setup;
use holdfast_sim::scenario::driver::ScenarioDriver;
use holdfast_sim::scenario::repair_without_scrub;
use holdfast_sim::trace::Trace;
use holdfast_sim::world::script::Script;
use holdfast_sim::world::{World, durable_lengths};

/// Returns the disk of a stopped single member with a few topics.
fn member() -> MemDisk {
    let mut world = World::scripted(1, &["n1"], Setup::quiet(1), Trace::default());
    world.start_all();
    world.run_until_serving().expect("a single member serves");
    for n in 0..8 {
        let create = Command::CreateTopic(CreateTopic {
            name: format!("topic-{n}"),
            partitions: 1,
            retention_ms: None,
            created_at_ms: 0,
        });
        world.propose(0, &create).expect("it is committed");
    }
    world.run_for(3_000_000).expect("the watermark becomes durable");
    world.crash(0, false);
    world.disk(0).with_files(world.disk(0).files())
}

fn steps(disk: &MemDisk, request: Corruption) -> Vec<Step> {
    plan(disk, &[request], 7).expect("a valid request")
}

#[test]
fn corrupted_entry_is_reported_by_verify() {
    let disk = member();
    assert!(inspect::verify(&disk).expect("it can be read").healthy());
    let all = steps(&disk, Corruption::Entry { index: 4 });
    assert_eq!(all.len(), 1, "{all:?}");
    assert!(all[0].to_string().contains(".4)"), "{}", all[0]);
    all[0].carry_out(&disk).expect("the write succeeds");
    let report = inspect::verify(&disk).expect("it can be read");
    assert!(report.damage.iter().all(|damage| damage.file == all[0].file), "{report:?}");
    let corrupt: Vec<u64> = report.corrupt.iter().map(|entry| entry.index.0).collect();
    assert_eq!(corrupt, [4], "{report:?}");
    all[0].carry_out(&disk).expect("the write succeeds");
    assert!(inspect::verify(&disk).expect("it can be read").healthy(), "flipped back");
}

#[test]
fn each_corruption_changes_the_expected_bytes() {
    let disk = member();
    let file = inspect::verify(&disk).expect("it can be read").segments[0].file.clone();
    let before = disk.files()[&file].clone();
    let zero = Corruption::Zero {
        file: file.clone(),
        offset: 100,
        len: 70_000.min(before.len() as u64 - 100),
    };
    let one = steps(&disk, zero);
    one[0].carry_out(&disk).expect("the write succeeds");
    let after = disk.files()[&file].clone();
    assert_eq!(after.len(), before.len());
    assert_eq!(after[..100], before[..100]);
    assert!(after[100..(100 + 70_000).min(before.len())].iter().all(|byte| *byte == 0));
    steps(&disk, Corruption::Cut { file: file.clone(), len: 64 })[0]
        .carry_out(&disk)
        .expect("done");
    assert_eq!(disk.files()[&file], before[..64]);
    let flip = Corruption::Flip { file: file.clone(), offset: 3, bit: 5 };
    steps(&disk, flip)[0].carry_out(&disk).expect("done");
    assert_eq!(disk.files()[&file][3], before[3] ^ 0b10_0000);
    steps(&disk, Corruption::Lose { file: file.clone() })[0].carry_out(&disk).expect("done");
    assert!(!disk.files().contains_key(&file));
}

#[test]
fn random_corruption_is_seeded_and_hits_distinct_records() {
    let disk = member();
    let request = [Corruption::Random { bits: 3 }];
    let one = plan(&disk, &request, 1).expect("a valid request");
    assert_eq!(one, plan(&disk, &request, 1).expect("a valid request"));
    assert_ne!(one, plan(&disk, &request, 2).expect("a valid request"));
    let hit: std::collections::BTreeSet<_> = one.iter().map(|step| &step.hits).collect();
    assert_eq!(hit.len(), 3, "{one:?}");
    for step in &one {
        step.carry_out(&disk).expect("the write succeeds");
    }
    assert!(!inspect::verify(&disk).expect("it can be read").healthy());
}

#[test]
fn invalid_requests_change_nothing() {
    let disk = member();
    let file = inspect::verify(&disk).expect("it can be read").segments[0].file.clone();
    let bytes = disk.files()[&file].len() as u64;
    let error_of = |request: Corruption| {
        plan(&disk, &[request], 0).expect_err("an invalid request").to_string()
    };
    assert!(error_of(Corruption::Entry { index: 999 }).contains("no entry 999: it contains 1 to"));
    assert!(error_of(Corruption::Random { bits: 1_000_000 }).contains("fewer than 1000000"));
    assert!(error_of(Corruption::Cut { file: file.clone(), len: bytes }).contains("must be less"));
    let offset = u64::MAX;
    assert!(
        error_of(Corruption::Zero { file: file.clone(), offset, len: 2 }).contains("a range of 2")
    );
    assert!(error_of(Corruption::Flip { file, offset: bytes, bit: 0 }).contains("a range of 1"));
    assert!(error_of(Corruption::Lose { file: "log/none".into() }).starts_with("log/none"));
    assert!(inspect::verify(&disk).expect("it can be read").healthy());
}

#[test]
fn lost_or_wrong_entry_is_detected() {
    let mut bench = Bench::new(1).expect("the cluster");
    let place = bench.places() - 1;
    assert_eq!(bench.flip(place), Ok(Ending::Harmless));
    let key = bench.acked.keys().next().cloned().expect("acknowledged");
    let value = bench.acked.insert(key.clone(), b"another".to_vec()).expect("there");
    assert_eq!(bench.flip(place).map_err(|v| v.property), Err("durability"));
    bench.acked.insert(key, value);
    let last = bench.committed.last_mut().expect("an entry");
    last.time += 1;
    assert_eq!(bench.flip(place).map_err(|v| v.property), Err("log-matching"));
}

/// A node with a full segment, which is scrubbed.
fn scrubbed() -> Script {
    let setup = Setup { segment_bytes: 32 << 10, ..Setup::quiet(1) };
    let mut script = World::scripted(1, &["n1"], setup, Trace::default());
    script.start_all();
    script.run_until_serving().expect("a single member serves");
    for n in 0..20_u64 {
        let key = n.to_le_bytes().to_vec().into();
        let put = Command::KvPut { key, value: vec![7; 100].into() };
        script.propose(0, &put).expect("it is committed");
    }
    script.scrub_every(10_000);
    script
}

#[test]
fn intact_log_passes_during_writes() {
    let mut script = scrubbed();
    for n in 0..40_u64 {
        let put = Command::KvPut { key: vec![1].into(), value: n.to_le_bytes().to_vec().into() };
        script.propose(0, &put).expect("it is committed");
    }
    script.run_for(5_000_000).expect("nothing is found");
}

#[test]
fn unexpected_corruption_is_a_violation() {
    let mut script = scrubbed();
    let disk = script.disk(0);
    let report = inspect::verify(&disk).expect("a log");
    assert!(report.segments.len() > 1, "one of them is full");
    // Bypass the world, so that it does not expect the corruption.
    disk.flip_bit(&report.segments[0].file, 8192 + 50, 3).expect("the file exists");
    let found = script.run_for(5_000_000).expect_err("it is found");
    assert_eq!(found.property, "undamaged", "{found}");
}

/// A process can be killed between unlinking a segment and syncing the directory. The file then
/// exists only in the synced image.
#[test]
fn unlinked_segment_is_not_corrupted() {
    let mut script = World::scripted(1, &["n1"], Setup::quiet(1), Trace::default());
    script.start_all();
    script.run_until_serving().expect("a single member serves");
    script.run_for(2_000_000).expect("what is written is synced");
    let disk = script.disk(0);
    let (file, len) = durable_lengths(&disk).pop().expect("a segment");
    assert!(len > 0, "part of the segment is durable");
    disk.unlink(&file).expect("the file exists");
    assert!(durable_lengths(&disk).iter().all(|(other, _)| *other != file));
}

/// A process can be killed between writing a watermark and syncing it.
#[test]
fn data_covered_only_by_an_unsynced_watermark_is_not_corrupted() {
    let mut script = World::scripted(1, &["n1"], Setup::quiet(1), Trace::default());
    script.start_all();
    script.run_until_serving().expect("a single member serves");
    let mut seen = false;
    for n in 0..20_u64 {
        let key = n.to_le_bytes().to_vec().into();
        let put = Command::KvPut { key, value: vec![7; 100].into() };
        script.propose(0, &put).expect("it is committed");
        // A watermark is written after 50 ms of idleness, and synced after a second.
        script.run_for(100_000).expect("time passes");
        let disk = script.disk(0);
        let written = inspect::verify(&disk).expect("a log").durable;
        let synced = inspect::verify(&disk.synced(&["log/", "snap/"])).expect("a log").durable;
        let places = durable_lengths(&disk);
        let last = places.iter().rfind(|(_, len)| *len > 0).expect("some data is durable");
        assert_eq!(last.1, synced.1, "only the synced watermark counts");
        seen |= synced < written;
    }
    assert!(seen, "no watermark was ever written and not synced");
}

#[test]
fn unread_corruption_is_not_repaired_without_a_scrub() {
    let mut driver = ScenarioDriver::new(Mode::On, Choices::new(1), false);
    let verdict = repair_without_scrub(&mut driver).expect_err("nothing reads the entry");
    assert_eq!(verdict.property, "scrub-on", "{verdict}");
}
