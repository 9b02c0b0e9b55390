//! Connections and listeners that are real or simulated. This module has no stable interface.

use crate::stream::{Stream, reads, writes};
use holdfast_env::{Accept, Connection, Reader, Writer, simulation};
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, lookup_host};

/// The addresses of `HOST:PORT`.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    match simulation() {
        Some(_) => Ok(vec![resolve_simulated(address)?]),
        None => Ok(lookup_host(address).await?.collect()),
    }
}

fn resolve_simulated(address: &str) -> io::Result<SocketAddr> {
    let literal = address.replace("localhost", &Ipv4Addr::LOCALHOST.to_string());
    literal.parse().map_err(|_| io::Error::other("a simulation knows no name but localhost"))
}

/// A connection.
pub enum Transport {
    /// A socket, with or without TLS.
    Real(Stream),
    /// A simulated connection, and the address of its other end.
    Simulated(Connection, SocketAddr),
}

impl From<TcpStream> for Transport {
    fn from(stream: TcpStream) -> Self {
        Self::Real(Stream::Plain(stream))
    }
}

impl Transport {
    /// Connects to `HOST:PORT`, without Nagle's algorithm.
    pub async fn connect(address: &str) -> io::Result<Self> {
        if let Some(simulation) = simulation() {
            let address = resolve_simulated(address)?;
            return Ok(Self::Simulated(simulation.connect(address).await?, address));
        }
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(stream.into())
    }

    /// Connects, and performs the TLS handshake with `host` if there are TLS settings.
    #[cfg(feature = "tls")]
    pub async fn connect_with(
        address: &str,
        host: &str,
        tls: Option<&crate::tls::Tls>,
    ) -> io::Result<Self> {
        let plain = Self::connect(address).await?;
        match tls {
            Some(tls) => tls.connect(host, plain.into_tcp()?).await.map(Self::Real),
            None => Ok(plain),
        }
    }

    /// The socket for a TLS handshake. Fails in a simulation, which has no TLS.
    pub fn into_tcp(self) -> io::Result<TcpStream> {
        match self {
            Self::Real(Stream::Plain(stream)) => Ok(stream),
            _ => Err(io::Error::other("a TLS handshake needs a plaintext TCP socket")),
        }
    }

    /// The stream, unless it is simulated.
    pub const fn real(&self) -> Option<&Stream> {
        match self {
            Self::Real(stream) => Some(stream),
            Self::Simulated(..) => None,
        }
    }

    /// The socket, unless it is simulated.
    pub fn socket(&self) -> Option<&TcpStream> {
        self.real().map(Stream::socket)
    }

    /// The address of the other end.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.socket().peer_addr(),
            Self::Simulated(_, address) => Ok(*address),
        }
    }

    /// Splits the connection into its reading and writing halves.
    pub fn into_split(self) -> (Reader, Writer) {
        match self {
            Self::Real(stream) => {
                let (reading, writing) = stream.into_split();
                (Box::new(reading), Box::new(writing))
            }
            Self::Simulated(connection, _) => connection.into_inner(),
        }
    }
}

/// Evaluates the same expression for each variant.
macro_rules! either {
    ($value:expr, $stream:ident => $body:expr) => {
        match $value {
            Self::Real($stream) => $body,
            Self::Simulated($stream, _) => $body,
        }
    };
}

reads!(Transport);
writes!(Transport);

/// An open port.
pub enum Listener {
    /// A socket.
    Tcp(TcpListener),
    /// A simulated port, and its address.
    Simulated(Accept, SocketAddr),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

impl Listener {
    /// Opens a port.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let Some(simulation) = simulation() else {
            return TcpListener::bind(address).await.map(Self::Tcp);
        };
        let (address, accept) = simulation.listen(address)?;
        Ok(Self::Simulated(accept, address))
    }

    /// The address of the port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.local_addr(),
            Self::Simulated(_, address) => Ok(*address),
        }
    }

    /// Moves the socket to the current runtime.
    pub fn reregistered(self) -> io::Result<Self> {
        match self {
            Self::Tcp(listener) => TcpListener::from_std(listener.into_std()?).map(Self::Tcp),
            simulated @ Self::Simulated(..) => Ok(simulated),
        }
    }

    /// Waits for a connection, and returns it with the address of its other end.
    pub async fn accept(&self) -> io::Result<(Transport, SocketAddr)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, from) = listener.accept().await?;
                Ok((stream.into(), from))
            }
            Self::Simulated(accept, _) => {
                let (connection, from) = accept().await;
                Ok((Transport::Simulated(connection, from), from))
            }
        }
    }
}
