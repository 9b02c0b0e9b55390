//! The offline commands of a node at their crash points, on directories that earlier crashes have left.

use crate::common::streams::said;
use crate::common::{
    Cluster, InFlight, Testbed, binary, disk, eventually, flip, http, listens, sleep, text,
};
use holdfast_consensus::MemberId;
use holdfast_consensus::replica::ReplicaConfig;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::startup::{Directory, Member, Partitions};
use holdfast_fsm::{StoreOptions, View};
use holdfast_host::restore::files::preview;
use holdfast_log::home::group_dir;
use holdfast_log::{Disk, DiskFile, HomeOptions, Identity, LogOptions, Mode};
use holdfast_node::restore::recover::{Consent, recover};
use holdfast_node::restore::{
    RestoreError, ReturningAccess, import, restore_member, set_aside, undo,
};
use holdfast_sim_node::testbed::crashes::{
    Command, Image, Recording, Search, Start, Visit, replay,
};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FLAGS: [&str; 4] = ["--snapshot-entries", "12", "--kept-entries", "1"];
/// As in those flags.
const SNAPSHOT_ENTRIES: usize = 12;
const STREAMS: u64 = 1000;
/// More entries than the next leader writes, so that they end after its snapshot.
const DEAD_ENTRIES: usize = 60;
/// Enough to fill a segment of the log, and to cause snapshots.
const LIVE_ENTRIES: usize = 36;
/// The steps from the first snapshot until after its installation.
const FENCED_ORIGINS: usize = 30;

fn options() -> HomeOptions {
    let log = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
    HomeOptions { name: "n1".to_owned(), fresh_member: MemberId(99), log }
}

/// Starts one group, and returns what it would serve. `None` if it has no cluster.
fn start_group(dir: &Path, group: u64) -> Result<Option<(String, usize)>, String> {
    let disk = holdfast_env::create_disk(&dir.join(group_dir(group))).map_err(|e| e.to_string())?;
    let partitions = if group == 0 { Partitions::Here } else { Partitions::Elsewhere };
    let directory = Directory::open_group(disk, group, &options(), StoreOptions::small, partitions);
    let directory = directory.map_err(|why| why.to_string())?;
    if !directory.is_formed() {
        return Ok(None);
    }
    let config = |identity: &Identity| ReplicaConfig::new(identity.member);
    let Member { log, mut store, .. } =
        directory.start(config, 1, 1).expect("a directory that has passed its checks starts");
    replay(&log, &mut store);
    let voters = store.header().membership.voters.len();
    Ok(Some((describe(&store.view(), group), voters)))
}

fn describe(view: &View, group: u64) -> String {
    if group == STREAMS {
        let stream = view.stream("orders").expect("the store is open").value;
        return format!("version {:?}", stream.map(|it| it.stream.version));
    }
    let keys = view.kv_scan(b"key", None, DEAD_ENTRIES * 2).expect("the store is open").value;
    let values = BTreeSet::from_iter(keys.iter().map(|(_, it)| it.value.clone()));
    format!("{} keys with {values:?}", keys.len())
}

fn start(dir: &Path) -> Start {
    match start_group(dir, 0) {
        Err(why) => Start::Rejected(why),
        Ok(None) => Start::Empty,
        Ok(Some((keys, voters))) => {
            let is_mixed = keys.contains("dead") && keys.contains("acknowledged");
            assert!(!is_mixed, "two histories are mixed: {keys}");
            let streams = start_group(dir, STREAMS).map(|it| it.map(|(stream, _)| stream));
            Start::Serves { state: format!("{keys}, {streams:?}"), voters }
        }
    }
}

/// A node runs without streams that it cannot open. This counts as a rejected start.
fn start_with_streams(dir: &Path) -> Start {
    let is_rejected = holdfast_env::open_disk(&dir.join(group_dir(STREAMS))).is_ok_and(|disk| {
        let disk = preview(&disk).expect("the disk works");
        Directory::open_group(disk, STREAMS, &options(), StoreOptions::small, Partitions::Elsewhere)
            .is_err()
    });
    match is_rejected {
        true => Start::Rejected(start_group(dir, STREAMS).expect_err("as in the preview")),
        false => start(dir),
    }
}

