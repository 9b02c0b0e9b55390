//! Asks callers for credentials, and holds what they want against what they may.
//!
//! What the path names is judged before a handler runs. What stands in a query or a body is judged where it is
//! understood: every write goes through [`permit`], and lists leave out what the caller may not see. A topic may let
//! a user do what no role does, so that users are judged by the handler that has looked at it.

mod conditions;
pub(super) mod freshness;

use super::intake::unescaped;
use super::routes::{Right, Route};
use super::{ApiError, confirm};
use crate::auth::Shown;
use crate::auth::audit::{Deed, outcome, told};
use crate::auth::caller::{Caller, Origin, Who};
use crate::auth::grants::{Access, Subject};
use crate::auth::members::heard;
use crate::node::Node;
use crate::traces;
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64ct::{Base64, Encoding};
use freshness::{Need, access_changes};
use holdfast_consensus::LogId;
use holdfast_fsm::records::KvValue;
use holdfast_fsm::view::{At, WholeTopic};
use holdfast_fsm::{Answer, Command, ReadError, View};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Headers by which a proxy says that somebody else calls.
const FORWARDED: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// How long a look at somebody's credentials is good for an answer that goes on.
const LOOK_EVERY: Duration = Duration::from_secs(5);

const REFUSED: &str = "holdfast_http_unauthorized_total";

tokio::task_local! {
    /// The call that the handler that runs is to answer.
    static CALL: Call;
}

/// Who called, and from where.
#[derive(Clone)]
pub(super) struct Call {
    caller: Arc<Caller>,
    from: Option<IpAddr>,
    leave: Leave,
}

/// What somebody was let in by, for answers that go on for longer than a look at it is good.
#[derive(Clone)]
pub(super) struct Leave {
    pub(super) caller: Arc<Caller>,
    shown: Shown,
    from: Origin,
    /// The counter of changes at which that was looked at, and when.
    changes: u64,
    looked: Instant,
}

impl Leave {
    /// Looks again if users or their rights have changed since, and now and then: tokens expire.
    pub(super) async fn renew(&mut self, node: &Node) -> Result<(), ApiError> {
        let changes = access_changes(node);
        if changes != self.changes || self.looked.elapsed() > LOOK_EVERY {
            self.caller = freshness::identify(node, &self.shown, self.from).await?;
            (self.changes, self.looked) = (changes, Instant::now());
        }
        Ok(())
    }

    /// Rejects the response to a read if the caller has lost a right since it was identified. The handler may have
    /// read a newer state than the one that authorized the request, for example after a barrier.
    async fn recheck(&self, node: &Node) -> Result<(), ApiError> {
        if access_changes(node) == self.changes {
            return Ok(());
        }
        let now = node.auth().identify(node, &self.shown, self.from).await?;
        if now.has_all_rights_of(&self.caller) {
            return Ok(());
        }
        let why = "the caller's rights changed while the request was running; send it again";
        Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", why)
            .with("may_commit", false))
    }
}

impl Call {
    pub(super) fn caller(&self) -> Arc<Caller> {
        Arc::clone(&self.caller)
    }

    /// Writes down what became of a write that is worth it.
    pub(super) fn note(&self, node: &Node, command: &Command, outcome: &str) {
        if let Some(did) = told(command) {
            self.note_deed(node, &did, outcome);
        }
    }

    /// The same, by what was answered to it.
    pub(super) fn note_written(
        &self,
        node: &Node,
        command: &Command,
        written: &Result<(LogId, Answer), ApiError>,
    ) {
        let became =
            written.as_ref().map_or_else(|why| why.said().0, |(_, answer)| outcome(answer));
        self.note(node, command, became);
    }

    /// Writes down what became of something that was done, or refused.
    pub(super) fn note_deed(&self, node: &Node, did: &str, outcome: &str) {
        let who = &self.caller.name();
        node.auth().note(&Deed { who, from: self.from, did, detail: "", outcome });
    }
}

/// More about what was done, for the audit log. Never a value or a secret.
#[derive(Clone, Debug)]
pub(super) struct Detail(pub(super) String);

