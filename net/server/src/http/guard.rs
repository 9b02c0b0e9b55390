//! Authenticates the caller of a route, and checks the right that the route table states.
//!
//! The check rejects a request before its body is read. The service authorizes each of its operations again, with the
//! keys and topics that the query and the body name. A topic may grant a right that no role does, so the rights of
//! users to a topic are left to the service.

mod conditions;
mod freshness;
mod page;

pub(crate) use page::Page;

use super::ApiError;
use super::intake::unescaped;
use super::routes::{Right, Route};
use crate::remote::Remote;
use axum::extract::{FromRequestParts, Request};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use base64ct::{Base64, Encoding};
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::auth::caller::{Caller, Principal};
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::auth::members::parse_header;
use holdfast_node::error::Error;
use holdfast_node::traces;
use holdfast_service::{Context, Credentials, Need, Service, confirm};
use std::borrow::Cow;

pub(crate) const REFUSED: &str = holdfast_service::UNAUTHORIZED;

tokio::task_local! {
    /// The service and the context of the request whose handler is running.
    static CONTEXT: (Service, Context);
}

/// The context of the request.
pub(super) struct Authenticated(pub(super) Context);

impl<S: Sync> FromRequestParts<S> for Authenticated {
    type Rejection = ApiError;

    async fn from_request_parts(_: &mut Parts, _: &S) -> Result<Self, ApiError> {
        context().map(Self)
    }
}

/// Additional information for the audit log. It never includes a value or a secret.
#[derive(Clone, Debug)]
pub(super) struct Detail(pub(super) String);

/// Runs the handler if the caller may use this route, and traces the request if it is sampled.
pub(super) async fn guard<F: Future<Output = Response>>(
    service: &Service,
    route: &'static Route,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    if route.right == Right::Open {
        return next(request).await;
    }
    match traces::start_http_span(&route.method, route.path, request.headers()) {
        Some(span) => {
            // Boxed, so that the future of a request that is not traced stays small.
            Box::pin(span.until(admit(service, route, request, next), Response::status)).await
        }
        None => admit(service, route, request, next).await,
    }
}

/// The response to a request whose caller could not be identified.
fn unidentified(service: &Service, route: &Route, why: Error) -> Response {
    match why.code {
        "not_ready" | "unavailable" if route.path == "/v1/confirm" => {
            return ApiError::from(confirm::undecided(&why.message)).into_response();
        }
        "not_ready" | "unavailable" | "disk_full" => {}
        _ => service.metrics().count(REFUSED, "reason", "credentials"),
    }
    ApiError::from(why).into_response()
}

/// Runs the handler of an authorized request.
async fn handle<F: Future<Output = Response>>(
    service: &Service,
    (route, need): (&Route, Need),
    cx: &Context,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Result<Response, ApiError> {
    let pending = conditions::check(route, request.headers())?;
    let is_read = need != Need::LastKnown && (route.method.is_safe() || need == Need::Read);
    let response = CONTEXT.scope((service.clone(), cx.clone()), next(request)).await;
    if is_read && response.status() != StatusCode::FORBIDDEN {
        service.recheck(cx).await?;
    }
    Ok(pending.apply(response))
}

/// Authenticates and authorizes a request, runs its handler, and writes the audit log.
async fn admit<F: Future<Output = Response>>(
    service: &Service,
    route: &'static Route,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let right = route.right;
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let path = uri.path();
    let query = uri.query().unwrap_or_default();
    let (need, within) =
        (freshness::need_of(route, query), freshness::timeout(service, route, query));
    let known = match credentials(service, &request) {
        Ok((credentials, page)) => {
            page.admit(service.authenticate(credentials, need, within).await)
        }
        Err(why) => Err(why),
    };
    let mut cx = match known {
        Ok(cx) => cx,
        Err(why) => return unidentified(service, route, why),
    };
    let authorized = authorize(route, cx.caller(), path);
    let (is_authorized, action) = (authorized.is_ok(), || format!("{method} {path}"));
    // A denied write of a key leaves the same line as in the other protocols.
    let is_key_write = right == Right::Key(Access::Write);
    if is_key_write && let Err(why) = &authorized {
        service.audit_denied_key(
            &cx,
            key_in(path).into_owned().into(),
            method == Method::DELETE,
            why,
        );
    }
    let record = ((!is_authorized && !is_key_write) || is_audited(right, &method))
        .then(|| service.audit_request(&mut cx, action()));
    let response = match authorized {
        Ok(()) => handle(service, (route, need), &cx, request, next).await.into_response(),
        Err(why) => ApiError::from(why).into_response(),
    };
    let is_denied = response.status() == StatusCode::FORBIDDEN;
    if !is_authorized || is_denied {
        service.metrics().count(REFUSED, "reason", "rights");
    }
    // The service audits the writes that it denies, but not the reads.
    let is_read = is_denied && (method.is_safe() || need == Need::Read);
    if let Some(record) =
        record.or_else(|| is_read.then(|| service.audit_request(&mut cx, action())))
    {
        let detail = match response.extensions().get::<Detail>() {
            Some(Detail(detail)) if !detail.is_empty() => format!("{}: {detail}", route.about),
            _ => route.about.to_owned(),
        };
        let outcome = match response.status() {
            status if status.is_success() => "done".to_owned(),
            status => status.as_u16().to_string(),
        };
        record.finish(detail, outcome);
    }
    response
}

/// True for exports, and for changes of the cluster and its users. The service audits other writes.
fn is_audited(right: Right, method: &Method) -> bool {
    match right {
        Right::Cluster(Access::Admin) | Right::Export => true,
        Right::Administrator | Right::User => !method.is_safe(),
        _ => false,
    }
}

fn credentials(service: &Service, request: &Request) -> Result<(Credentials, Page), Error> {
    let (headers, remote) = (request.headers(), request.extensions().get::<Remote>());
    let remote = remote.map(|remote| remote.for_request(headers)).unwrap_or_default();
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let presented = remote.or_certificate(parse_authorization(headers, request.method(), path));
    let page = Page::check(service, request, &presented, &remote)?;
    Ok((Credentials::new(presented, page.origin()), page))
}

/// Parses the `Authorization` header.
pub(crate) fn parse_authorization(
    headers: &HeaderMap,
    method: &Method,
    path: &str,
) -> PresentedCredentials {
    let Some(header) = headers.get(AUTHORIZATION) else { return PresentedCredentials::Nothing };
    let read = || {
        let text = header.to_str().ok()?;
        let (scheme, rest) = text.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(PresentedCredentials::Token(rest.trim().to_owned()));
        }
        if scheme.eq_ignore_ascii_case("basic") {
            let text = String::from_utf8(Base64::decode_vec(rest.trim()).ok()?).ok()?;
            let (name, password) = text.split_once(':')?;
            return Some(PresentedCredentials::Password {
                name: name.to_owned(),
                password: password.to_owned(),
            });
        }
        parse_header(text, method, path)
    };
    read().unwrap_or(PresentedCredentials::Unreadable)
}