/// A cluster whose first node is examined.
struct Fixture {
    trio: Cluster,
    /// The data directory of that node.
    dir: PathBuf,
    /// An image from before the events that a test records.
    backup: Vec<u8>,
    /// What a cluster serves that was restored from it.
    restored: Start,
    _files: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self::of(|dir| Cluster::of_three(dir, &FLAGS))
    }

    fn of(bootstrap: impl FnOnce(&Path) -> Cluster) -> Self {
        let files = tempfile::tempdir().expect("a directory");
        let trio = bootstrap(files.path());
        said(&trio, "create orders");
        said(&trio, "append orders a");
        trio.must(&["kv", "put", "key", "saved"]);
        let image = files.path().join("image");
        trio.must(&["export", text(&image)]);
        said(&trio, "append orders b");
        trio.must(&["kv", "put", "key", "later"]);
        trio.must(&["health", "--wait"]);
        let state = r#"1 keys with {b"saved"}, Ok(Some("version Some(1)"))"#.to_owned();
        Self {
            dir: trio.data(0),
            trio,
            backup: std::fs::read(image).expect("it was exported"),
            restored: Start::Serves { state, voters: 1 },
            _files: files,
        }
    }

    fn write(&self, count: usize) {
        for n in 0..count {
            self.trio.must(&["kv", "put", &format!("key{}", n % 4), "acknowledged"]);
        }
    }

    /// Leaves the first node stopped, with entries that never commit. The others continue past a snapshot.
    fn depose_first_node(&mut self) {
        let trio = &mut self.trio;
        trio.must(&["cluster", "transfer", "n1"]);
        (1..3).for_each(|node| trio.kill(node));
        let put = |n| InFlight::send(trio.port, "PUT", &format!("/v1/kv/key{n}"), &[], b"dead");
        let unanswered = Vec::from_iter((0..DEAD_ENTRIES).map(put));
        sleep(Duration::from_millis(100));
        trio.kill(0);
        drop(unanswered);
        (1..3).for_each(|node| _ = trio.start(node, binary(), &FLAGS));
        (1..3).for_each(|node| trio.ready(node));
        self.write(LIVE_ENTRIES);
    }

    /// Records the first node while it starts, catches up, applies more writes, and stops.
    fn record_run(&mut self, story: &str, writes: usize) -> Vec<Image> {
        let recording = Recording::start(&self.dir);
        self.trio.start(0, binary(), &FLAGS);
        self.trio.ready(0);
        self.write(writes);
        sleep(Duration::from_secs(1));
        let steps = recording.steps(story);
        self.trio.stop(0);
        steps
    }

    fn recover(&self, others_are_lost: bool, accept_loss: bool) -> Result<(), String> {
        done(recover(&self.dir, Consent { others_are_lost, accept_loss }, &mut |_, _| {}))
    }

    fn restore(&self, members: [&str; 2]) -> Result<(), String> {
        let readers: [&mut dyn std::io::Read; 2] = [&mut &self.backup[..], &mut &self.backup[..]];
        let members = members.map(str::to_owned);
        done(restore_member(readers, "image", &self.dir, "n1", &members, ReturningAccess::Reject))
    }

    /// Visits each command with a directory that it applies to.
    fn commands(&self, search: &Search<'_>, from: &Image, visit: Visit<'_>) {
        let old = search.start_on(from);
        let undo = || done(undo(&self.dir));
        let command = |name, run, result, is_recovery| Command {
            name,
            run,
            result,
            is_recovery,
            undo: Some((&undo, old.clone())),
        };
        let plain = || self.recover(true, false);
        visit(from, &command("recover", &plain, old.alone(), true));
        let forced = || self.recover(true, true);
        visit(from, &command("recover --accept-loss", &forced, old.alone(), true));

        let set_aside = || done(set_aside(&self.dir));
        let set_aside = command("recover --set-aside", &set_aside, Start::Empty, false);
        visit(from, &set_aside);
        let import = || done(import(&mut &self.backup[..], &self.dir, "n1"));
        let import = command("import", &import, self.restored.clone(), false);
        // An import that has finished is a member, which nothing undoes.
        visit(&search.complete(from, &set_aside), &Command { undo: None, ..import });

        let second = || self.restore(["n2", "n1"]);
        visit(from, &command("restore of another member", &second, Start::Empty, false));
        let first = || self.restore(["n1", "n2"]);
        let first = command("restore", &first, self.restored.clone(), false);
        visit(from, &first);
        visit(
            &search.complete(from, &first),
            &command("restore --undo", &undo, old.clone(), false),
        );
    }
}

