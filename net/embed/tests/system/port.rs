//! A real port for a member.

use crate::cluster::eventually;
use holdfast::store::Replicated;
use holdfast::{Builder, Error, Host};
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket};

/// A bound socket that does not listen. It keeps its port from other tests, but not from a listener.
pub(crate) struct Port(TcpSocket);

impl Port {
    pub(crate) fn reserve() -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_reuseaddr(true).expect("an option");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        Self(socket)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().expect("bound")
    }

    pub(crate) async fn start<A: Replicated>(&self, builder: Builder) -> Result<Host<A>, Error> {
        // A process that another test is starting may briefly hold a copy of the previous listener.
        builder.start(eventually(async || TcpListener::bind(self.address()).await).await).await
    }
}
