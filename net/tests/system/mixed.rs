//! Clusters in which some nodes run a release and some run this build. The cluster bootstraps, each version leads
//! the other and sends it a snapshot, and the released nodes are upgraded one by one under load. No acknowledged
//! write is lost.

use crate::common;
use crate::common::{
    Cluster, Process, address, binary, command, done, eventually, holdfast, http, http_with,
    listens, metric, stderr, wait_ready,
};
use crate::released::Release::{
    self, R01fa7c2, R2a709471, R8d5372e, R83bf8634, R92cee12f, Rc6d99715,
};
use Version::{Released, Today};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Version {
    Released,
    Today,
}

struct Mixed {
    trio: Cluster,
    released: PathBuf,
    versions: [Version; 3],
}

/// Elections are a subject of these tests. While they wait, their load adds writes that every node must verify.
const ELECTION_MS: &str = "500";
const INSTALLED: &str = "holdfast_events_total{kind=\"snapshot_installed\"}";

impl Mixed {
    fn command(&self, version: Version) -> Command {
        let mut program = match version {
            Today => binary(),
            Released => command(&self.released),
        };
        program.env(common::ELECTION_VARIABLE, ELECTION_MS);
        program
    }

    fn form(dir: &Path, released: PathBuf, versions: [Version; 3]) -> Self {
        let mut mixed = Self { trio: Cluster::over(dir), released, versions };
        for node in 0..3 {
            let program = mixed.command(versions[usize::from(node)]);
            mixed.trio.start(node, program, &["--cluster-state", "new"]);
        }
        mixed.trio.all_ready();
        mixed
    }

    fn start(&mut self, node: u16) {
        let program = self.command(self.versions[usize::from(node)]);
        self.trio.start(node, program, &[]);
        self.trio.ready(node);
    }

    /// Stops a node, and starts it again as this version.
    fn replace(&mut self, node: u16, version: Version) {
        self.trio.stop(node);
        self.versions[usize::from(node)] = version;
        self.start(node);
    }

    fn number(&self, node: u16, name: &str) -> u64 {
        let port = self.trio.port + node;
        if listens(port) { metric(port, name) } else { 0 }
    }

    fn leader(&self) -> u16 {
        eventually("a leader", || (0..3).find(|node| self.number(*node, "holdfast_is_leader") == 1))
    }

    /// Kills leaders until one of this version leads, and asserts that the others follow it.
    fn led_by(&mut self, version: Version) -> u16 {
        for attempt in 0..30 {
            let leader = self.leader();
            if self.versions[usize::from(leader)] == version {
                for node in 0..3 {
                    let applied = |mixed: &Self| mixed.number(node, "holdfast_last_applied_index");
                    let before = applied(self);
                    eventually(&format!("n{} follows a leader of {version:?}", node + 1), || {
                        (applied(self) > before + 20).then_some(())
                    });
                }
                return leader;
            }
            // An unoptimised node on a busy machine can lag in every election. A transfer waits for
            // it, but may time out, and 0.1.0 has no such route.
            let wanted = (0..3_u16).find(|it| self.versions[usize::from(*it)] == version);
            let wanted = wanted.expect("a node");
            let transfer = format!("/v1/members/n{}/lead?timeout_ms=3000", wanted + 1);
            if attempt < 2 {
                self.trio.kill(leader);
                self.start(leader);
            } else if http(self.trio.port + leader, "POST", &transfer, b"").0 != 200 {
                self.elect(wanted, leader);
            }
        }
        panic!("no leader of {version:?} in thirty elections");
    }

    /// Forces an election that only `wanted` can win, because the third node has missed some of the load.
    fn elect(&mut self, wanted: u16, leader: u16) {
        let third = 3 - wanted - leader;
        self.trio.kill(third);
        let last = self.number(leader, "holdfast_last_log_index");
        eventually("its log is longer than that of the third node", || {
            (self.number(wanted, "holdfast_last_log_index") > last + 20).then_some(())
        });
        self.trio.kill(leader);
        self.start(third);
        self.start(leader);
    }

