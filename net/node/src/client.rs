//! A small HTTP client: one keep-alive connection to one endpoint. Used by the command line and
//! by nodes that ask each other for their status.

use bytes::Bytes;
use holdfast_client::address::BaseUrl;
use holdfast_client::tls::{BadFile, Files, Tls};
use holdfast_consensus::ClusterId;
use holdfast_env::{self as env, Task, timeout};
use holdfast_host::tls::Security;
use holdfast_socket::tls::is_certificate_rejected;
use holdfast_socket::transport::Transport;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::AUTHORIZATION;
use hyper::http::request;
use hyper::{HeaderMap, Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use thiserror::Error;
use tokio::sync::Semaphore;

/// Header with the id of the node's cluster. A client checks it before it sends a saved token.
#[doc(hidden)]
pub const CLUSTER: &str = "holdfast-cluster";

/// The size limit of a response, in bytes.
#[doc(hidden)]
pub const RESPONSE_MAX: usize = 64 << 20;
/// How long a connect may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a closed connection's task to report its error.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// The TLS settings in `cache`. If it is empty, they are read from `files`.
#[doc(hidden)]
pub fn load_once(cache: &OnceLock<Tls>, files: impl FnOnce() -> Files) -> Result<Tls, BadFile> {
    let tls = cache.get().cloned().map_or_else(|| Tls::new(files()), Ok)?;
    Ok(cache.get_or_init(|| tls).clone())
}

/// Describes an error, with a remedy if it is a TLS error.
fn describe_error(tls: Option<&Tls>, error: &(dyn std::error::Error + 'static)) -> String {
    tls.and_then(|tls| tls.explain(error)).unwrap_or_else(|| error.to_string())
}

/// Why a request has no response.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The endpoint is not a valid base URL.
    #[error("{0:?} is not a valid endpoint; write http://HOST:PORT with a port from 1 to 65535")]
    Endpoint(String),
    /// The endpoint is unreachable: the request was not sent.
    #[error("cannot reach {endpoint}: {why}")]
    Unreachable {
        /// The endpoint.
        endpoint: String,
        /// The underlying error.
        why: String,
    },
    /// This client does not accept the endpoint's certificate: the request was not sent.
    #[error("cannot reach {endpoint}: {why}")]
    CertificateRejected {
        /// The endpoint.
        endpoint: String,
        /// What is wrong with the certificate.
        why: String,
    },
    /// The connection broke or the request timed out: it may have taken effect.
    #[error("no answer from {endpoint}: {why}")]
    NoAnswer {
        /// The endpoint.
        endpoint: String,
        /// What happened.
        why: String,
    },
}

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Status.
    pub status: StatusCode,
    /// Headers.
    pub headers: HeaderMap,
    /// Body.
    pub body: Bytes,
}

impl Answer {
    /// A header as a number.
    #[must_use]
    pub fn number(&self, header: &str) -> Option<u64> {
        self.headers.get(header)?.to_str().ok()?.parse().ok()
    }

    /// The id of the cluster in a response of `/livez`.
    #[doc(hidden)]
    pub fn cluster(&self) -> Option<String> {
        Some(self.headers.get(CLUSTER)?.to_str().ok()?.to_owned())
    }

    /// The body as JSON, or `Null` if it is not valid JSON.
    #[must_use]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// Host and port of an endpoint: `http://HOST:PORT`, with or without the scheme and a path.
///
/// # Errors
/// [`ClientError::Endpoint`].
pub fn authority(endpoint: &str) -> Result<&str, ClientError> {
    base_url(endpoint)?;
    let endpoint = endpoint.trim();
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    Ok(rest.split('/').next().unwrap_or_default())
}

fn base_url(endpoint: &str) -> Result<BaseUrl, ClientError> {
    BaseUrl::parse(endpoint).ok_or_else(|| ClientError::Endpoint(endpoint.to_owned()))
}

async fn open_stream(
    endpoint: &str,
    url: &BaseUrl,
    tls: Option<&Tls>,
) -> Result<Transport, ClientError> {
    let unreachable = |why: String| ClientError::Unreachable { endpoint: endpoint.to_owned(), why };
    timeout(CONNECT_TIMEOUT, Transport::connect_with(&url.at.to_string(), &url.at.host, tls))
        .await
        .map_err(|_| unreachable("no connection within 2 s".to_owned()))?
        .map_err(|error| {
            let why = describe_error(tls, &error);
            if is_certificate_rejected(&error) {
                ClientError::CertificateRejected { endpoint: endpoint.to_owned(), why }
            } else {
                unreachable(why)
            }
        })
}

/// A connection to one endpoint.
pub struct Client {
    /// The value of the `Authorization` header.
    #[doc(hidden)]
    pub authorization: Option<String>,
    endpoint: String,
    host: String,
    /// The path prefix that a proxy requires, or empty.
    prefix: String,
    sender: SendRequest<Full<Bytes>>,
    /// The connection's task, which returns the error that ended it.
    ended: Option<Task<Option<String>>>,
    /// Headers that are added to every request.
    headers: HeaderMap,
    tls: Option<Tls>,
}

/// A connection on which the caller speaks HTTP itself.
#[doc(hidden)]
pub struct RawConnection {
    pub stream: Transport,
    pub endpoint: String,
    /// The value of the `Host` header.
    pub host: String,
    /// The path prefix that a proxy requires, or empty.
    pub prefix: String,
}

impl Client {
    /// Connects. An `https://` endpoint uses the files of [`Files::from_environment`].
    ///
    /// # Errors
    /// [`ClientError::Endpoint`], [`ClientError::Unreachable`] or [`ClientError::CertificateRejected`].
    pub async fn connect(endpoint: &str) -> Result<Self, ClientError> {
        HttpClient::default().connect(endpoint).await
    }

