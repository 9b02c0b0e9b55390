//! Incomplete, rejected and repeated `holdfast cluster` commands, and leadership after a stop.

use crate::common::status::{id, last_words, leads, member};
use crate::common::{Cluster, Testbed, binary, disk, done, eventually, http, kill, stderr, stdout};
use rustix::process::Signal;
use serde_json::Value;

/// Waits until the leader considers this member unreachable.
fn is_missed(cluster: &Cluster, name: &str) {
    eventually("it is missed", || {
        let silent = member(cluster, name, "voter")["silent_ms"].as_u64();
        silent.is_none_or(|ms| ms > 1500).then_some(())
    });
}

/// Sends a command twice to a follower among the first two nodes. Only the first run changes
/// anything. Returns its standard error.
fn twice(cluster: &Cluster, order: &[&str]) -> String {
    let [first, _] = [true, false].map(|changes| {
        let args = [&["cluster"], order, &["--json", "--timeout", "60"]].concat();
        let output = cluster.run_at(u16::from(leads(cluster, 0)), &args);
        assert!(output.status.success(), "{order:?}: {}", stderr(&output));
        let said: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert!(said["done"] == true && said["changed"] == changes, "{order:?}: {said}");
        stderr(&output)
    });
    first
}

#[test]
fn commands_distinguish_members_of_the_same_name_during_a_replacement() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    cluster.kill(2);
    cluster.start_as(3, binary(), "n3", &[]);
    eventually("the empty node waits", || {
        (cluster.cluster(0, &["status"])["waiting"][0]["name"] == "n3").then_some(())
    });
    // The new node is added, and never catches up.
    kill(cluster.node(3).pid(), Signal::STOP);
    let replace = || cluster.run_at(1, &["cluster", "replace", "n3", "--timeout", "3"]);
    let said = eventually("it follows", || {
        let said = last_words(&replace(), 3);
        said.contains("has not caught up").then_some(said)
    });
    let (old, new) = (member(&cluster, "n3", "voter"), member(&cluster, "n3", "learner"));
    for verb in ["leave", "forget", "promote"] {
        let why = last_words(&cluster.run_at(1, &["cluster", verb, "n3"]), 1);
        assert!(why.contains(id(&old)) && why.contains(id(&new)), "{verb}: {why}");
    }
    assert!(said.contains("entries behind"), "{said}");
    assert!(said.contains("voters n1, n2, n3; learners n3. The leader finishes"), "{said}");
    cluster.cluster(1, &["cancel", "n3"]);
    kill(cluster.node(3).pid(), Signal::CONT);
    eventually("it answers", || (member(&cluster, "n3", "learner")["behind"] == 0).then_some(()));
    // Only one of the two can be meant now.
    cluster.cluster(1, &["forget", "n3"]);
    assert_eq!(cluster.voters(0), ["n1", "n2"]);
    for verb in ["promote", "transfer", "leave"] {
        cluster.cluster(1, &[verb, id(&new)]);
    }
    cluster.has_left(3);
    assert_eq!(cluster.roles(0).len(), 2);
}

#[test]
fn membership_commands_are_idempotent_and_need_a_majority() {
    let _testbed = Testbed::start();
    const EITHER: &str = "the loss of either";
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &[]);
    cluster.start_seeded(1, &[]);
    let said =
        stderr(&cluster.run_at(0, &["cluster", "join", "n2", "--learner", "--timeout", "60"]));
    assert!(!said.contains(EITHER), "{said}");
    cluster.ready(1);
    let second_voter = twice(&cluster, &["promote", "n2"]);
    cluster.node(0).wait_for_line("the warning", |line| line.contains(EITHER));
    let log = cluster.node(0).text();
    cluster.start_seeded(2, &[]);
    twice(&cluster, &["join", "n3", "--learner"]);
    assert_eq!(cluster.voters(0), ["n1", "n2"]);
    assert!(!twice(&cluster, &["promote", "n3"]).contains(EITHER));
    cluster.kill(2);
    is_missed(&cluster, "n3");
    let why = last_words(&cluster.run_at(1, &["cluster", "leave", "n2", "--timeout", "4"]), 3);
    assert!(why.contains("no majority") && why.contains("down or lagging: n3."), "{why}");
    cluster.start_seeded(3, &[]);
    twice(&cluster, &["replace", "n3", "--with", "n4"]);
    assert_eq!(cluster.voters(0), ["n1", "n2", "n4"]);
    cluster.kill(3);
    twice(&cluster, &["forget", "n4"]);
    assert_eq!(cluster.roles(1).len(), 2);
    assert!(
        second_voter.lines().next().is_some_and(|line| line.contains(EITHER)),
        "{second_voter}"
    );
    let (warned, voted) = (log.find(EITHER), log.find("members: voters n1, n2"));
    assert!(warned.is_some() && voted.is_none_or(|voted| warned < Some(voted)), "{log}");
}

/// Its unit file still tells it to bootstrap a single-node cluster.
#[test]
fn a_wiped_bootstrap_node_does_not_create_a_second_cluster() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    assert_eq!(http(cluster.port, "PUT", "/v1/kv/colour", b"blue").0, 200);
    cluster.wipe(0);
    cluster.start_seeded(0, &["--cluster-state", "new"]);
    let said = eventually("it decides", || {
        let log = cluster.node(0).text();
        (log.contains("bootstrapped cluster") || log.contains("under another member id"))
            .then_some(log)
    });
    assert!(!said.contains("bootstrapped cluster"), "{said}");
    cluster.cluster(1, &["replace", "n1"]);
    cluster.ready(0);
    let read = cluster.run_at(0, &["kv", "get", "colour", "--max-age", "0s"]);
    assert_eq!(stdout(&read).trim(), "blue", "{}", stderr(&read));
}

