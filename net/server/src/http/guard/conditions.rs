//! Which routes support `If-Match` and `If-None-Match` on a write (RFC 9110, section 13).
//!
//! Invariant: a condition is evaluated or the request is rejected; it is never ignored. A route that is not listed
//! here rejects both headers. Conditions on reads are evaluated for all routes in `conditional_read`.

use crate::http::ApiError;
use crate::http::preconditions::preconditions;
use crate::http::routes::Route;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

/// The conditions that a route supports.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Support {
    /// The handler evaluates both headers, or rejects those that it cannot evaluate.
    Handler,
    /// `If-Match: *`: the route fails if its target does not exist.
    Existing,
    /// `If-None-Match: *`: the route never overwrites, and returns 200 if an identical target exists.
    Creating,
    None,
}

fn support(route: &Route) -> Support {
    match (route.method.as_str(), route.path) {
        ("PUT", "/v1/kv/{*key}" | "/v1/roles/{name}")
        | ("POST", "/v1/topics/{name}/schemas")
        | ("PATCH" | "DELETE", "/v1/topics/{name}") => Support::Handler,
        (
            "PUT",
            "/v1/users/{name}"
            | "/v1/links/{name}"
            | "/v1/remotes/{name}"
            | "/v1/remotes/{name}/feeds/{topic}",
        ) => Support::Creating,
        ("PUT", "/v1/users/{name}/password" | "/v1/users/{name}/roles")
        | ("POST", "/v1/streams/{name}/events") => Support::Existing,
        ("PATCH" | "DELETE", path) if path.ends_with('}') => Support::Existing,
        _ => Support::None,
    }
}

/// What remains to be checked after the handler has run.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Pending {
    must_create: bool,
}

/// Rejects a write with a condition that its route cannot evaluate.
pub(super) fn check(route: &Route, headers: &HeaderMap) -> Result<Pending, ApiError> {
    let done = Pending { must_create: false };
    if route.method.is_safe() {
        return Ok(done);
    }
    let conditions = preconditions(headers)?;
    let supported = match support(route) {
        _ if conditions.are_none() => return Ok(done),
        Support::Handler => return Ok(done),
        Support::Existing if conditions.only_demand_existence() => return Ok(done),
        Support::Creating if conditions.only_demand_absence() => {
            return Ok(Pending { must_create: true });
        }
        Support::Existing => "supports no condition other than `If-Match: *`",
        Support::Creating => "supports no condition other than `If-None-Match: *`",
        Support::None => "supports neither If-Match nor If-None-Match",
    };
    let remedy = match route.path.starts_with("/v1/kv") {
        true => "to delete a key only if it has a given value, use POST /v1/txn",
        false => "remove the header",
    };
    let Route { method, path, .. } = route;
    Err(ApiError::invalid(format!("nothing was changed: {method} {path} {supported}; {remedy}")))
}

impl Pending {
    /// The handler's response, or 412 if the condition turned out to be false.
    pub(super) fn apply(self, response: Response) -> Response {
        if self.must_create && response.status() == StatusCode::OK {
            let why =
                "nothing was changed: it already exists, and the request has `If-None-Match: *`";
            return ApiError::new(StatusCode::PRECONDITION_FAILED, "precondition_failed", why)
                .into_response();
        }
        response
    }
}