    /// Makes the only node of its version lag until a leader of the other version must send it a
    /// snapshot.
    fn sends_a_snapshot_to(&mut self, node: u16) {
        let other = if self.versions[usize::from(node)] == Today { Released } else { Today };
        self.led_by(other);
        let last = self.number(node, "holdfast_last_log_index");
        self.trio.stop(node);
        eventually("the leader has given up what the node lacks", || {
            let leader = self.leader();
            (self.number(leader, "holdfast_first_log_index") > last + 100).then_some(())
        });
        self.start(node);
        eventually("a snapshot is installed", || (self.number(node, INSTALLED) > 0).then_some(()));
    }

    fn load(&self, program: Command, ledger: &str) -> Process {
        let mut bench = program;
        bench.args(self.trio.args(&[
            "bench",
            "--clients",
            "2",
            "--seconds",
            "600",
            "--timeout",
            "5",
            "--json",
            "--acked",
            ledger,
        ]));
        Process::start(bench)
    }

    /// The ledger detects a put that is applied again after its response, but not one applied twice
    /// before it. A swap detects that case, because its expected value is gone.
    fn swaps(&self) -> Process {
        let mut bench = binary();
        let args = ["bench", "--op", "swap", "--clients", "2", "--seconds", "600", "--json"];
        bench.args(self.trio.args(&args)).args(["--timeout", "5"]);
        Process::start(bench)
    }

    /// Stops the load, and checks every acknowledged write on every node with the tools of both
    /// versions.
    fn nothing_is_lost(&self, load: Process, ledger: &str) {
        let told = report(load);
        assert!(told["ops"].as_u64() > Some(100), "{told}");
        eprintln!("{} writes, longest gap {} ms", told["ops"], told["longest_gap_ms"]);
        for version in [Today, Released] {
            let mut check = self.command(version);
            let check = check.args(self.trio.args(&["bench", "--check", ledger]));
            let check = check.output().expect("it runs");
            assert!(check.status.success(), "{}", common::stdout(&check));
        }
        eventually("all hold the same state", || {
            let state = |node| {
                let status = self.trio.local_status(node)?;
                Some((status["applied"].as_u64()?, status["digest"].as_str()?.to_owned()))
            };
            let first = state(0)?;
            (state(1)? == first && state(2)? == first).then_some(())
        });
    }
}

/// Stops a load, asserts that it found no error, and returns its report.
fn report(mut load: Process) -> Value {
    load.stop();
    let told = load.wait_for_line("a report", |line| line.starts_with('{'));
    serde_json::from_str(&told).expect("JSON")
}