    /// Connects, and calls `tls` only for an `https://` endpoint.
    #[doc(hidden)]
    pub async fn connect_with(
        endpoint: &str,
        tls: impl FnOnce() -> Result<Tls, BadFile>,
    ) -> Result<Self, ClientError> {
        let url = base_url(endpoint)?;
        let host = url.at.to_string();
        let unreachable =
            |why: String| ClientError::Unreachable { endpoint: endpoint.to_owned(), why };
        let tls = url.tls.then(tls).transpose().map_err(|bad| unreachable(bad.to_string()))?;
        let stream = open_stream(endpoint, &url, tls.as_ref()).await?;
        let (sender, connection) =
            handshake(TokioIo::new(stream)).await.map_err(|e| unreachable(e.to_string()))?;
        let used = tls.clone();
        let ended = env::spawn(async move {
            let error = connection.await.err()?;
            tracing::debug!("an HTTP connection ended: {error}");
            Some(describe_error(used.as_ref(), &error))
        });
        let (endpoint, ended, headers) = (endpoint.to_owned(), Some(ended), HeaderMap::new());
        Ok(Self {
            authorization: None,
            endpoint,
            host,
            prefix: url.path,
            sender,
            ended,
            headers,
            tls,
        })
    }

    /// Replaces this connection by a raw one to the same endpoint.
    #[doc(hidden)]
    pub async fn into_raw(self) -> Result<RawConnection, ClientError> {
        let Self { endpoint, host, prefix, tls, .. } = self;
        let stream = open_stream(&endpoint, &base_url(&endpoint)?, tls.as_ref()).await?;
        Ok(RawConnection { stream, endpoint, host, prefix })
    }

    /// The node's cluster id, or `None` if the server reports none. Fails if the node cannot tell yet.
    #[doc(hidden)]
    pub async fn identify(&mut self) -> Result<Option<String>, ClientError> {
        let probe = self.probe(CONNECT_TIMEOUT).await?;
        let why = match probe.cluster() {
            Some(id) if id == ClusterId::default().to_string() => {
                "it has no cluster yet; on its machine, `holdfast health --data-dir DIR` shows what it waits for".to_owned()
            }
            None if !probe.status.is_success() => format!("/livez returned {}", probe.status),
            cluster => return Ok(cluster),
        };
        Err(ClientError::Unreachable { endpoint: self.endpoint.clone(), why })
    }

    /// Checks that the node responds. A failure is always [`ClientError::Unreachable`], because no
    /// request with an effect was sent.
    #[doc(hidden)]
    pub async fn probe(&mut self, within: Duration) -> Result<Answer, ClientError> {
        let why = match self.request(Method::GET, "/livez", Bytes::new(), within).await {
            // The node closes the connection after this response, so no request can follow it.
            Ok(response) if response.json()["code"] == "tls_required" => {
                "this port speaks TLS: use https://".to_owned()
            }
            Err(ClientError::NoAnswer { why, .. }) => why,
            other => return other,
        };
        Err(ClientError::Unreachable { endpoint: self.endpoint.clone(), why })
    }

    /// The headers of subsequent requests.
    #[doc(hidden)]
    pub fn headers(&mut self) -> &mut HeaderMap {
        &mut self.headers
    }

