//! Membership and addresses. The log defines the members; the configured list only bootstraps the
//! cluster and supplies addresses. An unreachable member is reported with its address.

use crate::common::nodes::{MEMBERS, formed};
use crate::common::watches::write;
use crate::common::{
    Cluster, Process, Testbed, binary, disk, eventually, http, listens, serve_among, wait_not_ready,
};

fn accepts_writes(cluster: &Cluster, node: u16) {
    write(cluster.port + node, "PUT", "/v1/kv/a?timeout_ms=1000", b"b");
}

#[test]
fn once_a_cluster_has_formed_the_list_may_be_left_out() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = formed(dir.path());
    three.stop(0);
    three.serve(0, &[]);
    three.ready(0);
    // The one that knows the list and the one that does not are a majority.
    three.nodes[2] = None;
    accepts_writes(&three, 1);
    accepts_writes(&three, 0);
    three.node(0).wait_for_line("it says so, by name and key", |line| {
        line.contains("initial_members differs") && line.contains("omits n3")
    });
    // Without a list, the nodes use their saved peer addresses.
    (0..2).for_each(|node| three.stop(node));
    (0..3).for_each(|node| three.serve(node, &[]));
    (0..3).for_each(|node| three.ready(node));
    accepts_writes(&three, 2);
    three.node(0).wait_for_line("the warning", |line| line.contains("initial_members differs"));
    let said = three.node(0).text().matches("initial_members differs").count();
    assert_eq!(said, 1, "{}", three.node(0).text());
}

#[test]
fn peers_dial_a_node_with_a_short_list_and_no_saved_addresses() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = formed(dir.path());
    let list = three.list();
    (0..3).for_each(|node| three.stop(node));
    for node in 0..3 {
        // As an earlier build left it.
        let remembered = dir.path().join(format!("n{}/peers", node + 1));
        if disk::exists(&remembered) {
            disk::remove_file(remembered).expect("removed");
        }
    }
    let alone = format!("n1={}", three.peer(0));
    three.serve(0, &[MEMBERS, &alone]);
    let why = wait_not_ready(three.port, &["initial_members", "no address of it is known"]);
    assert!(why.contains("n2") && why.contains("n3"), "{why}");
    three.serve(1, &[MEMBERS, &list]);
    // n2 dials n1, which knows from that where n2 is.
    accepts_writes(&three, 0);
    accepts_writes(&three, 1);
}

#[test]
fn a_member_that_moved_is_found_though_only_it_knows_where_it_is() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = formed(dir.path());
    three.relocate(1);
    let list = three.list();
    three.stop(1);
    three.serve(1, &[MEMBERS, &list]);
    three.ready(1);
    // Without the third, the two must speak in both directions.
    three.nodes[2] = None;
    accepts_writes(&three, 0);
    accepts_writes(&three, 1);
}

#[test]
fn an_unreachable_peer_is_reported_with_its_address_and_error() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = Cluster::new(dir.path());
    let list = three.list();
    three.serve(0, &["--cluster-state", "new", MEMBERS, &list]);
    let n2 = format!("n2 at {}: Connection refused", three.peer(1));
    wait_not_ready(three.port, &["waiting for n2, n3 to form a cluster", &n2, "initial_members"]);
    three.node(0).wait_for_line("the log says it, too", |line| {
        line.contains("no connection with peer") && line.contains(&n2)
    });
    // Also once there is a cluster.
    (1..3).for_each(|node| three.serve(node, &["--cluster-state", "new", MEMBERS, &list]));
    (0..3).for_each(|node| three.ready(node));
    (three.nodes[1], three.nodes[2]) = (None, None);
    wait_not_ready(three.port, &["no leader is known", &n2]);
}

#[test]
fn an_extra_node_reports_that_the_cluster_formed_without_it() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let three = formed(dir.path());
    let (port, peer) = (three.port + 3, three.peer(3));
    for state in ["new", "existing"] {
        let (list, data) = (format!("{},n4={peer}", three.list()), dir.path().join(state));
        let command = serve_among("n4", &list, port, &data, &["--cluster-state", state]);
        let mut fourth = Process::start(command);
        let why = eventually("it says so", || {
            let (_, why) = listens(port).then(|| http(port, "GET", "/readyz", b""))?;
            why.contains("n1, n2, n3, without n4").then_some(why)
        });
        assert!(why.contains("holdfast cluster join n4"), "{why}");
        fourth.stop();
    }
    (0..3).for_each(|node| three.ready(node));
}

#[test]
fn a_cluster_survives_losing_its_bootstrap_node_before_it_leads() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::over(dir.path());
    let new = ["--cluster-state", "new"];
    // It would campaign in five minutes.
    trio.start(0, binary(), &[&new[..], &["--election-min-ms", "300000"]].concat());
    trio.start(1, binary(), &new);
    trio.start(2, binary(), &new);
    trio.node(1).wait_for_line("it joins", |line| line.contains("joined cluster"));
    trio.wipe(0);
    trio.ready(1);
    trio.ready(2);
    assert_eq!(http(trio.port + 2, "PUT", "/v1/kv/colour", b"blue").0, 200);
}