fn done<T>(result: Result<T, RestoreError>) -> Result<(), String> {
    result.map(drop).map_err(|why| why.to_string())
}

#[test]
fn after_a_crash_during_an_install_a_checkpoint_or_a_rebuild() {
    let _testbed = Testbed::start();
    let mut fixture = Fixture::new();
    fixture.depose_first_node();
    let mut origins = fixture.record_run("install and checkpoint", SNAPSHOT_ENTRIES);
    flip(&fixture.dir.join("store/meta.redb"), &[0]);
    origins.extend(fixture.record_run("rebuild", 0));
    assert!(disk::exists(fixture.dir.join("store/stale-1.redb")), "the store is rebuilt");
    (1..3).for_each(|node| fixture.trio.stop(node));

    let start = || start(&fixture.dir);
    let search = Search::new(&fixture.dir, &start);
    let served = format!("{:?}", search.start_on(&origins[0]));
    assert!(served.contains("dead"), "the deposed leader has its entries: {served}");
    let has_snapshot = |image: &Image| image.paths().iter().any(|it| it.ends_with(".partial"));
    assert!(origins.iter().any(has_snapshot), "it receives a snapshot");
    // A fenced member keeps its log as it is, even after a snapshot has replaced it.
    let is_published = |image: &&Image| image.paths().iter().any(|it| it.ends_with(".snap"));
    for origin in origins.iter().filter(is_published).take(FENCED_ORIGINS) {
        let result = search.start_on(origin).alone();
        origin.mount(&fixture.dir);
        disk::write(fixture.dir.join("held"), "it was rolled back").unwrap();
        assert!(fixture.recover(true, false).is_err(), "{}", origin.story);
        assert_eq!((fixture.recover(true, true), start()), (Ok(()), result), "{}", origin.story);
    }
    search.share(&origins, |from, visit| fixture.commands(&search, from, visit));
    println!("{search}");
}

#[test]
fn of_a_directory_without_a_snapshot() {
    let _testbed = Testbed::start();
    let mut fixture = Fixture::of(Cluster::without_snapshots);
    fixture.write(LIVE_ENTRIES);
    let recording = Recording::start(&fixture.dir);
    // The time until a checkpoint.
    sleep(Duration::from_secs(6));
    let mut origins = recording.steps("checkpoint and compaction");
    fixture.trio.stop_all();
    origins.push(Image::of(&fixture.dir, "stopped"));
    let has_snapshot = |image: &Image| image.paths().iter().any(|it| it.ends_with(".snap"));
    assert!(!origins.iter().any(has_snapshot));

    let start = || start(&fixture.dir);
    let search = Search::new(&fixture.dir, &start);
    search.share(&origins, |from, visit| fixture.commands(&search, from, visit));
    println!("{search}");
    origins.last().expect("it was added").mount(&fixture.dir);
    set_aside(&fixture.dir).unwrap();
    assert!(has_snapshot(&Image::of(&fixture.dir, "set aside")), "the store was the only copy");
}

#[test]
fn with_a_small_file_torn_or_missing() {
    let _testbed = Testbed::start();
    let mut fixture = Fixture::new();
    fixture.trio.stop_all();
    let start = || start_with_streams(&fixture.dir);
    let search = Search::new(&fixture.dir, &start);
    let stopped = Image::of(&fixture.dir, "stopped");
    fixture.commands(&search, &stopped, &|from, command| {
        // That flag accepts the loss of streams that cannot be opened.
        if !command.name.contains("--accept-loss") {
            search.damage_small_files(from, command);
        }
    });
    println!("{search}");
}

