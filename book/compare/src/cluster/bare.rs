//! The `bare-http` subcommand: a hyper server that responds to `holdfast bench` and stores nothing. It shows how
//! fast HTTP can be with this load generator on this machine.

use super::VALUE_BYTES;
use crate::error::CompareError;
use crate::loopback;
use bytes::Bytes;
use clap::Args;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::io;
use tokio::net::TcpSocket;

static VALUE: [u8; VALUE_BYTES] = [b'v'; VALUE_BYTES];
/// All clients connect at once, and a dropped SYN would delay one of them by a second.
const BACKLOG: u32 = 4096;

#[derive(Debug, Args)]
pub(crate) struct BareArgs {
    #[arg(long)]
    port: u16,
}

async fn respond(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, hyper::Error> {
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
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    Ok(response)
}

async fn serve(port: u16) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(loopback::address(port))?;
    let listener = socket.listen(BACKLOG)?;
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(async move {
            let (stream, service) = (TokioIo::new(stream), service_fn(respond));
            if let Err(e) = http1::Builder::new().serve_connection(stream, service).await {
                eprintln!("a connection failed: {e}");
            }
        });
    }
}

/// Serves until the process is killed.
pub(crate) fn run(args: &BareArgs) -> Result<(), CompareError> {
    let served = tokio::runtime::Runtime::new().and_then(|it| it.block_on(serve(args.port)));
    served.map_err(|e| CompareError::peer("bare hyper", "serve", e))
}
