//! A broker's data from release 0.1.3 works with this build. The `README.md` beside the archive describes it.

use crate::cluster::{Cluster, ELECTION, NODES};
use lzma_rust2::XzReader;

const ARCHIVE: &[u8] = include_bytes!("../../../tests/fixtures/83bf8634/broker.tar.xz");

#[test]
fn the_brokers_of_0_1_3_keep_their_records_and_resume_forwarding() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut archive = tar::Archive::new(XzReader::new(ARCHIVE, true));
    archive.unpack(dir.path()).expect("the archive is intact");
    let cluster = Cluster::over(dir, "on", ELECTION);
    for node in NODES {
        cluster.await_pass(node, cluster.committed(node));
    }
    // Delivery is at least once, so a record may repeat.
    let records = |node, topic, last| {
        let mut records = cluster.read_through(node, topic, last);
        records.dedup();
        records
    };
    cluster.granted(1, "append orders/0 f");
    assert_eq!(records(1, "orders", "f"), ["a", "b", "c", "d", "e", "f"]);
    assert_eq!(records(2, "audit", "f"), ["a", "b", "c", "d", "e", "f"], "the cursor was at d");
    assert_eq!(records(2, "inbox", "waiting"), ["delivered", "waiting"]);
    assert_eq!(records(3, "moved", "after"), ["before", "after"]);
    cluster.move_to("moved", 1);
    assert_eq!(records(1, "moved", "after"), ["before", "after"]);
}
