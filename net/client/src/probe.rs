//! Keeps a token from a port that requires TLS.
//!
//! Such a port can reject plaintext only after it was sent. So a client without TLS first asks without its token.

use bytes::Bytes;
use holdfast_env as env;
use holdfast_socket::transport::Transport;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::client::conn::http1::handshake;
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::io;

/// The largest response that is read, in bytes.
const RESPONSE_MAX: usize = 64 << 10;

/// Fails if the port at this HOST:PORT rejects plaintext.
pub(crate) async fn accepts_plaintext(address: &str, host: &str) -> io::Result<()> {
    let stream = Transport::connect_with(address, host, None).await?;
    let (mut sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    env::spawn(connection);
    let request = Request::get("/livez").header(HOST, address).body(Empty::<Bytes>::new());
    let response = sender.send_request(request.map_err(io::Error::other)?).await;
    let body = Limited::new(response.map_err(io::Error::other)?.into_body(), RESPONSE_MAX);
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    match serde_json::from_slice::<Value>(&body) {
        Ok(error) if error["code"] == "tls_required" => {
            Err(io::Error::other("this port speaks TLS: use https://"))
        }
        _ => Ok(()),
    }
}