/// `doubt` changes the directory of a healthy member. `is_careful` must hold whenever that member has started again.
fn fail_each_disk_call(doubt: impl FnOnce(&Path), is_careful: impl Fn(&Path) -> bool) {
    let _testbed = Testbed::start();
    let mut fixture = Fixture::new();
    fixture.trio.stop_all();
    doubt(&fixture.dir);
    let restarts = Cell::new(0);
    let start = || {
        let started = start(&fixture.dir);
        if matches!(started, Start::Serves { voters: 3, .. }) {
            assert!(is_careful(&fixture.dir), "it has forgotten its doubt");
            restarts.update(|count| count + 1);
        }
        started
    };
    let search = Search::new(&fixture.dir, &start);
    let stopped = Image::of(&fixture.dir, "stopped");
    let faults = Cell::new(0);
    fixture.commands(&search, &stopped, &|from, command| {
        faults.update(|count| count + search.fail_calls(from, command));
    });
    assert!(faults.get() > 100, "only {} calls have failed", faults.get());
    assert!(restarts.get() > 10, "the member has started only {} times", restarts.get());
    println!("{} faults, {search}", faults.get());
}

#[test]
fn with_each_disk_call_failing_on_a_healthy_member() {
    fail_each_disk_call(|_| (), |_| true);
}

#[test]
fn with_each_disk_call_failing_on_a_copy() {
    let mark_as_copy = |dir: &Path| {
        let text = disk::read_to_string(dir.join("peers")).expect("it was written");
        disk::write(dir.join("peers"), text.replace("inode=", "inode=777")).unwrap();
        let file = holdfast_env::open_disk(dir).unwrap().open("peers", Mode::Write);
        file.and_then(|file| file.sync()).unwrap();
    };
    fail_each_disk_call(mark_as_copy, |dir| {
        disk::read_to_string(dir.join("peers")).is_ok_and(|text| text.contains("inode=777"))
    });
}

#[test]
fn with_each_disk_call_failing_on_a_party_to_a_dispute() {
    let dispute = |dir: &Path| disk::write(dir.join("store/disputed"), "3").unwrap();
    fail_each_disk_call(dispute, |dir| disk::exists(dir.join("store/disputed")));
}

#[test]
fn with_each_disk_call_failing_on_a_member_that_must_rebuild_its_store() {
    let store =
        |dir: &Path| holdfast_env::open_disk(dir).unwrap().inode("store/meta.redb").unwrap();
    let wrong_store = Cell::new(0);
    let contradict = |dir: &Path| {
        wrong_store.set(store(dir));
        let disk = holdfast_env::open_disk(dir).expect("it exists");
        holdfast_fsm::contradicted(&disk, "the others differ").unwrap();
    };
    fail_each_disk_call(contradict, |dir| store(dir) != wrong_store.get());
}

/// Some files are read only by a whole node, such as its access policy and the record of its restore.
#[test]
fn a_restored_node_serves_or_is_rejected_with_a_small_file_torn_or_missing() {
    let _testbed = Testbed::start();
    let mut fixture = Fixture::new();
    fixture.trio.stop_all();
    fixture.restore(["n1", "n2"]).unwrap();
    let Fixture { trio, dir, .. } = &mut fixture;
    let unused = Image::of(dir, "restored");
    trio.start(0, binary(), &[]);
    trio.ready(0);
    trio.stop(0);
    let used = Image::of(dir, "restored and started");
    for (_, image) in [unused, used].iter().flat_map(Image::with_damaged_files) {
        image.mount(dir);
        trio.start(0, binary(), &[]);
        let value = eventually(&image.story, || {
            if trio.node(0).has_ended() {
                return Some(None);
            }
            let read = listens(trio.port)
                .then(|| http(trio.port, "GET", "/v1/kv/key?level=local", b""))?;
            (read.0 != 503).then_some(Some(read))
        });
        let log = trio.node(0).text();
        trio.kill(0);
        match value {
            Some(read) => assert_eq!(read, (200, "saved".to_owned()), "{}", image.story),
            None => assert!(Image::of(dir, "rejected").is_like(&image), "{}: {log}", image.story),
        }
    }
}