/// Exercises a mixed cluster, and upgrades it until all nodes run this build.
fn upgraded(release: Release, versions: [Version; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = release.program() else { return };
    let ledger = dir.path().join("acked");
    let ledger = ledger.to_str().expect("UTF-8");
    let mut mixed = Mixed::form(dir.path(), program, versions);
    if release >= Rc6d99715 {
        // Both versions must write the same revision history.
        crate::common::history::enable(mixed.trio.port);
    }
    let load = mixed.load(mixed.command(versions[0]), ledger);
    mixed.sends_a_snapshot_to(2);
    mixed.led_by(versions[2]);
    if versions[0] == Today {
        // An upgrade can be rolled back.
        mixed.replace(0, Released);
    }
    for node in 0..3 {
        if mixed.versions[usize::from(node)] == Released {
            mixed.replace(node, Today);
        }
    }
    mixed.led_by(Today);
    mixed.nothing_is_lost(load, ledger);
    let probe = || http(mixed.trio.port, "GET", "/readyz", b"").1;
    eventually("n1 is ready without an alarm", || (probe() == "ready\n").then_some(()));
    mixed.trio.stop_all();
}

#[test]
fn a_cluster_with_two_released_nodes_is_upgraded_under_load() {
    upgraded(R8d5372e, [Released, Released, Today]);
}

#[test]
fn a_cluster_with_one_released_node_is_upgraded_under_load() {
    upgraded(R8d5372e, [Today, Today, Released]);
}

#[test]
fn this_build_and_0_1_1_lead_each_other_and_exchange_snapshots() {
    upgraded(R01fa7c2, [Released, Released, Today]);
    upgraded(R01fa7c2, [Today, Today, Released]);
}

#[test]
fn this_build_and_0_1_2_lead_each_other_and_exchange_snapshots() {
    upgraded(Rc6d99715, [Released, Released, Today]);
    upgraded(Rc6d99715, [Today, Today, Released]);
}

#[test]
fn this_build_and_0_1_3_lead_each_other_and_exchange_snapshots() {
    upgraded(R83bf8634, [Released, Released, Today]);
    upgraded(R83bf8634, [Today, Today, Released]);
}

#[test]
fn this_build_and_0_1_4_lead_each_other_and_exchange_snapshots() {
    upgraded(R92cee12f, [Released, Released, Today]);
    upgraded(R92cee12f, [Today, Today, Released]);
}

#[test]
fn this_build_and_0_1_5_lead_each_other_and_exchange_snapshots() {
    upgraded(R2a709471, [Released, Released, Today]);
    upgraded(R2a709471, [Today, Today, Released]);
}

#[test]
fn a_cluster_of_the_release_is_upgraded_and_grows_to_five_under_load() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = R8d5372e.program() else { return };
    let ledger = dir.path().join("acked");
    let ledger = ledger.to_str().expect("UTF-8");
    let mut mixed = Mixed::form(dir.path(), program, [Released; 3]);
    let (load, swaps) = (mixed.load(binary(), ledger), mixed.swaps());
    (0..3).for_each(|node| mixed.replace(node, Today));
    for (name, node) in [("n4", 3), ("n5", 4)] {
        mixed.trio.start_seeded(node, &[]);
        let port = mixed.trio.port + node;
        let at = address(port);
        mixed.trio.must(&["cluster", "join", name, "--timeout", "60"]);
        wait_ready(port);
        let check = ["bench", "--check", ledger, "--endpoint", &format!("http://{at}")];
        let check = binary().args(check).output().expect("it runs");
        assert!(check.status.success(), "{}", common::stdout(&check));
    }
    eventually("five voters", || {
        let (_, members) = http(mixed.trio.port, "GET", "/v1/members", b"");
        (members.matches("\"role\":\"voter\"").count() == 5).then_some(())
    });
    let swapped = report(swaps);
    assert!(swapped["missed"] == 0 && swapped["ops"].as_u64() > Some(20), "{swapped}");
    mixed.nothing_is_lost(load, ledger);
}

/// Stops the writer on drop, even if the test panics.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes until `end` is set, asserts that each call succeeds, and returns the count.
fn no_call_fails(endpoints: &[String], end: &AtomicBool, calls: &AtomicU64) {
    while !end.load(Ordering::Relaxed) {
        let count = calls.load(Ordering::Relaxed);
        let (key, value) = (format!("steady{}", count % 9), count.to_string());
        let mut args = vec!["kv", "put", &key, &value];
        args.extend(endpoints.iter().map(String::as_str));
        let mut put = holdfast(&args);
        if stderr(&put).contains("the replica is stopping") {
            // A released node that stops reports an unknown outcome for writes in flight. Retry, as
            // a client would.
            put = holdfast(&args);
        }
        assert!(put.status.success(), "write {count}: {}", stderr(&put));
        calls.store(count + 1, Ordering::Relaxed);
    }
}

/// Idempotency keys are a feature that the release does not know.
#[test]
fn an_upgrade_fails_no_call_and_enables_new_features_automatically() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = R8d5372e.program() else { return };
    let mut mixed = Mixed::form(dir.path(), program, [Released; 3]);
    let port = mixed.trio.port;
    let with_key =
        |node: u16| http_with(port + node, "PUT", "/v1/kv/once", &["idempotency-key: \"a\""], b"v");
    let (endpoints, end, calls) = (mixed.trio.args(&[]), AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let steady = scope.spawn(|| no_call_fails(&endpoints, &end, &calls));
        let ends = Ends(&end);
        for node in 0..3 {
            mixed.replace(node, Today);
            let before = calls.load(Ordering::Relaxed);
            eventually("the client goes on", || {
                let ended = steady.is_finished();
                (ended || calls.load(Ordering::Relaxed) > before + 2).then_some(())
            });
            if node < 2 {
                let (status, body) = with_key(node);
                assert!(status == 503 && body.contains("older_member"), "{status} {body}");
            }
        }
        for node in 0..3 {
            eventually("the new feature is there", || (with_key(node).0 == 200).then_some(()));
        }
        drop(ends);
        steady.join().expect("every call succeeds");
    });
    eprintln!("{} calls, none failed", calls.into_inner());
    mixed.trio.stop_all();
}

