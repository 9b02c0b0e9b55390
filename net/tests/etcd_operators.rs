//! etcd's health checks.

use crate::common::etcd_client::*;
use crate::common::history::enable;
use crate::common::{Cluster, Testbed, eventually, http};

const SERVING: i64 = 1;
const NOT_SERVING: i64 = 2;

#[test]
fn health_checks_tell_a_lost_quorum_from_a_dead_node() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        let port = trio.port;
        enable(port);
        let get = |path: &str| http(port, "GET", path, b"");
        let client = Grpc::connect(port).await;
        let mut watch = client.open("Health/Watch", Pb::default().framed()).await;
        while watch.next().await.int(health::STATUS) != SERVING {}
        assert!(client.error("Health/Check", pb("other")).await.starts_with("5 "));
        let unknown = client.open("Health/Watch", pb("other").framed()).await.next().await;
        assert_eq!(unknown.int(health::STATUS), 3);
        let verbose = eventually("ready", || Some(get("/readyz?verbose")).filter(|it| it.0 == 200));
        assert!(verbose.1.ends_with("[+]linearizable_read ok\nok\n"), "{verbose:?}");

        trio.kill(1);
        trio.kill(2);
        while watch.next().await.int(health::STATUS) != NOT_SERVING {}
        eventually("no leader", || (get("/health").0 == 503).then_some(()));
        assert_eq!(client.ok("Health/Check", Pb::default()).await.int(health::STATUS), NOT_SERVING);
        assert!(get("/metrics").1.contains("\netcd_server_has_leader 0\n"));
        for (path, status) in [
            ("/health?exclude=NOSPACE&serializable=true", 200),
            ("/health?serializable=false", 503),
            ("/livez?verbose", 200),
            ("/livez/serializable_read", 200),
            ("/readyz?verbose", 503),
            ("/readyz?exclude=unknown&exclude=linearizable_read", 200),
            ("/readyz/serializable_read", 200),
            ("/readyz/linearizable_read", 503),
            ("/readyz/unknown", 404),
        ] {
            assert_eq!(get(path).0, status, "{path}");
        }
    });
}
