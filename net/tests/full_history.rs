//! The end of a lease, with history on.

use crate::common::etcd_client::*;
use crate::common::history::enable;
use crate::common::probes::renew;
use crate::common::{Testbed, single};
use holdfast_env as env;

/// The leader looks for expired leases only ten times per second.
#[test]
fn a_lease_cannot_be_renewed_right_after_its_end() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (_node, port) = single(dir.path(), &[]);
        enable(port);
        let client = Grpc::connect(port).await;
        let is_renewed = async |turn: u64| {
            env::sleep(std::time::Duration::from_millis(40 * turn)).await;
            let lease = client.ok("Lease/LeaseGrant", number(2)).await.int(lease::ID);
            env::sleep(std::time::Duration::from_secs(2)).await;
            renew(&client, lease).await > 0
        };
        assert_eq!(futures_util::future::join_all((0..5).map(is_renewed)).await, [false; 5]);
    });
}
