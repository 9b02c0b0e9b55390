//! What every request goes through before it reaches its handler, and every answer behind it: a request
//! that could mean something else than what would be done is refused, never half understood.

use super::preconditions::{conditional_read, preconditions};
use super::{ApiError, BODY_MAX};
use crate::sending::sealed;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{
    ALLOW, CONTENT_ENCODING, CONTENT_RANGE, EXPECT, HeaderName, IF_UNMODIFIED_SINCE,
    TRANSFER_ENCODING,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use holdfast_service::preconditions::Preconditions;
use hyper::body::Body as _;
use std::borrow::Cow;
use std::error::Error;
use std::time::Duration;

/// How long the body of a request may take: the head has arrived.
const BODY_WITHIN: Duration = Duration::from_secs(10);
/// Headers by which clients behind old proxies ask for another method.
static OTHER_METHOD: [HeaderName; 3] = [
    HeaderName::from_static("x-http-method-override"),
    HeaderName::from_static("x-http-method"),
    HeaderName::from_static("x-method-override"),
];

/// Refuses what could be read in two ways, and gives every answer the headers that all have.
pub(super) async fn intake<F: Future<Output = Response>>(
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let (method, whole_server) = (request.method().clone(), request.uri().path() == "*");
    let mut answer = match understood(request) {
        Err(e) => e.into_response(),
        Ok((request, preconditions)) => {
            let answer = next(request).await;
            match method {
                Method::GET | Method::HEAD => conditional_read(&preconditions, answer),
                Method::OPTIONS => options(answer, whole_server),
                _ => answer,
            }
        }
    };
    complete(answer.headers_mut());
    sealed(answer)
}

/// `OPTIONS` is answered on every route with what the route takes. The probes answer it themselves.
fn options(mut answer: Response, whole_server: bool) -> Response {
    let allowed = answer.headers_mut().remove(ALLOW);
    let all = HeaderValue::from_static("GET,HEAD,POST,PUT,PATCH,DELETE,OPTIONS");
    let allowed = match answer.status() {
        StatusCode::METHOD_NOT_ALLOWED => allowed,
        StatusCode::NOT_FOUND if whole_server => Some(all),
        StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE => {
            answer.headers_mut().insert(ALLOW, HeaderValue::from_static("GET,HEAD,OPTIONS"));
            return answer;
        }
        _ => return answer,
    };
    let mut answer = StatusCode::OK.into_response();
    answer.headers_mut().extend(allowed.map(|allowed| (ALLOW, allowed)));
    answer
}

/// What a route takes is taken by `OPTIONS` as well.
fn complete(headers: &mut HeaderMap) {
    let allowed = headers.get(ALLOW).and_then(|allowed| allowed.to_str().ok());
    if let Some(allowed) = allowed.filter(|allowed| !allowed.contains("OPTIONS"))
        && let Ok(allowed) = HeaderValue::try_from(format!("{allowed},OPTIONS"))
    {
        headers.insert(ALLOW, allowed);
    }
}

/// The request, if nothing in its head asks for more than its handler does.
fn understood(request: Request) -> Result<(Request, Preconditions), ApiError> {
    let (parts, body) = request.into_parts();
    well_formed(&parts.uri)?;
    framed(&parts)?;
    let preconditions = preconditions(&parts.headers)?;
    if !matches!(parts.method, Method::GET | Method::HEAD | Method::OPTIONS) {
        whole_change(&parts.headers)?;
    }
    Ok((Request::from_parts(parts, body), preconditions))
}

/// Refuses what the connection or the method would have to be different for.
fn framed(parts: &Parts) -> Result<(), ApiError> {
    let other = |name: &HeaderName, known: &str| {
        let mut values = parts.headers.get_all(name).iter();
        values.any(|value| !value.as_bytes().eq_ignore_ascii_case(known.as_bytes()))
    };
    if other(&EXPECT, "100-continue") {
        let why = "the only supported value of Expect is 100-continue";
        return Err(ApiError::new(StatusCode::EXPECTATION_FAILED, "invalid_argument", why));
    }
    if other(&TRANSFER_ENCODING, "chunked") {
        let why = "the only supported Transfer-Encoding is chunked";
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, "invalid_argument", why)
            .with("may_commit", false));
    }
    for name in &OTHER_METHOD {
        let wanted = parts.headers.get(name);
        if wanted.is_some_and(|method| method.as_bytes() != parts.method.as_str().as_bytes()) {
            return Err(ApiError::invalid(format!(
                "{name} is not supported: use the HTTP method directly"
            )));
        }
    }
    Ok(())
}

