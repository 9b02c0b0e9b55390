//! HTTP/2 shares the HTTP/1.1 port, with the same responses and guarantees.

use crate::common;
use crate::common::nodes::small;
use crate::common::{Dev, PATIENCE, Testbed, http, kill};
use axum::body::Body;
use bytes::Bytes;
use holdfast_env as env;
use holdfast_env::{Task, timeout};
use holdfast_socket::transport::Transport;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::{Request, Version};
use hyper_util::rt::TokioIo;
use rustix::process::Signal;
use serde_json::Value;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Runs hyper's tasks in the simulation.
#[derive(Clone)]
struct Spawn;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawn {
    fn execute(&self, task: F) {
        env::spawn(task);
    }
}

/// A connection, and a signal of its end.
struct Client {
    send: SendRequest<Body>,
    ended: oneshot::Receiver<()>,
}

impl Client {
    async fn new(port: u16) -> Self {
        let stream = Transport::connect(&common::address(port)).await.expect("the node listens");
        let (send, connection) = handshake(Spawn, TokioIo::new(stream)).await.expect("HTTP/2");
        let (report, ended) = oneshot::channel();
        env::spawn(async move {
            drop(connection.await);
            report.send(()).ok();
        });
        Self { send, ended }
    }

    /// Sends a request, and returns the status and body.
    fn ask(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Task<(u16, String)> {
        let mut request = Request::builder().method(method).uri(format!("http://localhost{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(body.into()).expect("a request");
        let mut send = self.send.clone();
        env::spawn(async move {
            let answered = async {
                send.ready().await.expect("an open connection");
                let answer = send.send_request(request).await.expect("an answer");
                assert_eq!(answer.version(), Version::HTTP_2);
                assert_eq!(answer.headers()["cache-control"], "no-store");
                let status = answer.status().as_u16();
                let has_length = answer.headers().contains_key("content-length");
                assert!(has_length || !matches!(status, 400 | 412 | 415), "{status}");
                let body = answer.into_body().collect().await.expect("a whole body").to_bytes();
                (status, String::from_utf8_lossy(&body).into_owned())
            };
            timeout(PATIENCE, answered).await.expect("an answer in time")
        })
    }
}

/// A body that is sent piece by piece, and ends when the sender is dropped.
pub(crate) fn pieces() -> (mpsc::Sender<Bytes>, Body) {
    let (sender, mut receiver) = mpsc::channel(1);
    let pieces = futures_util::stream::poll_fn(move |cx| {
        receiver
            .poll_recv(cx)
            .map(|next| next.map(|piece| Ok::<_, std::io::Error>(Frame::data(piece))))
    });
    (sender, Body::new(StreamBody::new(pieces)))
}

/// Connects until it gets more than an extra connection, because closed ones may count for a moment.
async fn within_budget(port: u16) -> Client {
    let attempts = async {
        loop {
            let client = Client::new(port).await;
            if client.ask("GET", "/v1/kv/none", &[], "").await.expect("answered").0 == 404 {
                return client;
            }
            env::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, attempts).await.expect("a free connection")
}

#[test]
fn concurrent_requests_get_the_same_responses_as_sequential_ones() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Client::new(dev.http).await;
        let puts: Vec<_> = (0..300)
            .map(|i| client.ask("PUT", &format!("/v1/kv/k{i}"), &[], format!("v{i}")))
            .collect();
        for put in puts {
            let (status, text) = put.await.expect("answered");
            assert_eq!(status, 200, "{text}");
        }
        assert_eq!(http(dev.http, "GET", "/v1/kv/k299", b"").1, "v299");
        let header = "y".repeat(40 << 10);
        for (method, path, headers, body, status) in [
            ("GET", "/v1/kv/k7", vec![], "", 200),
            ("GET", "/v1/kv/none", vec![], "", 404),
            ("PUT", "/v1/kv/k7", vec![("if-none-match", "*")], "x", 412),
            ("PUT", "/v1/kv/k7", vec![("content-encoding", "gzip")], "x", 415),
            ("PUT", "/v1/kv/a%zz", vec![], "x", 400),
            ("POST", "/v1/batch", vec![], r#"{"writes":[{"delete":{"key":"k7"}}]}"#, 200),
            ("OPTIONS", "/v1/topics", vec![], "", 200),
            ("PATCH", "/v1/topics", vec![], "", 405),
            ("HEAD", "/livez", vec![], "", 200),
        ] {
            let (found, text) = client.ask(method, path, &headers, body).await.expect("answered");
            assert_eq!(found, status, "{method} {path}: {text}");
        }
        // The h2 library itself rejects oversized headers.
        let large = Request::builder().uri("http://localhost/livez").header("x", header);
        let mut send = client.send.clone();
        let answer = send.send_request(large.body(Body::empty()).expect("a request")).await;
        assert_eq!(answer.expect("an answer").status(), 431);
        dev.stop();
        timeout(PATIENCE, client.ended).await.expect("closed").expect("in order");
    });
}

#[test]
fn a_client_can_keep_sending_after_an_early_response() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Client::new(dev.http).await;
        for (method, path, status) in
            [("PUT", "/v1/kv/a", 413), ("PUT", "/nowhere", 404), ("GET", "/livez", 200)]
        {
            let (sender, body) = pieces();
            let answer = client.ask(method, path, &[], body);
            for _ in 0..200 {
                let sent = sender.send(Bytes::from(vec![b'x'; 16 << 10])).await;
                sent.expect("the node reads on, whatever it has answered");
            }
            assert_eq!(answer.await.expect("answered").0, status, "{method} {path}");
        }
        dev.stop();
    });
}

