//! Requests that the leader serves, and changes that can outlast their request.

use axum::Json;
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use holdfast_service::leader::{Progress, Relay, Routed};
use serde::Serialize;

/// How to repeat this request at the leader, unless another node has already `passed` it on.
pub(super) fn relay(uri: &Uri, passed: bool) -> Relay {
    let separator = if uri.query().is_some() { '&' } else { '?' };
    // The URI of an HTTP/2 request includes the authority.
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    Relay((!passed).then(|| format!("{path}{separator}passed=true")))
}

/// The leader's response unchanged, or the local result as `encode` makes it.
pub(super) fn routed<T, R: IntoResponse>(
    result: Routed<T>,
    encode: impl FnOnce(T) -> R,
) -> Response {
    match result {
        Routed::Local(value) => encode(value).into_response(),
        Routed::Relayed(answer) => {
            (answer.status, [(CONTENT_TYPE, "application/json")], answer.body).into_response()
        }
    }
}

/// 200 for a complete change, and 202 for one that continues.
pub(super) fn progress<T: Serialize, W: Serialize>(progress: Progress<T, W>) -> Response {
    match progress {
        Progress::Done(done) => Json(done).into_response(),
        Progress::Pending(pending) => (StatusCode::ACCEPTED, Json(pending)).into_response(),
    }
}
