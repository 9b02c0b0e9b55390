//! gRPC calls directly on an HTTP/2 connection. The client shares the CPUs with the servers that it measures, so it
//! does without the queues and tasks of a general-purpose channel.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue, TE};
use hyper::http::uri::PathAndQuery;
use hyper::{Request, Uri};
use prost::Message;
use std::time::Duration;
use tokio::net::TcpStream;

pub(super) type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// The compression flag and the length that precede a message.
const PREFIX: usize = 5;
/// Large enough that flow control never delays a response.
const WINDOW: u32 = 16 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to one connection. Clones share it until it fails; then each one reconnects.
#[derive(Clone)]
pub(super) struct Connection {
    sender: SendRequest<Bytes>,
    origin: Uri,
}

impl Connection {
    pub(super) async fn open(url: &str) -> Result<Self, AnyError> {
        let origin: Uri = url.parse()?;
        let address = origin.authority().ok_or("the URL has no host")?.as_str();
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        let mut builder = Builder::new();
        builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW);
        let (sender, connection) = builder.enable_push(false).handshake(stream).await?;
        // A failure of the connection surfaces in the calls that use it.
        tokio::spawn(connection);
        Ok(Self { sender, origin })
    }

    /// Starts a call. The caller sends each request as a [`frame`].
    pub(super) async fn start(
        &mut self,
        path: &'static str,
    ) -> Result<(ResponseFuture, SendStream<Bytes>), AnyError> {
        let mut uri = self.origin.clone().into_parts();
        uri.path_and_query = Some(PathAndQuery::from_static(path));
        let request = Request::post(uri)
            .header(CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") })
            .header(TE, const { HeaderValue::from_static("trailers") });
        if std::future::poll_fn(|cx| self.sender.poll_ready(cx)).await.is_err() {
            *self = Box::pin(Self::open(&self.origin.to_string())).await?;
        }
        Ok(self.sender.send_request(request.body(())?, false)?)
    }

    /// Makes a call with one request and one response, and checks its status.
    pub(super) async fn unary<R: Message + Default>(
        &mut self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<R, AnyError> {
        let (response, mut requests) = self.start(path).await?;
        requests.send_data(frame(request)?, true)?;
        let mut responses = Responses::of(response).await?;
        let response = responses.next().await?.ok_or("there is no response")?;
        match responses.next::<()>().await? {
            None => Ok(response),
            Some(()) => Err("there are two responses".into()),
        }
    }
}

pub(super) fn frame(message: &impl Message) -> Result<Bytes, AnyError> {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(length.try_into()?);
    message.encode(&mut bytes)?;
    Ok(bytes.into())
}

/// The responses of one call.
pub(super) struct Responses {
    /// A call that fails at once has its status here, and no trailers.
    headers: HeaderMap,
    body: RecvStream,
    buffer: BytesMut,
}

impl Responses {
    pub(super) async fn of(response: ResponseFuture) -> Result<Self, AnyError> {
        let (head, body) = response.await?.into_parts();
        if !head.status.is_success() {
            return Err(format!("HTTP status {}", head.status).into());
        }
        Ok(Self { headers: head.headers, body, buffer: BytesMut::new() })
    }

    /// The next response, or `None` if the call has ended with the status OK.
    pub(super) async fn next<R: Message + Default>(&mut self) -> Result<Option<R>, AnyError> {
        loop {
            if let Some(length) = self.buffer.get(1..PREFIX).map(|mut it| it.get_u32() as usize)
                && self.buffer.len() >= PREFIX + length
            {
                self.buffer.advance(PREFIX);
                return Ok(Some(R::decode(self.buffer.split_to(length).freeze())?));
            }
            let Some(data) = self.body.data().await.transpose()? else { break };
            self.body.flow_control().release_capacity(data.len())?;
            self.buffer.extend_from_slice(&data);
        }
        let trailers = self.body.trailers().await?;
        let trailers = trailers.as_ref().unwrap_or(&self.headers);
        match trailers.get("grpc-status") {
            Some(status) if status == "0" && self.buffer.is_empty() => Ok(None),
            _ => Err(format!("the call ended with {trailers:?}").into()),
        }
    }
}
