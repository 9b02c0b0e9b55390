//! Where a peer may be reached: what the configuration says, what the peer itself said last, and what was
//! remembered from earlier starts. All of it is a hint. Who is there is decided by the handshake.

use std::net::{IpAddr, SocketAddr};

/// Addresses that a peer gave for itself, at most.
const TOLD_MAX: usize = 4;

/// The addresses of one peer, and which is to be dialled next.
#[derive(Clone, Debug, Default)]
pub(super) struct Addresses {
    /// In `initial_members`.
    configured: Option<String>,
    /// What the peer said of itself, the best first.
    told: Vec<String>,
    /// From an earlier start. Used only where the configuration says nothing: who starts a copy of a
    /// cluster with addresses of its own must not reach the first one.
    remembered: Option<String>,
    /// Where another member has met it. Used last of all.
    rumoured: Option<String>,
    /// Where it was last met.
    met: Option<String>,
    /// Attempts that failed since.
    failed: usize,
}

impl Addresses {
    pub(super) fn new(configured: Option<String>, remembered: Option<String>) -> Self {
        Self { configured, remembered, ..Self::default() }
    }

    fn all(&self) -> Vec<&String> {
        let remembered = self.remembered.as_ref().filter(|_| self.configured.is_none());
        let mut all: Vec<&String> = Vec::new();
        let known = self.met.iter().chain(&self.configured).chain(&self.told).chain(remembered);
        for address in known.chain(&self.rumoured) {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    /// The address to dial now: each in turn while none answers.
    pub(super) fn next(&self) -> Option<String> {
        let all = self.all();
        all.get(self.failed % all.len().max(1)).map(|address| (*address).clone())
    }

    /// Nobody was met at this address. Both lanes dial, and often fail together: only the first of them
    /// goes on to another address, or both would pass it over.
    pub(super) fn failed(&mut self, address: &str) {
        if self.next().as_deref() == Some(address) {
            self.failed = self.failed.wrapping_add(1);
        }
    }

    /// The peer was met there. True if it was somewhere else before.
    pub(super) fn met(&mut self, address: &str) -> bool {
        let before = self.met.as_ref().or(self.remembered.as_ref());
        let moved = before.is_some_and(|before| before != address);
        (self.met, self.failed) = (Some(address.to_owned()), 0);
        moved
    }

    /// The peer says where it listens, on a connection from `source`. True if that is new.
    pub(super) fn told(&mut self, addresses: &[String], source: IpAddr) -> bool {
        let mut told = Vec::new();
        for address in addresses.iter().filter_map(|address| seen_from(address, source)) {
            if told.len() < TOLD_MAX && !told.contains(&address) {
                told.push(address);
            }
        }
        if told.is_empty() || told == self.told {
            return false;
        }
        self.told = told;
        true
    }

    /// Another member has met the peer there. True if that is new.
    pub(super) fn rumoured(&mut self, address: &str) -> bool {
        let is_news = self.rumoured.as_deref() != Some(address);
        self.rumoured = Some(address.to_owned());
        is_news
    }

    /// What is worth remembering: where it was met, or what was known before.
    pub(super) fn last_known(&self) -> Option<&String> {
        self.met.as_ref().or(self.told.first()).or(self.remembered.as_ref())
    }
}

/// An address that a peer gives for itself, as it is dialled from here: who listens on all addresses, or
/// on loopback while it comes from elsewhere, is looked for where it came from.
fn seen_from(address: &str, source: IpAddr) -> Option<String> {
    let source = source.to_canonical();
    let Ok(given) = address.parse::<SocketAddr>() else {
        // A name, as in `initial_members`.
        let (host, port) = address.rsplit_once(':')?;
        let port = port.parse::<u16>().ok().filter(|port| *port > 0);
        return port.filter(|_| !host.is_empty()).map(|_| address.to_owned());
    };
    let elsewhere = given.ip().is_loopback() && !source.is_loopback();
    let host = if given.ip().is_unspecified() || elsewhere { source } else { given.ip() };
    (given.port() > 0).then(|| SocketAddr::new(host, given.port()).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn told(text: &str) -> Vec<String> {
        text.split(',').map(str::to_owned).collect()
    }

    #[test]
    fn a_peer_that_moved_is_dialled_where_it_says_it_is_now() {
        let mut at = Addresses { configured: Some("10.0.0.2:7700".into()), ..Addresses::default() };
        assert!(!at.met("10.0.0.2:7700"));
        assert!(at.told(&told("10.0.0.2:7709"), SOURCE));
        assert!(!at.told(&told("10.0.0.2:7709"), SOURCE), "no news");
        assert_eq!(at.next().as_deref(), Some("10.0.0.2:7700"));
        // Both lanes dialled it.
        at.failed("10.0.0.2:7700");
        at.failed("10.0.0.2:7700");
        assert_eq!(at.next().as_deref(), Some("10.0.0.2:7709"));
        assert!(at.met("10.0.0.2:7709"));
        assert_eq!(at.next().as_deref(), Some("10.0.0.2:7709"));
        assert_eq!(at.last_known().map(String::as_str), Some("10.0.0.2:7709"));
        // It moves back, and the configuration still knows where.
        at.failed("10.0.0.2:7709");
        assert_eq!(at.next().as_deref(), Some("10.0.0.2:7700"));
    }

    #[test]
    fn what_is_remembered_counts_only_where_nothing_is_configured() {
        let remembered = Some("10.0.0.2:7700".to_owned());
        let mut at = Addresses { remembered, ..Addresses::default() };
        assert_eq!(at.next().as_deref(), Some("10.0.0.2:7700"));
        at.configured = Some("127.0.0.1:1".into());
        at.failed("127.0.0.1:1");
        assert_eq!(at.next().as_deref(), Some("127.0.0.1:1"));
        assert_eq!(Addresses::default().next(), None);
        // What others say is better than nothing, and nothing more.
        assert!(at.rumoured("10.0.0.7:7700") && !at.rumoured("10.0.0.7:7700"));
        assert_eq!(
            at.next().as_deref(),
            Some("10.0.0.7:7700"),
            "it was tried in vain where it should be"
        );
        at.failed("10.0.0.7:7700");
        assert_eq!(at.next().as_deref(), Some("127.0.0.1:1"));
    }

    #[test]
    fn who_listens_everywhere_is_dialled_where_it_comes_from() {
        let seen = |address| seen_from(address, SOURCE);
        assert_eq!(seen("0.0.0.0:7700").as_deref(), Some("10.0.0.2:7700"));
        assert_eq!(seen("[::]:7700").as_deref(), Some("10.0.0.2:7700"));
        assert_eq!(seen("127.0.1.1:7700").as_deref(), Some("10.0.0.2:7700"));
        assert_eq!(seen("10.0.0.9:7700").as_deref(), Some("10.0.0.9:7700"));
        assert_eq!(seen("n2.example:7700").as_deref(), Some("n2.example:7700"));
        for nonsense in ["n2", ":7700", "n2:0", "n2:x", "10.0.0.2:0", ""] {
            assert_eq!(seen(nonsense), None, "{nonsense}");
        }
        let mapped = "::ffff:10.0.0.2".parse().expect("an address");
        assert_eq!(seen_from("0.0.0.0:1", mapped).as_deref(), Some("10.0.0.2:1"));
    }
}
