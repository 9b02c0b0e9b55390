//! What every connection between peers is told to the kernel.

use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// A peer that takes nothing for this long is cut off: its queue is stale by then. The kernel keeps to it
/// as well, as a second line behind [`Pace::silent`](super::pace::Pace::silent).
pub(super) const TAKEN_WITHIN: Duration = Duration::from_secs(5);
/// An idle connection is asked for a sign of life after this long, and again as often. So the listening
/// side, which writes nothing, notices within [`TAKEN_WITHIN`] that its peer's host has vanished.
const PROBE_EVERY: Duration = Duration::from_secs(1);
const PROBES: u32 = 3;

/// Prepares a connection on either side.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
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
