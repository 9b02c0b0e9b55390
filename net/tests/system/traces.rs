//! Trace export to an OpenTelemetry collector.

use crate::common::etcd_client::Grpc;
use crate::common::{
    Process, binary, eventually, free_ports, http, http_with, single, single_command,
};
use holdfast_client::{Client, Level};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

const PARENT: &str = "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// A collector that keeps the spans it receives, each with the attributes of its resource.
fn collector() -> (u16, Arc<Mutex<Vec<Span>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let spans = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&spans);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.expect("a connection"));
            let head: Vec<String> = stream
                .by_ref()
                .lines()
                .map(|line| line.expect("text"))
                .take_while(|line| !line.is_empty())
                .collect();
            assert!(head[0].starts_with("POST /v1/traces "), "{head:?}");
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.expect("a length").parse().expect("a number")];
            stream.read_exact(&mut body).expect("a body");
            let request = ExportTraceServiceRequest::decode(&*body).expect("OTLP");
            for of in request.resource_spans {
                let resource = of.resource.unwrap_or_default().attributes;
                for mut span in of.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                    span.attributes.extend(resource.iter().cloned());
                    kept.lock().expect("unpoisoned").push(span);
                }
            }
            let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
            stream.get_mut().write_all(answer).expect("answered");
        }
    });
    (port, spans)
}

fn text<'a>(span: &'a Span, key: &str) -> Option<&'a Value> {
    let found = span.attributes.iter().find(|attribute| attribute.key == key)?;
    found.value.as_ref()?.value.as_ref()
}

#[test]
fn a_request_that_its_caller_traces_shows_where_its_time_went() {
    let (collector, spans) = collector();
    let dir = tempfile::tempdir().expect("a directory");
    let endpoint = format!("--traces-endpoint=http://127.0.0.1:{collector}");
    let (_node, port) = single(dir.path(), &["--traces-one-in=4294967295", &endpoint]);
    assert_eq!(http(port, "PUT", "/v1/kv/untraced", b"1").0, 200);
    assert_eq!(http_with(port, "PUT", "/v1/kv/secret-name", &[PARENT], b"secret").0, 200);
    let spans = eventually("the collector has the spans", || {
        let spans = spans.lock().expect("unpoisoned").clone();
        spans
            .iter()
            .any(|span| span.parent_span_id == 0xb7ad_6b71_6920_3331_u64.to_be_bytes())
            .then_some(spans)
    });
    let named = |name: &str| {
        let mut all = spans.iter().filter(|span| span.name == name);
        let found = all.next().unwrap_or_else(|| panic!("no span {name:?} among {spans:?}"));
        assert!(all.next().is_none(), "the other request is not traced");
        found
    };
    let request = named("PUT /v1/kv/{*key}");
    assert_eq!(text(request, "http.response.status_code"), Some(&Value::IntValue(200)));
    let write = named("write");
    assert_eq!(write.parent_span_id, request.span_id);
    for part in ["queue", "append", "replicate", "apply"] {
        let part = named(part);
        assert_eq!(part.parent_span_id, write.span_id);
        assert!(part.start_time_unix_nano >= write.start_time_unix_nano, "{part:?} in {write:?}");
    }
    assert!(spans.iter().all(|span| span.trace_id == request.trace_id));
    assert!(
        !format!("{spans:?}").contains("secret"),
        "no span holds what callers wrote: {spans:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_has_the_same_spans_in_every_protocol_and_group() {
    let (collector, spans) = collector();
    let dir = tempfile::tempdir().expect("a directory");
    let endpoint = format!("--traces-endpoint=http://127.0.0.1:{collector}");
    let (_node, port) = single(dir.path(), &["--traces-one-in=1", &endpoint]);
    assert_eq!(http(port, "POST", "/v1/cluster/etcd", b"").0, 200);
    assert_eq!(http(port, "PUT", "/v1/kv/secret", b"secret").0, 200);
    Grpc::connect(port).await.put("secret", "secret").await;
    let client = Client::new([format!("http://127.0.0.1:{port}")]).expect("a client");
    client.put("secret", "secret").await.expect("written");
    client.get("secret", Level::Linearizable).await.expect("read");
    assert_eq!(http(port, "PUT", "/v1/streams/secret", b"{}").0, 201);
    assert_eq!(http(port, "DELETE", "/v1/streams/secret", b"").0, 200);

    let has_path = |path: &[&str]| {
        let spans = spans.lock().expect("unpoisoned");
        assert!(!format!("{spans:?}").contains("secret"), "{spans:?}");
        let ids = path.iter().fold(vec![Vec::new()], |parents, name| {
            let children = spans.iter().filter(|it| parents.contains(&it.parent_span_id));
            children.filter(|it| it.name == *name).map(|it| it.span_id.clone()).collect()
        });
        (!ids.is_empty()).then_some(())
    };
    let (etcd, stream) = ("POST /etcdserverpb.KV/Put", "DELETE /v1/streams/{name}");
    for request in ["PUT /v1/kv/{*key}", etcd, "binary write", stream] {
        for stage in ["queue", "append", "replicate", "apply"] {
            eventually(&format!("{stage} of {request}"), || has_path(&[request, "write", stage]));
        }
    }
    eventually("the barrier of a read", || has_path(&["binary read", "barrier"]));
}

#[test]
fn an_unreachable_collector_is_logged_and_fails_no_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let collector = free_ports(1);
    let endpoint = format!("--traces-endpoint=http://127.0.0.1:{collector}");
    let (node, port) = single(dir.path(), &["--traces-one-in=1", &endpoint]);
    assert_eq!(http(port, "PUT", "/v1/kv/a", b"1").0, 200);
    node.wait_for_line("it says so", |line| line.contains("traces are lost until"));
    assert_eq!(http(port, "PUT", "/v1/kv/a", b"2").0, 200);
}

