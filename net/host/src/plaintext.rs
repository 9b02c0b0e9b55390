//! Keeps unencrypted traffic on this machine.

use crate::config::{ConfigError, wrong};
use crate::peer::PeerAddress;
use holdfast_socket::address::HostPort;

/// The check for a port that lacks TLS or accepts plaintext, on a host without `insecure_plaintext`.
#[derive(Copy, Clone, Debug)]
pub struct LoopbackOnly {
    /// How the program's user enables TLS, or allows plaintext.
    pub remedy: &'static str,
}

impl LoopbackOnly {
    /// Rejects an address beyond loopback. That includes every host name except `localhost`: a name can change its
    /// address, and a check before a restart must give the same result as the restart.
    pub fn check(self, key: &str, address: &str) -> Result<(), ConfigError> {
        if HostPort::parse(address).is_ok_and(|at| at.is_loopback()) {
            return Ok(());
        }
        let problem = format!(
            "{address} is not a loopback address, and its traffic would be unencrypted; {}",
            self.remedy
        );
        Err(wrong(key, problem))
    }

    /// Rejects the members that the host `name` would dial beyond loopback.
    pub fn check_peers(self, name: &str, members: &[PeerAddress]) -> Result<(), ConfigError> {
        let mut peers = members.iter().filter(|member| member.name != name);
        peers.try_for_each(|peer| self.check("initial_members", &peer.address))
    }
}
