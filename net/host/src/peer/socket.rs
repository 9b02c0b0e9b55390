//! The sockets between peers, real or simulated.

use holdfast_env::Connection;
use holdfast_socket::transport::Transport;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// The [`write_timeout`] on a fast link.
const WRITE_TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// The round trips that are added to it. They leave time to retransmit a lost packet.
const WRITE_ROUND_TRIPS: u32 = 4;
/// The TCP keepalive idle time and interval. Keepalives let the listener, which writes nothing,
/// notice within the [`write_timeout`] that the peer's host has vanished.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The intervals that are not spent on probes: the idle time, and one to spare.
const KEEPALIVE_OTHER_INTERVALS: u32 = 2;
/// Linux accepts no more.
const KEEPALIVE_PROBES_MAX: u32 = 127;

/// A connection is closed if the peer accepts no data for this duration, because the queued
/// messages are stale by then. On Linux it is also the TCP user timeout, as a fallback for
/// [`PeerTimeouts::silent`](super::pace::PeerTimeouts::silent).
pub(super) fn write_timeout(round_trip: Duration) -> Duration {
    WRITE_TIMEOUT_MIN + WRITE_ROUND_TRIPS * round_trip
}

/// Makes the kernel close a connection whose peer acknowledges nothing for this duration.
fn set_timeouts(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    use rustix::net::sockopt;
    let intervals = u32::try_from(limit.as_secs() / KEEPALIVE_INTERVAL.as_secs());
    let probes = intervals.unwrap_or(u32::MAX) - KEEPALIVE_OTHER_INTERVALS;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(stream, probes.min(KEEPALIVE_PROBES_MAX))?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(stream, limit.as_millis().try_into().unwrap_or(u32::MAX))?;
    Ok(())
}

pub(super) async fn connect(address: SocketAddr) -> io::Result<Transport> {
    Transport::connect(&address.to_string()).await
}

/// Prepares an incoming connection for its handshake.
pub(super) fn accepted(stream: Transport) -> io::Result<Transport> {
    stream.socket().map_or(Ok(()), |socket| socket.set_nodelay(true))?;
    Ok(stream)
}

/// Prepares a connection on either side for messages, once its handshake has measured the link.
pub(super) fn established(stream: Transport, round_trip: Duration) -> io::Result<Connection> {
    stream.socket().map_or(Ok(()), |socket| set_timeouts(socket, write_timeout(round_trip)))?;
    let (reading, writing) = stream.into_split();
    Ok(tokio::io::join(reading, writing))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use rustix::net::sockopt;
    use std::os::fd::AsFd;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn kernel_timeouts_follow_the_round_trip() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        for (seconds, timeout_ms, probes) in [(0, 5_000, 3), (6, 29_000, 27), (50, 205_000, 127)] {
            let stream = connect(listener.local_addr().expect("bound")).await.expect("it listens");
            let socket = stream.socket().expect("it is real").as_fd().try_clone_to_owned();
            let socket = socket.expect("a free descriptor");
            established(stream, Duration::from_secs(seconds)).expect("the options are valid");
            assert_eq!(sockopt::tcp_user_timeout(&socket), Ok(timeout_ms));
            assert_eq!(sockopt::tcp_keepcnt(&socket), Ok(probes));
        }
    }
}
