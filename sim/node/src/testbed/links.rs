//! Faults of the connections between processes.

use super::{MACHINE, current_child, state};
use crate::world::world;
use holdfast_env::{Connection, Reader};
use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::oneshot;

/// The connections that one process opens to one port.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pid: u64,
    port: u16,
}

#[derive(Default)]
pub(super) struct Links {
    blocked: BTreeSet<Route>,
    /// Dropping a sender resets its connection.
    open: Vec<(Route, oneshot::Sender<()>)>,
}

/// Resets the connections from a process to a port and rejects new ones, as a firewall does, or ends that.
pub fn set_blocked(pid: u64, port: u16, is_blocked: bool) {
    let route = Route { pid, port };
    let state = state();
    let mut links = state.links.borrow_mut();
    if is_blocked {
        links.blocked.insert(route);
        links.open.retain(|(open, _)| *open != route);
    } else {
        links.blocked.remove(&route);
    }
}

/// Delays every packet, including those of the test.
pub fn set_delay(delay: Duration) {
    let micros = u64::try_from(delay.as_micros()).expect("the delay is shorter than the test");
    world().network.borrow_mut().set_extra_latency(MACHINE, micros);
}

impl Route {
    /// The route from the running process to this port. The test itself has none.
    pub(super) fn to(port: u16) -> Option<Self> {
        current_child().map(|child| Self { pid: child.process().id.into(), port })
    }

    /// Subjects a new connection to [`set_blocked`].
    pub(super) fn admit(self, connection: Connection) -> io::Result<Connection> {
        let state = state();
        let mut links = state.links.borrow_mut();
        if links.blocked.contains(&self) {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        let (sender, reset) = oneshot::channel();
        links.open.retain(|(_, sender)| !sender.is_closed());
        links.open.push((self, sender));
        let (reader, writer) = connection.into_inner();
        Ok(tokio::io::join(Box::new(Resettable { reader, reset }), writer))
    }
}

struct Resettable {
    reader: Reader,
    reset: oneshot::Receiver<()>,
}

impl AsyncRead for Resettable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.reset.is_terminated() || Pin::new(&mut self.reset).poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Pin::new(&mut self.reader).poll_read(cx, into)
    }
}
