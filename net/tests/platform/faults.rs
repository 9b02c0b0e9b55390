//! Lasting faults of the disks and links of a cluster.

use crate::common::Cluster;
use holdfast_sim_node::testbed::{links, set_sync_delay};
use std::time::Duration;

impl Cluster {
    /// Blocks the connections that one node opens to the peer port of another, or ends that.
    pub(crate) fn set_blocked(&self, from: u16, to: u16, is_blocked: bool) {
        let address = self.peer(to);
        let (_, port) = address.rsplit_once(':').expect("an address with a port");
        links::set_blocked(self.node(from).pid(), port.parse().expect("a port"), is_blocked);
    }

    /// Like [`Self::set_blocked`], in both directions.
    pub(crate) fn set_apart(&self, one: u16, other: u16, are_apart: bool) {
        self.set_blocked(one, other, are_apart);
        self.set_blocked(other, one, are_apart);
    }

    /// Makes each log write of a node take that much longer.
    pub(crate) fn delay_syncs(&self, node: u16, delay: Duration) {
        set_sync_delay(self.node(node).pid(), delay);
    }
}
