//! Where others are told to find the HTTP API of a node. What it listens on need not lead there: nobody
//! can dial 0.0.0.0, and 127.0.0.1 is another machine everywhere else.

use super::{ConfigError, MemberEntry, Note, wrong};
use holdfast_client::address::{BaseUrl, HostPort};

const KEY: &str = "http_advertise";

/// What there is to go by.
pub(super) struct Places<'a> {
    /// `http_advertise`, if it was given.
    pub(super) given: Option<&'a str>,
    /// Where the HTTP API listens.
    pub(super) http: &'a HostPort,
    /// This node's peer address as the others dial it, or as it listens if nobody lists it.
    pub(super) peer: &'a HostPort,
    /// The other members, and where they are.
    pub(super) others: &'a [(String, HostPort)],
    /// The HTTP API speaks TLS, and nothing else.
    pub(super) tls: bool,
    /// This node has authorities by which it could judge others.
    pub(super) trusts: bool,
}

impl Places<'_> {
    /// The base URL that others are told, and what to say of it at the start.
    ///
    /// # Errors
    /// `http_advertise` is not a valid base URL.
    pub(super) fn advertised(&self) -> Result<(String, Vec<Note>), ConfigError> {
        let Some(given) = self.given.map(str::trim) else { return Ok(self.derived()) };
        let url = check_url(KEY, "", given)?;
        let mut notes = Vec::new();
        if self.tls && !url.tls {
            notes.push(Note::warning(format!(
                "{KEY}: {given} is a plaintext URL, but the HTTP API requires TLS: give an https:// URL, or leave it out"
            )));
        }
        if url.tls && !self.trusts {
            notes.push(Note::warning(format!(
                "{KEY}: {given} is for clients that speak TLS; the other members can ask this node there only if they \
                 trust its authority. Give each of them a [tls] table with `ca`"
            )));
        }
        if url.at.is_any() {
            let (url, known) = self.at_the_peer_address(&url);
            notes.push(Note::warning(match known {
                true => format!(
                    "{KEY}: {given} is not reachable by others; advertising {url}, with the host of this node's peer \
                     address. Give the URL that others use"
                ),
                false => Self::nowhere(&url),
            }));
            return Ok((url.to_string(), notes));
        }
        notes.extend(self.far_away(&url));
        // As it was written, unless older members could not read it.
        let plain = given.starts_with("http://") || given.starts_with("https://");
        Ok((if plain { given.to_owned() } else { url.to_string() }, notes))
    }

    /// From the listener, where nothing was given.
    fn derived(&self) -> (String, Vec<Note>) {
        let url = BaseUrl { tls: self.tls, at: self.http.clone(), path: String::new() };
        if !self.http.is_any() {
            return (url.to_string(), self.far_away(&url).into_iter().collect());
        }
        let (url, known) = self.at_the_peer_address(&url);
        let note = match known {
            true => Note::info(format!(
                "the HTTP API is advertised at {url}: http_addr is {}, so the host is that of this node's \
                 peer address; {KEY} changes it",
                self.http
            )),
            false => Note::warning(Self::nowhere(&url)),
        };
        (url.to_string(), vec![note])
    }

    /// The URL with the host under which the others dial this node, and whether there is one.
    fn at_the_peer_address(&self, url: &BaseUrl) -> (BaseUrl, bool) {
        if self.peer.is_any() {
            return (url.clone(), false);
        }
        let at = HostPort { host: self.peer.host.clone(), port: url.at.port };
        (BaseUrl { at, ..url.clone() }, true)
    }

    fn nowhere(url: &BaseUrl) -> String {
        format!(
            "the HTTP API is advertised at {url}, which others cannot reach, so `status` will call this node \
             unreachable; set {KEY} to the URL that others use, as in {}://10.0.0.1:{}",
            if url.tls { "https" } else { "http" },
            url.at.port
        )
    }

    /// Said of a loopback address if there are members elsewhere.
    fn far_away(&self, url: &BaseUrl) -> Option<Note> {
        let (elsewhere, _) = self.others.iter().find(|(_, at)| !at.is_loopback())?;
        url.at.is_loopback().then(|| {
            Note::warning(format!(
                "the HTTP API is advertised at {url}, which only this machine reaches, and {elsewhere} is \
                 elsewhere: `status` there will call this node unreachable. Set http_addr to an address that others \
                 reach, as in 0.0.0.0:{}, or {KEY} to the URL of a proxy",
                url.at.port
            ))
        })
    }
}

