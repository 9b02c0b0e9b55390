//! `/`: the status page. It uses only the public API.

use axum::http::header::{
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, WWW_AUTHENTICATE, X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};

/// Forbids external resources, inline scripts and framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; \
     form-action 'none'; frame-ancestors 'none'";

/// True for a request of a page's script, which sets this conventional header.
pub(super) fn is_from_script(headers: &HeaderMap) -> bool {
    headers.contains_key("x-requested-with")
}

/// Replaces a challenge for a password. A browser would open a prompt, and hide the rejection from the script.
pub(super) fn without_prompt(mut response: Response) -> Response {
    if let Some(challenge) = response.headers_mut().get_mut(WWW_AUTHENTICATE) {
        *challenge = HeaderValue::from_static("Bearer realm=\"holdfast\"");
    }
    response
}

fn part(kind: &'static str, text: &'static str) -> impl IntoResponse {
    let header = HeaderValue::from_static;
    let headers = [
        (CONTENT_TYPE, header(kind)),
        (CONTENT_SECURITY_POLICY, header(POLICY)),
        (REFERRER_POLICY, header("no-referrer")),
        (X_FRAME_OPTIONS, header("DENY")),
    ];
    (headers, text)
}

pub(super) async fn page() -> impl IntoResponse {
    part("text/html; charset=utf-8", include_str!("index.html"))
}

pub(super) async fn style() -> impl IntoResponse {
    part("text/css; charset=utf-8", include_str!("status.css"))
}

pub(super) async fn script() -> impl IntoResponse {
    part("text/javascript; charset=utf-8", include_str!("status.js"))
}