/// Runs a node with these variables for one request that its caller samples and one without a parent.
/// Returns the spans of the two requests, and the log.
fn traced_with(variables: &[(&str, &str)], flags: &[&str]) -> (Vec<Span>, String) {
    let (collector, spans) = collector();
    let dir = tempfile::tempdir().expect("a directory");
    let (mut node, port) = single_command(binary(), dir.path(), flags);
    node.envs(variables.iter().copied());
    node.arg(format!("--traces-endpoint=http://127.0.0.1:{collector}"));
    let mut node = Process::start(node);
    node.wait_for_line("it leads", |line| line.contains("this node is leader"));
    for headers in [&[PARENT][..], &[]] {
        assert_eq!(http_with(port, "GET", "/v1/status", headers, b"").0, 200);
    }
    // A node flushes its spans when it stops.
    node.stop();
    let mut spans = spans.lock().expect("unpoisoned").clone();
    spans.retain(|span| span.name == "GET /v1/status");
    (spans, node.text())
}

#[test]
fn standard_opentelemetry_variables_are_honoured() {
    const SAMPLER: &str = "OTEL_TRACES_SAMPLER";
    const ARG: &str = "OTEL_TRACES_SAMPLER_ARG";
    let named = |name: &str| Value::StringValue(name.to_owned());
    let (spans, _) = traced_with(&[(SAMPLER, "Always_On"), ("OTEL_SERVICE_NAME", "meta")], &[]);
    assert_eq!(spans.len(), 2);
    assert_eq!(text(&spans[0], "service.name"), Some(&named("meta")));
    assert_eq!(traced_with(&[(SAMPLER, "always_on"), ("OTEL_SDK_DISABLED", "TRUE")], &[]).0, []);
    assert_eq!(traced_with(&[(SAMPLER, "traceidratio"), (ARG, "0")], &[]).0, []);

    let (spans, _) = traced_with(&[(SAMPLER, "parentbased_traceidratio"), (ARG, "0")], &[]);
    assert_eq!(spans.len(), 1);
    assert_eq!(text(&spans[0], "service.name"), Some(&named("holdfast")));

    let invalid = [(SAMPLER, "traceidratio"), (ARG, "-1"), ("OTEL_SDK_DISABLED", "1")];
    let (spans, log) = traced_with(&invalid, &[]);
    assert_eq!(spans.len(), 2);
    assert!(log.contains("ignoring OTEL_SDK_DISABLED") && log.contains(ARG), "{log}");

    let (spans, log) = traced_with(&[(SAMPLER, "always_off")], &["--traces-one-in=1"]);
    assert_eq!(spans.len(), 2);
    assert!(log.contains("because traces.one_in is set"), "{log}");
}
