//! The `bare-http` subcommand: a hyper server that responds to `holdfast bench` and stores nothing. It shows how
//! fast HTTP can be with this load generator on this machine.

use super::VALUE_BYTES;
use crate::error::CompareError;
use crate::loopback;
use bytes::Bytes;
use clap::Args;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::io;
use tokio::net::TcpSocket;

static VALUE: [u8; VALUE_BYTES] = [b'v'; VALUE_BYTES];
/// All clients connect at once, and a dropped SYN would delay one of them by a second.
const BACKLOG: u32 = 4096;

/// The headers that Holdfast adds to every response.
static COMMON_HEADERS: [(HeaderName, HeaderValue); 2] =
    [header("cache-control", "no-store"), header("x-content-type-options", "nosniff")];
/// The headers that Holdfast adds to a read, with values of a typical length.
static READ_HEADERS: [(HeaderName, HeaderValue); 4] = [
    header("etag", "\"0123456789abcdef0123456789abcdef\""),
    header("holdfast-applied", "100000"),
    header("holdfast-age-ms", "10"),
    header("holdfast-modified", "100000"),
];

const fn header(name: &'static str, value: &'static str) -> (HeaderName, HeaderValue) {
    (HeaderName::from_static(name), HeaderValue::from_static(value))
}

#[derive(Debug, Args)]
pub(crate) struct BareArgs {
    /// Port on loopback
    #[arg(long)]
    port: u16,
    /// Send the same response headers as Holdfast
    #[arg(long)]
    holdfast_headers: bool,
}

async fn respond(
    request: Request<Incoming>,
    holdfast_headers: bool,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let (status, content_type, body) = match (&head.method, path.strip_prefix("/v1/kv/")) {
        (&Method::GET, Some(_)) => {
            (StatusCode::OK, "application/octet-stream", Bytes::from_static(&VALUE))
        }
        (&Method::PUT, Some(key)) => {
            body.collect().await?;
            let reply = format!(r#"{{"key":"{key}","index":100000}}"#);
            (StatusCode::OK, "application/json", reply.into())
        }
        (&Method::GET, None) if path == "/livez" => {
            (StatusCode::OK, "text/plain", "alive\n".into())
        }
        // Not 404, which the load generator counts as a successful read of a missing key.
        _ => (StatusCode::NOT_IMPLEMENTED, "text/plain", Bytes::new()),
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    if holdfast_headers {
        let of_read = if head.method == Method::GET { &READ_HEADERS[..] } else { &[] };
        // Room for the content type as well.
        response.headers_mut().reserve(of_read.len() + COMMON_HEADERS.len() + 1);
        response.headers_mut().extend(of_read.iter().chain(&COMMON_HEADERS).cloned());
    }
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    Ok(response)
}

async fn serve(&BareArgs { port, holdfast_headers }: &BareArgs) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(loopback::address(port))?;
    let listener = socket.listen(BACKLOG)?;
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(async move {
            let (stream, service) =
                (TokioIo::new(stream), service_fn(|it| respond(it, holdfast_headers)));
            if let Err(e) = http1::Builder::new().serve_connection(stream, service).await {
                eprintln!("a connection failed: {e}");
            }
        });
    }
}

/// Serves until the process is killed.
pub(crate) fn run(args: &BareArgs) -> Result<(), CompareError> {
    let served = tokio::runtime::Runtime::new().and_then(|it| it.block_on(serve(args)));
    served.map_err(|e| CompareError::peer("bare hyper", "serve", e))
}
