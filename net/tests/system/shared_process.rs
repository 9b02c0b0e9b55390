//! Nodes in one process have their own certificates and limits.

use crate::common::PATIENCE;
use crate::groups::run;
use crate::tls::{Authority, write};
use bytes::Bytes;
use holdfast_net::client::{Answer, Client, ClientError};
use holdfast_net::config::{ClientCerts, ClusterState, MemberEntry, Settings, Tables};
use holdfast_net::http::Server;
use holdfast_net::node::{Node, Running};
use hyper::{Method, StatusCode};
use std::assert_matches;
use std::path::Path;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

struct Member {
    running: Running,
    _serving: oneshot::Sender<()>,
}

/// Starts a cluster with a new certificate authority. Its HTTP ports require client certificates.
async fn cluster(dir: &Path, size: usize) -> Vec<Member> {
    let bind = async || TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = |listener: &TcpListener| listener.local_addr().expect("it is bound");
    let authority = Authority::new();
    write(&dir.join("ca.crt"), &authority.pem);
    let (mut entries, mut listeners, mut members) = (Vec::new(), Vec::new(), Vec::new());
    for n in 1..=size {
        let (name, peer) = (format!("n{n}"), bind().await);
        entries.push(MemberEntry { name, peer: at(&peer).to_string(), http: None });
        listeners.push((peer, bind().await));
    }
    for (MemberEntry { name, .. }, (peer, http)) in entries.iter().zip(listeners) {
        authority.issue(dir, name, &[name, "127.0.0.1"], |_| {});
        let mut tables = Tables::default();
        tables.tls.ca = Some(dir.join("ca.crt"));
        tables.tls.cert = Some(dir.join(format!("{name}.crt")));
        tables.tls.key = Some(dir.join(format!("{name}.key")));
        tables.tls.client_certs = Some(ClientCerts::Required);
        let settings = Settings {
            name: Some(name.clone()),
            data_dir: Some(dir.join(name)),
            http_addr: Some(at(&http).to_string()),
            initial_members: Some(entries.clone()),
            cluster_state: Some(ClusterState::New),
            insecure_loopback: Some(true),
            segment_bytes: Some(1 << 20),
            election_min_ms: Some(crate::common::PATIENT_ELECTION_MS),
            ..Settings::default()
        };
        let checked = settings.check_with(tables).expect("valid settings");
        let config = checked.clone().listening(at(&http), at(&peer)).expect("loopback");
        let running = checked.start(config, peer, false).expect("it starts");
        let (serving, stopped) = oneshot::channel();
        tokio::spawn(Server::of(http, &running.node, 64).run(stopped));
        members.push(Member { running, _serving: serving });
    }
    members
}

async fn stop(members: impl Iterator<Item = Member>) {
    for member in members {
        member.running.node.stop();
        member.running.join().await.expect("it stops");
    }
}

/// Repeats a request, with the node's own certificate, until the response has this status.
async fn until(
    node: &Node,
    method: Method,
    path: &str,
    body: &'static str,
    status: StatusCode,
) -> Answer {
    let tls = || Ok(node.security().expect("TLS").dialler().clone());
    loop {
        let sent = async {
            let mut client = Client::connect_with(&node.config().http_advertise, tls).await?;
            client.request(method.clone(), path, Bytes::from(body), PATIENCE).await
        };
        match sent.await {
            Ok(answer) if answer.status == status => return answer,
            other => eprintln!("{path} at {}: {other:?}", node.config().name),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn clusters_with_different_authorities_both_relay_requests() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    run(async {
        let (ours, theirs) = (cluster(dirs[0].path(), 2).await, cluster(dirs[1].path(), 2).await);
        // Only a leader serves this route, so each follower must relay it.
        for member in ours.iter().chain(&theirs) {
            let listed = until(&member.running.node, Method::GET, "/v1/nodes", "", StatusCode::OK);
            assert_eq!(listed.await.json()["nodes"].as_array().map(Vec::len), Some(2));
        }
        let foreign = &theirs[0].running.node.config().http_advertise;
        let sent =
            ours[0].running.node.http.once_as(None, foreign, Method::GET, "/livez", PATIENCE);
        let sent = sent.await;
        assert_matches!(sent, Err(ClientError::CertificateRejected { .. }));
        stop(ours.into_iter().chain(theirs)).await;
    });
}

#[test]
fn a_node_at_its_limit_does_not_make_another_busy() {
    const BATCH: &str = r#"{"writes": [{"put": {"key": "a", "value": "b"}}]}"#;
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    run(async {
        let (ours, theirs) = (cluster(dirs[0].path(), 1).await, cluster(dirs[1].path(), 1).await);
        let (full, other) = (&ours[0].running.node, &theirs[0].running.node);
        full.bodies_kib.forget_permits(usize::MAX);
        let rejected = until(full, Method::POST, "/v1/batch", BATCH, StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(rejected.await.json()["code"], "busy");
        let served = until(other, Method::POST, "/v1/batch", BATCH, StatusCode::OK).await;
        assert_eq!(served.json()["outcomes"].as_array().map(Vec::len), Some(1));
        stop(ours.into_iter().chain(theirs)).await;
    });
}