    /// Sends a request and reads the full response within `within`.
    ///
    /// # Errors
    /// [`ClientError::NoAnswer`], or [`ClientError::Unreachable`] if the connection is closed already; it
    /// should then be dropped.
    pub async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        within: Duration,
    ) -> Result<Answer, ClientError> {
        let prefixed = format!("{}{path}", self.prefix);
        let response = self.exchange(method.clone(), &prefixed, body.clone(), within).await?;
        if !self.drop_unused_prefix(&response) {
            return Ok(response);
        }
        self.exchange(method, path, body, within).await
    }

    /// Returns true if no proxy stripped the prefix. The node then found no route and did nothing, so the request
    /// must be sent again without the prefix.
    fn drop_unused_prefix(&mut self, response: &Answer) -> bool {
        let is_unproxied = response.status == StatusCode::NOT_FOUND
            && !self.prefix.is_empty()
            && response.json()["code"] == "no_such_route";
        if is_unproxied {
            self.prefix.clear();
        }
        is_unproxied
    }

    /// Sends a `GET`, and passes the body to `take` as it arrives. An error response is returned in
    /// full instead. `idle_timeout` limits the time between two chunks, not the total.
    ///
    /// # Errors
    /// The outer error is that of `take`.
    #[doc(hidden)]
    pub async fn download<E>(
        &mut self,
        path: &str,
        idle_timeout: Duration,
        mut take: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<Result<Option<Answer>, ClientError>, E> {
        match self.download_once(path, idle_timeout, &mut take).await? {
            Ok(Some(response)) if self.drop_unused_prefix(&response) => {
                self.download_once(path, idle_timeout, &mut take).await
            }
            other => Ok(other),
        }
    }

    async fn download_once<E>(
        &mut self,
        path: &str,
        idle_timeout: Duration,
        take: &mut impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<Result<Option<Answer>, ClientError>, E> {
        let endpoint = self.endpoint.clone();
        let no_answer = |why: String| ClientError::NoAnswer { endpoint: endpoint.clone(), why };
        let timed_out = || no_answer(format!("nothing within {} ms", idle_timeout.as_millis()));
        let request = format!("{}{path}", self.prefix);
        let request = Request::get(request).header("host", self.host.as_str());
        let request = match self.authorized(request).body(Full::new(Bytes::new())) {
            Ok(request) => request,
            Err(e) => return Ok(Err(no_answer(e.to_string()))),
        };
        // The connection may still be finishing an earlier response.
        let sent = async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        };
        let (parts, mut body) = match timeout(idle_timeout, sent).await {
            Ok(Ok(response)) => response.into_parts(),
            Ok(Err(e)) => return Ok(Err(no_answer(e.to_string()))),
            Err(_) => return Ok(Err(timed_out())),
        };
        if !parts.status.is_success() {
            let body = Limited::new(body, RESPONSE_MAX).collect().await;
            let body = body.map(|body| body.to_bytes()).unwrap_or_default();
            return Ok(Ok(Some(Answer { status: parts.status, headers: parts.headers, body })));
        }
        loop {
            match timeout(idle_timeout, body.frame()).await {
                Ok(Some(Ok(frame))) => {
                    if let Some(part) = frame.data_ref() {
                        take(part)?;
                    }
                }
                Ok(Some(Err(e))) => return Ok(Err(no_answer(e.to_string()))),
                Ok(None) => return Ok(Ok(None)),
                Err(_) => return Ok(Err(timed_out())),
            }
        }
    }

    fn authorized(&self, request: request::Builder) -> request::Builder {
        match &self.authorization {
            Some(authorization) => request.header(AUTHORIZATION, authorization.as_str()),
            None => request,
        }
    }

    async fn exchange(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        within: Duration,
    ) -> Result<Answer, ClientError> {
        let no_answer =
            |why: String| ClientError::NoAnswer { endpoint: self.endpoint.clone(), why };
        let request =
            Request::builder().method(method).uri(path).header("host", self.host.as_str());
        let mut request =
            self.authorized(request).body(Full::new(body)).map_err(|e| no_answer(e.to_string()))?;
        request.headers_mut().extend(self.headers.clone());
        let exchange = async {
            // If the connection is already closed, nothing is sent.
            if let Err(e) = self.sender.ready().await {
                // A node's rejection of our certificate arrives only after the TLS handshake.
                let why = match self.ended.take() {
                    Some(ended) => timeout(CLOSE_TIMEOUT, ended).await.ok().and_then(Result::ok),
                    None => None,
                };
                return Err(ClientError::Unreachable {
                    endpoint: self.endpoint.clone(),
                    why: why.flatten().unwrap_or_else(|| e.to_string()),
                });
            }
            let response = self.sender.send_request(request).await;
            let failed = |e: hyper::Error| no_answer(describe_error(self.tls.as_ref(), &e));
            let (parts, body) = response.map_err(failed)?.into_parts();
            let body = Limited::new(body, RESPONSE_MAX).collect().await;
            let body = body.map_err(|e| no_answer(e.to_string()))?.to_bytes();
            Ok(Answer { status: parts.status, headers: parts.headers, body })
        };
        timeout(within, exchange)
            .await
            .unwrap_or_else(|_| Err(no_answer(format!("nothing within {} ms", within.as_millis()))))
    }
}

/// Connects, sends one request, and closes the connection.
///
/// # Errors
/// [`ClientError`].
pub async fn once(
    endpoint: &str,
    method: Method,
    path: &str,
    body: Bytes,
    within: Duration,
) -> Result<Answer, ClientError> {
    Client::connect(endpoint).await?.request(method, path, body, within).await
}

/// Concurrent requests to one other member. Clients cause them, and each takes a file descriptor.
const MEMBER_REQUESTS: usize = 12;
/// Requests that may take longer than this are counted separately, so that they cannot delay a status request.
const SHORT_REQUEST: Duration = Duration::from_secs(1);

/// The HTTP client of one node.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct HttpClient {
    /// Without certificates of the node, the first TLS connection reads the files that the environment names.
    tls: OnceLock<Tls>,
    permits: Mutex<BTreeMap<(String, bool), Arc<Semaphore>>>,
}