/// A node, and one of its routes.
pub(super) type Guarded = (Arc<Node>, &'static Route);

/// Answers if the caller may have this route, and follows the request if it is traced.
pub(super) async fn guard(
    State((node, route)): State<Guarded>,
    request: Request,
    next: Next,
) -> Response {
    if route.right == Right::Open {
        return next.run(request).await;
    }
    match traces::follow(&route.method, route.path, request.headers()) {
        Some(followed) => followed.until(admit(node, route, request, next), Response::status).await,
        None => admit(node, route, request, next).await,
    }
}

/// Identifies the caller, once the replica is fresh enough to decide.
async fn authenticate(
    node: &Node,
    (need, within): (Need, Duration),
    shown: Shown,
    from: Origin,
) -> Result<Leave, ApiError> {
    need.meet(node, within).await?;
    // Read first, so that a concurrent change is noticed later.
    let changes = access_changes(node);
    let caller = match need {
        Need::LastKnown => node.auth().identify_for_status(node, &shown, from).await?,
        _ => freshness::identify(node, &shown, from).await?,
    };
    Ok(Leave { caller, shown, from, changes, looked: Instant::now() })
}

/// The response to a request whose caller could not be identified.
fn unidentified(node: &Node, route: &Route, why: ApiError) -> Response {
    match why.said() {
        ("not_ready" | "unavailable", message, _) if route.path == "/v1/confirm" => {
            return confirm::undecided(message).into_response();
        }
        ("not_ready" | "unavailable" | "disk_full", ..) => {}
        _ => node.metrics().count(REFUSED, "reason", "credentials"),
    }
    why.into_response()
}

/// Runs the handler of an authorized request.
async fn handle(
    node: &Node,
    (route, need): (&Route, Need),
    leave: Leave,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let pending = conditions::check(route, request.headers())?;
    let is_read = need != Need::LastKnown && (route.method.is_safe() || need == Need::Read);
    let reader = is_read.then(|| leave.clone());
    let call = Call { caller: Arc::clone(&leave.caller), from: leave.from.address, leave };
    let answer = CALL.scope(call, next.run(request)).await;
    if let Some(reader) = reader.filter(|_| answer.status() != StatusCode::FORBIDDEN) {
        reader.recheck(node).await?;
    }
    Ok(pending.apply(answer))
}

/// Authenticates and authorizes a request, runs its handler, and writes the audit log.
async fn admit(node: Arc<Node>, route: &'static Route, request: Request, next: Next) -> Response {
    let right = route.right;
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let (from, query) = (origin(&request), request.uri().query().unwrap_or_default());
    let (need, within) = (Need::of(route, query), freshness::timeout(&node, route, query));
    let known = match credentials(&request, from) {
        Ok(shown) => authenticate(&node, (need, within), shown, from).await,
        Err(why) => Err(why),
    };
    let leave = match known {
        Ok(leave) => leave,
        Err(why) => return unidentified(&node, route, why),
    };
    let caller = Arc::clone(&leave.caller);
    let judged = judge(route, &caller, &path);
    let was_let_in = judged.is_ok();
    let answer = match judged {
        Ok(()) => handle(&node, (route, need), leave, request, next).await.into_response(),
        Err(why) => why.into_response(),
    };
    let by_topic = matches!(right, Right::Topic(_)) && answer.status() == StatusCode::FORBIDDEN;
    if !was_let_in || by_topic {
        node.metrics().count(REFUSED, "reason", "rights");
    }
    // A write that is refused for the sake of its topic is written down by its handler.
    let is_read = by_topic && right == Right::Topic(Access::Read);
    if !was_let_in || is_read || is_noted(right, &method) {
        let detail = answer.extensions().get::<Detail>().map_or("", |detail| &detail.0);
        let (who, did) = (caller.name(), format!("{method} {path}"));
        let detail = match detail {
            "" => route.about.to_owned(),
            detail => format!("{}: {detail}", route.about),
        };
        let outcome = match answer.status() {
            status if status.is_success() => "done".to_owned(),
            status => status.as_u16().to_string(),
        };
        node.auth().note(&Deed {
            who: &who,
            from: from.address,
            did: &did,
            detail: &detail,
            outcome: &outcome,
        });
    }
    answer
}

/// Changes of the cluster and of its users are written down, and exports. What handlers write into the state is
/// written down where it is [permitted](permit).
fn is_noted(right: Right, method: &Method) -> bool {
    match right {
        Right::Cluster(Access::Admin) => true,
        Right::Administrator | Right::User => !method.is_safe(),
        _ => false,
    }
}

fn origin(request: &Request) -> Origin {
    let origin = request.extensions().get::<Origin>().copied().unwrap_or_default();
    // A proxy on this machine is none of its callers.
    let is_forwarded = FORWARDED.iter().any(|name| request.headers().contains_key(*name));
    Origin { is_here: origin.is_here && !is_forwarded, ..origin }
}

/// What a request shows of its caller.
fn credentials(request: &Request, from: Origin) -> Result<Shown, ApiError> {
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let shown = shown(request.headers(), request.method(), path);
    // A browser sends a password along whoever made the page that asks, and asks this machine for any page.
    let by_browser = match shown {
        Shown::Password { .. } => true,
        Shown::Nothing | Shown::Unreadable => from.is_here,
        Shown::Token(_) | Shown::Member { .. } => false,
    };
    let (host, is_local) = (
        request.uri().authority().map(Authority::as_str),
        !matches!(shown, Shown::Password { .. }),
    );
    if by_browser
        && !request.method().is_safe()
        && is_of_another_site(request.headers(), host, is_local)
    {
        let why =
            "cross-site request rejected; a program that sends an Origin header must use a token";
        return Err(ApiError::new(StatusCode::FORBIDDEN, "forbidden", why));
    }
    Ok(shown)
}

/// True if a page asks that did not come from `host`, which HTTP/2 names in the URI. Where being on this machine
/// is enough, a name does not do: somebody else may have it lead here. An address and `localhost` do.
fn is_of_another_site(headers: &HeaderMap, host: Option<&str>, is_local: bool) -> bool {
    let Some(origin) = headers.get(ORIGIN).map(HeaderValue::as_bytes) else { return false };
    let host = host.map(str::as_bytes).or(headers.get(HOST).map(HeaderValue::as_bytes));
    let site = origin.windows(3).position(|at| at == b"://").map(|at| &origin[at + 3..]);
    site.is_none() || site != host || is_local && !host.is_some_and(is_address)
}

fn is_address(host: &[u8]) -> bool {
    let authority = std::str::from_utf8(host).ok().and_then(|host| host.parse::<Authority>().ok());
    authority.is_some_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
    })
}