/// Refuses a body that is not the whole new value as it is to be stored, and a guard that cannot be
/// kept.
fn whole_change(headers: &HeaderMap) -> Result<(), ApiError> {
    let identity = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"identity");
    if !headers.get_all(CONTENT_ENCODING).iter().all(identity) {
        return Err(ApiError::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "invalid_argument",
            "Content-Encoding is not supported: send the body uncompressed, or omit the header to store compressed bytes",
        ));
    }
    if headers.contains_key(CONTENT_RANGE) {
        return Err(ApiError::invalid(
            "partial writes (Content-Range) are not supported: send the whole value",
        ));
    }
    for name in [IF_UNMODIFIED_SINCE, HeaderName::from_static("if")] {
        if headers.contains_key(&name) {
            return Err(ApiError::invalid(format!(
                "the {name} header is not supported: use If-Match with the ETag of the \
                 value, or ?expected="
            )));
        }
    }
    Ok(())
}

/// The whole body of a request, within a time and a size. Handlers read it last: what is refused
/// before, or known to be too large, is never asked for.
pub(super) async fn whole(body: Body, most: usize, larger: ApiError) -> Result<Bytes, ApiError> {
    if body.size_hint().lower() > most as u64 {
        return Err(larger);
    }
    match tokio::time::timeout(BODY_WITHIN, to_bytes(body, most)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(e)) if is_too_long(&e) => Err(larger),
        Ok(Err(e)) => Err(ApiError::invalid(format!("the body cannot be read: {e}"))),
        Err(_) => Err(ApiError::new(
            StatusCode::REQUEST_TIMEOUT,
            "request_timeout",
            format!("the body did not arrive within {} s; nothing was done", BODY_WITHIN.as_secs()),
        )
        .with("may_commit", false)),
    }
}

/// The body of a request in JSON.
pub(super) async fn json_body(body: Body) -> Result<Bytes, ApiError> {
    whole(body, BODY_MAX, ApiError::too_large(BODY_MAX)).await.map(unmarked)
}

/// A body that is one JSON object; `form` shows whoever sends another what is due.
pub(super) async fn json_of<T: serde::de::DeserializeOwned>(
    body: Body,
    form: &str,
) -> Result<T, ApiError> {
    object(&json_body(body).await?, form)
}

/// The same of one that was read.
pub(super) fn object<T: serde::de::DeserializeOwned>(
    body: &[u8],
    form: &str,
) -> Result<T, ApiError> {
    let wrong = |why: &str| ApiError::invalid(format!("the body must be {form}: {why}"));
    // A list would be read as the fields in their order.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(wrong("it is not a JSON object"));
    }
    serde_json::from_slice(body).map_err(|e| wrong(&e.to_string()))
}

/// Text without the mark that some editors put before it.
pub(super) fn unmarked(text: Bytes) -> Bytes {
    match text.strip_prefix(b"\xef\xbb\xbf") {
        Some(rest) => text.slice_ref(rest),
        None => text,
    }
}

fn is_too_long(error: &axum::Error) -> bool {
    error.source().is_some_and(|e| e.is::<http_body_util::LengthLimitError>())
}

/// A compare-and-set must not compare with something else than what was asked for: escapes are
/// whole, and what they stand for is text. Only the key in a path may be binary.
fn well_formed(uri: &Uri) -> Result<(), ApiError> {
    for (what, text) in [("path", uri.path()), ("query", uri.query().unwrap_or_default())] {
        let bytes = unescaped(text).ok_or_else(|| {
            ApiError::invalid(format!(
                "the {what} has a % that is not followed by two hexadecimal digits"
            ))
        })?;
        let is_key = what == "path" && text.starts_with("/v1/kv/");
        if !is_key && std::str::from_utf8(&bytes).is_err() {
            return Err(ApiError::invalid(format!(
                "the {what} is not UTF-8 after percent-decoding; send binary values in the body or in expected_hex"
            )));
        }
    }
    Ok(())
}

/// What the escapes of a path or query stand for; `None` if one of them is broken.
pub(super) fn unescaped(text: &str) -> Option<Cow<'_, [u8]>> {
    if !text.contains('%') {
        return Some(text.as_bytes().into());
    }
    // The library passes a broken escape through, which would name another key than the caller meant.
    let is_escape = |rest: &str| {
        rest.as_bytes().first_chunk::<2>().is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit))
    };
    text.split('%')
        .skip(1)
        .all(is_escape)
        .then(|| percent_encoding::percent_decode_str(text).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_before_text_is_no_part_of_it() {
        assert_eq!(unmarked(Bytes::from_static(b"\xef\xbb\xbf{}")), "{}");
        assert_eq!(unmarked(Bytes::from_static(b"{}")), "{}");
    }

    #[test]
    fn what_could_be_read_in_two_ways_is_refused() {
        for good in ["/v1/kv/a%2Fb%25", "/v1/kv/a?expected=%C3%A4&x=%0a", "/v1/topics"] {
            assert!(well_formed(&good.parse().expect("a URI")).is_ok(), "{good}");
        }
        for bad in
            ["/v1/kv/a%zz", "/v1/kv/a%4", "/v1/kv/a?expected=%ff", "/v1/topics?after=%", "/%c3"]
        {
            assert!(well_formed(&bad.parse().expect("a URI")).is_err(), "{bad}");
        }
    }
}
