//! Accepts and dials connections according to the TLS settings: with TLS, in plaintext, or not at
//! all.

use super::{HANDSHAKE, Security, TlsFailure};
use crate::config::Plaintext;
use crate::wording::{Advice, FrontEnd};
use holdfast_socket::stream::Stream;
use holdfast_socket::tls::{Side, cause};
use rustls::ServerConfig;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsStream};

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a rejected party may take to read the TLS alert.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1);

/// Closes a connection after sending an alert. Unread input would cause a reset that discards the
/// alert, so it is drained.
async fn close_after_alert(mut stream: TcpStream) -> io::Result<()> {
    stream.shutdown().await?;
    let mut rest = [0; 1024];
    while stream.read(&mut rest).await? > 0 {}
    Ok(())
}

/// The result of accepting a connection.
#[derive(Debug)]
#[doc(hidden)]
pub enum Accepted {
    /// The connection may be served.
    Stream(Stream),
    /// The connection uses plaintext, but TLS is required.
    Plain(TcpStream),
}

impl Security {
    /// Accepts a client's connection.
    ///
    /// # Errors
    /// The TLS handshake failed or timed out.
    #[doc(hidden)]
    pub async fn accept_http(&self, stream: TcpStream) -> io::Result<Accepted> {
        if !self.plan.http() {
            return Ok(Accepted::Stream(Stream::Plain(stream)));
        }
        self.accept(stream, Arc::clone(&self.current().http)).await
    }

    /// Accepts a peer's connection.
    ///
    /// # Errors
    /// The TLS handshake failed or timed out, or the peer uses plaintext where TLS is required.
    pub(crate) async fn accept_peer(
        &self,
        stream: TcpStream,
        front_end: FrontEnd,
    ) -> io::Result<Stream> {
        if !self.plan.peers() {
            return Ok(Stream::Plain(stream));
        }
        match self.accept(stream, Arc::clone(&self.current().peers)).await? {
            Accepted::Stream(stream) => Ok(stream),
            Accepted::Plain(_) => Err(TlsFailure::error(format!(
                "it speaks no TLS, and this node requires it: {}",
                front_end.advise(Advice::EnableTlsThere)
            ))),
        }
    }

    async fn accept(&self, stream: TcpStream, config: Arc<ServerConfig>) -> io::Result<Accepted> {
        let mut first = [0];
        let peeked = match self.plan.plaintext {
            // A plaintext client may be idle before its first request, as on a port without TLS.
            Plaintext::Accept => stream.peek(&mut first).await,
            Plaintext::Refuse => timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await?,
        };
        if peeked? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first[0] != HANDSHAKE {
            return Ok(match self.plan.plaintext {
                Plaintext::Accept => Accepted::Stream(Stream::Plain(stream)),
                Plaintext::Refuse => Accepted::Plain(stream),
            });
        }
        let accepted = TlsAcceptor::from(config).accept(stream).into_fallible();
        match timeout(HANDSHAKE_TIMEOUT, accepted).await? {
            Ok(stream) => Ok(Accepted::Stream(Stream::Tls(Box::new(TlsStream::Server(stream))))),
            Err((error, stream)) => {
                // Delivering the alert is best effort. The error is returned in any case.
                drop(timeout(ALERT_TIMEOUT, close_after_alert(stream)).await);
                Err(self.explain(error, Side::Listener))
            }
        }
    }

    /// Starts TLS on a connection to a peer. Its certificate must be valid for the dialled host or
    /// for its node name.
    ///
    /// # Errors
    /// The TLS handshake failed.
    pub(crate) async fn dial_peer(
        &self,
        host: &str,
        name: &str,
        stream: TcpStream,
    ) -> io::Result<Stream> {
        let dialled = self.dialler.connect_to(host, Some(name), stream).await;
        dialled.map_err(|error| self.explain_dial(error))
    }

    /// True if `error` suggests that the peer has no TLS, and falling back to plaintext is allowed.
    pub(crate) fn may_be_plain(&self, error: &io::Error) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        let ended = matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe);
        self.plan.peers() && self.plan.plaintext == Plaintext::Accept && ended
    }

    /// True if connections to peers use TLS.
    pub(crate) fn covers_peers(&self) -> bool {
        self.plan.peers()
    }

    /// Explains an error on a connection that this node has dialled.
    pub(crate) fn explain_dial(&self, error: io::Error) -> io::Error {
        self.explain(error, Side::Dialler)
    }

    /// Adds the cause and remedy to a TLS error. Other errors are returned unchanged.
    fn explain(&self, error: io::Error, side: Side) -> io::Error {
        let why = match side {
            Side::Dialler => self.dialler.explain(&error),
            Side::Listener => cause(&error, side, &self.plan.files),
        };
        why.map_or(error, TlsFailure::error)
    }
}