/// What the headers show.
fn shown(headers: &HeaderMap, method: &Method, path: &str) -> Shown {
    let Some(header) = headers.get(AUTHORIZATION) else { return Shown::Nothing };
    let read = || {
        let text = header.to_str().ok()?;
        let (scheme, rest) = text.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Shown::Token(rest.trim().to_owned()));
        }
        if scheme.eq_ignore_ascii_case("basic") {
            let text = String::from_utf8(Base64::decode_vec(rest.trim()).ok()?).ok()?;
            let (name, password) = text.split_once(':')?;
            return Some(Shown::Password { name: name.to_owned(), password: password.to_owned() });
        }
        heard(text, method, path)
    };
    read().unwrap_or(Shown::Unreadable)
}

/// Whether members ask each other for this: the leader for what it alone may do, and an owner for what it has. What
/// brokers say of a move is their own business.
fn is_for_members(route: &Route) -> bool {
    const UNDER: [&str; 4] = ["/v1/status", "/v1/members", "/v1/nodes", "/v1/rebalance"];
    const ALONE: [&str; 2] = ["/v1/partitions", "/v1/partitions/{name}/{partition}/move"];
    ALONE.contains(&route.path) || UNDER.iter().any(|asked| route.path.starts_with(asked))
}

/// Holds what the path names against what the caller may.
fn judge(route: &Route, caller: &Caller, path: &str) -> Result<(), ApiError> {
    if matches!(caller.who, Who::Member(_)) && !is_for_members(route) {
        return Err(
            caller.forbidden(Access::Admin, "anything but the members and their partitions")
        );
    }
    let named =
        |route: &str| unescaped(path.strip_prefix(route).unwrap_or_default()).unwrap_or_default();
    match route.right {
        Right::Open | Right::Named => Ok(()),
        Right::Key(access) => caller.must(access, Subject::Key(&named("/v1/kv/"))),
        Right::Topic(_) if matches!(caller.who, Who::User { .. }) => Ok(()),
        Right::Topic(access) => caller.must(access, Subject::Topic(&topic_in(path))),
        Right::Cluster(access) => caller.must(access, Subject::Cluster),
        Right::User => match caller.who {
            Who::User { .. } | Who::Owner => Ok(()),
            Who::Anybody | Who::Member(_) => Err(nobody_yet()),
        },
        Right::Administrator if caller.is_administrator() => Ok(()),
        Right::Administrator if caller.who == Who::Anybody => Err(nobody_yet()),
        Right::Administrator => Err(caller.forbidden(Access::Admin, "users and their rights")),
    }
}

/// The topic that a path names.
fn topic_in(path: &str) -> String {
    let rest = path.strip_prefix("/v1/topics/").unwrap_or_default();
    let name = rest.split('/').next().and_then(unescaped).unwrap_or_default();
    String::from_utf8_lossy(&name).into_owned()
}

