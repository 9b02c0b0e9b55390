//! A cluster without an administrator accepts only the secret in a data directory. With `insecure_loopback`, a node also
//! serves its own machine, but neither other hosts nor web pages.

use crate::common::etcd_client::{Grpc, auth, pb};
use crate::common::nodes::alone;
use crate::common::{
    CLOSED, Cluster, Dev, PASSWORD, Process, SEGMENT_BYTES, Testbed, address, binary, done,
    eventually, free_ports, holdfast, http, http_with, parse_json, patient_options, stderr, text,
    wait_for_owner, wait_ready,
};
use holdfast_client::Client;
use std::path::Path;
use std::process::Output;

/// A proxy's header makes a request count as coming from another host.
const REMOTE: &str = "x-forwarded-for: 192.0.2.1";
const READS: [&str; 5] = ["/v1/kv/a", "/v1/kv?values=true", "/v1/export", "/v1/status", "/"];

/// Runs a command with the secret in this data directory.
fn as_owner(data: &Path, words: &str) -> Output {
    wait_for_owner(data);
    let mut command = binary();
    command.args(words.split(' ')).env("HOLDFAST_DATA_DIR", data);
    command.env("XDG_CONFIG_HOME", data).output().expect("it runs")
}

#[track_caller]
fn assert_names_the_remedies(rejection: &str) {
    for remedy in
        ["HOLDFAST_DATA_DIR=", "insecure_loopback", "holdfast user add", "holdfast cluster open"]
    {
        assert!(rejection.contains(remedy), "{remedy}: {rejection}");
    }
}

/// Waits until every member reports that all three are healthy, for which it must ask the others over HTTP.
fn wait_until_members_see_each_other(trio: &Cluster) {
    for node in 0..3 {
        eventually("the other members respond", || {
            let output = as_owner(&trio.data(node), "status --json");
            let status = output.status.success().then(|| parse_json(&done(&output)))?;
            let members = status["members"].as_array()?;
            (members.iter().filter(|member| member["healthy"] == true).count() == 3).then_some(())
        });
    }
}

/// A proxy that adds no header looks exactly like these callers.
#[test]
fn by_default_no_protocol_trusts_a_local_address() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let port = free_ports(2);
        let mut command = binary();
        command.arg("serve").args(alone(port, dir.path()));
        command.args(["--cluster-state", "new", "--segment-bytes", SEGMENT_BYTES]);
        let _node = Process::start(command);
        wait_ready(port);
        done(&as_owner(dir.path(), "cluster etcd"));
        done(&as_owner(dir.path(), "kv put a secret"));

        let writes = [("PUT", "/v1/kv/a"), ("POST", "/v3/kv/put"), ("PUT", "/v1/access")];
        for (method, path) in READS.map(|path| ("GET", path)).into_iter().chain(writes) {
            for headers in [&[][..], &["host: proxy.example"], &["authorization: Bearer invented"]]
            {
                let (status, body) = http_with(port, method, path, headers, br#"{"key":"YQ=="}"#);
                assert_eq!(status, 401, "{method} {path} {headers:?}: {body}");
                assert_names_the_remedies(&body);
            }
        }
        let grpc = Grpc::connect(port).await;
        for method in ["KV/Range", "KV/Put", "Maintenance/Snapshot"] {
            assert_names_the_remedies(&grpc.error(method, pb("a")).await);
        }
        let login = pb("root").with(auth::PASSWORD, PASSWORD);
        assert_names_the_remedies(&grpc.error("Auth/Authenticate", login).await);
        let client = Client::with([address(port)], patient_options()).expect("a client");
        assert_names_the_remedies(&client.put("a", "b").await.expect_err("closed").to_string());
        assert_names_the_remedies(&stderr(&holdfast(&["status", "--endpoint", &address(port)])));

        for path in ["/livez", "/readyz", "/metrics"] {
            assert_eq!(http(port, "GET", path, b"").0, 200, "{path}");
        }
        assert_eq!(done(&as_owner(dir.path(), "kv get a")), "secret");
        done(&as_owner(dir.path(), "cluster open"));
        assert_eq!(http(port, "GET", "/v1/kv/a", b""), (200, "secret".into()));
        done(&as_owner(dir.path(), "cluster close"));
        assert_eq!(http(port, "GET", "/v1/kv/a", b"").0, 401);
    });
}

