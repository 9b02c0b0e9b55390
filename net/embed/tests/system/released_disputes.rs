//! This build continues a dispute that release 0.1.6 has left open. The `README.md` beside the archives tells how it arose.

use crate::cluster::{Cluster, eventually, soon};
use holdfast::store::Replicated;
use holdfast::{ErrorKind, Host};
use std::fs;
use std::time::Duration;

/// Several comparisons fit into it.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

async fn assert_disputed<A: Replicated>(host: &Host<A>) {
    let hasty = host.with_timeout(READ_TIMEOUT);
    eventually(async || {
        let error = hasty.read(|_| ()).await.expect_err("a disputed state is not served");
        (error.kind() == ErrorKind::Diverged).ok_or(error)
    })
    .await;
}

/// Asserts that the members remember the dispute. Ends it by removing the damaged n3, and returns the others.
pub(crate) async fn resolve<A: Replicated>(cluster: &Cluster) -> Vec<Host<A>> {
    // n1 knows of the dispute only from its file. n2 must now replay the verdict.
    fs::remove_file(cluster.directory(2).join("store/disputed")).expect("the fixture has it");
    // An unpacked directory is a copy, and would wait for n3.
    for n in [1, 2] {
        fs::remove_file(cluster.directory(n).join("peers")).expect("the fixture has it");
    }
    // These two have equal states, and would agree if n2 forgot that it is a copy.
    let hosts = vec![cluster.start::<A>(1).await, cluster.start(2).await];
    for host in &hosts {
        assert_disputed(host).await;
    }
    let damaged = cluster.start::<A>(3).await;
    assert_disputed(&damaged).await;
    soon(damaged.stop()).await.expect("no majority has outvoted it");
    hosts[0].remove("n3").await.expect("a quorum");
    for host in &hosts {
        soon(host.ready()).await.expect("the remaining members agree");
    }
    hosts
}

/// Asserts that the stopped members have none of the files that a dispute or a failed commit leaves.
pub(crate) fn assert_settled(cluster: &Cluster) {
    for n in [1, 2] {
        for file in ["store/disputed", "store/unconfirmed", "store/rewrite"] {
            assert!(!cluster.directory(n).join(file).exists(), "n{n} still has {file}");
        }
    }
}
