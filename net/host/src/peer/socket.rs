//! The sockets between peers, real or simulated.

use holdfast_env::{self as env, Connection, Pending};
use holdfast_socket::stream::Stream;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// A connection is closed if the peer accepts no data for this duration, because the queued
/// messages are stale by then. On Linux it is also the TCP user timeout, as a fallback for
/// [`PeerTimeouts::silent`](super::pace::PeerTimeouts::silent).
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// The TCP keepalive idle time and interval. Keepalives let the listener, which writes nothing,
/// notice within [`WRITE_TIMEOUT`] that the peer's host has vanished.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_PROBES: u32 = 3;

/// Prepares a connection on either side.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(stream, KEEPALIVE_PROBES)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(
        stream,
        WRITE_TIMEOUT.as_millis().try_into().unwrap_or(u32::MAX),
    )?;
    Ok(())
}

/// A connection before its TLS handshake.
pub(super) enum Socket {
    Tcp(TcpStream),
    /// A simulation has no TLS.
    Simulated(Connection),
}

impl Socket {
    pub(super) async fn connect(address: SocketAddr) -> io::Result<Self> {
        match env::simulation() {
            Some(simulation) => simulation.connect(address).await.map(Self::Simulated),
            None => Self::Tcp(TcpStream::connect(address).await?).prepared(),
        }
    }

    /// Sets the options that every connection between peers has.
    pub(super) fn prepared(self) -> io::Result<Self> {
        if let Self::Tcp(stream) = &self {
            prepare(stream)?;
        }
        Ok(self)
    }

    /// The connection without TLS.
    pub(super) fn plain(self) -> Connection {
        match self {
            Self::Tcp(stream) => connection(Stream::Plain(stream)),
            Self::Simulated(connection) => connection,
        }
    }
}

pub(super) fn connection(stream: Stream) -> Connection {
    let (reading, writing) = stream.into_split();
    tokio::io::join(Box::new(reading), Box::new(writing))
}

/// Where peers connect.
#[doc(hidden)]
pub enum Listener {
    /// A socket.
    Tcp(TcpListener),
    /// See [`env::Simulation::listen`].
    Simulated(Box<dyn Fn() -> Pending<(Connection, SocketAddr)> + Send + Sync>),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

impl Listener {
    /// Moves the socket to the current runtime.
    pub(crate) fn reregistered(self) -> io::Result<Self> {
        match self {
            Self::Tcp(listener) => TcpListener::from_std(listener.into_std()?).map(Self::Tcp),
            simulated @ Self::Simulated(_) => Ok(simulated),
        }
    }

    pub(super) async fn accept(&self) -> io::Result<(Socket, SocketAddr)> {
        match self {
            Self::Tcp(listener) => {
                listener.accept().await.map(|(stream, from)| (Socket::Tcp(stream), from))
            }
            Self::Simulated(accept) => {
                let (connection, from) = accept().await;
                Ok((Socket::Simulated(connection), from))
            }
        }
    }
}
