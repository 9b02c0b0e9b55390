//! Validates every request before its handler runs, and adds the common headers to every response.
//! An ambiguous or partly unsupported request is rejected.

use super::preconditions::{conditional_read, preconditions};
use super::{ApiError, BODY_MAX, guard};
use crate::sending::with_common_headers;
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
use holdfast_env as env;
use holdfast_service::preconditions::Preconditions;
use hyper::body::Body as _;
use std::borrow::Cow;
use std::error::Error;
use std::time::Duration;

/// The timeout for a request's body, after its headers have arrived.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Headers with which clients behind old proxies override the method.
static METHOD_OVERRIDES: [HeaderName; 3] = [
    HeaderName::from_static("x-http-method-override"),
    HeaderName::from_static("x-http-method"),
    HeaderName::from_static("x-method-override"),
];

/// Rejects an ambiguous request, or else runs the handler. Adds the common response headers.
pub(super) async fn intake<F: Future<Output = Response>>(
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let (method, whole_server) = (request.method().clone(), request.uri().path() == "*");
    let mut response = match validate(request) {
        Err(e) => e.into_response(),
        Ok((request, preconditions)) => {
            let response = next(request).await;
            match method {
                Method::GET | Method::HEAD => conditional_read(&preconditions, response),
                Method::OPTIONS => options(response, whole_server),
                _ => response,
            }
        }
    };
    allow_options(response.headers_mut());
    with_common_headers(response)
}

/// Responds to `OPTIONS` with the route's methods. Probes handle `OPTIONS` themselves.
fn options(mut response: Response, whole_server: bool) -> Response {
    let allowed = response.headers_mut().remove(ALLOW);
    let all = HeaderValue::from_static("GET,HEAD,POST,PUT,PATCH,DELETE,OPTIONS");
    let allowed = match response.status() {
        StatusCode::METHOD_NOT_ALLOWED => allowed,
        StatusCode::NOT_FOUND if whole_server => Some(all),
        StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE => {
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET,HEAD,OPTIONS"));
            return response;
        }
        _ => return response,
    };
    let mut response = StatusCode::OK.into_response();
    response.headers_mut().extend(allowed.map(|allowed| (ALLOW, allowed)));
    response
}

/// Adds `OPTIONS` to an `Allow` header.
fn allow_options(headers: &mut HeaderMap) {
    let allowed = headers.get(ALLOW).and_then(|allowed| allowed.to_str().ok());
    if let Some(allowed) = allowed.filter(|allowed| !allowed.contains("OPTIONS"))
        && let Ok(allowed) = HeaderValue::try_from(format!("{allowed},OPTIONS"))
    {
        headers.insert(ALLOW, allowed);
    }
}

/// Rejects a request whose URI or headers ask for unsupported behaviour.
fn validate(request: Request) -> Result<(Request, Preconditions), ApiError> {
    let (parts, body) = request.into_parts();
    check_uri(&parts.uri)?;
    check_framing(&parts)?;
    let preconditions = preconditions(&parts.headers)?;
    if !matches!(parts.method, Method::GET | Method::HEAD | Method::OPTIONS) {
        check_write_headers(&parts.headers)?;
    }
    Ok((Request::from_parts(parts, body), preconditions))
}

/// Rejects unsupported expectations, transfer encodings and method overrides.
fn check_framing(parts: &Parts) -> Result<(), ApiError> {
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
    for name in &METHOD_OVERRIDES {
        let wanted = parts.headers.get(name);
        if wanted.is_some_and(|method| method.as_bytes() != parts.method.as_str().as_bytes()) {
            return Err(ApiError::invalid(format!(
                "{name} is not supported: use the HTTP method directly"
            )));
        }
    }
    Ok(())
}

/// Rejects compressed and partial bodies, and preconditions that cannot be evaluated.
fn check_write_headers(headers: &HeaderMap) -> Result<(), ApiError> {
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

/// Reads a request's body within limits of time and size. Handlers call it last, so the body of a
/// rejected or oversized request is never read. The caller must still have its rights when the body has arrived.
pub(super) async fn read_body(
    body: Body,
    max_bytes: usize,
    larger: ApiError,
) -> Result<Bytes, ApiError> {
    if body.size_hint().lower() > max_bytes as u64 {
        return Err(larger);
    }
    match env::timeout(BODY_TIMEOUT, to_bytes(body, max_bytes)).await {
        Ok(Ok(bytes)) => guard::recheck().await.map(|()| bytes),
        Ok(Err(e)) if is_too_long(&e) => Err(larger),
        Ok(Err(e)) => Err(ApiError::invalid(format!("the body cannot be read: {e}"))),
        Err(_) => Err(ApiError::new(
            StatusCode::REQUEST_TIMEOUT,
            "request_timeout",
            format!(
                "the body did not arrive within {} s; nothing was done",
                BODY_TIMEOUT.as_secs()
            ),
        )
        .with("may_commit", false)),
    }
}

/// Like [`read_body`], for text. The result is UTF-8.
pub(super) async fn text_body(
    body: Body,
    max_bytes: usize,
    larger: impl Fn() -> ApiError,
) -> Result<Bytes, ApiError> {
    let bytes = read_body(body, max_bytes, larger()).await?;
    match env::text::decode(&bytes).map_err(|why| ApiError::invalid(format!("the body {why}")))? {
        Cow::Borrowed(text) => Ok(bytes.slice_ref(text.as_bytes())),
        // A text can be longer in UTF-8 than in UTF-16.
        Cow::Owned(text) if text.len() > max_bytes => Err(larger()),
        Cow::Owned(text) => Ok(text.into()),
    }
}

/// The body of a request in JSON.
pub(super) async fn json_body(body: Body) -> Result<Bytes, ApiError> {
    text_body(body, BODY_MAX, || ApiError::too_large(BODY_MAX)).await
}

/// Reads a body that must be one JSON object. `form` describes the expected shape in errors.
pub(super) async fn json_of<T: serde::de::DeserializeOwned>(
    body: Body,
    form: &str,
) -> Result<T, ApiError> {
    object(&json_body(body).await?, form)
}

/// Like [`json_of`], for a body that was already read.
pub(super) fn object<T: serde::de::DeserializeOwned>(
    body: &[u8],
    form: &str,
) -> Result<T, ApiError> {
    let wrong = |why: &str| ApiError::invalid(format!("the body must be {form}: {why}"));
    // Serde would also accept an array of the fields in order.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(wrong("it is not a JSON object"));
    }
    serde_json::from_slice(body).map_err(|e| wrong(&e.to_string()))
}

fn is_too_long(error: &axum::Error) -> bool {
    error.source().is_some_and(|e| e.is::<http_body_util::LengthLimitError>())
}

/// Requires valid percent-encoding of UTF-8 text, so that a compare-and-set uses exactly the
/// requested value. Only the key in a path may be binary.
fn check_uri(uri: &Uri) -> Result<(), ApiError> {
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

/// Percent-decodes a path or query. Returns `None` if an escape is invalid.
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
    fn invalid_percent_encoding_is_rejected() {
        for good in ["/v1/kv/a%2Fb%25", "/v1/kv/a?expected=%C3%A4&x=%0a", "/v1/topics"] {
            assert!(check_uri(&good.parse().expect("a URI")).is_ok(), "{good}");
        }
        for bad in
            ["/v1/kv/a%zz", "/v1/kv/a%4", "/v1/kv/a?expected=%ff", "/v1/topics?after=%", "/%c3"]
        {
            assert!(check_uri(&bad.parse().expect("a URI")).is_err(), "{bad}");
        }
    }
}