/// True for the routes that members call on each other: operations of the leader, and queries about
/// a node's status or partitions. Members may not report on a move in place of a broker.
fn is_for_members(route: &Route) -> bool {
    const PREFIXES: [&str; 5] =
        ["/v1/status", "/v1/members", "/v1/nodes", "/v1/rebalance", "/v1/repair"];
    const EXACT: [&str; 2] = ["/v1/partitions", "/v1/partitions/{name}/{partition}/move"];
    EXACT.contains(&route.path) || PREFIXES.iter().any(|prefix| route.path.starts_with(prefix))
}

/// Checks the caller's right to the route and to the resource in its path.
fn authorize(route: &Route, caller: &Caller, path: &str) -> Result<(), Error> {
    if !is_for_members(route) {
        caller.must_not_be_member()?;
    }
    match route.right {
        Right::Open | Right::Named => Ok(()),
        Right::Key(access) => caller.must(access, Subject::Key(&key_in(path))),
        Right::Topic(_) if matches!(caller.who, Principal::User { .. }) => Ok(()),
        Right::Topic(access) => caller.must(access, Subject::Topic(&topic_in(path))),
        Right::Cluster(access) => caller.must(access, Subject::Cluster),
        Right::Export => caller.must(Access::Read, Subject::Export),
        Right::User => caller.must_be_user(),
        Right::Administrator => caller.must_be_administrator(),
        Right::Member => caller.must_be_member(),
    }
}

/// The key that a path names.
fn key_in(path: &str) -> Cow<'_, [u8]> {
    unescaped(path.strip_prefix("/v1/kv/").unwrap_or_default()).unwrap_or_default()
}

/// The topic that a path names.
fn topic_in(path: &str) -> String {
    let rest = path.strip_prefix("/v1/topics/").unwrap_or_default();
    let name = rest.split('/').next().and_then(unescaped).unwrap_or_default();
    String::from_utf8_lossy(&name).into_owned()
}

/// The context of the request whose handler is running.
pub(crate) fn context() -> Result<Context, ApiError> {
    CONTEXT.try_with(|(_, cx)| cx.clone()).map_err(no_caller)
}

/// Fails if the caller of the running handler has lost a right since its headers arrived.
pub(super) async fn recheck() -> Result<(), ApiError> {
    let (service, cx) = CONTEXT.try_with(Clone::clone).map_err(no_caller)?;
    Ok(service.recheck(&cx).await?)
}

fn no_caller<E>(_: E) -> ApiError {
    ApiError::internal("a request has reached its handler without a caller")
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    pub(super) fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let header = |(name, value): &(&'static str, &str)| {
            (
                axum::http::HeaderName::from_static(name),
                HeaderValue::from_str(value).expect("plain"),
            )
        };
        pairs.iter().map(header).collect()
    }

    #[test]
    fn credentials_are_a_token_or_a_name_with_a_password() {
        let of =
            |text| parse_authorization(&headers(&[("authorization", text)]), &Method::GET, "/");
        assert!(matches!(of("Bearer abc"), PresentedCredentials::Token(token) if token == "abc"));
        let basic = of("basic YWxpY2U6YTpi");
        assert!(
            matches!(basic, PresentedCredentials::Password { name, password } if name == "alice" && password == "a:b")
        );
        for bad in ["", "abc", "Basic ?", "Basic YWxpY2U=", "Digest abc", "Holdfast-Member n1 xy"] {
            assert!(matches!(of(bad), PresentedCredentials::Unreadable), "{bad}");
        }
    }
}