fn nobody_yet() -> ApiError {
    let why = "there are no users yet: on the machine of a member run `holdfast user add NAME --admin --data-dir DIR`";
    ApiError::new(StatusCode::UNAUTHORIZED, "unauthorized", why)
}

pub(super) fn call() -> Result<Call, ApiError> {
    let strange = |_| ApiError::internal("a request has reached its handler without a caller");
    CALL.try_with(Call::clone).map_err(strange)
}

/// Who called the handler that runs.
pub(super) fn caller() -> Result<Arc<Caller>, ApiError> {
    call().map(|call| call.caller)
}

/// What the caller of the handler that runs was let in by.
pub(super) fn leave() -> Result<Leave, ApiError> {
    call().map(|call| call.leave)
}

/// Refuses a write that the caller may not make.
pub(super) fn permit(node: &Node, command: &Command) -> Result<Call, ApiError> {
    let call = call()?;
    let Err(why) = call.caller.must_command(command) else { return Ok(call) };
    call.note(node, command, why.said().0);
    Err(why)
}

/// As [`View::kv_scan`], without the keys that begin with one of `hidden`.
pub(super) fn scan(
    view: &View,
    hidden: &[&[u8]],
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<At<Vec<(bytes::Bytes, KvValue)>>, ReadError> {
    let mut found = view.kv_scan(prefix, after, limit)?;
    let hides = |key: &[u8]| hidden.iter().position(|hidden| key.starts_with(hidden));
    let first = found.value.iter().enumerate().find_map(|(at, (key, _))| Some((at, hides(key)?)));
    let Some((first, which)) = first else { return Ok(found) };
    found.value.truncate(first);
    // Behind every key that begins so: none is longer.
    let behind = [hidden[which], &[0xff; holdfast_fsm::rules::KV_KEY_MAX]].concat();
    // They are in order, so that no other one comes again.
    let rest = scan(view, &hidden[which + 1..], prefix, Some(&behind), limit - first)?;
    found.value.extend(rest.value);
    Ok(found)
}

/// As [`View::whole_topics`], of those that `may` be shown.
pub(super) fn topics(
    view: &View,
    after: Option<&str>,
    limit: usize,
    may: impl Fn(&WholeTopic) -> bool,
) -> Result<At<Vec<WholeTopic>>, ReadError> {
    let name = |last: &WholeTopic| last.topic.stamp.name.clone();
    let mut found = view.whole_topics(after, limit)?;
    let mut last = found.value.last().map(name);
    let mut full = found.value.len() == limit;
    found.value.retain(&may);
    while let Some(after) = last.filter(|_| full && found.value.len() < limit) {
        let more = view.whole_topics(Some(&after), limit)?.value;
        (full, last) = (more.len() == limit, more.last().map(name));
        let room = limit - found.value.len();
        found.value.extend(more.into_iter().filter(&may).take(room));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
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
        let of = |text| shown(&headers(&[("authorization", text)]), &Method::GET, "/");
        assert!(matches!(of("Bearer abc"), Shown::Token(token) if token == "abc"));
        let basic = of("basic YWxpY2U6YTpi");
        assert!(
            matches!(basic, Shown::Password { name, password } if name == "alice" && password == "a:b")
        );
        for bad in ["", "abc", "Basic ?", "Basic YWxpY2U=", "Digest abc", "Holdfast-Member n1 xy"] {
            assert!(matches!(of(bad), Shown::Unreadable), "{bad}");
        }
    }

    #[test]
    fn a_page_of_another_site_is_told_from_one_of_ours() {
        let foreign = |host: &str, origin: &str| {
            is_of_another_site(&headers(&[("origin", origin), ("host", host)]), None, true)
        };
        for host in ["127.0.0.1:7600", "localhost:7600", "[::1]:7600"] {
            assert!(!foreign(host, &format!("http://{host}")), "{host}");
            for origin in ["http://b:7600", "null", "http://127.0.0.1:7601"] {
                assert!(foreign(host, origin), "{host} {origin}");
            }
        }
        assert!(foreign("evil:7600", "http://evil:7600"), "its name may lead to any address");
        let named = headers(&[("origin", "http://a:7600"), ("host", "a:7600")]);
        assert!(!is_of_another_site(&named, None, false), "a password is kept for its site");
        assert!(
            !is_of_another_site(&headers(&[("host", "a:7600")]), None, true),
            "no browser asks"
        );
    }
}
