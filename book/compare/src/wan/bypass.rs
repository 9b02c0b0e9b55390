//! Detects a member that has connected to another one directly, which would remove the delay from the measurement.

use super::relay::Relay;
use crate::error::CompareError;
use std::path::Path;

const SOCKETS: &str = "/proc/net/tcp";
const ESTABLISHED: &str = "01";

/// Fails if the target of a relay has a connection that the relay did not make.
pub(super) fn check(relays: &[Relay]) -> Result<(), CompareError> {
    let table = std::fs::read_to_string(SOCKETS)
        .map_err(|e| CompareError::disk("read", Path::new(SOCKETS), &e))?;
    for (from, to) in table.lines().filter_map(established) {
        if relays.iter().any(|it| it.target_port() == to && !it.has_connected_from(from)) {
            let problem = format!("a connection from port {from} to port {to} bypasses the relay");
            return Err(CompareError::peer("relay", "delay the members", problem));
        }
    }
    Ok(())
}

/// The local and remote port, if the line describes an established connection.
fn established(line: &str) -> Option<(u16, u16)> {
    let mut fields = line.split_whitespace().skip(1);
    let mut port = || u16::from_str_radix(fields.next()?.split_once(':')?.1, 16).ok();
    let ports = (port()?, port()?);
    (fields.next()? == ESTABLISHED).then_some(ports)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loopback;
    use std::net::TcpStream;
    use std::time::Duration;

    #[test]
    fn a_direct_connection_is_detected() {
        let target = loopback::listen(0).expect("a port");
        let address = target.local_addr().expect("an address");
        let relays = [Relay::start(0, address.port(), Duration::ZERO).expect("a relay")];
        assert!(check(&relays).is_ok());
        let _direct = TcpStream::connect(address).expect("a connection");
        assert!(check(&relays).is_err());
    }
}
