//! Membership changes and destructive commands in a cluster that has a streams group.

use crate::common::commands::at;
use crate::common::streams::{group, said};
use crate::common::{Cluster, Testbed, binary, disk, done, eventually, listens, stderr, stdout};

/// Three nodes with one event. The streams group works on n1 and n2, and cannot be opened on n3.
fn broken_on_n3(dir: &std::path::Path) -> Cluster {
    let mut trio = Cluster::of_three(dir, &[]);
    said(&trio, "create orders");
    said(&trio, "append orders a");
    let is_healthy = |trio: &Cluster, node| group(trio, node).filter(|it| it["healthy"] == true);
    eventually("n3 runs the group", || is_healthy(&trio, 2));
    trio.stop(2);
    disk::write(trio.data(2).join("groups/1000/identity"), "?").expect("written");
    trio.start(2, binary(), &[]);
    trio.all_ready();
    eventually("the others continue", || is_healthy(&trio, 0).and(is_healthy(&trio, 1)));
    trio
}

#[test]
fn streams_survive_when_each_node_is_lost_right_after_the_last_replacement() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    said(&trio, "create orders");
    said(&trio, "append orders a");
    for node in [2, 1, 0] {
        trio.wipe(node);
        trio.start(node, binary(), &[]);
        done(&at(&trio, (node + 1) % 3, &format!("cluster replace n{} --timeout 60", node + 1)));
    }
    said(&trio, "append orders b --expect 1");
    assert_eq!(said(&trio, "read orders"), "a\nb\n");
}

#[test]
fn a_node_does_not_leave_while_the_streams_need_its_vote() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = broken_on_n3(dir.path());
    done(&at(&trio, 0, "cluster transfer n1 --timeout 60"));
    eventually("the group is named", || {
        let leave = at(&trio, 0, "cluster leave n2 --timeout 3");
        assert_eq!(leave.status.code(), Some(3), "{}", stdout(&leave));
        stderr(&leave).contains("group 1000").then_some(())
    });
    done(&at(&trio, 0, "stream append orders b --timeout 60"));

    trio.stop(2);
    disk::remove_dir_all(trio.data(2).join("groups/1000")).expect("removed");
    trio.start(2, binary(), &[]);
    done(&at(&trio, 0, "cluster leave n2 --timeout 60"));
    eventually("n2 has stopped", || (!listens(trio.port + 1)).then_some(()));
    assert_eq!(done(&at(&trio, 2, "stream read orders --timeout 60")), "a\nb");
}

#[test]
fn abandon_at_a_broken_member_does_not_discard_a_healthy_group() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = broken_on_n3(dir.path());
    let abandon = at(&trio, 2, "stream abandon --group 1000 --timeout 20");
    assert_eq!(abandon.status.code(), Some(1), "{}{}", stdout(&abandon), stderr(&abandon));
    assert!(stderr(&abandon).contains("has a majority"), "{}", stderr(&abandon));
    assert_eq!(done(&at(&trio, 0, "stream read orders --timeout 60")), "a");
}

#[test]
fn removing_an_unknown_name_fails_and_repeating_a_removal_does_not() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    for words in ["leave n33", "forget n33 --json", "replace n33 --with n1"] {
        let output = at(&trio, 0, &format!("cluster {words} --timeout 60"));
        assert_eq!(output.status.code(), Some(1), "{words}: {}", stdout(&output));
        assert!(stderr(&output).contains("no member is called n33"), "{}", stderr(&output));
    }
    for verb in ["leave", "leave", "forget"] {
        done(&at(&trio, 0, &format!("cluster {verb} n3 --timeout 60")));
    }
}
