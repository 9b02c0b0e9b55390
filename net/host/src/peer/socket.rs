//! The sockets between peers, real or simulated.

use holdfast_env::Connection;
use holdfast_socket::transport::Transport;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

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

pub(super) async fn connect(address: SocketAddr) -> io::Result<Transport> {
    prepared(Transport::connect(&address.to_string()).await?)
}

/// Sets the options that every connection between peers has.
pub(super) fn prepared(stream: Transport) -> io::Result<Transport> {
    stream.socket().map_or(Ok(()), prepare)?;
    Ok(stream)
}

pub(super) fn connection(stream: Transport) -> Connection {
    let (reading, writing) = stream.into_split();
    tokio::io::join(reading, writing)
}
