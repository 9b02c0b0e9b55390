//! The sockets between peers, real or simulated.

use holdfast_env::{self as env, Connection, Pending};
use holdfast_socket::stream::Stream;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// A peer that takes nothing for this long is cut off: its queue is stale by then. The kernel keeps to it
/// as well, as a second line behind [`Pace::silent`](super::pace::Pace::silent).
pub(super) const TAKEN_WITHIN: Duration = Duration::from_secs(5);
/// An idle connection is asked for a sign of life after this long, and again as often. So the listening
/// side, which writes nothing, notices within [`TAKEN_WITHIN`] that its peer's host has vanished.
const PROBE_EVERY: Duration = Duration::from_secs(1);
const PROBES: u32 = 3;

/// Prepares a connection on either side.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, PROBE_EVERY)?;
    sockopt::set_tcp_keepintvl(stream, PROBE_EVERY)?;
    sockopt::set_tcp_keepcnt(stream, PROBES)?;
    let taken = u32::try_from(TAKEN_WITHIN.as_millis()).unwrap_or(u32::MAX);
    sockopt::set_tcp_user_timeout(stream, taken)?;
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