#[test]
fn a_command_without_effect_reports_no_change() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::grown(dir.path());
    let follower = if leads(&cluster, 1) { "n3" } else { "n2" };
    let said = |order: &[&str]| {
        let output = cluster.run_at(0, &[&["cluster"], order, &["--timeout", "60"]].concat());
        assert!(output.status.success(), "{order:?}: {}", stderr(&output));
        stdout(&output)
    };
    assert!(create(&cluster, "spread").iter().any(|row| row["node"] == follower));
    let live = cluster.run_at(0, &["cluster", "replace", follower, "--timeout", "60"]);
    assert!(live.status.success() && !stderr(&live).contains("--lost"), "{}", stderr(&live));
    let told = [said(&["replace", follower]), said(&["join", follower, "--learner"])];
    assert!(
        told[0].contains("no node is waiting to replace it") && told[1].contains("already a voter"),
        "{told:?}"
    );
}

/// The partitions of a topic, once all of them have an owner.
fn placed(cluster: &Cluster, topic: &str) -> Vec<Value> {
    eventually("owners", || {
        let output = cluster.run_at(0, &["partition", "list", topic, "--json", "--linearizable"]);
        let said: Value = serde_json::from_slice(&output.stdout).ok()?;
        let rows = said["partitions"].as_array()?.clone();
        (rows.len() == 6 && rows.iter().all(|row| row["node"].is_string())).then_some(rows)
    })
}

fn create(cluster: &Cluster, topic: &str) -> Vec<Value> {
    done(&cluster.run_at(0, &["topic", "create", topic, "--partitions", "6"]));
    placed(cluster, topic)
}

#[test]
fn a_replacement_moves_no_partitions_and_reports_stranded_ones() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    let before = create(&cluster, "orders");
    assert_eq!(before.iter().filter(|row| row["node"] == "n3").count(), 2, "{before:?}");
    let home = dir.path().join("n3");
    let copies = || {
        let all = disk::list(home.join("data/topics")).into_iter().flatten();
        all.filter(|copy| copy.to_string_lossy().ends_with("-orders")).count()
    };
    eventually("its copies", || (copies() == 2).then_some(()));
    let mut warnings = Vec::new();
    for (round, keeps_data) in [("kept", true), ("lost", false)] {
        cluster.kill(2);
        let aside = dir.path().join(round);
        disk::move_dir(&home, &aside).expect("moved");
        if keeps_data {
            disk::create_dir(&home).expect("made");
            disk::move_dir(aside.join("data"), home.join("data")).expect("moved");
        }
        cluster.start_seeded(2, &[]);
        let output = cluster.run_at(1, &["cluster", "replace", "n3", "--timeout", "60"]);
        assert!(output.status.success(), "{}", stderr(&output));
        warnings.push(stderr(&output));
        cluster.ready(2);
        // Once the new node holds a later topic, both the leader and the node have looked at the placements.
        assert!(create(&cluster, round).iter().any(|row| row["node"] == "n3"));
        eventually("the node has its partitions", || {
            let (_, status) = http(cluster.port + 2, "GET", "/v1/status?scope=local", b"");
            let live = serde_json::from_str::<Value>(&status).ok()?["data"]["live"].as_u64()?;
            (live > if keeps_data { 2 } else { 0 }).then_some(())
        });
        assert_eq!(placed(&cluster, "orders"), before, "{round}");
        assert_eq!(copies(), if keeps_data { 2 } else { 0 }, "{round}");
        eventually("the list tells what is stranded", || {
            let listed = String::from_utf8(cluster.run_at(1, &["node", "list"]).stdout).ok()?;
            let n3 = listed.lines().find(|line| line.starts_with("n3"))?;
            let told = if keeps_data { n3.ends_with("ok") } else { n3.contains("disk lost") };
            told.then_some(())
        });
    }
    cluster.kill(2);
    warnings.push(stderr(&cluster.run_at(1, &["cluster", "forget", "n3", "--timeout", "60"])));
    assert_eq!(cluster.voters(0), ["n1", "n2"]);
    assert_eq!(placed(&cluster, "orders"), before);
    for said in warnings {
        assert!(said.contains("n3 owns") && said.contains("holdfast partition repair"), "{said}");
    }
}

#[test]
fn a_leader_stopped_during_a_stalled_transfer_picks_another_target() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &["--election-min-ms", "1000"]);
    cluster.grow_to_three();
    cluster.cluster(0, &["transfer", "n1"]);
    kill(cluster.node(2).pid(), Signal::STOP);
    // The caller times out, and the transfer continues for an election timeout.
    let (status, body) = http(cluster.port, "POST", "/v1/members/n3/lead?timeout_ms=300", b"");
    assert!(status == 503 && !body.contains("down or lagging"), "{status} {body}");
    kill(cluster.node(0).pid(), Signal::TERM);
    cluster.node(0).wait_for_line("n2 takes over", |line| line.contains("was handed over"));
}
