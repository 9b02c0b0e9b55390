//! Register operations through etcd's v3 API over gRPC. The messages are declared here by field number, independently
//! of the server's.

use crate::outcome::{Got, Trouble};
use crate::registers::{key, text, value};
use bytes::{BufMut, Bytes};
use holdfast_sim::history::{Action, NOTHING, Value};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The node's deadline, a little shorter than the client's.
const GRPC_TIMEOUT: &str = "1500m";
/// The compression flag and the length that precede a message.
const PREFIX: usize = 5;
const TARGET_VERSION: u32 = 0;
const TARGET_VALUE: u32 = 3;

/// The request of a put, a range or a deletion, which all start with the key.
#[derive(Message)]
struct KeyRequest {
    #[prost(string, tag = "1")]
    key: String,
    /// Only for a put.
    #[prost(string, tag = "2")]
    value: String,
    /// Only for a range.
    #[prost(bool, tag = "7")]
    serializable: bool,
}

/// A test for equality.
#[derive(Message)]
struct Compare {
    #[prost(uint32, tag = "2")]
    target: u32,
    #[prost(string, tag = "3")]
    key: String,
    #[prost(uint64, optional, tag = "4")]
    version: Option<u64>,
    #[prost(string, optional, tag = "7")]
    value: Option<String>,
}

#[derive(Message)]
struct Operation {
    #[prost(message, optional, tag = "1")]
    range: Option<KeyRequest>,
    #[prost(message, optional, tag = "2")]
    put: Option<KeyRequest>,
}

#[derive(Message)]
struct TxnRequest {
    #[prost(message, required, tag = "1")]
    compare: Compare,
    #[prost(message, required, tag = "2")]
    success: Operation,
    #[prost(message, required, tag = "3")]
    failure: Operation,
}

#[derive(Message)]
struct Pair {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Message)]
struct RangeResponse {
    #[prost(message, optional, tag = "2")]
    pair: Option<Pair>,
}

impl RangeResponse {
    fn value(self) -> Value {
        self.pair.map_or(NOTHING, |pair| value(&pair.value))
    }
}

#[derive(Message)]
struct DeleteResponse {
    #[prost(uint64, tag = "2")]
    deleted: u64,
}

#[derive(Message)]
struct OperationResponse {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeResponse>,
}

#[derive(Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, required, tag = "3")]
    response: OperationResponse,
}

/// A value that nobody wrote, so that the checker rejects a malformed or contradictory response.
fn impossible() -> Value {
    value(b"impossible")
}

/// One HTTP/2 connection, made when it is needed.
#[derive(Default)]
pub(crate) struct Etcd {
    open: Option<(SocketAddr, SendRequest<Full<Bytes>>)>,
}

impl Etcd {
    /// Writing [`NOTHING`] deletes the key. With `lie`, reads are only serializable.
    pub(crate) async fn carry_out(
        &mut self,
        at: SocketAddr,
        (register, action): (u32, Action),
        lie: bool,
    ) -> Got {
        let plain = || KeyRequest { key: key(register), ..KeyRequest::default() };
        let put = |new| KeyRequest { value: text(new), ..plain() };
        let decoded = match action {
            Action::Read(_) => {
                let body = self.call(at, "Range", KeyRequest { serializable: lie, ..plain() });
                RangeResponse::decode(body.await?).map(|it| Some(it.value()))
            }
            // A deletion that found no key counts as a read, which the checker can verify.
            Action::Write(NOTHING) => {
                let body = self.call(at, "DeleteRange", plain()).await?;
                DeleteResponse::decode(body).map(|it| (it.deleted == 0).then_some(NOTHING))
            }
            Action::Write(new) => {
                <()>::decode(self.call(at, "Put", put(new)).await?).map(|()| None)
            }
            Action::Cas { expected, value: new } => {
                let (target, version, value) = match expected {
                    NOTHING => (TARGET_VERSION, Some(0), None),
                    _ => (TARGET_VALUE, None, Some(text(expected))),
                };
                let request = TxnRequest {
                    compare: Compare { target, key: key(register), version, value },
                    success: Operation { range: None, put: Some(put(new)) },
                    failure: Operation { range: Some(plain()), put: None },
                };
                TxnResponse::decode(self.call(at, "Txn", request).await?).map(|it| {
                    let found = it.response.range.map(RangeResponse::value);
                    let found = found.filter(|found| *found != expected);
                    (!it.succeeded).then(|| found.unwrap_or_else(impossible))
                })
            }
        };
        Ok(decoded.unwrap_or_else(|_| Some(impossible())))
    }

    /// Calls a method of the KV service once, and returns the encoded response.
    async fn call(
        &mut self,
        at: SocketAddr,
        method: &str,
        message: impl Message,
    ) -> Result<Bytes, Trouble> {
        let mut sender = match self.open.take() {
            Some((to, sender)) if to == at && !sender.is_closed() => sender,
            _ => timeout(TIMEOUT, connect(at))
                .await
                .ok()
                .flatten()
                .ok_or_else(Trouble::unreachable)?,
        };
        let mut body = vec![0];
        body.put_uint(message.encoded_len() as u64, PREFIX - 1);
        body.extend(message.encode_to_vec());
        let request = Request::post(format!("http://{at}/etcdserverpb.KV/{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("grpc-timeout", GRPC_TIMEOUT)
            .body(Full::from(body))
            .map_err(|e| Trouble::Refused(e.to_string()))?;
        let exchange = async {
            let (head, body) = sender.send_request(request).await.ok()?.into_parts();
            Some((head.headers, body.collect().await.ok()?))
        };
        let (headers, body) =
            timeout(TIMEOUT, exchange).await.ok().flatten().ok_or(Trouble::Unknown)?;
        self.open = Some((at, sender));
        check_status(body.trailers().unwrap_or(&headers))?;
        let body = body.to_bytes();
        (body.len() >= PREFIX).then(|| body.slice(PREFIX..)).ok_or(Trouble::Unknown)
    }
}

/// Only the errors that promise that nothing was written are refusals. Every other one leaves the outcome unknown.
fn check_status(trailers: &HeaderMap) -> Result<(), Trouble> {
    let field = |name| trailers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let code = match (field("grpc-status"), field("grpc-message").replace("%20", " ").as_str()) {
        ("0", _) => return Ok(()),
        ("3", _) => "invalid_argument",
        ("8", _) => "resource_exhausted",
        ("9", _) => "failed_precondition",
        ("14", "etcdserver: no leader") => "no_leader",
        ("14", message) if message != "etcdserver: request timed out" => "unavailable",
        _ => return Err(Trouble::Unknown),
    };
    Err(Trouble::Refused(code.to_owned()))
}

async fn connect(at: SocketAddr) -> Option<SendRequest<Full<Bytes>>> {
    let stream = TcpStream::connect(at).await.ok()?;
    stream.set_nodelay(true).ok()?;
    let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await.ok()?;
    // A failure of the connection surfaces in the call that uses it.
    tokio::spawn(connection);
    Some(sender)
}