impl HttpClient {
    pub(crate) fn new(security: Option<&Security>) -> Self {
        let tls = security.map_or_else(OnceLock::new, |it| it.dialler().clone().into());
        Self { tls, permits: Mutex::default() }
    }

    pub(crate) async fn connect(&self, endpoint: &str) -> Result<Client, ClientError> {
        Client::connect_with(endpoint, || load_once(&self.tls, Files::from_environment)).await
    }

    /// The permits for requests to one member. A member that hangs therefore delays no request to another.
    fn member_requests(&self, endpoint: &str, within: Duration) -> Arc<Semaphore> {
        let mut all = self.permits.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, permits| Arc::strong_count(permits) > 1);
        let permits = all.entry((endpoint.to_owned(), within > SHORT_REQUEST));
        Arc::clone(permits.or_insert_with(|| Arc::new(Semaphore::new(MEMBER_REQUESTS))))
    }

    /// Like [`once`], for a request to another member with these credentials.
    pub async fn once_as(
        &self,
        authorization: Option<String>,
        endpoint: &str,
        method: Method,
        path: &str,
        within: Duration,
    ) -> Result<Answer, ClientError> {
        self.send_as(authorization, endpoint, method, path, Bytes::new(), within).await
    }

    /// Like [`Self::once_as`], with a body.
    pub(crate) async fn send_as(
        &self,
        authorization: Option<String>,
        endpoint: &str,
        method: Method,
        path: &str,
        body: Bytes,
        within: Duration,
    ) -> Result<Answer, ClientError> {
        let permits = self.member_requests(endpoint, within);
        let _permit = timeout(within, permits.acquire()).await.map_err(|_| {
            let why = "too many requests to this member are in flight".to_owned();
            ClientError::Unreachable { endpoint: endpoint.to_owned(), why }
        })?;
        let mut client = self.connect(endpoint).await?;
        client.authorization = authorization;
        client.request(method, path, body, within).await
    }
}

/// Escapes a path segment or query value.
#[must_use]
pub fn escape(text: &str) -> String {
    escape_bytes(text.as_bytes())
}

/// Like [`escape`], for a key that may be binary.
#[must_use]
pub fn escape_bytes(bytes: &[u8]) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    percent_encode(bytes, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_base_url() {
        for good in [
            "http://127.0.0.1:7600",
            "http://127.0.0.1:7600/",
            "HTTP://127.0.0.1:7600/holdfast/n1",
            "127.0.0.1:7600",
        ] {
            assert_eq!(authority(good).expect(good), "127.0.0.1:7600");
        }
        for bad in ["http://x", "http://x:99999", "http://x:0", "http://:1", "http://x:1/v1/kv/a"] {
            let why = authority(bad).expect_err(bad).to_string();
            assert!(why.contains("http://HOST:PORT"), "{why}");
        }
        assert_eq!(authority("https://x:1").expect("TLS"), "x:1");
    }

    #[test]
    fn everything_but_unreserved_characters_is_escaped() {
        assert_eq!(escape("a/b c-d.e~f_g"), "a%2Fb%20c-d.e~f_g");
    }
}