/// Writes keys with a TTL and appends events until it is told to end. Every call must succeed at its first attempt.
fn every_call_succeeds(program: &dyn Fn() -> Command, endpoints: &[String], load: &Load) {
    while !load.end.load(Ordering::Relaxed) {
        let value = load.rounds.load(Ordering::Relaxed).to_string();
        let calls: [&[&str]; 4] = [
            &["kv", "put", "steady", &value, "--ttl", "1h"],
            &["kv", "get", "steady", "--linearizable"],
            &["stream", "append", "events", &value],
            &["topic", "list"],
        ];
        for call in calls {
            let output = program().args(call).args(endpoints).args(["--timeout", "60"]).output();
            let output = output.expect("it runs");
            assert!(output.status.success(), "{call:?}: {}", stderr(&output));
        }
        load.rounds.fetch_add(1, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Load {
    end: AtomicBool,
    rounds: AtomicU64,
}

#[test]
fn a_cluster_of_0_1_1_is_upgraded_under_load_without_a_failed_call() {
    upgraded_without_a_failed_call(R01fa7c2);
}

#[test]
fn a_cluster_of_0_1_2_is_upgraded_under_load_without_a_failed_call() {
    upgraded_without_a_failed_call(Rc6d99715);
}

#[test]
fn a_cluster_of_0_1_3_is_upgraded_under_load_without_a_failed_call() {
    upgraded_without_a_failed_call(R83bf8634);
}

#[test]
fn a_cluster_of_0_1_4_is_upgraded_under_load_without_a_failed_call() {
    upgraded_without_a_failed_call(R92cee12f);
}

#[test]
fn a_cluster_of_0_1_5_is_upgraded_under_load_without_a_failed_call() {
    upgraded_without_a_failed_call(R2a709471);
}

fn upgraded_without_a_failed_call(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = release.program() else { return };
    let ledger = dir.path().join("acked");
    let ledger = ledger.to_str().expect("UTF-8");
    let mut mixed = Mixed::form(dir.path(), program.clone(), [Released; 3]);
    let (endpoints, old) = (mixed.trio.args(&[]), || command(&program));
    let create =
        old().args(["stream", "create", "events", "--timeout", "60"]).args(&endpoints).output();
    done(&create.expect("it runs"));
    if release >= Rc6d99715 {
        crate::common::history::enable(mixed.trio.port);
    }
    let (bench, loads) = (mixed.load(old(), ledger), [Load::default(), Load::default()]);
    let rounds = |client: usize| loads[client].rounds.load(Ordering::Relaxed);
    std::thread::scope(|scope| {
        let ends = loads.each_ref().map(|load| Ends(&load.end));
        let clients = [
            scope.spawn(|| every_call_succeeds(&old, &endpoints, &loads[0])),
            scope.spawn(|| every_call_succeeds(&binary, &endpoints, &loads[1])),
        ];
        for node in 0..=3 {
            for (at, client) in clients.iter().enumerate() {
                let before = rounds(at);
                eventually("the client continues", || {
                    (client.is_finished() || rounds(at) > before + 1).then_some(())
                });
            }
            if node < 3 {
                mixed.replace(node, Today);
            }
        }
        drop(ends);
    });
    let describe =
        binary().args(["stream", "describe", "events", "--json"]).args(&endpoints).output();
    let stream: Value = serde_json::from_str(&done(&describe.expect("it runs"))).expect("JSON");
    assert_eq!(stream["version"], rounds(0) + rounds(1), "every append took effect once");
    eprintln!("{} calls, none failed", 4 * (rounds(0) + rounds(1)));
    mixed.nothing_is_lost(bench, ledger);
    mixed.trio.stop_all();
}
