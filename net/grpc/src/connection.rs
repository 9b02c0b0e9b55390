//! gRPC calls directly on an HTTP/2 connection. A load generator shares the CPUs with the servers that it measures, so
//! a call needs no queue or task.

use crate::{AnyError, Error, Pb};
use bytes::{Bytes, BytesMut};
use h2::client::{Builder, SendRequest};
use h2::{RecvStream, SendStream};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, TE};
use http::{Request, Uri, uri::PathAndQuery};
use std::sync::{Arc, Weak};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The flow control windows of a typical client, per call and per connection.
pub const DEFAULT_WINDOWS: [u32; 2] = [2 << 20, 5 << 20];
/// The compression flag and the length that precede a message.
const PREFIX: usize = 5;

/// A handle to one connection, which its clones share.
#[derive(Clone)]
pub struct Connection {
    /// The URL of the server.
    pub origin: Uri,
    /// The headers of every call through this handle.
    pub metadata: HeaderMap,
    sender: SendRequest<Bytes>,
    /// The future that drives the connection holds the strong reference.
    driver: Weak<()>,
}

impl Connection {
    /// Connects over TCP.
    pub async fn connect(url: &str, windows: [u32; 2]) -> Result<Self, AnyError> {
        let origin: Uri = url.parse()?;
        let address = origin.authority().ok_or("the URL has no host")?;
        let stream = TcpStream::connect(address.as_str()).await?;
        stream.set_nodelay(true)?;
        Self::over(stream, origin, windows).await
    }

    /// Starts HTTP/2 on an open stream.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        origin: Uri,
        windows: [u32; 2],
    ) -> Result<Self, AnyError> {
        let (connection, driver) = Self::handshake(stream, origin, windows).await?;
        tokio::spawn(driver);
        Ok(connection)
    }

    /// Like [`Connection::over`], but the caller must run the returned future.
    pub async fn handshake(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        origin: Uri,
        [per_call, in_total]: [u32; 2],
    ) -> Result<(Self, impl Future<Output = ()> + Send + 'static), AnyError> {
        let mut builder = Builder::new();
        builder.initial_window_size(per_call).initial_connection_window_size(in_total);
        let (sender, connection) = builder.enable_push(false).handshake(stream).await?;
        let mut metadata = HeaderMap::new();
        metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        metadata.insert(TE, HeaderValue::from_static("trailers"));
        let running = Arc::new(());
        let handle = Self { origin, metadata, sender, driver: Arc::downgrade(&running) };
        let driver = async move {
            // A failure of the connection surfaces in the calls that use it.
            drop(connection.await);
            drop(running);
        };
        Ok((handle, driver))
    }

    /// True once the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.driver.strong_count() == 0
    }

    /// Waits until another call can start. Returns false if none ever can.
    pub async fn ready(&mut self) -> bool {
        std::future::poll_fn(|cx| self.sender.poll_ready(cx)).await.is_ok()
    }

    /// Starts a call with these [framed](Pb::framed) requests. With `ends`, it closes the request side.
    pub async fn open(
        &mut self,
        path: impl Into<Bytes>,
        requests: Bytes,
        ends: bool,
    ) -> Result<(SendStream<Bytes>, Responses), AnyError> {
        let mut uri = self.origin.clone().into_parts();
        uri.path_and_query = Some(PathAndQuery::from_maybe_shared(path.into())?);
        let mut head = Request::post(uri).body(())?;
        *head.headers_mut() = self.metadata.clone();
        let (response, mut more) = self.sender.send_request(head, ends && requests.is_empty())?;
        if !requests.is_empty() {
            // If the call has ended already, the response says why.
            drop(more.send_data(requests, ends));
        }
        let (head, body) = response.await?.into_parts();
        if head.status != 200 {
            return Err(format!("HTTP status {}", head.status).into());
        }
        Ok((more, Responses { body, unread: BytesMut::new(), trailers: head.headers }))
    }

    /// Makes a call with one request and one response.
    pub async fn unary(&mut self, path: impl Into<Bytes>, request: &Pb) -> Result<Bytes, Error> {
        let (_, mut responses) = self.open(path, request.framed(), true).await?;
        let response = responses.message().await?;
        match responses.message().await {
            Err(Error::Status(0, _)) if responses.unread.is_empty() => Ok(response),
            Ok(_) | Err(Error::Status(0, _)) => Err(Error::Malformed),
            Err(error) => Err(error),
        }
    }
}

/// The responses of one call.
pub struct Responses {
    body: RecvStream,
    unread: BytesMut,
    /// At first the headers, which hold the status of a call that fails at once.
    trailers: HeaderMap,
}

impl Responses {
    /// The next response. At the end of the call, the error is its status, even if that is OK.
    pub async fn message(&mut self) -> Result<Bytes, Error> {
        loop {
            if let [0, a, b, c, d, ..] = self.unread[..]
                && let end = PREFIX + u32::from_be_bytes([a, b, c, d]) as usize
                && self.unread.len() >= end
            {
                return Ok(self.unread.split_to(end).freeze().slice(PREFIX..));
            }
            if let Some(code) = self.trailers.get("grpc-status") {
                let code = code.to_str().ok().and_then(|it| it.parse().ok()).unwrap_or(u8::MAX);
                let text = self.trailers.get("grpc-message").and_then(|it| it.to_str().ok());
                return Err(match code {
                    0 if self.unread.len() >= PREFIX => Error::Malformed,
                    _ => Error::Status(code, text.unwrap_or_default().to_owned()),
                });
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> Result<(), AnyError> {
        let Some(data) = self.body.data().await.transpose()? else {
            self.trailers = self.body.trailers().await?.ok_or("the call has no status")?;
            return Ok(());
        };
        self.unread.extend_from_slice(&data);
        Ok(self.body.flow_control().release_capacity(data.len())?)
    }
}
