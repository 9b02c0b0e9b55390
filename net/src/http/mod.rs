//! The HTTP/JSON API.
//!
//! `routes.rs` lists every route. A `GET` of a key returns the raw value, with the index that wrote
//! it in `Holdfast-Modified`. A `PUT` takes the raw body, and `?expected=TEXT`, `?expected_hex=` or
//! `?absent=true` makes it conditional. `GET /v1/status?scope=local` describes only the node that
//! receives the request.
//!
//! Every read returns `Holdfast-Applied`, the index of the state that it read, and
//! `Holdfast-Age-Ms`, a bound on its staleness. `?level=linearizable` confirms leadership first.
//! `?timeout_ms=` limits a write or a linearizable read.

mod alter;
mod batch;
mod binary;
mod brokers;
mod confirm;
mod connection;
mod entry;
mod error;
mod export;
mod guard;
mod http2;
mod intake;
mod kv;
mod links;
mod members;
mod nodes;
mod once;
mod openapi;
mod page;
mod partitions;
mod preconditions;
mod probes;
mod remotes;
pub(crate) mod routes;
mod schemas;
mod sending;
mod server;
mod status;
mod streams;
mod topics;
mod txn;
mod users;
mod watch;

pub(crate) use crate::service::keys::asks_for_reserved;
pub(crate) use alter::changed;
pub use error::ApiError;
pub(crate) use once::IDEMPOTENCY_KEY;
pub(crate) use probes::{CLUSTER, RETRIES};
pub use server::Server;
pub use status::{ClusterStatus, LocalStatus, MemberStatus, PeerView};

pub(crate) use crate::hex::{hex, unhex};
use crate::node::Node;
use crate::service::{Age, Consistency, Read, Service};
use crate::store::reading;
use crate::store::{
    newest_view, open_view, require_serving as refuse_if_out, submit, timeout as deadline,
};
use axum::extract::FromRef;
use axum::http::{HeaderName, HeaderValue};
use axum::response::{AppendHeaders, IntoResponse};
use axum::routing::any;
use axum::{Json, Router};
use holdfast_fsm::View;
use holdfast_fsm::rules::Rule;
use std::sync::Arc;

/// The header with the applied index of the state that a response was read from.
pub const APPLIED: &str = "holdfast-applied";
/// The header with that state's maximum staleness: it includes everything committed this many
/// milliseconds before the read started. A node that knows no bound omits the header.
pub const AGE: &str = "holdfast-age-ms";
/// Header with the index of the entry that wrote a value.
pub const MODIFIED: &str = "holdfast-modified";
/// The header with a key's remaining TTL in milliseconds. It is omitted for a key without a TTL.
pub const TTL: &str = "holdfast-ttl-ms";
/// Largest request body in JSON, in bytes.
const BODY_MAX: usize = 256 << 10;

/// All routes.
pub fn router(node: Arc<Node>) -> Router {
    let routes = routes::routes(&node)
        .route("/v1/topics/", any(|| async { ApiError::broken(Rule::TopicName) }))
        .route("/v1/kv/", any(|| async { ApiError::broken(Rule::KvKey) }))
        .fallback(|| async { ApiError::no_route() })
        .method_not_allowed_fallback(|| async { ApiError::no_method() })
        .with_state(node);
    // Around the routes as a whole, so that it sees what each of them allows.
    Router::new().fallback_service(routes).layer(axum::middleware::from_fn(intake::intake))
}

/// How fresh a read must be.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, serde::Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Level {
    /// What this node has applied.
    #[default]
    Local,
    /// Everything that was committed before the call.
    Linearizable,
}

impl Level {
    /// The consistency that `?level=` and `?max_age_ms=` ask for together.
    const fn with(self, max_age_ms: Option<u64>) -> Consistency {
        match (self, max_age_ms) {
            (Self::Linearizable, _) => Consistency::Linearizable,
            (Self::Local, Some(max)) => Consistency::MaxAgeMs(max),
            (Self::Local, None) => Consistency::Local,
        }
    }
}

impl FromRef<Arc<Node>> for Service {
    fn from_ref(node: &Arc<Node>) -> Self {
        Self::new(Arc::clone(node))
    }
}

/// The view for a handler that does not use the service, and its age.
async fn view(
    node: &Node,
    level: Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
) -> Result<(View, Age), ApiError> {
    Ok(crate::service::view(node, level.with(max_age_ms), timeout_ms).await?)
}

/// The headers of a read from the state with this index and age.
fn read_headers(
    applied: u64,
    age: Age,
) -> AppendHeaders<impl Iterator<Item = (HeaderName, HeaderValue)>> {
    let age = age.0.map(|age| number_header(AGE, age));
    AppendHeaders(std::iter::once(number_header(APPLIED, applied)).chain(age))
}

/// The result of a read as JSON, with its headers.
fn read_json<T: serde::Serialize>(read: Read<T>) -> impl IntoResponse {
    (read_headers(read.applied, read.age), Json(read.value))
}

fn number_header(name: &'static str, value: u64) -> (HeaderName, HeaderValue) {
    (HeaderName::from_static(name), HeaderValue::from(value))
}

#[cfg(test)]
mod guard_tests;