#[test]
fn members_on_one_machine_call_each_other_without_a_peer_token() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[CLOSED]);
    wait_until_members_see_each_other(&trio);
    done(&as_owner(&trio.data(0), "cluster transfer n1"));
    // The follower n2 relays this to the leader.
    trio.start_seeded(3, &[CLOSED]);
    done(&as_owner(&trio.data(1), "cluster join n4 --timeout 60"));
    done(&as_owner(&trio.data(3), "health --wait --timeout 60"));
}

/// Such a cluster has no secret for its members yet.
#[test]
fn the_setting_applies_to_one_node_and_can_be_removed_node_by_node() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["kv", "put", "a", "secret"]);
    for closed in 0..3 {
        trio.stop(closed);
        trio.start(closed, binary(), &[CLOSED]);
        trio.ready(closed);
        wait_until_members_see_each_other(&trio);
        for node in 0..3 {
            let expected = if node <= closed { 401 } else { 200 };
            assert_eq!(http(trio.port + node, "GET", "/v1/kv/a", b"").0, expected);
        }
    }
}

#[test]
fn a_cluster_is_closed_until_it_is_opened_also_after_a_restore() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut lone = Cluster::of_one(dir.path(), &[]);
    let port = lone.port;
    let is_closed = || {
        assert_eq!(http(port, "PUT", "/v1/kv/a", b"secret").0, 200);
        for (method, path) in [("GET", "/v1/export"), ("PUT", "/v1/kv/a")] {
            let (status, body) = http_with(port, method, path, &[REMOTE], b"");
            assert_eq!(status, 401, "{method} {path}");
            assert!(body.contains("holdfast cluster open"), "{body}");
        }
    };
    is_closed();
    done(&lone.run_at(0, &["export", text(&image)]));
    lone.stop(0);
    let data = lone.data(0);
    done(&holdfast(&[
        "restore",
        text(&image),
        "--name=n1",
        "--members=n1",
        "--data-dir",
        text(&data),
    ]));
    lone.start_seeded(0, &[]);
    lone.ready(0);
    is_closed();

    wait_for_owner(&data);
    done(&holdfast(&["cluster", "open", "--data-dir", text(&data)]));
    for header in [REMOTE, "host: metadata.example"] {
        assert_eq!(http_with(port, "GET", "/v1/kv/a", &[header], b""), (200, "secret".into()));
    }
}

#[test]
fn a_web_page_reads_nothing() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    assert_eq!(http(dev.http, "PUT", "/v1/kv/a", b"secret").0, 200);
    let get = |path, headers: &[&str]| http_with(dev.http, "GET", path, headers, b"");
    let rebound = "host: pages.example:7600";
    for path in READS {
        for headers in [
            &[rebound][..],
            &[rebound, "authorization: Bearer invented"],
            &["origin: http://pages.example"],
            &["sec-fetch-site: cross-site", "sec-fetch-mode: no-cors"],
        ] {
            assert_eq!(get(path, headers).0, 403, "{path} {headers:?}");
        }
        assert_eq!(get(path, &[rebound, REMOTE]).0, 401, "{path}");
    }
    assert!(get("/v1/kv/a", &[rebound]).1.contains("use `localhost`"));
    let link = ["sec-fetch-site: cross-site", "sec-fetch-mode: navigate"];
    assert_eq!(get("/", &link).0, 200, "a link to the status page works");
    assert_eq!(get("/readyz", &[rebound]).0, 200, "probes may name any host");
}
