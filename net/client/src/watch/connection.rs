//! One request for a watch or a listing to one node.

use super::Position;
use super::events::{Message, Parser};
use crate::address::BaseUrl;
use crate::link::Target;
use crate::tls::{Files, Tls};
use crate::{Credentials, Error};
use bytes::Bytes;
use holdfast_env::{self as env, timeout};
use holdfast_socket::transport::Transport;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use std::fmt;
use std::time::Duration;

/// A node that sends nothing for this long is considered hung. It reports progress every 5 seconds, and takes up to
/// 3 more to confirm that it has a quorum.
pub(crate) const SILENCE: Duration = Duration::from_secs(10);
/// The largest error response that is read, in bytes.
const ERROR_MAX: usize = 64 << 10;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A node or an HTTP proxy, with the credentials to use there.
#[derive(Clone)]
pub struct Endpoint {
    to: Target,
    /// The path prefix of a proxy, or empty.
    path: String,
    token: Option<String>,
    /// The id of the only cluster that may receive the token.
    cluster: Option<String>,
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.to.tls.is_some() { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.to.address, self.path)
    }
}

/// Why a node did not accept a request.
pub(crate) enum Failure {
    /// It may accept the request later, and another node may accept it now.
    Unavailable(String),
    /// It rejected the request.
    Rejected(Rejection),
}

/// The body of an error response.
#[derive(Deserialize)]
pub(crate) struct Rejection {
    pub(crate) code: String,
    pub(crate) message: String,
}

/// A watch that a node has accepted.
pub(super) struct Connection {
    events: Events,
    /// The position after which the node starts.
    pub(super) position: Position,
    /// The user may read only some of the watched keys.
    pub(super) partial: bool,
}

struct Events {
    body: Incoming,
    parser: Parser,
}

impl Endpoint {
    /// The endpoint at a base URL such as `http://HOST:PORT` or `https://HOST:PORT/PATH`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the URL is invalid, or if the TLS files that the environment names cannot be read.
    pub fn new(url: &str, credentials: Credentials) -> Result<Self, Error> {
        let invalid =
            || Error::Invalid(format!("{url:?} is not a valid endpoint; write http://HOST:PORT"));
        let url = BaseUrl::parse(url).ok_or_else(invalid)?;
        let tls = match credentials.tls {
            _ if !url.tls => None,
            Some(tls) => Some(tls),
            None => Some(
                Tls::new(Files::from_environment()).map_err(|e| Error::Invalid(e.to_string()))?,
            ),
        };
        Ok(Self {
            to: Target::new(&url, tls),
            path: url.path,
            token: credentials.token,
            cluster: None,
        })
    }

    /// Checks on every connection that the node belongs to the cluster with this id, before the
    /// token is sent.
    #[must_use]
    pub fn expect_cluster(self, cluster: Option<String>) -> Self {
        Self { cluster, ..self }
    }

    pub(crate) const fn of(to: Target, token: Option<String>) -> Self {
        Self { to, path: String::new(), token, cluster: None }
    }

    /// Sends a watch request and waits for its first event.
    pub(super) async fn watch(&self, query: &str) -> Result<Connection, Failure> {
        let attempt = async {
            let response = self.open(&format!("/v1/watch?{query}")).await?;
            let mut events = Events { body: response.into_body(), parser: Parser::default() };
            match events.message().await.map_err(Failure::Unavailable)? {
                Message::Progress { position, partial } => {
                    Ok(Connection { events, position, partial })
                }
                _ => Err(Failure::Unavailable("the response is not a watch".to_owned())),
            }
        };
        timeout(SILENCE, attempt).await.unwrap_or_else(|_| Err(Failure::Unavailable(silent())))
    }

    /// Sends a `GET`, and returns a successful response before its body has arrived.
    pub(crate) async fn open(&self, path: &str) -> Result<Response<Incoming>, Failure> {
        let response = self.get(path).await.map_err(|e| {
            let explained = self.to.tls.as_ref().and_then(|tls| tls.explain(&*e));
            Failure::Unavailable(explained.unwrap_or_else(|| e.to_string()))
        })?;
        if response.status() != StatusCode::OK {
            return Err(rejection(response).await);
        }
        Ok(response)
    }

    async fn get(&self, path: &str) -> Result<Response<Incoming>, Cause> {
        let to = &self.to;
        if self.token.is_some() {
            to.before_sending_a_token().await?;
        }
        let stream = Transport::connect_with(&to.address, &to.host, to.tls.as_ref()).await?;
        let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
        // The task ends when the request or its response is dropped. Its errors reach us through those.
        env::spawn(connection);
        if let Some(expected) = &self.cluster {
            let probe = Request::get(format!("{}/livez", self.path)).header(HOST, &self.to.address);
            let (head, body) = sender.send_request(probe.body(Empty::new())?).await?.into_parts();
            match head.headers.get("holdfast-cluster") {
                Some(id) if id != expected.as_str() => {
                    return Err(
                        "it is not a member of the cluster that issued the token; log in again"
                            .into(),
                    );
                }
                None => {
                    return Err(
                        format!("/livez returned {} without a cluster id", head.status).into()
                    );
                }
                Some(_) => {}
            }
            Limited::new(body, ERROR_MAX).collect().await?;
            sender.ready().await?;
        }
        let mut request =
            Request::get(format!("{}{path}", self.path)).header(HOST, &self.to.address);
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request.body(Empty::<Bytes>::new())?;
        Ok(sender.send_request(request).await?)
    }
}

async fn rejection(response: Response<Incoming>) -> Failure {
    let status = response.status();
    let body = Limited::new(response.into_body(), ERROR_MAX).collect().await;
    let rejection = body.ok().and_then(|body| serde_json::from_slice(&body.to_bytes()).ok());
    // A 404 may come from a proxy or another server, so the other endpoints are still worth a try.
    let is_transient = status.is_server_error()
        || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::NOT_FOUND);
    match rejection {
        Some(Rejection { code, message }) if is_transient => {
            Failure::Unavailable(format!("{code}: {message}"))
        }
        Some(rejection) => Failure::Rejected(rejection),
        None => Failure::Unavailable(format!("HTTP status {status}")),
    }
}

pub(crate) fn silent() -> String {
    format!("no response for {} s", SILENCE.as_secs())
}

impl Connection {
    /// The next message, or the reason why the connection is lost.
    pub(super) async fn message(&mut self) -> Result<Message, String> {
        self.events.message().await
    }
}

impl Events {
    async fn message(&mut self) -> Result<Message, String> {
        loop {
            if let Some(message) =
                self.parser.message().map_err(|e| format!("invalid event: {e}"))?
            {
                return Ok(message);
            }
            match timeout(SILENCE, self.body.frame()).await.map_err(|_| silent())? {
                Some(Ok(frame)) => self.parser.feed(&frame.into_data().unwrap_or_default()),
                Some(Err(e)) => return Err(format!("the connection broke: {e}")),
                None => return Err("the node closed the watch".to_owned()),
            }
        }
    }
}
