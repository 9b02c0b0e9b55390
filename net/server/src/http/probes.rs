//! `/livez`, `/readyz` and `/metrics`.

use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use holdfast_node::client::CLUSTER;
use holdfast_node::condition::{Admission, IMPAIRED};
use holdfast_service::Service;

/// The command line of 0.2.0 retries a write only at a node that sends this header.
const RETRIES: &str = "holdfast-retries";

/// Process-local: a node without a quorum is alive, and restarting it would not help.
pub(super) async fn live(State(service): State<Service>) -> impl IntoResponse {
    let cluster = [(CLUSTER, service.identity().cluster.to_string())];
    let impaired =
        (!matches!(service.admission(), Admission::Serve)).then_some([(IMPAIRED, "true")]);
    ([(RETRIES, "idempotency-key")], cluster, impaired, "alive\n")
}

/// Ignores unknown parameters, which etcd's probes and load balancers send.
pub(super) async fn ready(
    State(service): State<Service>,
    RawQuery(query): RawQuery,
) -> impl IntoResponse {
    let must_vote =
        query.is_some_and(|query| query.split('&').any(|it| matches!(it, "voter" | "voter=true")));
    let mut readiness = service.readiness().await;
    if must_vote && readiness.is_ok() {
        readiness = service.check_votes().await.and(readiness);
    }
    match readiness {
        Ok(None) => (StatusCode::OK, "ready\n".to_owned()),
        Ok(Some(alarm)) => (StatusCode::OK, format!("ready, with an alarm: {alarm}\n")),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
    }
}

pub(super) async fn metrics(State(service): State<Service>) -> impl IntoResponse {
    ([(CONTENT_TYPE, "text/plain; version=0.0.4")], service.exposition().await)
}
