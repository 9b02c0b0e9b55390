//! The gRPC client as tests use it: it panics unless a call ends in time and with a status.

use crate::common::{PATIENCE, address};
use bytes::Bytes;
use holdfast_env::{sleep, spawn, timeout};
pub(crate) use holdfast_grpc::*;
use holdfast_socket::transport::Transport;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::{Sender, channel};

/// A request with only its first field, which is its subject, such as a key or a name.
pub(crate) fn pb(first: impl AsRef<[u8]>) -> Pb {
    Field(1).of(first)
}

/// The same for a number, such as a lease, a TTL or a revision.
pub(crate) fn number(first: i64) -> Pb {
    Pb::default().with_int(Field(1), first)
}

/// Selects all keys.
pub(crate) fn everything() -> Pb {
    pb([0]).with(range::END, [0])
}

/// Reads a message that must be well-formed.
pub(crate) trait Fields: AsRef<[u8]> {
    fn all(&self, field: Field) -> Vec<Pb> {
        field.all(self.as_ref()).expect("bytes").into_iter().map(|it| Pb(it.to_vec())).collect()
    }

    fn get(&self, field: Field) -> Pb {
        Pb(field.get(self.as_ref()).expect("bytes").to_vec())
    }

    fn int(&self, field: Field) -> i64 {
        field.int(self.as_ref()).expect("a number")
    }

    fn text(&self, field: Field) -> String {
        String::from_utf8(self.get(field).0).expect("UTF-8")
    }

    /// The revision in the header of a response.
    fn revision(&self) -> i64 {
        self.get(response::HEADER).int(header::REVISION)
    }
}

impl Fields for Pb {}

/// A connection, and the metadata of its calls. An error is the status code and the message.
#[derive(Clone)]
pub(crate) struct Grpc(Connection);

impl Grpc {
    pub(crate) async fn connect(port: u16) -> Self {
        Self::over(Transport::connect(&address(port)).await.expect("the node listens")).await
    }

    pub(crate) async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let origin = "http://127.0.0.1".parse().expect("a URL");
        let handshake = Connection::handshake(stream, origin, DEFAULT_WINDOWS);
        let (connection, driver) = handshake.await.expect("HTTP/2");
        spawn(driver);
        Self(connection)
    }

    pub(crate) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.0.metadata.insert(name, value.parse().expect("a header"));
        client
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    pub(crate) async fn open(&self, method: &str, body: impl Into<Bytes>) -> Responses {
        let opened = timeout(PATIENCE, self.0.clone().open(path(method), body.into(), true)).await;
        Responses(opened.expect(method).expect(method).1)
    }

    /// The request side closes when the sender is dropped.
    pub(crate) async fn duplex(&self, method: &str) -> (Sender<Bytes>, Responses) {
        let call = timeout(PATIENCE, self.0.clone().open(path(method), Bytes::new(), false)).await;
        let (mut requests, responses) = call.expect(method).expect(method);
        let (sender, mut receiver) = channel(1);
        spawn(async move {
            while let Some(request) = receiver.recv().await {
                requests.send_data(request, false)?;
            }
            requests.send_data(Bytes::new(), true)
        });
        (sender, Responses(responses))
    }

    pub(crate) async fn call(&self, method: &str, request: Pb) -> Result<Pb, String> {
        let mut responses = self.open(method, request.framed()).await;
        let response = responses.try_next().await?;
        assert_eq!(responses.end().await, "0 ");
        Ok(response)
    }

    pub(crate) async fn ok(&self, method: &str, request: Pb) -> Pb {
        self.call(method, request).await.expect(method)
    }

    /// As [`Self::ok`], but repeats the call after `Unavailable`, as happens to large ones on a busy machine.
    pub(crate) async fn retried(&self, method: &str, request: Pb) -> Pb {
        let attempts = async {
            loop {
                match self.call(method, request.clone()).await {
                    Ok(response) => return response,
                    Err(why) => assert!(why.starts_with("14 "), "{method}: {why}"),
                }
            }
        };
        timeout(PATIENCE, attempts).await.expect(method)
    }

    pub(crate) async fn error(&self, method: &str, request: Pb) -> String {
        self.call(method, request).await.map(drop).expect_err(method)
    }

    pub(crate) async fn put(&self, key: &str, value: impl AsRef<[u8]>) -> i64 {
        self.ok("KV/Put", pb(key).with(put::VALUE, value)).await.revision()
    }

    pub(crate) async fn lease(&self) -> i64 {
        self.ok("Lease/LeaseGrant", number(600)).await.int(lease::ID)
    }

    /// Opens a stream with one watcher, and closes its request side.
    pub(crate) async fn watch(&self, create: Pb) -> Responses {
        let mut responses = self.open("Watch/Watch", watch::CREATE.of(create).framed()).await;
        let first = responses.next().await;
        let flags = (first.int(watch::CREATED), first.int(watch::CANCELED));
        assert_eq!(flags, (1, 0), "{}", first.text(watch::CANCEL_REASON));
        responses
    }

    /// Waits until the store has this many keys.
    pub(crate) async fn until_count(&self, keys: i64) {
        let counted = async {
            while self.ok("KV/Range", everything()).await.int(range::COUNT) != keys {
                sleep(std::time::Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, counted).await.expect("the number of keys");
    }
}

/// `method` has no package, like `KV/Put`.
fn path(method: &str) -> String {
    let package = match method.split('/').next() {
        Some("Lock") => "v3lockpb",
        Some("Election") => "v3electionpb",
        Some("Health") => "grpc.health.v1",
        _ => "etcdserverpb",
    };
    format!("/{package}.{method}")
}

pub(crate) struct Responses(holdfast_grpc::Responses);

impl Responses {
    pub(crate) async fn try_next(&mut self) -> Result<Pb, String> {
        match timeout(PATIENCE, self.0.message()).await.expect("a response in time") {
            Err(status @ Error::Status(..)) => Err(status.to_string()),
            other => Ok(Pb(other.expect("a message or a status").into())),
        }
    }

    pub(crate) async fn next(&mut self) -> Pb {
        self.try_next().await.expect("a message")
    }

    pub(crate) async fn end(&mut self) -> String {
        self.try_next().await.expect_err("the end of the stream")
    }
}
