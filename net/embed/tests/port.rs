//! A simulated port for a member.

use crate::cluster::eventually;
use holdfast::store::Replicated;
use holdfast::{Builder, Error, Host};
use holdfast_host::internal::Listener;
use holdfast_sim_node::testbed::free_ports;
use std::net::{Ipv4Addr, SocketAddr};

/// A new member fills two segments with zeros, so tests use small ones.
const SEGMENT_BYTES: u64 = 2 << 20;

pub(crate) struct Port {
    number: u16,
    pub(crate) segment_bytes: u64,
}

impl Port {
    pub(crate) fn reserve() -> Self {
        Self { number: free_ports(1), segment_bytes: SEGMENT_BYTES }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.number).into()
    }

    pub(crate) async fn start<A: Replicated>(&self, builder: Builder) -> Result<Host<A>, Error> {
        let listener = eventually(async || Listener::bind(self.address()).await).await;
        Ok(builder.start_on(self.address(), listener, self.segment_bytes).await?.0)
    }
}
