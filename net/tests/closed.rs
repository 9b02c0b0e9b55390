//! A cluster without an administrator serves neither other hosts nor web pages.

use crate::common::{Cluster, Dev, Testbed, done, holdfast, http, http_with, text, wait_for_owner};

/// A proxy's header makes a request count as coming from another host.
const REMOTE: &str = "x-forwarded-for: 192.0.2.1";
const READS: [&str; 5] = ["/v1/kv/a", "/v1/kv?values=true", "/v1/export", "/v1/status", "/"];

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