#[test]
fn connection_and_request_limits_are_enforced_and_reported() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (_node, port) = small(dir.path());
        // Idle connections are evicted, and their clients see them close.
        let mut resting = Vec::new();
        for _ in 0..8 {
            resting.push(within_budget(port).await);
        }
        env::sleep(Duration::from_millis(1500)).await;
        let busy = Client::new(port).await;
        assert_eq!(busy.ask("GET", "/livez", &[], "").await.expect("answered").0, 200);
        let closed = || resting.iter().filter(|client| !client.ended.is_empty()).count();
        let told = async {
            while closed() == 0 {
                env::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, told).await.expect("a client sees its connection close");
        assert_eq!(closed(), 1);
        drop(resting);

        // Fill the request limit from one connection. A response that is being sent still takes a slot,
        // so a request may be rejected and is then replaced.
        let (mut senders, mut answers) = (Vec::new(), Vec::new());
        let said = loop {
            assert!(answers.len() < 100, "nothing is refused");
            let (sender, body) = pieces();
            answers.push(busy.ask("PUT", &format!("/v1/kv/k{}", answers.len()), &[], body));
            sender.send(Bytes::from_static(b"va")).await.expect("taken");
            senders.push(sender);
            let (status, text) = busy.ask("GET", "/v1/kv/none", &[], "").await.expect("answered");
            if status == 429 {
                assert_eq!(busy.ask("GET", "/livez", &[], "").await.expect("answered").0, 200);
                break serde_json::from_str::<Value>(&text).expect("JSON");
            }
        };
        assert_eq!((&said["code"], &said["may_commit"]), (&"busy".into(), &false.into()), "{said}");
        for sender in senders {
            // The node does not wait for the body of a rejected request.
            drop(sender.send(Bytes::from_static(b"lue")).await);
        }
        let mut stored = 0;
        for answer in answers {
            match answer.await.expect("answered").0 {
                200 => stored += 1,
                status => assert_eq!(status, 429),
            }
        }
        assert_eq!(stored, 8);
        assert_eq!(http(port, "GET", "/v1/kv/k0", b"").1, "value");
    });
}

#[test]
fn an_excess_connection_is_rejected_in_its_own_protocol() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut node, port) = small(dir.path());
        let mut open = Vec::new();
        for i in 0..8 {
            let client = within_budget(port).await;
            let (sender, body) = pieces();
            let answer = client.ask("PUT", &format!("/v1/kv/k{i}"), &[], body);
            sender.send(Bytes::from_static(b"x")).await.expect("taken");
            open.push((client, sender, answer));
        }
        let (status, text) =
            Client::new(port).await.ask("GET", "/v1/kv/a", &[], "").await.expect("answered");
        assert!(status == 503 && text.contains("too_many_connections"), "{status} {text}");

        // A stopping node completes requests in flight, and does not wait for idle clients.
        kill(node.pid(), Signal::TERM);
        for (client, sender, answer) in open {
            drop(sender);
            let (status, text) = answer.await.expect("answered");
            assert!(status == 200 || text.contains("\"may_commit\":false"), "{status} {text}");
            timeout(PATIENCE, client.ended).await.expect("closed").expect("in order");
        }
        assert_eq!(node.ended(), Some(0), "{}", node.text());
    });
}