/// A base URL that other nodes and clients are told.
fn check_url(key: &str, whose: &str, url: &str) -> Result<BaseUrl, ConfigError> {
    BaseUrl::parse(url).ok_or_else(|| {
        let problem = format!(
            "{whose}{url:?} is not a valid base URL; give http://HOST:PORT or https://HOST:PORT, or leave it out"
        );
        wrong(key, problem)
    })
}

/// Checks the `http` of a member.
///
/// # Errors
/// It is no base URL.
pub(super) fn check_hint(member: &MemberEntry) -> Result<Option<Note>, ConfigError> {
    const KEY: &str = "initial_members";
    let Some(text) = &member.http else { return Ok(None) };
    let url = check_url(KEY, &format!("{}: http ", member.name), text)?;
    Ok(url.at.is_any().then(|| {
        Note::warning(format!(
            "{KEY}: {}: http {text} is not reachable; give the URL that others use, or leave it out",
            member.name
        ))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(given: Option<&str>, http: &str, peer: &str, other: &str) -> (String, Vec<Note>) {
        let at = |text| HostPort::parse(text).expect("good");
        let others = [("n2".to_owned(), at(other))];
        let (http, peer) = (at(http), at(peer));
        let places =
            Places { given, http: &http, peer: &peer, others: &others, tls: false, trusts: false };
        places.advertised().expect("good")
    }

    #[test]
    fn a_listener_on_every_address_is_told_by_the_peer_address() {
        for (http, peer, url) in [
            ("0.0.0.0:7600", "10.0.0.1:7700", "http://10.0.0.1:7600"),
            ("[::]:7600", "n1.svc:7700", "http://n1.svc:7600"),
            ("0.0.0.0:7600", "[fd00::1]:7700", "http://[fd00::1]:7600"),
        ] {
            let (found, notes) = told(None, http, peer, "10.0.0.2:7700");
            assert_eq!(found, url);
            assert!(!notes[0].warning && notes[0].text.contains("http_advertise"), "{notes:?}");
        }
        let (found, notes) = told(None, "0.0.0.0:7600", "0.0.0.0:7700", "10.0.0.2:7700");
        assert_eq!(found, "http://0.0.0.0:7600");
        assert!(notes[0].warning && notes[0].text.contains("http_advertise"), "{notes:?}");
    }

    #[test]
    fn an_advertised_address_that_nobody_can_dial_is_replaced() {
        let given = Some("http://0.0.0.0:80/n1");
        let (found, notes) = told(given, "0.0.0.0:7600", "10.0.0.1:7700", "10.0.0.2:7700");
        assert_eq!(found, "http://10.0.0.1:80/n1");
        assert!(notes[0].warning && notes[0].text.contains("0.0.0.0"), "{notes:?}");
    }

    #[test]
    fn a_loopback_address_beside_members_elsewhere_is_warned_of() {
        let (found, notes) = told(None, "127.0.0.1:7600", "10.0.0.1:7700", "10.0.0.2:7700");
        assert_eq!(found, "http://127.0.0.1:7600");
        assert!(notes[0].warning && notes[0].text.contains("0.0.0.0:7600"), "{notes:?}");
        for (given, http, other) in [
            (None, "127.0.0.1:7600", "127.0.0.1:7701"),
            (None, "localhost:7600", "localhost:7701"),
            (None, "10.0.0.1:7600", "10.0.0.2:7700"),
            (Some("http://10.0.0.1:80"), "127.0.0.1:7600", "10.0.0.2:7700"),
        ] {
            let (_, notes) = told(given, http, "10.0.0.1:7700", other);
            assert!(notes.is_empty(), "{notes:?}");
        }
    }

    #[test]
    fn tls_is_told_as_it_is_and_warned_of() {
        let given = Some("https://n1.example/holdfast");
        let (found, notes) = told(given, "10.0.0.1:7600", "10.0.0.1:7700", "10.0.0.2:7700");
        assert_eq!(found, "https://n1.example/holdfast");
        assert!(notes[0].warning && notes[0].text.contains("TLS"), "{notes:?}");
        let (found, _) = told(Some("n1:80"), "10.0.0.1:7600", "10.0.0.1:7700", "10.0.0.2:7700");
        assert_eq!(found, "http://n1:80");
    }
}
