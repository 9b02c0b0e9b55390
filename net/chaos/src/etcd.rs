//! Register operations through etcd's v3 API over gRPC.

use crate::outcome::{Got, Trouble};
use crate::registers::{key, text, value};
use holdfast_grpc::{Connection, DEFAULT_WINDOWS, Error, Pb};
use holdfast_grpc::{compare, delete, kv, op, put, range, response, txn};
use holdfast_sim::history::{Action, NOTHING, Value};
use hyper::header::HeaderValue;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The node's deadline, a little shorter than the client's.
const GRPC_TIMEOUT: &str = "1500m";
const TARGET_VERSION: i64 = 0;
const TARGET_VALUE: i64 = 3;

/// One HTTP/2 connection, made when it is needed.
#[derive(Default)]
pub(crate) struct Etcd {
    open: Option<(SocketAddr, Connection)>,
}

impl Etcd {
    /// Writing [`NOTHING`] deletes the key. With `lie`, reads are only serializable.
    pub(crate) async fn carry_out(
        &mut self,
        at: SocketAddr,
        (register, action): (u32, Action),
        lie: bool,
    ) -> Got {
        let mut connection = match self.open.take() {
            Some((to, connection)) if to == at && !connection.is_closed() => connection,
            _ => connect(at).await.ok_or_else(Trouble::unreachable)?,
        };
        let (method, request) = request(&key(register), action, lie);
        let call = connection.unary(format!("/etcdserverpb.KV/{method}"), &request);
        let answer = timeout(TIMEOUT, call).await.map_err(|_| Trouble::Unknown)?;
        let got = match answer.and_then(|answer| found(action, &answer)) {
            Ok(found) => Ok(found),
            Err(Error::Malformed) => Ok(Some(impossible())),
            Err(Error::Status(code, message)) => Err(trouble(code, &message)),
            Err(Error::Transport(_)) => return Err(Trouble::Unknown),
        };
        self.open = Some((at, connection));
        got
    }
}

async fn connect(at: SocketAddr) -> Option<Connection> {
    let url = format!("http://{at}");
    let mut open = timeout(TIMEOUT, Connection::connect(&url, DEFAULT_WINDOWS)).await.ok()?.ok()?;
    open.metadata.insert("grpc-timeout", HeaderValue::from_static(GRPC_TIMEOUT));
    Some(open)
}

/// A method of the KV service, and its request.
fn request(key: &str, action: Action, lie: bool) -> (&'static str, Pb) {
    let write = |new| put::KEY.of(key).with(put::VALUE, text(new));
    match action {
        Action::Read(_) => ("Range", range::KEY.of(key).with_int(range::SERIALIZABLE, lie.into())),
        Action::Write(NOTHING) => ("DeleteRange", delete::KEY.of(key)),
        Action::Write(new) => ("Put", write(new)),
        Action::Cas { expected, value: new } => {
            let equals = |target| compare::KEY.of(key).with_int(compare::TARGET, target);
            let test = match expected {
                NOTHING => equals(TARGET_VERSION).with_int(compare::VERSION, 0),
                _ => equals(TARGET_VALUE).with(compare::VALUE, text(expected)),
            };
            let (swap, read) = (op::PUT.of(write(new)), op::RANGE.of(range::KEY.of(key)));
            ("Txn", txn::COMPARE.of(test).with(txn::SUCCESS, swap).with(txn::FAILURE, read))
        }
    }
}

/// The value that a response shows, or `None` if the write took effect.
fn found(action: Action, answer: &[u8]) -> Result<Option<Value>, Error> {
    let read = |answer: &[u8]| match range::KVS.all(answer)?.pop() {
        Some(pair) => kv::VALUE.get(pair).map(value),
        None => Ok(NOTHING),
    };
    match action {
        Action::Read(_) => read(answer).map(Some),
        // A deletion that found no key counts as a read, which the checker can verify.
        Action::Write(NOTHING) => Ok((delete::DELETED.int(answer)? == 0).then_some(NOTHING)),
        Action::Write(_) => response::HEADER.get(answer).map(|_| None),
        Action::Cas { expected, .. } => {
            let found = op::RANGE.all(txn::RESPONSES.get(answer)?)?.pop().map(read).transpose()?;
            let found = found.filter(|found| *found != expected).unwrap_or_else(impossible);
            Ok((txn::SUCCEEDED.int(answer)? == 0).then_some(found))
        }
    }
}

/// A value that nobody wrote, so that the checker rejects a malformed or contradictory response.
fn impossible() -> Value {
    value(b"impossible")
}

/// Only the errors that promise that nothing was written are refusals. Every other one leaves the outcome unknown.
fn trouble(code: u8, message: &str) -> Trouble {
    let code = match (code, message.replace("%20", " ").as_str()) {
        (3, _) => "invalid_argument",
        (8, _) => "resource_exhausted",
        (9, _) => "failed_precondition",
        (14, "etcdserver: no leader") => "no_leader",
        (14, message) if message != "etcdserver: request timed out" => "unavailable",
        _ => return Trouble::Unknown,
    };
    Trouble::Refused(code.to_owned())
}
