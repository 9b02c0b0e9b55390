//! Rejects requests that a web page sends with rights that it has only through its browser.

use crate::remote::Remote;
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Version};
use holdfast_node::auth::caller::{Origin, Principal};
use holdfast_node::auth::{NO_ADMINISTRATOR, PresentedCredentials};
use holdfast_node::error::Error;
use holdfast_service::{Context, Service};
use holdfast_socket::address::BaseUrl;
use std::net::IpAddr;

/// The site of the page that sent a request, relative to the host that the request names.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Site {
    /// There is no page, or both are the same address or `localhost`.
    Own,
    /// Both are the same DNS name. Its owner may have pointed it at this machine (DNS rebinding).
    SameName,
    Other,
}

impl Site {
    /// HTTP/2 names the `host` in the URI.
    fn of(headers: &HeaderMap, host: Option<&str>) -> Self {
        let Some(origin) = headers.get(ORIGIN).map(HeaderValue::as_bytes) else {
            return if is_embedded_elsewhere(headers) { Self::Other } else { Self::Own };
        };
        let host = host.map(str::as_bytes).or(headers.get(HOST).map(HeaderValue::as_bytes));
        let site = origin.windows(3).position(|at| at == b"://").map(|at| &origin[at + 3..]);
        match site.filter(|_| site == host) {
            Some(site) if is_address(site) => Self::Own,
            Some(_) => Self::SameName,
            None => Self::Other,
        }
    }
}

/// True if a page of another site loads the response, for example as a script. Such a request has no `Origin`. A link
/// that the user follows does not show the response to the page.
fn is_embedded_elsewhere(headers: &HeaderMap) -> bool {
    let site = headers.get("sec-fetch-site");
    let is_elsewhere = site.is_some_and(|site| site == "cross-site" || site == "same-site");
    is_elsewhere && headers.get("sec-fetch-mode").is_none_or(|mode| mode != "navigate")
}

/// Returns a host without its port and brackets.
fn name_in(host: &[u8]) -> Option<String> {
    let authority = Authority::try_from(host).ok()?;
    Some(authority.host().trim_matches(['[', ']']).to_owned())
}

fn is_address(host: &[u8]) -> bool {
    name_in(host).is_some_and(|name| {
        name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
    })
}

/// True if the request is for a DNS name that the node does not advertise. Its owner may have pointed it at this machine.
fn names_foreign_host(request: &Request, advertised_url: &str) -> bool {
    let headers = request.headers();
    let kind = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    // Some etcd clients send an invented authority. Browsers use HTTP/2 only with TLS, which verifies the name.
    if request.version() == Version::HTTP_2 && kind.starts_with(b"application/grpc") {
        return false;
    }
    let authority = request.uri().authority().map(|authority| authority.as_str().as_bytes());
    let Some(host) = authority.or(headers.get(HOST).map(HeaderValue::as_bytes)) else {
        return false;
    };
    let is_advertised = |name: String| {
        BaseUrl::parse(advertised_url).is_some_and(|url| url.at.host.eq_ignore_ascii_case(&name))
    };
    !is_address(host) && !name_in(host).is_some_and(is_advertised)
}

/// The part of the check that has to wait until the caller is known.
#[derive(Copy, Clone)]
#[must_use]
pub(crate) struct Page {
    may_be_rebound: bool,
    /// The node would trust the request's address, but it names a foreign host. A page's reads show nothing else of a
    /// rebinding.
    is_for_foreign_host: bool,
    connection: Origin,
}

impl Page {
    /// A browser lends its password, its certificate and its local address to the requests of any
    /// page.
    pub(crate) fn check(
        service: &Service,
        request: &Request,
        presented: &PresentedCredentials,
        remote: &Remote,
    ) -> Result<Self, Error> {
        let site = Site::of(request.headers(), request.uri().authority().map(Authority::as_str));
        let is_local = remote.origin.is_local;
        let is_rejected = match presented {
            PresentedCredentials::Password { .. } | PresentedCredentials::Certificate(_) => {
                site == Site::Other
            }
            PresentedCredentials::Nothing | PresentedCredentials::Unreadable => {
                is_local && site != Site::Own
            }
            // A page of another site cannot set the header.
            PresentedCredentials::Token(_) | PresentedCredentials::Member { .. } => false,
        };
        let is_trusted = is_local && service.trusts_loopback();
        let page = Self {
            may_be_rebound: is_local && site == Site::SameName,
            is_for_foreign_host: is_trusted
                && names_foreign_host(request, service.advertised_url()),
            connection: remote.origin,
        };
        if is_rejected { Err(rejection()) } else { Ok(page) }
    }

    /// Where the caller counts as being. A request for a foreign host gains nothing from coming from this machine.
    pub(crate) fn origin(self) -> Origin {
        let is_local = self.connection.is_local && !self.is_for_foreign_host;
        Origin { is_local, ..self.connection }
    }

    /// Completes the check with the result of the authentication.
    pub(crate) fn admit(self, identified: Result<Context, Error>) -> Result<Context, Error> {
        let cx = identified.map_err(|why| {
            let is_due_to_host =
                self.is_for_foreign_host && why.details.contains_key(NO_ADMINISTRATOR);
            if is_due_to_host { foreign_host() } else { why }
        })?;
        // A cluster without users does not verify credentials, so the page may have invented them.
        let is_rejected = self.may_be_rebound && matches!(cx.caller().who, Principal::Anybody);
        if is_rejected { Err(rejection()) } else { Ok(cx) }
    }
}

fn rejection() -> Error {
    Error::forbidden(
        "cross-site request rejected; a program that sends an Origin header must use a token",
    )
}

fn foreign_host() -> Error {
    Error::forbidden(
        "the Host header names another host than this node, so a web page may have sent the request; use `localhost`, \
         an IP address or the name in `http_advertise`, or create an administrator with `holdfast user add`",
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::headers;
    use super::*;

    #[test]
    fn cross_site_pages_are_detected() {
        let site =
            |host, origin: &str| Site::of(&headers(&[("origin", origin), ("host", host)]), None);
        for host in ["127.0.0.1:7600", "localhost:7600", "[::1]:7600"] {
            assert_eq!(site(host, &format!("http://{host}")), Site::Own, "{host}");
            for origin in ["http://b:7600", "null", "http://127.0.0.1:7601"] {
                assert_eq!(site(host, origin), Site::Other, "{host} {origin}");
            }
        }
        assert_eq!(site("a:7600", "http://a:7600"), Site::SameName);
        assert_eq!(Site::of(&headers(&[("host", "a:7600")]), None), Site::Own, "it has no Origin");
    }

    #[test]
    fn only_an_unknown_dns_name_is_foreign() {
        let is_foreign = |host: &str, version| {
            let request = Request::builder().version(version).header(HOST, host);
            let request = request.header(CONTENT_TYPE, "application/grpc");
            let request = request.body(axum::body::Body::empty()).expect("a request");
            names_foreign_host(&request, "http://n1.example:7600")
        };
        for own in ["localhost", "127.0.0.1:7600", "[::1]:7600", "N1.example:7600"] {
            assert!(!is_foreign(own, Version::HTTP_11), "{own}");
        }
        for foreign in ["pages.example:7600", "pages", "localhost.example", "a b"] {
            assert!(is_foreign(foreign, Version::HTTP_11), "{foreign}");
            assert!(!is_foreign(foreign, Version::HTTP_2), "a gRPC client may send {foreign}");
        }
    }
}
