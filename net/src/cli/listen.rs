//! Opens the listeners of a node. Its DNS name may appear only after it has started, or may still
//! point to its previous machine. The node waits in both cases.

use super::Failure;
use holdfast_client::address::HostPort;
use holdfast_env::{self as env, clock};
use holdfast_node::config::{Checked, Config};
use holdfast_socket::transport::{Listener, resolve};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// How long a name may take to resolve to this machine.
const NAMED_WITHIN: Duration = Duration::from_secs(120);
/// Pause between two DNS lookups.
const PAUSE: Duration = Duration::from_millis(500);

/// The listeners, and the configuration with their addresses.
pub(super) struct Listeners {
    pub(super) config: Config,
    /// One for each address that the name of `http_addr` has.
    pub(super) http: Vec<Listener>,
    pub(super) peer: Listener,
}

/// Opens both.
///
/// # Errors
/// Exit 2 if the peer listener would be open to anybody, else exit 3.
pub(super) async fn open(checked: &Checked) -> Result<Listeners, Failure> {
    let http = listen("http_addr", "--http-addr", &checked.http, |_| Ok(())).await?;
    let allowed =
        |addr: &SocketAddr| checked.check_token(addr).map_err(|e| Failure::usage(e.to_string()));
    let peers = listen("peer_addr", "--peer-addr", &checked.peer, allowed).await?;
    // One listener is enough, because a peer tries every address of a name.
    let peer = peers.into_iter().next().ok_or_else(|| Failure::environment("no peer listener"))?;
    let at = |listener: &Listener| {
        listener
            .local_addr()
            .map_err(|e| Failure::environment(format!("a listener has no address: {e}")))
    };
    let first = http.first().ok_or_else(|| Failure::environment("no HTTP listener"))?;
    let (http_addr, peer_addr) = (at(first)?, at(&peer)?);
    let config = checked.clone().listening(http_addr, peer_addr);
    let config = config.map_err(|e| Failure::usage(e.to_string()))?;
    Ok(Listeners { config, http, peer })
}

/// Listens on the local addresses that `at` resolves to. Returns at least one listener.
async fn listen(
    key: &str,
    flag: &str,
    at: &HostPort,
    allowed: impl Fn(&SocketAddr) -> Result<(), Failure>,
) -> Result<Vec<Listener>, Failure> {
    let (begun, mut said) = (clock::instant(), String::new());
    loop {
        let why = match addresses(at).await {
            Ok(found) => {
                found.iter().try_for_each(&allowed)?;
                match bind(&found).await {
                    Ok(listeners) => return Ok(listeners),
                    Err((addr, e)) if at.literal().is_some() || !is_elsewhere(&e) => {
                        return Err(cannot_listen(key, flag, addr, &e));
                    }
                    Err((addr, _)) => {
                        format!("resolves to {}, which is not this machine", addr.ip())
                    }
                }
            }
            Err(e) => format!("is not known yet ({e})"),
        };
        let text = format!(
            "{key}: the name {} {why}; if it will never resolve to this machine, give {flag} \
             a local address, such as 0.0.0.0:{}",
            at.host, at.port
        );
        let left = NAMED_WITHIN.saturating_sub(clock::since(begun));
        if left.is_zero() {
            return Err(Failure::environment(text));
        }
        if said != text {
            tracing::warn!("{text}. Trying again for {} s", left.as_secs());
            said = text;
        }
        env::sleep(PAUSE).await;
    }
}

async fn addresses(at: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let mut found: Vec<SocketAddr> = Vec::new();
    for addr in resolve(&at.to_string()).await? {
        if !found.contains(&addr) {
            found.push(addr);
        }
    }
    if found.is_empty() { Err(io::Error::other("no address")) } else { Ok(found) }
}

/// Binds the addresses that belong to this machine. An unavailable one, as `::1` often is, is an
/// error only if none remains.
async fn bind(to: &[SocketAddr]) -> Result<Vec<Listener>, (SocketAddr, io::Error)> {
    let (mut listeners, mut missed) = (Vec::new(), None);
    for addr in to {
        match Listener::bind(*addr).await {
            Ok(listener) => listeners.push(listener),
            Err(e) if is_elsewhere(&e) => missed = missed.or(Some((*addr, e))),
            Err(e) => return Err((*addr, e)),
        }
    }
    match missed {
        Some(missed) if listeners.is_empty() => Err(missed),
        _ => Ok(listeners),
    }
}

fn is_elsewhere(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable
        || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error())
}

fn cannot_listen(key: &str, flag: &str, addr: SocketAddr, e: &io::Error) -> Failure {
    let remedy = match e.kind() {
        io::ErrorKind::AddrInUse => {
            format!("the port is taken; stop the process that uses it, or change it with {flag}")
        }
        _ => format!("{e}; correct it, in the file or with {flag}"),
    };
    Failure::environment(format!("{key}: cannot listen on {addr}: {remedy}"))
}
